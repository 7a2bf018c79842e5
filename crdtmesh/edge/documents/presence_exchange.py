"""Presence between nodes: the states of each node's own editors, as messages of a channel that are never stored.

A node speaks for its own connections only. The changes within `INTERVAL_S` leave as one message, so a flood at one
node costs the others some messages a second. A message that is lost is made good by the next one: a node renews its
clients every 12 seconds. A node that opens a document asks for the states of the other nodes' editors.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from crdtmesh.common.entry_keys import MESH_SYSTEM
from crdtmesh.edge.documents.awareness import ClientState, pack_states, read_states
from crdtmesh.edge.documents.encoding import Malformed, Reader, pack_bytes, pack_number, pack_text
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.messages import ChannelMessage
from crdtmesh.runtime.messaging.subscribers import Topic

TOPIC: Final = Topic(MESH_SYSTEM, "document presence")
"""Nobody but nodes publishes in the mesh's own system."""

MESSAGE_BYTES_SOFT: Final = 64 * 1024
"""A message is closed at this size; the states of one document may make it larger."""

_TYPE: Final = "crdtmesh/presence"
_ASKS: Final = 1


class Name(NamedTuple):
    """Which document."""

    system: str
    key: str


class PresenceUpdate(NamedTuple):
    """A node's news of presence at a document.

    Attributes:
        states: of its own editors, those that changed.
        asks: the node wants to hear of all others.
    """

    states: list[ClientState]
    asks: bool = False


def pack_news(node: str, news: Mapping[Name, PresenceUpdate]) -> Iterator[ChannelMessage]:
    """The messages that say this."""
    packed = bytearray()
    publisher = ActorAddress(MESH_SYSTEM, node)
    for name, (states, asks) in news.items():
        packed += pack_text(name.system) + pack_text(name.key)
        packed += pack_number(_ASKS if asks else 0) + pack_bytes(pack_states(states))
        if len(packed) > MESSAGE_BYTES_SOFT:
            yield ChannelMessage(_TYPE, bytes(packed), publisher)
            packed.clear()
    if packed:
        yield ChannelMessage(_TYPE, bytes(packed), publisher)


def read_news(message: ChannelMessage) -> tuple[str, dict[Name, PresenceUpdate]]:
    """The node that sent a message, and its news by document.

    Raises:
        Malformed: the message can't be read.
    """
    if message.publisher is None or message.type_url != _TYPE:
        raise Malformed(f"presence expected on this channel, got {message.type_url[:64]!r}")
    reader = Reader(message.payload)
    news = {}
    while not reader.is_done:
        name = Name(reader.text(), reader.text())
        flags = reader.number()
        news[name] = PresenceUpdate(read_states(reader.binary()), bool(flags & _ASKS))
    return message.publisher.name, news
