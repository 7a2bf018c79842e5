"""An addition arrives during a shard transfer whose sender knows that the addition was removed.

C adds milk. A receives it, removes it and trims both events from its index. B has neither event and gets a shard
transfer from A. Neither has a basket, so none is sent. Then C's late push reaches B. The contexts that B adopts at the
end mark both events as applied, so B must remove the milk; otherwise only an audit would find the difference.
"""

from crdtmesh.replication.options import ReplicationOptions
from simulations.scenarios.by_hand import Hand


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    hand = Hand("a", "b", "c", options=ReplicationOptions(shards=1))
    hand.update("c", "basket", "ORSet", "add", "milk")
    hand.deliver("c", "a")
    hand.update("a", "basket", "ORSet", "remove", "milk")
    hand.update("a", "stock", "PNCounter", "increment", 1)
    hand.lose("a", "b")
    hand.lose("a", "c")
    hand.forget("a")
    hand.ask("b", "a")
    hand.deliver("b", "a")  # b's digest
    hand.deliver("a", "b")
    hand.deliver("b", "a")  # b's applied set, which is below a's trim point
    hand.tick("a")  # a offers the shard
    hand.deliver("a", "b")
    hand.tick("b")  # b has compared the bucket hashes
    hand.deliver("c", "b")
    problems = []
    if hand.value("b", "basket", "ORSet") != ("milk",):
        problems.append(f"expected the late push at b, got {hand.value('b', 'basket', 'ORSet')!r}")
    while hand.waiting("a", "b") or hand.waiting("b", "a"):
        hand.deliver("b", "a")
        hand.deliver("a", "b")
    if hand.value("b", "stock", "PNCounter") != 1:
        problems.append(f"expected the shard at b, got stock {hand.value('b', 'stock', 'PNCounter')!r}")
    if hand.value("b", "basket", "ORSet") is not None:
        problems.append(f"b reads {hand.value('b', 'basket', 'ORSet')!r}, which was removed")
    return problems
