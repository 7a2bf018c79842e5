"""Recognises a finished job in the row of its record, so that a start need not decode it.

Nearly all stored jobs have ended and only wait for their result to expire. A start needs nothing of them but the size
of that result. Reading it from the row takes a twentieth of the time of `JobStore.find`.
"""

from typing import Any, Final

from msgpack import ExtType

from crdtmesh.crdts.core.scalars import pack_header, unpack_message
from crdtmesh.crdts.core.values import plain
from crdtmesh.crdts.errors import CodecError
from crdtmesh.runtime.durable.jobs.records import ENDING_INDEX, FINAL, GENERATION_INDEX, IS_RUNNING_INDEX, LEGACY
from crdtmesh.runtime.durable.jobs.reply_actions import REPLY_TO, replies_in

# A row begins with its format, its replica ids, its key and its type.
_HEAD_ITEMS: Final = 4


def result_size_in(row: bytes) -> int | None:
    """Returns the size in bytes of a finished job's result; 0 if it has failed.

    Returns None, so that the record must be decoded, unless it has only a final version and answered reply actions.
    The caller must check that no call of the job is stored, because a retried dead letter restores only the call.
    """
    fields = _fields_in(row)
    if fields is None:
        return None
    replies = {key: plain(fields.pop(key)) for key in list(fields) if key.startswith(REPLY_TO)}
    if len(fields) != 1:
        return None
    key, stored = fields.popitem()
    version = _items_in(stored, ENDING_INDEX + 1)
    if not key.startswith(FINAL) or key == FINAL + LEGACY or version is None:
        return None
    generation, ending = version[GENERATION_INDEX], version[ENDING_INDEX]
    if version[IS_RUNNING_INDEX] or not isinstance(generation, int) or not isinstance(ending, ExtType):
        return None
    if replies and any(reply.generation <= generation for reply in replies_in(replies)):
        return None
    outcome = _items_in(ending, 2)  # a failure has three
    if outcome is not None and isinstance(payload := outcome[1], bytes):
        return len(payload)
    return 0


def _items_in(stored: ExtType, count: int) -> list[Any] | None:
    """Returns the undecoded items of a stored list; None unless it has this many."""
    try:
        return unpack_message(pack_header(count) + stored.data)
    except CodecError:
        return None


def _fields_in(row: bytes) -> dict[str, ExtType] | None:
    """Returns the map in a record's row; None unless each key has exactly one value, and that is a list.

    After the head, the only strings are the map's keys, and the only ext items are its lists. The rest are numbers.
    """
    fields: dict[str, ExtType] = {}
    key: str | None = None
    for item in unpack_message(row)[_HEAD_ITEMS:]:
        if type(item) is int:
            continue
        if key is None and isinstance(item, str):
            key = item
        elif key is not None and isinstance(item, ExtType):
            fields[key] = item
            key = None
        else:
            return None
    return fields if key is None else None
