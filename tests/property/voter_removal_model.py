"""Model of removals from the voter list: tries every order of steps while nodes are taken off at several places.

    python -m tests.property.voter_removal_model                  every scenario with all rules
    python -m tests.property.voter_removal_model --without RULE   the shortest history that goes wrong without a rule

Nodes take each other, or themselves, off the list. Lists are joined like all replicated state: who was taken off at one
node is off for all that hear of it, and two nodes may differ for a while. As in `voter_list_model`, one node writes a
value, another one has a higher ballot promised, and each counts answers of a majority of the list that it knows, from
voters that have the same one. In every state must hold:

- If both have their majority, one of those who promised had the value: the second activation builds on it.

A removal has a ballot promised by a majority of the list, and takes over what a majority has. Then each voter takes
over what the node of the removal has, and writes down who is to be taken off. When a majority did, the list changes.

Voters of commit a01a7e5 (`older`) know no ballots, and answer whoever asks, whatever the list. There the second
question is a read that begins once the value is acknowledged: it must show the value. At some moment such a node is
upgraded.

Not in this model: removals by force, and those by older nodes, which ask nobody.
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
    "older": "while another voter knows no ballots nobody is taken off without them, but one of two that leaves",
    "waits": "nor with them",
    "strangers": "a voter answers a node that knows no lists only if that node is on its own",
}
"""What can be left out, to see what goes wrong then."""


class Scenario(NamedTuple):
    """How many vote, and who is taken off at which node, one by one; the writer, and the node of the higher ballot.

    One more node may put itself on the list meanwhile. One of the voters may be of the older version.
    """

    voters: int
    removals: tuple[tuple[int, tuple[int, ...]], ...]
    writer: int = 0
    rival: int = 1
    is_joined: bool = False
    older: int = -1


SCENARIOS: Final = {
    "two of three are taken off by the third": Scenario(3, ((0, (1, 2)),), writer=0, rival=1),
    "two of three are taken off, and the third takes over": Scenario(3, ((0, (1, 2)),), writer=1, rival=0),
    "two of three leave": Scenario(3, ((1, (1,)), (2, (2,))), writer=0, rival=2),
    "two of three leave, and the third takes over": Scenario(3, ((1, (1,)), (2, (2,))), writer=2, rival=0),
    "two of three take each other off": Scenario(3, ((1, (2,)), (2, (1,))), writer=0, rival=2),
    "one of two leaves while another node joins": Scenario(2, ((1, (1,)),), writer=1, rival=2, is_joined=True),
    "one of three leaves while another node joins": Scenario(3, ((2, (2,)),), writer=2, rival=3, is_joined=True),
    "an older one of three is taken off, then another": Scenario(3, ((0, (2, 1)),), writer=2, rival=0, older=2),
    "two of three leave an older one": Scenario(3, ((0, (0,)), (1, (1,))), writer=0, rival=2, older=2),
    "one of two leaves an older one while another node joins": Scenario(
        2, ((0, (0,)),), writer=0, rival=2, is_joined=True, older=1
    ),
    "two of five are taken off beside an older one": Scenario(5, ((0, (1, 2)),), writer=4, rival=0, older=4),
}

SHOWN_BY: Final = {
    "order": "two of three leave",
    "finish": "two of three leave",
    "values": "two of three are taken off, and the third takes over",
    "promises": "two of three are taken off by the third",
    "older": "two of three leave an older one",
    "waits": "two of five are taken off beside an older one",
    "strangers": "an older one of three is taken off, then another",
}
"""The scenario that goes wrong without each rule."""

WHOLE_MAX: Final = 3  # voters; with more there are too many states to try all

OFF: Final = 1 << 5  # the first of the higher bits of a list

PREPARE, TAKE_OVER, WRITE, APPLY, DONE = range(5)

ROUNDS: Final = 2  # ballots that each removal may take, one after the other

NOBODY: Final = -1


class Removal(NamedTuple):
    """How far a removal has come.

    Attributes:
        stage: what it asks.
        ballot: for removals; the next one is higher by as many as there are removals.
        answers: who has answered that.
        found: the highest ballot under which a removal was written down, and of whom.
        target: who is taken off now.
    """

    stage: int
    ballot: int
    answers: int = 0
    found: tuple[int, int] = (0, NOBODY)
    target: int = NOBODY


class State(NamedTuple):
    """Everything; sets of nodes are bits.

    Attributes:
        lists: each node's voter list: who was ever put on it, and in the higher bits who was taken off.
        new: of the node that joins: 0 once it counts; else 1, and in the higher bits those who have told it what they
            had under its present list.
        value: who has the value.
        rival: who has promised the rival's ballot.
        ballots: what each has promised for removals.
        written: what each has written down, as `Removal.found`.
        removals: each of the scenario's.
        confirmed: who has confirmed the value under the writer's present list; `NOBODY` once a majority did.
        promised: the same for the rival.
        is_seen: one of those who promised had the value.
        older: the nodes of the older version.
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
    older: int = 0


