"""Keys of outbox calls. Each call is a separate entry that is written in the same event as the actor's state.

A node therefore has either both a turn's state and the calls that the turn requested, or neither. The entry is hidden
from readers. It is written once, and cleared when the call no longer needs it (`runtime.durable`). If the call becomes
a dead letter, the event that clears it also stores it in the same shard, under the key that `dead_letter_key_of`
returns.
"""

from typing import Final

from crdtmesh.replication.hidden import companion_kinds, mesh_kinds
from crdtmesh.replication.outputs import EntryKey

CALLS_MARK: Final[str] = companion_kinds.OUTBOX_CALL.mark
"""Separates an actor's state key from the call's name in the key of an outbox call."""

DEAD_LETTER_MARK: Final[str] = companion_kinds.DEAD_LETTER.mark
"""Separates an actor's state key from the call's name in the key of a dead letter.

The name is empty if the failed call was submitted directly instead of by an actor's turn.
"""

JOB_PREFIX: Final[str] = mesh_kinds.JOB.prefix
"""Key prefix of a job's record and of the hidden entries that belong to it, in the internal system `_mesh`."""

CALL_TYPE: Final[str] = companion_kinds.OUTBOX_CALL.type_name

BLOCK_TYPE: Final[str] = companion_kinds.MESSAGE_BLOCK.type_name
"""The data type of an entry that holds a block of durable messages (`runtime.topics.message_blocks`)."""


def outbox_call_key(key: EntryKey, name: str) -> EntryKey:
    """Returns the key of the outbox call `name` of the actor whose state has `key`. Both are in the same shard."""
    return EntryKey(key.system, f"{key.key}{CALLS_MARK}{name}", CALL_TYPE)


def is_outbox_call(key: EntryKey) -> bool:
    """Returns True if the entry is an outbox call. Complexity: O(1) for entries of other types."""
    return key.type_name == CALL_TYPE and CALLS_MARK in key.key


def is_block(key: EntryKey) -> bool:
    """Returns True if the entry holds durable messages. Complexity: O(1) for entries of other types."""
    return key.type_name == BLOCK_TYPE and CALLS_MARK in key.key


def dead_letter_key_of(call: EntryKey) -> EntryKey:
    """Returns the key of a call's dead letter, given the key of the call."""
    state, _, name = call.key.partition(CALLS_MARK)
    return EntryKey(call.system, f"{state}{DEAD_LETTER_MARK}{name}", CALL_TYPE)


def is_dead_letter(key: EntryKey) -> bool:
    """Returns True if the entry is a dead letter. Complexity: O(1) for entries of other types."""
    return key.type_name == CALL_TYPE and DEAD_LETTER_MARK in key.key


def call_key_of(dead_letter: EntryKey) -> EntryKey:
    """Returns the original key of a call, given the key of its dead letter. The inverse of `dead_letter_key_of`."""
    state, _, name = dead_letter.key.partition(DEAD_LETTER_MARK)
    return (
        outbox_call_key(dead_letter._replace(key=state), name)
        if name
        else EntryKey(dead_letter.system, state, mesh_kinds.CLIENT_CALL.type_name)
    )
