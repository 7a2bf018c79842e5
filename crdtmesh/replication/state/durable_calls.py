"""Kept calls beside a state: each is an entry of its own, which the event that changes the state brings along.

So every node that has the state after a turn has the calls that the turn asked for, and never one without the other.
Such an entry is written once, and cleared when the call was made (`runtime.durable`); readers don't see it. The event
that clears a call that was given up writes it down again under `given_up`, in the same shard.
"""

from typing import Final

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.operation_ids import SEPARATOR

CALLS_MARK: Final = f"{SEPARATOR}calls{SEPARATOR}"
"""Between the key of a state and the name of a call."""

GIVEN_UP_MARK: Final = f"{SEPARATOR}given up{SEPARATOR}"
"""The same for a call that was given up; it ends the name of one whose entry stands by itself."""

JOB_PREFIX: Final = "job\x1f"
"""In the system `_mesh`, the start of the keys of a job's record and of its companion entries."""

CALL_TYPE: Final = "FWWRegister"

BLOCK_TYPE: Final = "ORSet"
"""Of an entry that has several: messages for one listener (`runtime.messaging.message_blocks`)."""

_ALONE_TYPE: Final = "LWWRegister"


def beside(key: EntryKey, name: str) -> EntryKey:
    """The entry of a call that a turn keeps beside its state: in the shard of the state."""
    return EntryKey(key.system, f"{key.key}{CALLS_MARK}{name}", CALL_TYPE)


def is_kept_call(key: EntryKey) -> bool:
    """Whether an entry is a kept call. Complexity: O(1) for entries of other types."""
    return key.type_name == CALL_TYPE and CALLS_MARK in key.key


def is_block(key: EntryKey) -> bool:
    """Whether an entry has kept messages. Complexity: as of `is_kept_call`."""
    return key.type_name == BLOCK_TYPE and CALLS_MARK in key.key


def given_up(call: EntryKey) -> EntryKey:
    """The entry that notes a call as given up, by the entry that kept it."""
    state, _, name = call.key.partition(CALLS_MARK)
    return EntryKey(call.system, f"{state}{GIVEN_UP_MARK}{name}", CALL_TYPE)


def is_given_up(key: EntryKey) -> bool:
    """Whether an entry is a call that was given up. Complexity: as of `is_kept_call`."""
    return key.type_name == CALL_TYPE and GIVEN_UP_MARK in key.key


def kept_as(given_up_call: EntryKey) -> EntryKey:
    """The entry that kept a call before it was given up: the inverse of `given_up`."""
    state, _, name = given_up_call.key.partition(GIVEN_UP_MARK)
    return (
        beside(given_up_call._replace(key=state), name) if name else EntryKey(given_up_call.system, state, _ALONE_TYPE)
    )
