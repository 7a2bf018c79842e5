"""Messages between an editor's provider and a node: those of y-websocket, and those of Hocuspocus. No I/O.

Both have the same messages about one document. In the protocol of y-websocket a connection is for one document, and a
message may hold several of these; in that of Hocuspocus each has the document's key in front of it.

    0 sync        0 state vector: send me the changes that I lack; 1 the answer to that; 2 a change
    1 presence    the states of clients, see `awareness`
    2 auth        a provider's token; the node's answer
    3 query       send me all presence
    5 stateless   a text for the application
    7 close       of one document
    8 saved       1 for yes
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
    """A provider wants the changes that a document of this state vector lacks."""

    state_vector: bytes


@dataclass(frozen=True, slots=True)
class Update:
    """A provider has changed the document, or answers with the changes that the node lacked."""

    update: bytes


@dataclass(frozen=True, slots=True)
class Presence:
    """The states of clients, as the provider knows them; see `awareness`."""

    update: bytes


@dataclass(frozen=True, slots=True)
class PresenceRequest:
    """A provider asks for the states of all clients."""


@dataclass(frozen=True, slots=True)
class Token:
    """The token or ticket that a provider of Hocuspocus shows to be let in; empty for none."""

    text: str


@dataclass(frozen=True, slots=True)
class Stateless:
    """A text between applications."""


@dataclass(frozen=True, slots=True)
class Closed:
    """A provider leaves the document, and not the connection."""


Message: TypeAlias = SyncRequest | Update | Presence | PresenceRequest | Token | Stateless | Closed


def read_all(data: bytes) -> list[Message]:
    """The messages that one WebSocket message of y-websocket holds.

    Raises:
        Malformed: the data is no such message.
    """
    reader = Reader(data)
    messages = [_read(reader)]
    while not reader.is_done:
        messages.append(_read(reader))
    return messages


def read_keyed(data: bytes) -> tuple[str, Message] | None:
    """The key and the content of a message of Hocuspocus; None for a ping or its answer.

    Raises:
        Malformed: it is none.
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
    """A state vector that is one: a library makes room for as many clients as it names."""
    reader = Reader(state_vector)
    for _ in range(reader.number()):
        reader.number()
        reader.number()
    if not reader.is_done:
        raise Malformed("the end of a state vector expected, more bytes found")
    return state_vector


def ask(state_vector: bytes) -> bytes:
    """Asks for the changes that this node lacks."""
    return b"\x00\x00" + pack_bytes(state_vector)


def answer(update: bytes) -> bytes:
    """The changes that the provider lacks."""
    return b"\x00\x01" + pack_bytes(update)


def change(update: bytes) -> bytes:
    """A change of the document."""
    return b"\x00\x02" + pack_bytes(update)


def presence(update: bytes) -> bytes:
    """The states of clients."""
    return b"\x01" + pack_bytes(update)


def denied(reason: str, *, is_keyed: bool) -> bytes:
    """The provider may not open the document: number 0 of y-protocols, which asks for a token in that of Hocuspocus."""
    return (b"\x02\x01" if is_keyed else b"\x02\x00") + pack_text(reason)


def let_in(*, may_write: bool) -> bytes:
    """The provider of Hocuspocus may open the document."""
    return b"\x02\x02" + pack_text("read-write" if may_write else "readonly")


def saved(*, is_saved: bool) -> bytes:
    """Whether a change is where it can't be lost: one answer for each change of a provider of Hocuspocus."""
    return pack_number(_SAVED) + pack_number(int(is_saved))


def closed(reason: str) -> bytes:
    """The node has closed the document, and not the connection."""
    return pack_number(_CLOSE) + pack_text(reason)


STILL_HERE: Final = pack_text("") + presence(b"\x00")
"""Keeps a provider of Hocuspocus from taking a quiet node for a lost one: nobody's presence at a document with no name.

Not a ping of one byte, which only providers from version 4 on can read; others fail at it, and their program with them.
"""
