"""Exhaustive model check of linearizable registers: a few activations on three voters, in every order of steps.

    python -m tests.property.agreement_model                  every scenario with all rules, a minute or more
    python -m tests.property.agreement_model --without RULE   the shortest history that goes wrong without a rule

A value is written as the calls that produced it: `ab` is the result of call b applied to the result of call a. An
activation asks the voters to promise its ballot, and then writes values one after another. A voter's response is joined
at the activation's node in the same step. A write may reach any node at any time, or never. A preempted activation may
take a higher ballot.

Ballots are not used while a voter runs commit a01a7e5. Nodes learn at different times that the last such voter was
upgraded, so one activation may still write without a ballot (which ranks lowest) while the next takes a ballot.

Invariants:
- Of any two replies to callers, one builds on the other.
- After all writes have replicated, the value that a node reads builds on every reply.
- A call with the outcome `not_applied` is not in that value.
"""

import argparse
import sys
from collections.abc import Iterator
from functools import lru_cache
from typing import Final, NamedTuple

VOTERS: Final = 3
MAJORITY: Final = frozenset({0b011, 0b101, 0b110, 0b111})

RULES: Final = {
    "promise": "a voter confirms a write only if it has promised no higher ballot",
    "persist": "a promise is on disk before it is answered",
    "stamp": "the value with the greatest stamp is read: ballot first, then the number of the write",
    "unique": "two activations never have the same ballot",
    "stop": "an activation that sees a write of a higher ballot writes only under a new ballot",
    "rewrite": "a value that an activation found is told once a majority has confirmed it under its own ballot",
    "ids": "the ids of operations are in the value",
    "removal": "a removal is a write too",
    "own": "the activation's own node confirms by the rule for voters",
    "fate": "the end of a refused call is read from a value that a majority has confirmed",
    "upgrade": "a voter that has promised a ballot confirms no write without one",
}
"""What can be left out, to see what goes wrong then."""


class Scenario(NamedTuple):
    """Activations as (node, calls), in the order of their first ballots. The call `-` removes the state.

    During an upgrade, the first activation starts without a ballot.
    """

    activations: tuple[tuple[int, str], ...]
    tries: int = 1
    is_upgrade: bool = False


class Write(NamedTuple):
    """One write of an activation. `over` is the set of writes that its node had, which this write replaces."""

    ballot: int
    number: int
    calls: str
    over: int
    is_gap: bool = False


class Activation(NamedTuple):
    """An activation's ballot, the voters that promised it, its call and write counts, and the index of
    its last write.
    """

    ballot: int = 0
    promised_by: int = 0
    called: int = 0
    written: int = 0
    last: int = -1


class State(NamedTuple):
    """The whole model state. Sets of nodes and of writes are bit masks."""

    promises: tuple[int, ...]
    has: tuple[int, ...]
    activations: tuple[Activation, ...]
    writes: tuple[tuple[Write, int, int], ...] = ()  # each with its activation, and who confirmed it
    told: str = ""
    denied: str = ""
    fault: str = ""


SCENARIOS: Final = {
    "pipeline": Scenario(((0, "ab"), (1, "c"))),
    "same node": Scenario(((0, "ab"), (0, "c"))),
    "take back": Scenario(((0, "a"), (1, "b")), tries=2),
    "repeat": Scenario(((0, "a"), (1, "a"), (2, "b"))),
    "repeat later": Scenario(((0, "a"), (1, "b"), (0, "a"))),
    "removal": Scenario(((0, "a"), (1, "b-"))),
    "three": Scenario(((0, "a"), (1, "b"), (2, "c"))),
    "upgrade": Scenario(((0, "ab"), (0, "c")), is_upgrade=True),
    "upgrade elsewhere": Scenario(((0, "ab"), (1, "c")), is_upgrade=True),
    "repeat in an upgrade": Scenario(((0, "a"), (1, "a")), tries=2, is_upgrade=True),
}

