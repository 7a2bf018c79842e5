"""Seeded model of promotions and demotions under `voters_max`, with partitions, stops, crashes and restarts.

    python -m tests.property.voter_choice_model [--seeds N] [--without RULE]

Nodes decide with the production function `next_change`. Each request gets one response per step, from a counted voter
that has the requester's list, so a fault can hit a change between any two responses. The invariants hold after every
step, for all disks, whether or not their nodes run:

- At most one version of the voter list is held by a majority of its counted voters.
- Every such majority includes a holder of every acknowledged write.
- The merged list never has fewer voters than the limit.
"""

import argparse
import random
import sys
from collections.abc import Callable, Generator, Iterator
from dataclasses import dataclass, field
from itertools import combinations
from typing import Final

from crdtmesh.node.voting.choice import Rank, next_change

RULES: Final = {
    "order": "a majority records a change under the highest ballot before the list changes",
    "finish": "a node that finds an unfinished demotion completes it first",
    "handoff": "a voter has the writes of a majority before it records a change",
    "catch_up": "a promoted node counts only after it has caught up under the new list, even if it has voted before",
    "causal": "a pushed demotion is applied only to the list on which it was decided",
    "promote_first": "a replacement begins with the promotion",
}

NAMES: Final = "abcde"
STEPS: Final = 1_500


class Seats:
    """An add-wins voter list: all registrations, each a name and a serial number, and the removed ones."""

    def __init__(self, added: frozenset[tuple[str, int]], removed: frozenset[tuple[str, int]] = frozenset()) -> None:
        self.added = added
        self.removed = removed
        self.live = added - removed
        self.names = sorted({name for name, _ in self.live})

    def join(self, other: Seats) -> Seats:
        if other.added <= self.added and other.removed <= self.removed:
            return self
        return Seats(self.added | other.added, self.removed | other.removed)


@dataclass
class Node:
    """A node's disk, and its process: `tasks` is None while the node is off."""

    name: str
    seats: Seats
    counts: bool
    writes: set[int] = field(default_factory=set)
    promised: int = 0
    recorded: tuple[int, tuple[str, int] | None] = (0, None)  # the ballot, and the demoted registration
    rank: Rank = Rank.ORDINARY
    side: int = 0
    tasks: list[Iterator[None]] | None = None


