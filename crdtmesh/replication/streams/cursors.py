"""A follower's cursor, and the text form that it shares with the page tokens of reads."""

import base64
import hashlib
from typing import Any, Final

import msgpack

from crdtmesh.crdts.errors import CodecError
from crdtmesh.replication.errors import CursorRefused
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.streams.layout import ID_BYTES
from crdtmesh.replication.streams.segments import unpacked
from crdtmesh.replication.streams.spans import Span, merged

_FORMAT: Final = 1
_DIGEST_BYTES: Final = 6


class Cursor:
    """What a follower has seen. It is valid at any node.

    Attributes:
        clock_ms: the follower has seen all marks that were stamped well before this time of the stream's clock.
        forgotten_ms: the head's `forgotten_ms`, as far as the follower has seen it.
        origin: of that clock; empty if the follower has seen none.
        written_ms: when the cursor was written, by the node's wall clock; 0 if another clock cannot mean a join.
        done: the numbers that were delivered or counted as missing, by the id of their writer.
        ends_ms: for each writer whose last such number is removed, the stamp of that mark. Once the mark is dropped,
            the writer leaves the cursor.
    """

    def __init__(self, clock_ms: int = 0, forgotten_ms: int = 0) -> None:
        self.clock_ms = clock_ms
        self.forgotten_ms = forgotten_ms
        self.origin = ""
        self.written_ms = 0
        self.done: Final[dict[str, list[Span]]] = {}
        self.ends_ms: Final[dict[str, int]] = {}


def cursor_text(head: EntryKey, cursor: Cursor) -> str:
    """Returns the text of a cursor of this stream."""
    writers = [
        [bytes.fromhex(writer), cursor.ends_ms.get(writer, 0), *[number for span in spans for number in span]]
        for writer, spans in cursor.done.items()
    ]
    return text_of(
        [_FORMAT, _digest(head), cursor.clock_ms, cursor.forgotten_ms, cursor.origin, cursor.written_ms, writers]
    )


def parse_cursor(head: EntryKey, text: str) -> Cursor:
    """Parses a cursor. Raises `CursorRefused` if it is damaged, or of another stream."""
    damaged = 'cursor: expected the cursor of a batch, "now", or nothing to begin with the first record'
    fields = fields_of(text, (int, bytes, int, int, str, int, tuple))
    if fields is None or fields[0] != _FORMAT:
        raise CursorRefused(damaged)
    if fields[1] != _digest(head):
        raise CursorRefused("cursor: it belongs to another stream; store one cursor for each stream")
    cursor = Cursor(fields[2], fields[3])
    cursor.origin, cursor.written_ms = fields[4], fields[5]
    for each in fields[6]:
        if not _is_writer(each):
            raise CursorRefused(damaged)
        cursor.done[each[0].hex()] = merged(list(zip(each[2::2], each[3::2], strict=True)))
        if each[1]:
            cursor.ends_ms[each[0].hex()] = each[1]
    return cursor


def _is_writer(fields: Any) -> bool:
    if not (isinstance(fields, tuple) and len(fields) >= 4 and len(fields) % 2 == 0):
        return False
    if not (isinstance(fields[0], bytes) and len(fields[0]) == ID_BYTES and set(map(type, fields[1:])) == {int}):
        return False
    return all(0 <= first <= last for first, last in zip(fields[2::2], fields[3::2], strict=True))


def _digest(head: EntryKey) -> bytes:
    return hashlib.blake2b(f"{head.system}\0{head.key}".encode(), digest_size=_DIGEST_BYTES).digest()


def text_of(fields: list[Any]) -> str:
    """Returns a text that needs no escaping in a URL or a shell."""
    return base64.urlsafe_b64encode(msgpack.packb(fields), padded=False).decode()


def fields_of(text: str, kinds: tuple[type, ...]) -> Any:
    """Returns the tuple in a text of `text_of`, or None unless it has these types. Surrounding space is ignored."""
    bare = text.strip()
    try:
        fields = unpacked(base64.b64decode(bare, altchars=b"-_", validate=True, padded=False))
    except ValueError, CodecError:
        return None
    return fields if isinstance(fields, tuple) and tuple(map(type, fields)) == kinds else None
