"""Messages between an editor's provider and a node, in the y-websocket and Hocuspocus protocols. No I/O.

Both protocols have the same messages about a document. With y-websocket, a connection serves one document, and a
WebSocket message may contain several of these messages. With Hocuspocus, each is prefixed by the document's key.

    0 sync        step 0: a state vector, requesting missing changes; 1: the response; 2: a change
    1 presence    the states of clients, see `awareness`
    2 auth        a provider's token, or the node's response
    3 query       a request for all presence
    5 stateless   a text for the application
    7 close       closes one document
    8 saved       1 if a change was saved
    9, 10         ping and pong, one byte without a key

Source: y-protocols (`sync.js`, `auth.js`) and the providers of Hocuspocus 2 to 4 (`MessageReceiver.ts`).
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, TypeAlias

from crdtmesh.edge.documents.encoding import Malformed, Reader, pack_bytes, pack_number, pack_text

_SYNC: Final = 0
_PRESENCE: Final = 1
_AUTH: Final = 2
_QUERY: Final = 3
_STATELESS: Final = 5
_CLOSE: Final = 7
_SAVED: Final = 8

_PINGS: Final = (b"\x09", b"\x0a")


@dataclass(frozen=True, slots=True)
class SyncRequest:
    """A Yjs client wants the changes that a document of this state vector lacks."""

    state_vector: bytes


@dataclass(frozen=True, slots=True)
class Update:
    """A Yjs client has changed the document, or answers with the changes that the node lacked."""

    update: bytes


@dataclass(frozen=True, slots=True)
class Presence:
    """The presence states (cursors, names) that a Yjs client knows; see `awareness`."""

    update: bytes


@dataclass(frozen=True, slots=True)
class PresenceRequest:
    """A Yjs client asks for the presence states of all clients."""


@dataclass(frozen=True, slots=True)
class Token:
    """The token or ticket with which a Hocuspocus provider authenticates; empty if it has none."""

    text: str


@dataclass(frozen=True, slots=True)
class Stateless:
    """An application-defined message, which the node ignores."""


@dataclass(frozen=True, slots=True)
class Closed:
    """A Yjs client leaves the document but keeps the connection."""


Message: TypeAlias = SyncRequest | Update | Presence | PresenceRequest | Token | Stateless | Closed


def read_all(data: bytes) -> list[Message]:
    """Parses the messages in one WebSocket message of y-websocket.

    Raises:
        Malformed: the data is not a valid message.
    """
    reader = Reader(data)
    messages = [_read(reader)]
    while not reader.is_done:
        messages.append(_read(reader))
    return messages


def read_keyed(data: bytes) -> tuple[str, Message] | None:
    """Parses a Hocuspocus message into its key and content. Returns None for a ping or a pong.

    Raises:
        Malformed: the data is not a valid message.
    """
    if data in _PINGS:
        return None
    reader = Reader(data)
    key = reader.text()
    return key, _read(reader)


def _read(reader: Reader) -> Message:
    kind = reader.number()
    if kind == _SYNC:
        step = reader.number()
        if step > 2:
            raise Malformed(f"sync step 0 to 2 expected, got {step}")
        return Update(reader.binary()) if step else SyncRequest(_checked(reader.binary()))
    if kind == _PRESENCE:
        return Presence(reader.binary())
    if kind == _AUTH:
        if reader.number() != 0:
            raise Malformed("a token expected: only nodes answer one")
        text = reader.text()
        if not reader.is_done:
            reader.text()  # the provider's version
        return Token(text)
    if kind == _QUERY:
        return PresenceRequest()
    if kind == _STATELESS:
        reader.text()
        return Stateless()
    if kind == _CLOSE:
        return Closed()
    raise Malformed(f"a message of a provider expected, got one of type {kind}")


def _checked(state_vector: bytes) -> bytes:
    """Validates a state vector, because the Yjs library allocates memory for as many clients as it claims."""
    reader = Reader(state_vector)
    for _ in range(reader.number()):
        reader.number()
        reader.number()
    if not reader.is_done:
        raise Malformed("the end of a state vector expected, more bytes found")
    return state_vector


def ask(state_vector: bytes) -> bytes:
    """Encodes a request for the changes that this node lacks."""
    return b"\x00\x00" + pack_bytes(state_vector)


def answer(update: bytes) -> bytes:
    """Encodes the response with the changes that the client lacks."""
    return b"\x00\x01" + pack_bytes(update)


def change(update: bytes) -> bytes:
    """Encodes a change of the document."""
    return b"\x00\x02" + pack_bytes(update)


def presence(update: bytes) -> bytes:
    """Encodes the presence states of clients."""
    return b"\x01" + pack_bytes(update)


def denied(reason: str, *, is_keyed: bool) -> bytes:
    """Encodes a refusal. Its subtype is 0 in y-protocols, but 1 in Hocuspocus, where 0 requests a token."""
    return (b"\x02\x01" if is_keyed else b"\x02\x00") + pack_text(reason)


def let_in(*, may_write: bool) -> bytes:
    """Encodes the message that admits a Hocuspocus provider to a document."""
    return b"\x02\x02" + pack_text("read-write" if may_write else "readonly")


def saved(*, is_saved: bool) -> bytes:
    """Encodes whether a change is stored durably. A Hocuspocus provider gets one such message per change."""
    return pack_number(_SAVED) + pack_number(int(is_saved))


def closed(reason: str) -> bytes:
    """Encodes the message that closes one document but keeps the connection."""
    return pack_number(_CLOSE) + pack_text(reason)


STILL_HERE: Final = pack_text("") + presence(b"\x00")
"""The keepalive for Hocuspocus providers: an empty presence update for a document with an empty name.

The one-byte ping is not used, because providers before version 4 fail on it and crash their program.
"""
