"""A node removes an expired entry while it lacks an earlier update of it.

A adds milk to a basket with a TTL, then bread, whose expiry replaces the first. B receives the bread but not the milk,
and the basket expires. If B removed the basket now, it would remove the bread and the only expiry. The milk would then
arrive in a basket that never expires, on every node.
"""

from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.state.expiry import GRACE_MS, TAKEOVER_MS
from simulations.scenarios.by_hand import Hand

TTL_MS = 1_000


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    hand = Hand("a", "b", options=ReplicationOptions(shards=1))
    hand.update("a", "basket", "ORSet", "add", "milk", ttl_ms=TTL_MS)
    hand.lose("a", "b")
    hand.update("a", "basket", "ORSet", "add", "bread", ttl_ms=TTL_MS)
    hand.deliver("a", "b")
    problems = []
    if hand.value("b", "basket", "ORSet") != ("bread",):
        problems.append(f"expected the bread alone at b, got {hand.value('b', 'basket', 'ORSet')!r}")
    hand.wall_ms += TTL_MS + GRACE_MS + 2 * TAKEOVER_MS
    _remove(hand, "b")
    hand.deliver("b", "a")  # the entry has not expired by a's clock yet
    hand.settle()
    for name in ("a", "b"):
        hand.tick(name)
        if hand.value(name, "basket", "ORSet") is not None:
            problems.append(f"{name} shows {hand.value(name, 'basket', 'ORSet')!r}, which has expired")
    hand.wall_ms += 2 * TAKEOVER_MS
    for name in ("a", "b"):
        _remove(hand, name)
    hand.settle()
    for name, replica in hand.replicas.items():
        left = [view.key.key for shard in replica._systems for view in shard.entries.sorted()]
        if left:
            problems.append(f"{name} still holds {left!r}")
    return problems


def _remove(hand: Hand, name: str) -> None:
    """Makes a node remove expired entries by simulating memory pressure, because `Hand` drops voter polls."""
    hand.tick(name)
    hand.replicas[name].relieve()
    hand.tick(name)
