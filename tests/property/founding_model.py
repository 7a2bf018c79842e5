"""Exhaustive model check of mesh bootstrap: a few nodes, in every order of steps.

    python -m tests.property.founding_model                  every scenario with all rules, a minute
    python -m tests.property.founding_model --without RULE   the shortest history that goes wrong without a rule

Each writer appends its letter to one value under its own ballot, and later writers have higher ballots. A message may
arrive at any time, or never. Of two single-node meshes, the one that was bootstrapped first is older.

Invariants:
- The replies of a mesh form one history: of any two replies, one builds on the other.
- That history is part of the mesh's winning value, and a mesh that existed at the start survives.
- Without a partition, a mesh that has replied to a caller never yields.
- When no step remains, all nodes belong to one mesh and count toward quorum.

Two new, uninvited nodes may find each other but not the existing mesh. One scenario starts after that, with two meshes
that have both replied to a caller. They must keep their histories, and never become one.
"""

import argparse
import sys
from collections.abc import Iterator
from functools import lru_cache
from typing import Final, NamedTuple

RULES: Final = {
    "single": "only a node that is alone on the voter list yields: to several, or to one that was alone for longer",
    "apart": "before it has yielded it has no link with the others",
    "lower": "what it agreed on is written again without a ballot first",
    "anew": "then it is a new node, and counts once it has caught up",
    "over": "its writes in flight are aborted",
    "invited": "a node that was invited founds no mesh, and joins only that of the one that invited it",
    "look": "a new node looks for others first; of several new ones the first by name founds the mesh",
    "origin": "two meshes of several nodes that have both decided a value share no state, not even through a new node",
}
"""What can be left out, to see what goes wrong then."""


class Scenario(NamedTuple):
    """The nodes, the writers in ballot order, the initial voters, and which of them confirmed the first letter.

    Nodes that the first voter `invited` may have run alone before. With `is_cut`, discovery may find no peer. The
    `rivals` are the voters of a second mesh, which have all confirmed the second letter.
    """

    nodes: int
    writers: tuple[tuple[int, str], ...]
    voters: tuple[int, ...] = ()
    confirmed: tuple[int, ...] = ()
    invited: tuple[int, ...] = ()
    is_cut: bool = True
    rivals: tuple[int, ...] = ()


class Node(NamedTuple):
    """A node's stored state: its mesh (0 for none), voter list, writes and promised ballot.

    Under its current list, `met` are the peers that it has caught up with, and `new` those that never counted toward
    quorum.
    """

    mesh: int = 0
    voters: int = 0
    counts: bool = False
    has: int = 0
    promised: int = 0
    met: int = 0
    new: int = 0


class Write(NamedTuple):
    """A write's stage (0: collecting promises, 1: written, 2: finished), who has responded, and which
    writes they had.
    """

    stage: int = 0
    answered: int = 0
    seen: int = 0


class State(NamedTuple):
    """The whole model state.

    `made` has each write's value and what it replaced, and `told` each mesh's longest reply.
    """

    nodes: tuple[Node, ...]
    writes: tuple[Write, ...]
    made: tuple[tuple[str, int], ...]
    told: tuple[str, ...]
    meshes: int
    fault: str = ""


SCENARIOS: Final = {
    "started together": Scenario(3, ((0, "a"), (1, "b")), is_cut=False),
    "one is added": Scenario(4, ((0, "a"), (3, "b")), voters=(0, 1, 2), confirmed=(0, 1)),
    "one joins one": Scenario(2, ((0, "a"), (1, "b"), (0, "c")), voters=(0,), confirmed=(0,)),
    "two are invited": Scenario(3, ((0, "a"), (1, "b"), (2, "c")), voters=(0,), confirmed=(0,), invited=(1, 2)),
    "two clusters": Scenario(5, ((0, "a"), (2, "b"), (4, "c")), voters=(0, 1), confirmed=(0, 1), rivals=(2, 3)),
    "three alone": Scenario(3, ((0, "a"), (1, "b"))),
}

