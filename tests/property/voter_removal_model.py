"""Exhaustive model check of concurrent removals from the voter list, in every order of steps.

    python -m tests.property.voter_removal_model                  every scenario with all rules
    python -m tests.property.voter_removal_model --without RULE   the shortest history that goes wrong without a rule

Nodes remove each other or themselves. Lists are CRDTs, so a removal applies at every node that learns of it, and two
nodes may differ for a while. As in `voter_list_model`, one node writes a value while another collects promises for a
higher ballot. Each needs responses from a majority of its list, from voters that have the same list.

Invariant: if both reach a majority, some node that promised had the value, so the second activation builds on it.

A removal collects promises from a majority and catches up with a majority. Each voter then catches up with the removing
node and records the target. The list changes once a majority has done so.

The model does not cover forced removals.
"""

import argparse
import sys
from collections.abc import Iterator
from itertools import combinations
from typing import Final, NamedTuple

RULES: Final = {
    "order": "a node is taken off once a majority has written that down under the highest ballot for removals",
    "finish": "who finds a removal written down takes that node off first",
    "values": "whoever writes a removal down has all that a majority of the list had",
    "promises": "and has promised all that these had promised",
}
"""What can be left out, to see what goes wrong then."""


class Scenario(NamedTuple):
    """The number of voters, the removals that each node performs in order, the writer, and the higher-ballot rival.

    One more node may join meanwhile.
    """

    voters: int
    removals: tuple[tuple[int, tuple[int, ...]], ...]
    writer: int = 0
    rival: int = 1
    is_joined: bool = False


SCENARIOS: Final = {
    "two of three are taken off by the third": Scenario(3, ((0, (1, 2)),), writer=0, rival=1),
    "two of three are taken off, and the third takes over": Scenario(3, ((0, (1, 2)),), writer=1, rival=0),
    "two of three leave": Scenario(3, ((1, (1,)), (2, (2,))), writer=0, rival=2),
    "two of three leave, and the third takes over": Scenario(3, ((1, (1,)), (2, (2,))), writer=2, rival=0),
    "two of three take each other off": Scenario(3, ((1, (2,)), (2, (1,))), writer=0, rival=2),
    "one of two leaves while another node joins": Scenario(2, ((1, (1,)),), writer=1, rival=2, is_joined=True),
    "one of three leaves while another node joins": Scenario(3, ((2, (2,)),), writer=2, rival=3, is_joined=True),
}

SHOWN_BY: Final = {
    "order": "two of three leave",
    "finish": "two of three leave",
    "values": "two of three are taken off, and the third takes over",
    "promises": "two of three are taken off by the third",
}
"""The scenario that goes wrong without each rule."""

OFF: Final = 1 << 5  # the lowest of the bits that mark removed voters

PREPARE, TAKE_OVER, WRITE, APPLY, DONE = range(5)

ROUNDS: Final = 2  # ballots that each removal may take, one after the other

NOBODY: Final = -1


class Removal(NamedTuple):
    """The progress of a removal.

    Attributes:
        stage: the current phase.
        ballot: its ballot, which grows by the number of removals with each retry.
        answers: the voters that have responded in this phase.
        found: the highest ballot under which a removal was recorded, and that removal's target.
        target: the voter that is being removed.
    """

    stage: int
    ballot: int
    answers: int = 0
    found: tuple[int, int] = (0, NOBODY)
    target: int = NOBODY


class State(NamedTuple):
    """The whole model state. Sets of nodes are bit masks.

    Attributes:
        lists: each node's voter list. The low bits are all nodes ever added, and the high bits the removed nodes.
        new: 0 once the joining node counts toward quorum. Otherwise 1, with the peers that it has caught up with under
            its current list in the higher bits.
        value: the nodes that have the value.
        rival: the nodes that promised the rival's ballot.
        ballots: the removal ballot that each node promised.
        written: the removal that each node recorded, in the format of `Removal.found`.
        removals: the progress of each removal.
        confirmed: the nodes that confirmed the value under the writer's current list, or `NOBODY` after a majority.
        promised: the same for the rival.
        is_seen: whether a node that promised had the value.
    """

    lists: tuple[int, ...]
    value: int
    rival: int
    ballots: tuple[int, ...]
    written: tuple[tuple[int, int], ...]
    removals: tuple[Removal, ...]
    confirmed: int = 0
    promised: int = 0
    is_seen: bool = False
    new: int = 0


Step = tuple[str, int, State]


def put(row: tuple, index: int, item: object) -> tuple:
    """Returns a copy of the tuple with one item replaced."""
    return (*row[:index], item, *row[index + 1 :])