Step = tuple[str, int, State]


def put(row: tuple, index: int, item: object) -> tuple:
    """The row with another item at one place."""
    return (*row[:index], item, *row[index + 1 :])


def live(voters: int) -> int:
    """Who counts by a list."""
    return voters & OFF - 1 & ~(voters // OFF)


def is_majority(answers: int, voters: int) -> bool:
    """Whether those who answered are a majority of a list."""
    return 2 * (answers & voters).bit_count() > voters.bit_count()


def reached(answers: int, voters: int) -> int:
    """Those who answered a question; `NOBODY` once they are, or were, a majority."""
    return NOBODY if answers == NOBODY or is_majority(answers, voters) else answers


class Model:
    """The steps that a scenario allows, all rules but one in force."""

    def __init__(self, scenario: Scenario, without: str = "") -> None:
        self.scenario = scenario
        self.without = without

    def start(self) -> State:
        """All know the same list, and the writer has its value."""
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
            older=0 if self.scenario.older < 0 else 1 << self.scenario.older,
        )

    def steps(self, state: State) -> Iterator[Step]:
        """Everything that may happen next."""
        for number, voters in enumerate(state.lists):
            for other in set(state.lists):
                if voters | other != voters:
                    yield "n{} learns another list", number, self.learn(state, number, voters | other)
        if state.new:
            yield from self.join(state)
        if state.older:
            yield "n{} is upgraded", self.scenario.older, self.upgrade(state)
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
                yield from self.ask(state, index) if not state.older else self.ask_older(state, index)

    def take_off(self, state: State, index: int, target: int) -> Step:
        """The node of a removal changes the list."""
        place = self.scenario.removals[index][0]
        return f"n{{}} takes n{target} off", place, self.learn(state, place, state.lists[place] | OFF << target)

    def ask_older(self, state: State, index: int) -> Iterator[Step]:
        """What becomes of a removal while some node knows no ballots."""
        place, targets = self.scenario.removals[index]
        voters = live(state.lists[place])
        target = next(target for target in targets if voters >> target & 1)
        if not voters & state.older & ~(1 << target) or self.without == "waits":
            yield from self.ask(state, index)
        elif self.without == "older" or (voters.bit_count() == 2 and target == place):
            yield self.take_off(state, index, target)

    def upgrade(self, state: State) -> State:
        """The older node starts again, with its disk: what it had asked is forgotten."""
        confirmed, promised, is_seen = state.confirmed, state.promised, state.is_seen
        if self.scenario.older == self.scenario.writer and confirmed != NOBODY:
            confirmed = 0
        if self.scenario.older == self.scenario.rival and promised != NOBODY:
            promised, is_seen = 0, False
        return state._replace(confirmed=confirmed, promised=promised, is_seen=is_seen, older=0)

    def learn(self, state: State, number: int, voters: int) -> State:
        """A node takes up a list; what was answered under the one before counts no more."""
        lists, value, rival, ballots, written, removals, confirmed, promised, is_seen, new, older = state
        if new and number == len(lists) - 1:
            new = 1
        if older >> number & 1:  # it goes on counting, by the list that it has now
            confirmed, promised = reached(confirmed, live(voters)), reached(promised, live(voters))
        elif number == self.scenario.writer and confirmed != NOBODY:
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
        return State(lists, value, rival, ballots, written, removals, confirmed, promised, is_seen, new, older)

    def join(self, state: State) -> Iterator[Step]:
        """The node that joins puts itself on the list, and counts when enough others have told it what they had."""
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
        """Who may answer a question of this node: those on its list that have the same one, the node itself first.

        Older nodes neither say nor ask which list it is.
        """
        voters = live(state.lists[place])
        counting = voters & ~answers & (~0 if not state.new else (1 << len(state.lists) - 1) - 1)
        if counting >> place & 1:
            return [place]
        numbers = [number for number in range(len(state.lists)) if counting >> number & 1]
        if state.older >> place & 1:
            return [
                number for number in numbers if self.without == "strangers" or live(state.lists[number]) >> place & 1
            ]
        return [number for number in numbers if live(state.lists[number]) == voters or state.older >> number & 1]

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
        """A voter promises the rival's ballot, unless it has promised a higher one; or says what it has."""
        rival, is_read = self.scenario.rival, self.scenario.older >= 0
        if is_read and state.confirmed != NOBODY:
            return
        for number in self.voters_of(state, rival, state.promised):
            seat = 1 << number
            promised = reached(state.promised | seat, live(state.lists[rival]))
            is_seen = state.is_seen or bool(state.value & seat)
            after = state._replace(rival=state.rival | seat * (not is_read), promised=promised, is_seen=is_seen)
            yield "n{} tells what it has" if is_read else "n{} promises the rival's ballot", number, after

    def ask(self, state: State, index: int) -> Iterator[Step]:
        """A removal has one more answer, and goes on when it has a majority's."""
        removal = state.removals[index]
        place = self.scenario.removals[index][0]
        ballot = removal.ballot
        for number in self.voters_of(state, place, removal.answers):
            if state.ballots[number] > ballot or state.older >> number & 1:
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
        """A majority has answered: whom the removal is about now, or that the list may change."""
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
        """Who has the value, and who the rival's ballot, once a node has taken over what another one has."""
        value, rival = state.value, state.rival
        if value >> place & 1 and self.without != "values":
            value |= 1 << to
        if rival >> place & 1 and self.without != "promises":
            rival |= 1 << to
        return value, rival

    def take_over(self, state: State, index: int) -> Iterator[Step]:
        """The node of a removal takes over what a majority has."""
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
    """How many states there are, breadth first, and the shortest history to a fault; none when all is well."""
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