SHOWN_BY: Final = {
    "promise": "pipeline",
    "persist": "pipeline",
    "stamp": "pipeline",
    "unique": "same node",
    "stop": "pipeline",
    "rewrite": "repeat",
    "ids": "repeat later",
    "removal": "removal",
    "own": "pipeline",
    "fate": "three",
    "upgrade": "upgrade elsewhere",
}
"""The scenario that goes wrong without each rule."""


def put(row: tuple, index: int, item: object) -> tuple:
    """Returns a copy of the tuple with one item replaced."""
    return (*row[:index], item, *row[index + 1 :])


class Model:
    """Generates the steps of a scenario. The rule named by `without` is disabled."""

    def __init__(self, scenario: Scenario, without: str = "") -> None:
        self.scenario = scenario
        self.without = without
        self.shown = lru_cache(1 << 18)(self._shown)

    def start(self) -> State:
        """Returns the initial state."""
        none = (0,) * VOTERS
        return State(none, none, (Activation(),) * len(self.scenario.activations))

    def _shown(self, has: int, writes: tuple[Write, ...]) -> Write:
        """Returns the value that a node with these writes reads."""
        seen = [write for place, write in enumerate(writes) if has >> place & 1]
        over = 0
        for write in seen:
            over |= write.over
        live = [write for place, write in enumerate(writes) if has >> place & 1 and not over >> place & 1]
        live = [write for write in live if not write.is_gap]
        if self.without == "stamp":  # order by a clock instead, and let the last activation's clock lag
            return max(live, key=lambda write: (write.number, -write.ballot), default=Write(0, 0, "", 0))
        return max(live, default=Write(0, 0, "", 0))

    def reads(self, state: State, has: int) -> Write:
        """Returns the winning write among the writes in the bit mask `has`."""
        return self.shown(has, tuple(write for write, *_ in state.writes))

    def ballot(self, number: int, attempt: int) -> int:
        """Returns the ballot of an activation's attempt. All second attempts rank above all first attempts."""
        place = self.scenario.activations[number][0] if self.without == "unique" else number
        return 1 + place + attempt * len(self.scenario.activations)

    def has_no_ballot(self, ballot: int) -> bool:
        """Returns whether this is the lowest ballot, which represents writing without a ballot during an upgrade."""
        return self.scenario.is_upgrade and ballot == 1

    # --- steps

    def steps(self, state: State) -> Iterator[tuple[str, State]]:
        """Yields every possible next step."""
        for number, activation in enumerate(state.activations):
            yield from self.prepare(state, number, activation)
            yield from self.write(state, number, activation)
        for place in range(len(state.writes)):
            yield from self.deliver(state, place)
            yield from self.settle(state, place)
        if self.without == "persist":
            for voter in range(VOTERS):
                yield f"n{voter} forgets its promise in a crash", state._replace(promises=put(state.promises, voter, 0))

    def prepare(self, state: State, number: int, activation: Activation) -> Iterator[tuple[str, State]]:
        """The activation asks a voter for its promise, or takes a higher ballot after a refusal."""
        home = self.scenario.activations[number][0]
        ballot = activation.ballot or self.ballot(number, 0)
        name = f"{'ABC'[number]} at n{home}"
        has_none = self.has_no_ballot(ballot)
        for voter in range(VOTERS):
            if activation.promised_by >> voter & 1 or activation.written:
                continue
            if state.promises[voter] <= ballot or has_none:
                asked = activation._replace(ballot=ballot, promised_by=activation.promised_by | 1 << voter)
                yield (
                    f"n{voter} tells {name} what it has" + f", and promises ballot {ballot}" * (not has_none),
                    state._replace(
                        promises=state.promises if has_none else put(state.promises, voter, ballot),
                        has=put(state.has, home, state.has[home] | state.has[voter]),
                        activations=put(state.activations, number, asked),
                    ),
                )
        higher = self.ballot(number, self.scenario.tries - 1)
        if ballot < higher and max(state.promises) > ballot:
            again = Activation(higher, 0, activation.called, 0, -1)
            yield f"{name} takes ballot {higher}", state._replace(activations=put(state.activations, number, again))

    def write(self, state: State, number: int, activation: Activation) -> Iterator[tuple[str, State]]:
        """The activation runs its next call. A duplicate call changes nothing, but the value is written again."""
        home, calls = self.scenario.activations[number]
        if activation.promised_by not in MAJORITY or activation.called == len(calls):
            return
        has = state.has[home]
        if self.without != "stop" and any(
            write.ballot > activation.ballot for place, (write, *_) in enumerate(state.writes) if has >> place & 1
        ):
            return
        before = state.writes[activation.last][0].calls if activation.written else self.reads(state, has).calls
        call = calls[activation.called]
        known = before
        if self.without == "ids":
            known = "".join(write.calls for place, (write, *_) in enumerate(state.writes) if has >> place & 1)
        made = before if call in known else before + call
        is_gap = call == "-" and self.without == "removal"
        write = Write(activation.ballot, activation.written, made, has, is_gap)
        place = len(state.writes)
        after = activation._replace(called=activation.called + 1, written=activation.written + 1, last=place)
        state = state._replace(
            writes=(*state.writes, (write, number, 0)),
            activations=put(state.activations, number, after),
            has=put(state.has, home, has | 1 << place),
        )
        if call in known and self.without == "rewrite":
            state = tell(state, before)
        if call in known and call not in made:
            state = state._replace(fault=f"{call!r} is told to be done, and the value is {made!r}")
        yield f"{'ABC'[number]} at n{home} does {call!r}, which makes {made!r}", state

    def deliver(self, state: State, place: int) -> Iterator[tuple[str, State]]:
        """A voter applies a write whatever its ballot, and confirms it if it may."""
        write, number, confirmed = state.writes[place]
        home = self.scenario.activations[number][0]
        for voter in range(VOTERS):
            is_free = self.without == "promise" or (self.without == "own" and voter == home)
            is_free |= self.without == "upgrade" and self.has_no_ballot(write.ballot)
            may_confirm = is_free or state.promises[voter] <= write.ballot
            has = state.has[voter] | 1 << place
            now = confirmed | may_confirm << voter
            if has == state.has[voter] and now == confirmed:
                continue
            after = state._replace(
                has=put(state.has, voter, has), writes=put(state.writes, place, (write, number, now))
            )
            if now in MAJORITY and confirmed not in MAJORITY:
                after = tell(after, write.calls)
            yield f"n{voter} has {write.calls!r} of {'ABC'[number]}" + ", and confirms it" * (now != confirmed), after

    def settle(self, state: State, place: int) -> Iterator[tuple[str, State]]:
        """Resolves an in-doubt write from a value with a higher ballot."""
        write, number, confirmed = state.writes[place]
        repeats = sum(write.calls[-1:] in calls for _, calls in self.scenario.activations)
        if confirmed in MAJORITY or write.calls[-1:] in state.denied or repeats != 1:
            return
        seen = state.has[self.scenario.activations[number][0]]
        for other, (later, _, others) in enumerate(state.writes):
            is_known = seen >> other & 1 and later.ballot > write.ballot
            if is_known and (others in MAJORITY or self.without == "fate") and write.calls[-1] not in later.calls:
                text = f"{'ABC'[number]} tells the caller of {write.calls[-1]!r} that it was not applied"
                yield text, state._replace(denied=state.denied + write.calls[-1])

    # --- invariants

    def fault(self, state: State) -> str:
        """Describes the violated invariant, or returns an empty string."""
        every = (1 << len(state.writes)) - 1
        last = self.reads(state, every).calls
        if not state.fault and not last.startswith(state.told):
            return f"all nodes read {last!r} in the end, and callers were told of {state.told!r}"
        if any(call in last for call in state.denied):
            return f"all nodes read {last!r} in the end, and {state.denied!r} was told not to be applied"
        return state.fault


def tell(state: State, value: str) -> State:
    """Records that a caller received this value."""
    if value.startswith(state.told) or state.told.startswith(value):
        return state._replace(told=max(value, state.told, key=len))
    return state._replace(fault=f"callers were told of {state.told!r}, and now of {value!r}")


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
            if fault := model.fault(after):
                history = [fault]
                at = came[after]
                while at is not None:
                    history.append(at[1])
                    at = came[at[0]]
                return len(came), history[::-1]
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
