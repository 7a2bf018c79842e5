"""Exhaustive model check of voter lists while nodes join and disks are lost, in every order of steps.

    python -m tests.property.voter_list_model                  every scenario with all rules, some minutes
    python -m tests.property.voter_list_model --without RULE   the shortest history that goes wrong without a rule

A voter list holds registrations (`Seats`): a node's name with the id of its disk. Lists are CRDTs, so two nodes may
differ for a while. One node writes a value while another collects promises for a higher ballot. Each needs responses
from a majority of the list that it knows.

Invariant: if both reach a majority, some node that promised had the value, so the second activation builds on it.

A node that knows no peer starts its own list. The model checks that this is safe after a lost disk. New nodes either
join the existing list or, with `are_early`, have had a link to a voter and find each other before they know the list.
The model does not cover two separate meshes that meet.
"""

import argparse
import sys
from collections.abc import Iterator
from typing import Final, NamedTuple

RULES: Final = {
    "label": "a voter answers a question that was asked under the list that it has itself, and no other",
    "handover": "a new seat counts once it has what enough others had who have taken up its list",
    "promises": "what is handed over holds the promises too",
    "disk": "a disk that finds its name under another disk's seat takes a new seat",
    "blank": "what is handed over comes from seats that count, unless none does",
    "stranger": "new nodes found no mesh while they don't know the list of a voter that they have met",
}
"""What can be left out, to see what goes wrong then."""


class Scenario(NamedTuple):
    """The initial voters, the joining nodes, the disks that may be lost, the writer, and the rival with a higher
    ballot.

    Joining nodes may be early: they have met a voter but do not know the list yet. One such node alone is no majority.
    """

    voters: tuple[int, ...]
    joining: tuple[int, ...] = ()
    lost: tuple[int, ...] = ()
    writer: int = 0
    rival: int = 1
    are_early: bool = False


class Seats(NamedTuple):
    """A voter list: all registrations ever made, and those that were replaced."""

    taken: int = 0
    replaced: int = 0

    @property
    def live(self) -> int:
        """The registrations that have not been replaced."""
        return self.taken & ~self.replaced

    def join(self, other: Seats) -> Seats:
        """Merges two lists."""
        return Seats(self.taken | other.taken, self.replaced | other.replaced)


class Node(NamedTuple):
    """A node's stored state.

    Under its current list, `met` are the peers that it has caught up with. Peers in `new` have never counted toward
    quorum, and peers in `blank` do not count either.
    """

    seats: Seats = Seats()
    seat: int = 0
    counts: bool = False
    is_new: bool = False
    is_founder: bool = False
    has_value: bool = False
    has_promised: bool = False
    met: int = 0
    new: int = 0
    blank: int = 0


class State(NamedTuple):
    """The whole model state. `confirmed` and `promised` are the responders under the requester's current list."""

    nodes: tuple[Node, ...]
    disks: tuple[int, ...]
    confirmed: int = 0
    promised: int = 0
    is_seen: bool = False
    is_written: bool = False
    is_taken_over: bool = False


SCENARIOS: Final = {
    "one joins one": Scenario((0,), joining=(1,)),
    "two join one": Scenario((0,), joining=(1, 2), rival=2),
    "two join one early": Scenario((0,), joining=(1, 2), rival=2, are_early=True),
    "two join two": Scenario((0, 1), joining=(2, 3), rival=3),
    "one disk of two": Scenario((0, 1), lost=(1,)),
    "one disk of three": Scenario((0, 1, 2), lost=(1,), rival=2),
    "two disks of three": Scenario((0, 1, 2), lost=(1, 2), rival=2),
}

SHOWN_BY: Final = {
    "label": "one disk of three",
    "handover": "two join one",
    "promises": "one disk of three",
    "disk": "one disk of three",
    "blank": "two disks of three",
    "stranger": "two join one early",
}
"""The scenario that goes wrong without each rule."""

DISKS: Final = 3  # successive disks per node