WITHOUT_WAITING: Final = """\
    n4 confirms the value
    n1 confirms the value
    n0 promises ballot 1, for removals, to n0
    n1 promises ballot 1, for removals, to n0
    n2 promises ballot 1, for removals, to n0
    n0 has what these had: (0, 2, 3)
    n0 writes down the removal of n1
    n1 writes down the removal of n1
    n2 writes down the removal of n1
    n0 takes n1 off
    n2 learns another list
    n3 learns another list
    n0 promises ballot 2, for removals, to n0
    n2 promises ballot 2, for removals, to n0
    n3 promises ballot 2, for removals, to n0
    n0 has what these had: (0, 2, 3)
    n2 confirms the value
    n0 writes down the removal of n2
    n2 writes down the removal of n2
    n3 writes down the removal of n2
    n0 takes n2 off
    n3 learns another list
    n0 tells what it has
    n3 tells what it has"""
"""What goes wrong without the rule `waits`; it takes half a minute to find."""


def goes_wrong(scenario: Scenario, without: str, history: str) -> bool:
    """Whether a history is possible without a rule, and ends with two majorities that miss each other."""
    model = Model(scenario, without)
    state = model.start()
    for line in history.splitlines():
        state = next(after for text, number, after in model.steps(state) if text.format(number) == line.strip())
    return state.confirmed == state.promised == NOBODY and not state.is_seen


def main() -> int:
    """Prints what was found."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--without", choices=RULES, default="", help="leave this rule out")
    without = parser.parse_args().without
    whole = [name for name, scenario in SCENARIOS.items() if scenario.voters <= WHOLE_MAX]
    for name in [SHOWN_BY[without]] if without else whole:
        states, history = search(SCENARIOS[name], without)
        print(f"{name}: {states} states", *history, sep="\n    ", flush=True)
        if history:
            return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
