"""Connects a nested call with the turn that waits for it."""

from typing import Final

from crdtmesh.common.call_metadata import WAITING_METADATA
from crdtmesh.common.nested_calls import JOB_TURN_PREFIX
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.messages import CallExtra, CallFailure
from crdtmesh.runtime.records.records import Turn

LACKED_HOST: Final = "(a nested call found no host) "
"""Precedes the error of a handler whose nested call has waited for a host unsuccessfully. That is an interruption."""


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
