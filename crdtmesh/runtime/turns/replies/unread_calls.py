"""Lets stored work wait if the target of its nested call cannot read a field of another release.

The target's node answers as for a waiting route. The handler gets an ordinary error, because no host passes that
refusal on. If the handler then fails, the refusal is restored, so its work waits without using an attempt.
"""

from typing import Final

from crdtmesh.common.call_metadata import WAITING_METADATA
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.runtime.model.objects import Turn
from crdtmesh.runtime.origins import ATTEMPTS, Origin
from crdtmesh.runtime.turns.deduplication.waiting_routes import Wait, as_waiting, is_unreadable
from crdtmesh.runtime.turns.replies.waiting_turns import waiting_turn

_OF_STORED_WORK: Final = (*ATTEMPTS, Origin.NESTED, Origin.ROUTE)


def as_unread(failure: CallFailure) -> CallFailure:
    """Returns the failure for which stored work waits until another release can read its nested call."""
    return as_waiting(failure._replace(code=ErrorCode.UNKNOWN_ACTION, is_unreadable=True), Wait.UNDECLARED)


def for_handler(kernel: Kernel, turn: Turn, failure: CallFailure) -> CallFailure:
    """Returns the failure of a nested call as its handler gets it, and marks the handler's turn if it was unread."""
    if not is_unreadable(failure):
        return failure
    waiting = waiting_turn(kernel, turn.metadata.get(WAITING_METADATA, ""))
    if waiting is None:
        return failure  # it passes through the handler's own node next
    waiting.has_unread_call = True
    return failure._replace(code=ErrorCode.HANDLER_ERROR, refusal="", is_unreadable=False)


def waits_for_release(turn: Turn, failure: CallFailure) -> bool:
    """Whether a handler's failure is blamed on its unread nested call. A refusal or a final error is deliberate."""
    is_error = failure.code is ErrorCode.HANDLER_ERROR and not (failure.refusal or failure.is_final)
    return turn.has_unread_call and is_error and turn.origin in _OF_STORED_WORK