class Model:
    """One random history. The rule named by `without` is disabled."""

    def __init__(self, seed: int, without: str = "") -> None:
        self.rng = random.Random(seed)
        self.without = without
        self.limit = self.rng.choice((1, 1, 2, 3, 3))
        first = NAMES[: self.rng.choice((self.limit, len(NAMES)))]
        seats = Seats(frozenset((name, 0) for name in first))
        self.nodes = [Node(name, seats, counts=name in first) for name in NAMES]
        # In some histories one voter is partitioned throughout, and so misses several changes.
        self.has_lasting_partition = self.rng.random() < 0.3
        self.nodes[0].side = int(self.has_lasting_partition)
        self.serial = 0
        self.acknowledged: set[int] = set()
        # Each change of the list as a delta, with the list on which it was decided.
        self.pushes: list[tuple[Seats, Seats]] = []
        for holders in combinations(self.nodes[: len(first)], len(first) // 2 + 1):
            self.acknowledged.add(self.next_serial())
            for node in holders:
                node.writes.add(self.serial)
        for node in self.nodes:
            self.start(node)

    def next_serial(self) -> int:
        self.serial += 1
        return self.serial

    def start(self, node: Node) -> None:
        node.rank = self.rng.choice((Rank.ORDINARY, Rank.ORDINARY, Rank.PREFERRED))
        node.tasks = [self.repeat(self.write, node), self.repeat(self.change, node), self.repeat(self.catch_up, node)]

    def repeat(self, task: Callable[[Node], Iterator[None]], node: Node) -> Iterator[None]:
        while True:
            yield from task(node)
            yield

    def reachable(self, node: Node) -> list[Node]:
        return [peer for peer in self.nodes if peer.tasks is not None and peer.side == node.side]

    def quorum(
        self, node: Node, seats: Seats, respond: Callable[[Node], bool], needed: int = 0
    ) -> Generator[None, None, bool]:
        """Collects responses under one list. Returns False if the list changes, or too few voters respond."""
        responders: set[str] = set()
        names = seats.names
        while len(responders) < (needed or len(names) // 2 + 1):
            peers = [peer for peer in self.reachable(node) if peer.name in names and peer.name not in responders]
            if node.seats.live != seats.live or not peers:
                return False
            peer = self.rng.choice(peers)
            peer.seats = peer.seats.join(seats)
            if not (peer.counts and peer.seats.live == seats.live and respond(peer)):
                return False
            responders.add(peer.name)
            yield
        return node.seats.live == seats.live

    def fetch(self, node: Node, peer: Node) -> bool:
        node.writes |= peer.writes
        node.promised = max(node.promised, peer.promised)
        node.recorded = max(node.recorded, peer.recorded, key=lambda record: record[0])
        return True

    def write(self, node: Node) -> Iterator[None]:
        value = self.next_serial()
        if (yield from self.quorum(node, node.seats, lambda peer: not peer.writes.add(value))):
            self.acknowledged.add(value)

    def catch_up(self, node: Node) -> Iterator[None]:
        names = node.seats.names
        if node.name in names and not node.counts:
            needed = len(names) - len(names) // 2
            node.counts = yield from self.quorum(node, node.seats, lambda peer: self.fetch(node, peer), needed)

    def change(self, node: Node) -> Iterator[None]:
        seats, names = node.seats, node.seats.names
        ranks = {peer.name: peer.rank for peer in self.reachable(node)}
        absent = [name for name in names if name not in ranks]
        if 2 * len(absent) >= len(names):
            return
        limit = self.limit - (self.without == "promote_first" and bool(absent))
        change = next_change(names, ranks, limit=limit, is_overdue=bool(absent) and not self.has_lasting_partition)
        if change is None or node.name not in change.proposers[: self.rng.choice((1,) * 20 + (len(NAMES),))]:
            return
        demoted = next((seat for seat in sorted(seats.live) if seat[0] == change.demoted), None)
        ballot = self.next_serial()

        def promise(peer: Node) -> bool:
            peer.promised = max(peer.promised, ballot)
            return peer.promised == ballot and self.fetch(node, peer)

        def record(peer: Node) -> bool:
            if peer.promised > ballot:
                return False
            peer.recorded = ballot, demoted
            if self.without != "handoff":
                peer.writes |= node.writes
            return True

        if self.without != "order":
            if not (yield from self.quorum(node, seats, promise)):
                return
            if node.recorded[1] in seats.live and self.without != "finish":
                demoted = node.recorded[1]
            if not (yield from self.quorum(node, seats, record)):
                return
        if demoted is not None:
            delta = Seats(frozenset(), frozenset({demoted}))
        else:
            delta = Seats(frozenset({(node.name, self.next_serial())}))
            node.counts = self.without == "catch_up"
        node.seats = node.seats.join(delta)
        self.pushes.append((delta, seats))

    def receive_push(self, node: Node) -> None:
        delta, base = self.rng.choice(self.pushes[-4:])
        if delta.added and node.side:
            return  # a partial partition, in which only the demoted nodes reach this one
        if delta.added or base.live == node.seats.live or self.without == "causal":
            node.seats = node.seats.join(delta)

    def step(self) -> None:
        rng = self.rng
        node, dice = rng.choice(self.nodes), rng.random()
        if node.tasks is None:
            if dice < 0.1:
                self.start(node)
        elif dice < 0.003:
            node.tasks = None
        elif dice < 0.02:
            node.rank = Rank.UNFIT
        elif dice < 0.04 and not self.has_lasting_partition:
            node.side = rng.choice((0, 0, 0, 1))
        elif dice < 0.1 and self.pushes:
            self.receive_push(node)
        elif dice < 0.15:
            node.seats = node.seats.join(rng.choice(self.reachable(node)).seats)
        elif node.rank is Rank.UNFIT and (dice < 0.155 or node.name not in node.seats.names):
            node.tasks = None
        else:
            next(rng.choice(node.tasks))

    def violation(self) -> str:
        holders: dict[frozenset[tuple[str, int]], list[Node]] = {}
        merged = self.nodes[0].seats
        for node in self.nodes:
            merged = merged.join(node.seats)
            if node.counts and node.name in node.seats.names:
                holders.setdefault(node.seats.live, []).append(node)
        majorities = [(live, nodes) for live, nodes in holders.items() if 2 * len(nodes) > len(live)]
        if len(majorities) > 1:
            return "two majorities"
        for live, nodes in majorities:
            lacking = [self.acknowledged - node.writes for node in nodes]
            for value in set().union(*lacking):
                if 2 * sum(value in each for each in lacking) > len(live):
                    return "a majority lacks an acknowledged write"
        return "the list has shrunk" if len(merged.names) < self.limit else ""

    def run(self) -> str:
        """Returns the first violation, or an empty string."""
        checked = None
        for _ in range(STEPS):
            self.step()
            state = len(self.acknowledged), [(node.seats, node.counts) for node in self.nodes]
            if state != checked and (violation := self.violation()):
                return violation
            checked = state
        return ""


def search(seeds: int, without: str = "") -> str:
    """Returns the first violation with its seed, or an empty string."""
    return next((f"seed {seed}: {found}" for seed in range(seeds) if (found := Model(seed, without).run())), "")


def main() -> int:
    """Runs the model, prints the result, and returns the exit status."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seeds", type=int, default=1_000)
    parser.add_argument("--without", choices=RULES, default="", help="leave this rule out")
    arguments = parser.parse_args()
    found = search(arguments.seeds, arguments.without)
    print(found or "no violation")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