SHOWN_BY: Final = {
    "single": "one is added",
    "apart": "one is added",
    "lower": "one is added",
    "anew": "two are invited",
    "over": "two are invited",
    "invited": "two are invited",
    "look": "started together",
    "origin": "two clusters",
}
"""The scenario that goes wrong without each rule."""


def put(row: tuple, index: int, item: object) -> tuple:
    """Returns a copy of the tuple with one item replaced."""
    return (*row[:index], item, *row[index + 1 :])


def places(mask: int) -> list[int]:
    """Returns the positions of the bits that are set."""
    return [place for place in range(mask.bit_length()) if mask >> place & 1]


@lru_cache(1 << 18)
def standing(has: int, made: tuple[tuple[str, int], ...]) -> tuple[int, str]:
    """Returns which of these writes are not replaced, and the winning value.

    In the bit mask, the writes are followed by the copies without a ballot that each node makes when it yields. A copy
    replaces its original.
    """
    count, gone = len(made), 0
    for place in places(has):
        gone |= made[place][1] if place < count else 1 << place % count
    left = places(has & ~gone)
    best = max(left, key=lambda place: (place < count, place), default=None)
    return sum(1 << place for place in left), "" if best is None else made[best % count][0]


class Model:
    """Generates the steps of a scenario. The rule named by `without` is disabled."""

    def __init__(self, scenario: Scenario, without: str = "") -> None:
        self.scenario = scenario
        self.without = without

    def start(self) -> State:
        """Returns the initial state, in which the initial voters, if any, form mesh 1."""
        scenario = self.scenario
        voters = sum(1 << number for number in scenario.voters)
        nodes = [Node()] * scenario.nodes
        for number in scenario.voters:
            has = int(number in scenario.confirmed)
            nodes[number] = Node(1, voters, counts=True, has=has, promised=has)
        writes, made = [Write()] * len(scenario.writers), [("", 0)] * len(scenario.writers)
        told = [""] * (scenario.nodes + 2)
        if scenario.confirmed:
            told[1] = scenario.writers[0][1]
            writes[0], made[0] = Write(stage=2), (told[1], 0)
        for number in scenario.rivals:
            nodes[number] = Node(2, sum(1 << rival for rival in scenario.rivals), counts=True, has=2, promised=2)
            told[2] = scenario.writers[1][1]
            writes[1], made[1] = Write(stage=2), (told[2], 0)
        return State(tuple(nodes), tuple(writes), tuple(made), tuple(told), min(1, voters) + bool(scenario.rivals))

    def steps(self, state: State) -> Iterator[tuple[str, State]]:
        """Yields every possible next step."""
        for number, node in enumerate(state.nodes):
            yield from self.look(state, number, node)
            yield from self.hear(state, number, node)
        for number in range(len(state.writes)):
            yield from self.write(state, number)

    # --- which mesh

    def rank(self, node: Node) -> int:
        """Ranks a node's mesh. The lower rank wins: a mesh with several voters first, then the oldest."""
        return node.mesh if node.voters.bit_count() < 2 else 0

    def look(self, state: State, number: int, node: Node) -> Iterator[tuple[str, State]]:
        """A node bootstraps a mesh, or moves to a mesh that it meets."""
        others = [other for place, other in enumerate(state.nodes) if place != number]
        founded = [other for other in others if other.counts]
        waits = number in self.scenario.invited and self.without != "invited"
        if not node.voters and state.meshes <= self.scenario.nodes and not (waits and node.mesh):
            is_first = not founded and all(earlier.mesh for earlier in state.nodes[:number])
            if is_first or self.scenario.is_cut or self.without == "look":
                mesh = state.meshes + 1
                founder = node._replace(mesh=mesh, voters=1 << number, counts=True)
                nodes = put(state.nodes, number, founder)
                yield f"n{number} founds mesh {mesh}", state._replace(nodes=nodes, meshes=mesh)
        if not node.counts and any(other.mesh == node.mesh for other in founded):
            return  # the node is already joining that mesh
        for rank, mesh in sorted({(self.rank(other), other.mesh) for other in founded if other.mesh != node.mesh}):
            yields = not node.counts or (rank < self.rank(node)) == (self.without != "single")
            if yields and (mesh == 1 or not waits):
                yield self.give_way(state, number, node, mesh)

    def give_way(self, state: State, number: int, node: Node, mesh: int) -> tuple[str, State]:
        """A node leaves its mesh and joins another."""
        count, has = len(state.made), node.has
        if self.without != "lower":
            left, _ = standing(has, state.made)
            has |= sum(1 << place + count * (number + 1) for place in places(left) if place < count)
        is_new = not node.mesh
        counts = self.without == "anew" and not is_new
        state = self.renew(state, number, Node(mesh, has=has, counts=counts))
        if self.without != "over":
            owners = zip(self.scenario.writers, state.writes, strict=True)
            writes = tuple(Write(2) if at == number and write.stage else write for (at, _), write in owners)
            state = state._replace(writes=writes)
        if state.told[node.mesh] and not self.scenario.is_cut:
            state = state._replace(fault=f"mesh {node.mesh} yields, whose callers were told {state.told[node.mesh]}")
        return f"n{number} {'joins' if is_new else 'yields to'} mesh {mesh}", state

    def renew(self, state: State, number: int, node: Node) -> State:
        """Discards the responses that a node collected under its previous voter list."""
        owners = zip(self.scenario.writers, state.writes, strict=True)
        writes = tuple(
            write._replace(answered=0, seen=0) if at == number and write.stage < 2 else write
            for (at, _), write in owners
        )
        return state._replace(nodes=put(state.nodes, number, node._replace(met=0, new=0)), writes=writes)

    # --- messages between nodes

    def hear(self, state: State, number: int, node: Node) -> Iterator[tuple[str, State]]:
        """A node receives a peer's voter list and missing writes, or confirmation that it has caught up
        with the peer.
        """
        for place, other in enumerate(state.nodes):
            are_several = self.rank(node) == self.rank(other) == 0
            is_linked = other.mesh == node.mesh or self.without == "apart" or (are_several and self.without == "origin")
            if place == number or not (node.mesh and other.mesh and is_linked):
                continue
            for write in places(standing(other.has, state.made)[0] & ~node.has) if node.counts else ():
                after = node._replace(has=node.has | 1 << write)
                value = state.made[write % len(state.made)][0]
                yield f"n{number} gets {value} from n{place}", state._replace(nodes=put(state.nodes, number, after))
            if other.mesh != node.mesh:
                continue
            if other.voters & ~node.voters:
                voters = node.voters | other.voters | 1 << number
                yield f"n{number} learns the list of n{place}", self.renew(state, number, node._replace(voters=voters))
            elif other.voters == node.voters != 0 and not node.counts and not (node.met | node.new) >> place & 1:
                text, after = self.catch_up(number, node, place, other)
                yield text, state._replace(nodes=put(state.nodes, number, after))

    def catch_up(self, number: int, node: Node, place: int, other: Node) -> tuple[str, Node]:
        """A node that does not count toward quorum yet catches up with a peer, which may be enough for it to count."""
        if other.counts:
            has, promised = node.has | other.has, max(node.promised, other.promised)
            node = node._replace(met=node.met | 1 << place, has=has, promised=promised)
        else:
            node = node._replace(new=node.new | 1 << place)
        text = (
            f"n{number} {'has what' if other.counts else 'hears that'} n{place} {'had' if other.counts else 'is new'}"
        )
        length = (node.voters & ~node.new).bit_count()
        if length > 1 and node.met.bit_count() < length - length // 2:
            return text, node
        return f"{text}, and counts", node._replace(counts=True, met=0, new=0)

    # --- writes

    def write(self, state: State, number: int) -> Iterator[tuple[str, State]]:
        """A writer collects promises, writes, and collects confirmations, each time from a majority of
        its voter list.
        """
        (at, letter), write = self.scenario.writers[number], state.writes[number]
        home = state.nodes[at]
        if write.stage > 1 or not home.mesh or not home.voters >> at & 1:
            return
        if not write.stage and self.is_majority(write.answered, home.voters):
            seen = home.has | write.seen
            left, value = standing(seen, state.made)
            if any(number < place < len(state.made) for place in places(left)):
                return  # a later ballot has written
            yield (
                f"n{at} writes {value + letter}",
                state._replace(
                    nodes=put(state.nodes, at, home._replace(has=seen | 1 << number)),
                    writes=put(state.writes, number, Write(1)),
                    made=put(state.made, number, (value + letter, seen)),
                ),
            )
            return
        for place, node in enumerate(state.nodes):
            is_asked = (
                node.mesh == home.mesh and node.voters == home.voters and node.counts and node.voters >> place & 1
            )
            if is_asked and not write.answered >> place & 1 and node.promised <= number + 1:
                yield from self.answer(state, number, place, node)

    def answer(self, state: State, number: int, place: int, node: Node) -> Iterator[tuple[str, State]]:
        """A voter promises the ballot of a write, or confirms the write once it has it."""
        (at, letter), write = self.scenario.writers[number], state.writes[number]
        answered = write.answered | 1 << place
        if not write.stage:
            nodes = put(state.nodes, place, node._replace(promised=number + 1))
            after = write._replace(answered=answered, seen=write.seen | node.has)
            text = f"n{place} promises the ballot of {letter}"
            yield text, state._replace(nodes=nodes, writes=put(state.writes, number, after))
        elif node.has >> number & 1:
            state = state._replace(writes=put(state.writes, number, write._replace(answered=answered)))
            home = state.nodes[at]
            if self.is_majority(answered, home.voters):
                state = self.tell(state, number, home.mesh)
            yield f"n{place} confirms {state.made[number][0]}", state

    def is_majority(self, nodes: int, voters: int) -> bool:
        """Returns whether these nodes are a majority of the voter list."""
        return 2 * (nodes & voters).bit_count() > voters.bit_count()

    def tell(self, state: State, number: int, mesh: int) -> State:
        """Records that the caller of a write received the value."""
        value, before = state.made[number][0], state.told[mesh]
        state = state._replace(writes=put(state.writes, number, Write(2)))
        if not value.startswith(before) and not before.startswith(value):
            return state._replace(fault=f"callers of mesh {mesh} were told {before}, and now {value}")
        return state._replace(told=put(state.told, mesh, max(value, before, key=len)))

    def fault(self, state: State, *, is_over: bool) -> str:
        """Describes the violated invariant, or returns an empty string. `is_over` means that no step remains."""
        for mesh, told in enumerate(state.told):
            members = [node for node in state.nodes if node.mesh == mesh]
            has = 0
            for node in members:
                has |= node.has
            value = standing(has, state.made)[1]
            is_there = any(node.counts for node in members) or (mesh == 1 and bool(self.scenario.confirmed))
            if is_there and not value.startswith(told) and not state.fault:
                return f"callers of mesh {mesh} were told {told}, and there stands {value or 'nothing'}"
        meshes = len({node.mesh for node in state.nodes})
        if is_over and not (all(node.counts for node in state.nodes) and meshes == 1 + bool(self.scenario.rivals)):
            return "nothing is left to happen, and not all are of one mesh, and count"
        return state.fault


def search(scenario: Scenario, without: str = "") -> tuple[int, list[str]]:
    """Searches breadth first. Returns the number of states and the shortest history that ends in a fault, if any."""
    model = Model(scenario, without)
    came: dict[State, tuple[State, str] | None] = {model.start(): None}
    queue = list(came)
    for state in queue:
        steps = list(model.steps(state))
        for text, after in steps:
            if after not in came:
                came[after] = state, text
                queue.append(after)
        if fault := model.fault(state, is_over=not steps):
            history, at = [fault], came[state]
            while at is not None:
                history.append(at[1])
                at = came[at[0]]
            return len(came), history[::-1]
    return len(came), []


def main() -> int:
    """Runs the model check, prints the result, and returns the exit status."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--without", choices=RULES, default="", help="leave this rule out")
    without = parser.parse_args().without
    for name in [SHOWN_BY[without]] if without else SCENARIOS:
        states, history = search(SCENARIOS[name], without)
        print(f"{name}: {states} states", *history, sep="\n    ", flush=True)
        if history:
            return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
