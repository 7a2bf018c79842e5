"""Converts a stored message into a task for the dispatcher."""

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.durable.tasks.task import ScheduledCall
from crdtmesh.runtime.state.durable_calls import ANSWERS, ASKED_NOTE, CallDetails, CallKind
from crdtmesh.runtime.topics.message_blocks import Group, message_in, message_key


def task_of(group: Group, block: EntryKey, element: bytes) -> ScheduledCall | None:
    """Decodes a message (`element` of the entry `block`) into a call to its subscriber; None if it is malformed."""
    message = message_in(element)
    if message is None:
        return None
    _, name, type_url, payload, publisher, answers, _, due_ms, expires_ms = message
    notes: dict[str, PlainValue] = {ANSWERS: answers} if answers else {}
    if expires_ms:  # the time in its key is that of the block's first message
        notes[ASKED_NOTE] = due_ms
    about = CallDetails(CallKind.MESSAGE, notes=notes)
    removal = block, [Operation("remove", (message.to_plain(),))]
    key = message_key(block, name)
    return ScheduledCall(key, group.actor, group.action, type_url, payload, message.metadata, publisher, about, removal)
