"""Counts the messages and disk commits of a simulated mesh, by node and kind."""

from collections import Counter, defaultdict
from typing import Final

from crdtmesh.links.frames import Channel
from crdtmesh.replication.messages import Kind, open_message
from crdtmesh.replication.push.fragments import WHOLE
from crdtmesh.runtime.routing import peer_codec
from crdtmesh.runtime.routing.peer_requests import RequestKind
from simulations.world.trace import Note

GOSSIP: Final = "gossip"


class Traffic:
    """An observer of a run's trace.

    Attributes:
        sent: for each node, the number of its messages by kind. Gossip datagrams have the kind `GOSSIP`.
        commits: the number of commit groups of each node.
    """

    def __init__(self) -> None:
        self.sent: defaultdict[str, Counter[str]] = defaultdict(Counter)
        self.commits: Counter[str] = Counter()

    def __call__(self, note: Note) -> None:
        """Counts an event of the trace."""
        match note.kind, note.fields:
            case "payload_sent", (str(node), _, int(channel), bytes(payload)):
                self.sent[node][kind_of(Channel(channel), payload)] += 1
            case "datagram_sent", (str(node), *_):
                self.sent[node][GOSSIP] += 1
            case "persist", (str(node), *_):
                self.commits[node] += 1

    def clear(self) -> None:
        """Starts the counts again from zero."""
        self.sent.clear()
        self.commits.clear()

    def total(self) -> Counter[str]:
        """Returns the messages of all nodes, by kind."""
        return sum(self.sent.values(), Counter())


def kind_of(channel: Channel, payload: bytes) -> str:
    """Returns the name of a message's kind. A batch between runtimes is named after its first call."""
    if channel is Channel.CONTROL:
        return "ADMISSION"
    if channel is not Channel.INVOKE:
        # A compressed push has no header, and only the first part of a fragmented message has one.
        return Kind(open_message(payload[1:]).kind).name if payload.startswith(WHOLE) else Kind.PUSH.name
    batch = peer_codec.decode(payload)
    if not isinstance(batch, peer_codec.Calls):
        return "REPLY"
    for _, _, action, _, argument, *_ in batch.calls[:1]:
        for kind in RequestKind:
            name, prefix = kind.value
            if action == name and argument.startswith(prefix):
                return kind.name
    return "CALL"