def put(row: tuple, index: int, item: object) -> tuple:
    """Returns a copy of the tuple with one item replaced."""
    return (*row[:index], item, *row[index + 1 :])


def name_of(number: int) -> int:
    """Returns the bit mask of all registrations that a node can have."""
    return ((1 << DISKS) - 1) << number * DISKS


class Model:
    """Generates the steps of a scenario. The rule named by `without` is disabled."""

    def __init__(self, scenario: Scenario, without: str = "") -> None:
        self.scenario = scenario
        self.without = without
        self.first = sum(1 << number * DISKS for number in scenario.voters)

    def start(self) -> State:
        """Returns the initial state, in which the first voters are registered and know each other."""
        scenario = self.scenario
        seats = Seats(self.first)
        voters = [Node(seats, 1 << number * DISKS, counts=True) for number in scenario.voters]
        nodes = (*voters, *(Node() for _ in scenario.joining))
        return State(put(nodes, scenario.writer, nodes[scenario.writer]._replace(has_value=True)), (0,) * len(nodes))

    # --- what a node learns

    def learn(self, state: State, number: int, seats: Seats) -> State:
        """A node merges a list into its own, and discards the responses that it collected under the previous list."""
        node = state.nodes[number]
        if seats == node.seats:
            return state
        node = node._replace(seats=seats, met=0, new=0, blank=0)
        if node.is_founder and seats.live != node.seat:
            node = node._replace(counts=False)
        if node.seat and seats.live & name_of(number) != node.seat and self.without != "disk":
            node = node._replace(seat=0, counts=False, is_new=False, is_founder=False)
        state = state._replace(nodes=put(state.nodes, number, node))
        if self.without != "label":
            if number == self.scenario.writer and not state.is_written:
                state = state._replace(confirmed=0)
            if number == self.scenario.rival and not state.is_taken_over:
                state = state._replace(promised=0, is_seen=False)
        return state

    def steps(self, state: State) -> Iterator[tuple[str, State]]:
        """Yields every possible next step."""
        for number, node in enumerate(state.nodes):
            for other, known in enumerate(state.nodes):
                joined = node.seats.join(known.seats)
                if joined != node.seats:
                    yield f"n{number} learns the list of n{other}", self.learn(state, number, joined)
            yield from self.sit(state, number, node)
            yield from self.meet(state, number, node)
            yield from self.answer(state, number, node)
            if number in self.scenario.lost and not state.disks[number]:
                empty = state._replace(
                    nodes=put(state.nodes, number, Node()), disks=put(state.disks, number, state.disks[number] + 1)
                )
                if number not in (self.scenario.writer, self.scenario.rival):
                    yield f"n{number} loses its disk", empty
                elif number == self.scenario.rival:
                    forgot = empty if state.is_taken_over else empty._replace(promised=0, is_seen=False)
                    yield f"n{number} loses its disk", forgot

    def sit(self, state: State, number: int, node: Node) -> Iterator[tuple[str, State]]:
        """An unregistered node registers as a voter. If it knows no other voter, it starts a new list."""
        if node.seat:
            return
        seat = 1 << number * DISKS + state.disks[number]
        while seat & node.seats.taken:
            seat <<= 1
        if not seat & name_of(number):
            return
        old = node.seats.live & name_of(number)
        if old and self.without == "disk":
            node = node._replace(seat=old, counts=True)
            yield f"n{number} counts again, by its name", state._replace(nodes=put(state.nodes, number, node))
            return
        seats = Seats(node.seats.taken | seat, node.seats.replaced | old)
        is_first = seats.live == seat
        is_joining = number in self.scenario.joining
        if is_first and is_joining and not self.scenario.are_early:
            return
        state = self.learn(state, number, seats)
        node = state.nodes[number]._replace(
            seat=seat,
            counts=is_first and not is_joining,
            is_founder=is_first and not is_joining,
            is_new=not old and (is_joining or not is_first),
        )
        yield f"n{number} takes a seat", state._replace(nodes=put(state.nodes, number, node))

    def meet(self, state: State, number: int, node: Node) -> Iterator[tuple[str, State]]:
        """A registered node that does not count toward quorum yet catches up with its peers."""
        if not node.seat or node.counts:
            return
        for other, known in enumerate(state.nodes):
            if other == number or (node.met | node.new | node.blank) >> other & 1:
                continue
            if known.seats != node.seats and self.without != "label":
                continue
            if known.is_new and self.without != "blank":
                after = node._replace(new=node.new | 1 << other)
                yield f"n{number} hears that n{other} is new", state._replace(nodes=put(state.nodes, number, after))
            elif known.seat or self.without == "blank":
                is_met = known.counts or known.is_founder or self.without == "blank"
                after = node._replace(
                    met=node.met | is_met << other,
                    blank=node.blank | (not is_met) << other,
                    has_value=node.has_value or known.has_value,
                    has_promised=node.has_promised or (known.has_promised and self.without != "promises"),
                )
                yield f"n{number} has what n{other} had", state._replace(nodes=put(state.nodes, number, after))
        is_apart = self.scenario.are_early and not node.seats.taken & self.first
        if is_apart and (node.seats.live == node.seat or self.without != "stranger"):
            return
        length = node.seats.live.bit_count() - node.new.bit_count()
        told = 0 if node.met else node.new | node.blank | 1 << number
        is_all = all(told >> other & 1 for other in range(len(state.nodes)) if node.seats.live & name_of(other))
        if node.met.bit_count() >= length - length // 2 or is_all or self.without == "handover":
            after = node._replace(counts=True, is_new=False, is_founder=False, met=0, new=0, blank=0)
            yield f"n{number} counts", state._replace(nodes=put(state.nodes, number, after))

    def answer(self, state: State, number: int, node: Node) -> Iterator[tuple[str, State]]:
        """A voter either promises the higher ballot, or confirms the value if it has not promised that ballot."""
        if not node.counts:
            return
        writer, rival = state.nodes[self.scenario.writer], state.nodes[self.scenario.rival]
        is_asked = node.seats == writer.seats or self.without == "label"
        if is_asked and not node.has_promised and not state.confirmed >> number & 1 and not state.is_written:
            confirmed = state.confirmed | 1 << number
            after = state._replace(
                nodes=put(state.nodes, number, node._replace(has_value=True)),
                confirmed=confirmed,
                is_written=2 * confirmed.bit_count() > writer.seats.live.bit_count(),
            )
            yield f"n{number} confirms the value", after
        is_asked = node.seats == rival.seats or self.without == "label"
        if is_asked and rival.seats.live and not state.promised >> number & 1 and not state.is_taken_over:
            promised = state.promised | 1 << number
            after = state._replace(
                nodes=put(state.nodes, number, node._replace(has_promised=True)),
                promised=promised,
                is_seen=state.is_seen or node.has_value,
                is_taken_over=2 * promised.bit_count() > rival.seats.live.bit_count()
                and (self.scenario.are_early or bool(rival.seats.taken & self.first)),
            )
            yield f"n{number} promises the higher ballot", after


def search(scenario: Scenario, without: str = "") -> tuple[int, list[str]]:
    """Searches breadth first. Returns the number of states and the shortest history that ends in a fault, if any."""
    model = Model(scenario, without)
    start = model.start()
    came: dict[State, tuple[State, str] | None] = {start: None}
    queue = [start]
    for state in queue:
        for text, after in model.steps(state):
            if after in came:
                continue
            came[after] = state, text
            if after.is_written and after.is_taken_over and not after.is_seen:
                history = ["both have a majority, and the second does not know the value"]
                at = came[after]
                while at is not None:
                    history.append(at[1])
                    at = came[at[0]]
                return len(came), history[::-1]
            if not (after.is_written and after.is_taken_over):
                queue.append(after)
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