def live(voters: int) -> int:
    """Returns the voters of a list that have not been removed."""
    return voters & OFF - 1 & ~(voters // OFF)


def is_majority(answers: int, voters: int) -> bool:
    """Whether the nodes in `answers` are a majority of `voters`. Both are bit masks."""
    return 2 * (answers & voters).bit_count() > voters.bit_count()


def reached(answers: int, voters: int) -> int:
    """Returns the responders, or `NOBODY` once they have reached a majority."""
    return NOBODY if answers == NOBODY or is_majority(answers, voters) else answers


class Model:
    """Generates the steps of a scenario. The rule named by `without` is disabled."""

    def __init__(self, scenario: Scenario, without: str = "") -> None:
        self.scenario = scenario
        self.without = without

    def start(self) -> State:
        """Returns the initial state: all nodes have the same list, and the writer has its value."""
        count = self.scenario.voters + self.scenario.is_joined
        lists = ((1 << self.scenario.voters) - 1,) * count
        removals = tuple(Removal(PREPARE, index + 1) for index in range(len(self.scenario.removals)))
        return State(
            lists,
            1 << self.scenario.writer,
            0,
            (0,) * count,
            ((0, NOBODY),) * count,
            removals,
            new=int(self.scenario.is_joined),
        )

    def steps(self, state: State) -> Iterator[Step]:
        """Yields every possible next step."""
        for number, voters in enumerate(state.lists):
            for other in set(state.lists):
                if voters | other != voters:
                    yield "n{} learns another list", number, self.learn(state, number, voters | other)
        if state.new:
            yield from self.join(state)
        if state.confirmed != NOBODY:
            yield from self.confirm(state)
        if state.promised != NOBODY:
            yield from self.promise(state)
        for index, removal in enumerate(state.removals):
            if removal.stage == TAKE_OVER:
                yield from self.take_over(state, index)
            elif removal.stage == APPLY:
                yield self.take_off(state, index, removal.target)
            elif removal.stage != DONE:
                yield from self.ask(state, index)

    def take_off(self, state: State, index: int, target: int) -> Step:
        """The removing node removes the target from its list."""
        place = self.scenario.removals[index][0]
        return f"n{{}} takes n{target} off", place, self.learn(state, place, state.lists[place] | OFF << target)

    def learn(self, state: State, number: int, voters: int) -> State:
        """A node adopts a list, and discards the responses that it collected under the previous list."""
        lists, value, rival, ballots, written, removals, confirmed, promised, is_seen, new = state
        if new and number == len(lists) - 1:
            new = 1
        if number == self.scenario.writer and confirmed != NOBODY:
            confirmed = 0
        elif number == self.scenario.rival and promised != NOBODY:
            promised, is_seen = 0, False
        for index, (place, targets) in enumerate(self.scenario.removals):
            removal = removals[index]
            if place == number and removal.stage != DONE:
                is_open = any(live(voters) >> target & 1 for target in targets) and removal.ballot <= len(removals) * (
                    ROUNDS - 1
                )
                again = Removal(PREPARE, removal.ballot + len(removals)) if is_open else Removal(DONE, 0)
                removals = put(removals, index, again)
        lists = put(lists, number, voters)
        return State(lists, value, rival, ballots, written, removals, confirmed, promised, is_seen, new)

    def join(self, state: State) -> Iterator[Step]:
        """The joining node registers, and counts toward quorum once it has caught up with enough peers."""
        number = len(state.lists) - 1
        voters = state.lists[number]
        if not voters >> number & 1:
            yield "n{} takes a seat", number, self.learn(state, number, voters | 1 << number)
            return
        length = live(voters).bit_count()
        for other in self.voters_of(state, number, state.new >> 1 | 1 << number):
            value, rival = self.handed_on(state, other, number)
            new = state.new | 2 << other
            if (new >> 1).bit_count() >= length - length // 2:
                new = 0
            yield f"n{{}} has what n{other} had", number, state._replace(value=value, rival=rival, new=new)

    def voters_of(self, state: State, place: int, answers: int) -> list[int]:
        """Returns the voters that may respond to this node: those with the same list, starting with the node itself."""
        voters = live(state.lists[place])
        counting = voters & ~answers & (~0 if not state.new else (1 << len(state.lists) - 1) - 1)
        if counting >> place & 1:
            return [place]
        numbers = [number for number in range(len(state.lists)) if counting >> number & 1]
        return [number for number in numbers if live(state.lists[number]) == voters]

    def confirm(self, state: State) -> Iterator[Step]:
        """A voter confirms the value, unless it has promised a higher ballot."""
        writer = self.scenario.writer
        for number in self.voters_of(state, writer, state.confirmed):
            seat = 1 << number
            if seat & state.rival:
                continue
            confirmed = reached(state.confirmed | seat, live(state.lists[writer]))
            yield "n{} confirms the value", number, state._replace(value=state.value | seat, confirmed=confirmed)

    def promise(self, state: State) -> Iterator[Step]:
        """A voter promises the rival's ballot unless it has promised a higher one."""
        rival = self.scenario.rival
        for number in self.voters_of(state, rival, state.promised):
            seat = 1 << number
            promised = reached(state.promised | seat, live(state.lists[rival]))
            is_seen = state.is_seen or bool(state.value & seat)
            after = state._replace(rival=state.rival | seat, promised=promised, is_seen=is_seen)
            yield "n{} promises the rival's ballot", number, after

    def ask(self, state: State, index: int) -> Iterator[Step]:
        """A removal receives one more response, and advances once it has a majority."""
        removal = state.removals[index]
        place = self.scenario.removals[index][0]
        ballot = removal.ballot
        for number in self.voters_of(state, place, removal.answers):
            if state.ballots[number] > ballot:
                continue
            after, found = state, removal.found
            if removal.stage == PREPARE:
                found = max(found, state.written[number])
                after = state._replace(ballots=put(state.ballots, number, ballot))
                text = f"n{{}} promises ballot {ballot}, for removals, to n{place}"
            else:
                value, rival = self.handed_on(state, place, number)
                written = put(state.written, number, (ballot, removal.target))
                after = state._replace(value=value, rival=rival, written=written)
                text = f"n{{}} writes down the removal of n{removal.target}"
            answers = removal.answers | 1 << number
            if is_majority(answers, live(state.lists[place])):
                yield text, number, self.go_on(after, index, found)
                continue
            removals = put(state.removals, index, removal._replace(answers=answers, found=found))
            yield text, number, after._replace(removals=removals)

    def go_on(self, state: State, index: int, found: tuple[int, int]) -> State:
        """Advances a removal after a majority has responded: it picks the target, or may now change the list."""
        removal = state.removals[index]
        if removal.stage == WRITE:
            return state._replace(removals=put(state.removals, index, removal._replace(stage=APPLY, answers=0)))
        place, targets = self.scenario.removals[index]
        voters = live(state.lists[place])
        target = next(target for target in targets if voters >> target & 1)
        if found[0] and voters >> found[1] & 1 and self.without != "finish":
            target = found[1]
        removals = put(state.removals, index, Removal(TAKE_OVER, removal.ballot, target=target))
        return state._replace(removals=removals)

    def handed_on(self, state: State, place: int, to: int) -> tuple[int, int]:
        """Returns the holders of the value and of the rival's ballot after one node has caught up with another."""
        value, rival = state.value, state.rival
        if value >> place & 1 and self.without != "values":
            value |= 1 << to
        if rival >> place & 1 and self.without != "promises":
            rival |= 1 << to
        return value, rival

    def take_over(self, state: State, index: int) -> Iterator[Step]:
        """The removing node catches up with a majority."""
        removal = state.removals[index]
        place = self.scenario.removals[index][0]
        if self.without == "order":
            after = self.learn(state, place, state.lists[place] | OFF << removal.target)
            yield "n{} takes a node off", place, after
            return
        removals = put(state.removals, index, removal._replace(stage=WRITE))
        ready = [place, *self.voters_of(state, place, 1 << place)]
        for some in combinations(ready, live(state.lists[place]).bit_count() // 2 + 1):
            after = state._replace(removals=removals)
            for number in some:
                value, rival = self.handed_on(after, number, place)
                after = after._replace(value=value, rival=rival)
            yield f"n{{}} has what these had: {some}", place, after


def search(scenario: Scenario, without: str = "") -> tuple[int, list[str]]:
    """Searches breadth first. Returns the number of states and the shortest history that ends in a fault, if any."""
    model = Model(scenario, without)
    start = model.start()
    came: dict[State, tuple[State, str, int] | None] = {start: None}
    queue = [start]
    for state in queue:
        for text, number, after in model.steps(state):
            if after in came or (after.promised == NOBODY and after.is_seen):
                continue
            came[after] = state, text, number
            queue.append(after)
            if after.confirmed == after.promised == NOBODY:
                history = ["both have a majority, and the second does not know the value"]
                at = came[after]
                while at is not None:
                    history.append(at[1].format(at[2]))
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
