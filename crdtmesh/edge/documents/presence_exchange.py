"""The exchange of presence between nodes, as messages on a topic. They are never stored.

A node publishes only the states of its own editors. All changes within `documents.INTERVAL_S` are sent as one message,
so a flood at one node causes about 20 messages per second. A lost message is repaired by a later one, because a node
renews its clients every 12 seconds. A node that opens a document requests the states of the other nodes' editors.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from crdtmesh.common.entry_keys import MESH_SYSTEM
from crdtmesh.edge.documents.awareness import ClientState, pack_states, read_states
from crdtmesh.edge.documents.encoding import Malformed, Reader, pack_bytes, pack_number, pack_text
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.messages import ChannelMessage
from crdtmesh.runtime.topics.subscribers import Topic

TOPIC: Final = Topic(MESH_SYSTEM, "document presence")
"""The presence topic. Only nodes can publish in the mesh's own system."""

MESSAGE_BYTES_SOFT: Final = 64 * 1024
"""A new message is started above this size. The states of a single document may exceed it."""

_TYPE: Final = "crdtmesh/presence"
_ASKS: Final = 1


class Name(NamedTuple):
    """The name of a document."""

    system: str
    key: str


class PresenceUpdate(NamedTuple):
    """A node's presence changes for one document.

    Attributes:
        states: the changed states of the node's own editors.
        asks: whether the node requests the states of all other editors.
    """

    states: list[ClientState]
    asks: bool = False


def pack_news(node: str, news: Mapping[Name, PresenceUpdate]) -> Iterator[ChannelMessage]:
    """Encodes a node's presence changes as one or more messages."""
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
    """Returns the node that sent a message, and its presence changes by document.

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
