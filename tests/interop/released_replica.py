"""A program that runs with the first release: a replica receives payloads, forwards them, and restarts.

Reads a peer's payloads from standard input, each prefixed with a four-byte length. Prints the digest of the system
`shop` at this replica, at a second replica that is linked to it later, and after a restart from disk.
"""

import random
import sys
from typing import Any

from crdtmesh.persistence.base import StoreImage
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import Persist, Rejected
from crdtmesh.replication.replica import Replica

WALL_MS = 1_700_000_000_000
SECOND_NS = 1_000_000_000


def replica(node: str) -> Any:
    """An empty replica of the release."""
    return Replica(
        ReplicationOptions(),
        node=node,
        replica_id=random.Random(node).randbytes(16),
        rng=random.Random(1),
        now_ns=0,
        wall_ms=WALL_MS,
    )


def main() -> None:
    """Receives the payloads, replicates them, restarts, and prints the digests."""
    nodes, disks = {name: replica(name) for name in "bc"}, {name: StoreImage() for name in "bc"}
    nodes["b"].peer_up("a", now_ns=0)
    while size := sys.stdin.buffer.read(4):
        payload = sys.stdin.buffer.read(int.from_bytes(size, "big"))
        nodes["b"].receive(payload, "a", now_ns=0, wall_ms=WALL_MS)
    nodes["b"].peer_up("c", now_ns=0)
    nodes["c"].peer_up("b", now_ns=0)
    for now_ns in range(0, 200 * SECOND_NS, SECOND_NS // 4):
        for name, node in nodes.items():
            node.tick(now_ns=now_ns, wall_ms=WALL_MS + now_ns // 1_000_000)
            for output in node.take_outgoing():
                if isinstance(output, Persist):
                    disks[name].apply(output.records)
                    node.persisted(output.seq, now_ns=now_ns)
                elif output.peer in nodes:
                    nodes[output.peer].receive(output.payload, name, now_ns=now_ns, wall_ms=WALL_MS)
            rejected = [event for event in node.take_events() if isinstance(event, Rejected)]
            if rejected:
                sys.exit(f"{name}: {rejected[0]}"[:500])
        if nodes["b"].digest("shop") == nodes["c"].digest("shop"):
            break
    again = replica("d")
    again.load(disks["b"].load())
    print(*(each.digest("shop").hex() for each in (nodes["b"], nodes["c"], again)))


if __name__ == "__main__":
    main()
