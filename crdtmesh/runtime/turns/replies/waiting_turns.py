"""Connects a nested call with the turn that waits for it."""

from crdtmesh.common.call_metadata import WAITING_METADATA
from crdtmesh.common.nested_calls import JOB_TURN_PREFIX
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.messages import CallExtra, CallFailure
from crdtmesh.runtime.model.objects import Turn
from crdtmesh.runtime.origins import Origin
from crdtmesh.runtime.refusals import within_limits


def waiting_turn(kernel: Kernel, waiting: str) -> Turn | None:
    """Returns the turn that makes a nested call; None if it has ended, or runs at another node."""
    run, _, number = waiting.rpartition(" ")[2].removeprefix(JOB_TURN_PREFIX).partition("/")
    if run != kernel.replica.replica_id.hex() or not (number.isascii() and number.isdecimal() and len(number) < 19):
        return None
    return kernel.live.get(int(number))


def is_awaited(kernel: Kernel, extra: CallExtra | None) -> bool:
    """Whether a turn of this node waits for a call, directly or through other nested calls."""
    chain = "" if extra is None else extra.metadata.get(WAITING_METADATA, "")
    return any(waiting_turn(kernel, each) is not None for each in chain.split())


def with_ended_work(kernel: Kernel, turn: Turn, failure: CallFailure) -> CallFailure:
    """Passes `has_work_ended` from a nested call's failure to that of the waiting turn, because no host does."""
    if not (failure.has_work_ended or turn.has_work_ended):
        return failure
    if (waiting := waiting_turn(kernel, turn.metadata.get(WAITING_METADATA, ""))) is not None:
        waiting.has_work_ended = True
    return failure._replace(has_work_ended=True)


def with_absent_host(kernel: Kernel, turn: Turn, failure: CallFailure) -> CallFailure:
    """Blames a turn's failure on the absent host of its latest nested call, and passes that on to the waiting turn.

    A refusal or a final error is deliberate. A nested call usually times out together with the call that it has made.
    """
    is_timeout = failure.code is ErrorCode.TIMEOUT and turn.origin is Origin.NESTED
    is_deliberate = bool(failure.refusal) or failure.is_final or failure.is_unreadable
    if turn.lacks_host and (is_timeout or failure.code is ErrorCode.HANDLER_ERROR) and not is_deliberate:
        message = f"(a nested call found no host) {failure.message}"
        failure = within_limits(failure._replace(message=message, lacks_host=True))
    if failure.lacks_host and (waiting := waiting_turn(kernel, turn.metadata.get(WAITING_METADATA, ""))) is not None:
        waiting.lacks_host = True
    return failure
