"""Exhaustive model check of outbox calls: two activations, in every order of steps.

    python -m tests.property.kept_call_model --without RULE   the shortest history that goes wrong without a rule

Activation A runs the calls `a` and `b`. B takes over and runs `a`, `b` and `c`, because callers that got no reply from
A retry at B. Each turn makes an outbox call to another actor. A value is written as the calls that produced it. The
order of values is assumed from `agreement_model`: a value takes effect when a majority confirms it, only the newest
activation gets confirmations, and it builds on all confirmed values. A stopped activation takes no more steps.

Invariants:
- An outbox call runs only if its turn takes effect, and only once.
- If a caller received "done", its turn's outbox call has run or is stored where the target's owner finds it.

The last two rules concern schedules (`Ticks`). Both sides of a partition claim the actor, and one side has a majority.
Each occurrence runs once, and a claimed occurrence is not lost.
"""

import argparse
import sys
from collections.abc import Iterator
from typing import Final, NamedTuple

RULES: Final = {
    "inside": "a turn's outbox call is part of the value that the turn writes, until the call is relayed",
    "confirmed": "only what a majority has confirmed is relayed",
    "together": "what is relayed leaves the value in the same event",
    "answer": "a caller is told 'done' when a majority has that event, also when it repeats its call",
    "ids": "a durable call has an operation id that its turn decides: its target does it once",
    "claim": "a tick of a schedule is written down, agreed, before it runs",
    "chain": "the write that takes a tick leaves its call",
}
"""What can be left out, to see what goes wrong then."""

ASKED: Final = ("ab", "abc")
"""The calls of each activation, in order."""


class Value(NamedTuple):
    """A value: the calls that produced it, and the subset whose outbox calls are still embedded in it."""

    log: str = ""
    inside: str = ""

    def done(self, call: str, *, is_inside: bool) -> Value:
        """Returns the value after a turn has run this call."""
        return Value(self.log + call, self.inside + call * is_inside)

    def without(self, call: str) -> Value:
        """The same value, with one call relayed."""
        return Value(self.log, self.inside.replace(call, ""))


class Activation(NamedTuple):
    """An activation's values (the one that it found, then its writes), how many are confirmed, and its call count.

    `memory` holds outbox calls that only its node knows. It is used only if a rule is disabled.
    """

    values: tuple[Value, ...] = (Value(),)
    confirmed: int = 0
    done: int = 0
    memory: str = ""

    def writing(self, value: Value) -> Activation:
        """Returns a copy with one more written value."""
        return self._replace(values=(*self.values, value))

    @property
    def counting(self) -> Value | None:
        """The activation's latest value that a majority has confirmed; None if there is no such value."""
        return self.values[self.confirmed - 1] if self.confirmed else None


TICKS: Final = 2


class Ticks(NamedTuple):
    """A schedule: the last occurrence that each side of a partition knows to be claimed, with the larger side first.

    `halfway` is an occurrence that is claimed but whose call is not stored yet. It occurs only without the rule
    `chain`.
    """

    taken: tuple[int, int] = (0, 0)
    halfway: int = 0
    kept: frozenset[int] = frozenset()
    made: tuple[int, ...] = ()

    def steps(self, without: str) -> Iterator[tuple[str, Ticks]]:
        """Yields every possible next step."""
        larger, smaller = self.taken
        if larger < TICKS and not self.halfway:
            tick, after = larger + 1, self._replace(taken=(larger + 1, smaller))
            if without == "chain":
                yield f"a node takes tick {tick}", after._replace(halfway=tick)
            else:
                yield f"a node takes tick {tick}, and keeps its call", after._replace(kept=self.kept | {tick})
        if smaller < TICKS and without == "claim":
            tick, after = smaller + 1, self._replace(taken=(larger, smaller + 1))
            yield f"a node of the smaller side runs tick {tick}", after._replace(made=tuple(sorted((*self.made, tick))))
        if self.halfway:
            yield f"it keeps the call of tick {self.halfway}", self._replace(halfway=0, kept=self.kept | {self.halfway})
            yield "it stops", self._replace(halfway=0)
        for tick in sorted(self.kept):
            made = tuple(sorted((*self.made, tick)))
            yield f"the call of tick {tick} is made", self._replace(kept=self.kept - {tick}, made=made)

    @property
    def fault(self) -> str:
        """Describes the violated invariant, or returns an empty string."""
        lost = {*range(1, self.taken[0] + 1)} - {*self.made} - self.kept - {self.halfway}
        if lost:
            return f"nobody runs tick {min(lost)} any more"
        return f"a tick ran twice: {self.made}" if len({*self.made}) < len(self.made) else ""


Step = tuple[str, "Mesh"]


class Mesh(NamedTuple):
    """The whole model state. An outbox call is named by the letter of the turn that made it."""

    activations: tuple[Activation, ...] = (Activation(),)
    kept: frozenset[str] = frozenset()
    made: tuple[str, ...] = ()
    told: frozenset[str] = frozenset()

    def steps(self, without: str) -> Iterator[Step]:
        """Yields every possible next step."""
        for number in range(len(self.activations)):
            yield from self._turns(number, without)
            yield from self._moves(number, without)
            yield from self._answers(number, without)
        newest = self.activations[-1]
        if newest.confirmed < len(newest.values):
            yield "a majority confirms the next value", self._with(-1, newest._replace(confirmed=newest.confirmed + 1))
        if len(self.activations) < len(ASKED):
            for found in sorted({*newest.values[max(0, newest.confirmed - 1) :]}):
                after = self._replace(activations=(*self.activations, Activation((found,))))
                yield f"B takes over, and finds {found.log!r}", after
        for call in sorted(self.kept):
            is_repeated = call in self.made and without != "ids"
            made = self.made if is_repeated else tuple(sorted((*self.made, call)))
            yield f"what {call!r} left is done", self._replace(kept=self.kept - {call}, made=made)

    def _turns(self, number: int, without: str) -> Iterator[Step]:
        activation = self.activations[number]
        if activation.done == len(ASKED[number]):
            return
        call, value = ASKED[number][activation.done], activation.values[-1]
        after = activation._replace(done=activation.done + 1)
        if call not in value.log:
            is_inside = without != "inside"
            after = after.writing(value.done(call, is_inside=is_inside))
            after = after if is_inside else after._replace(memory=after.memory + call)
        yield f"{'AB'[number]} does {call!r}", self._with(number, after)

    def _moves(self, number: int, without: str) -> Iterator[Step]:
        activation = self.activations[number]
        value, counting = activation.values[-1], activation.counting
        counts = "" if counting is None else counting.log
        for call in value.inside:
            if call not in counts and without != "confirmed":
                continue
            after = activation.writing(value.without(call))
            if without == "together":
                after = after._replace(memory=after.memory + call)
                yield f"{'AB'[number]} writes its value without what {call!r} left", self._with(number, after)
            else:
                yield f"{'AB'[number]} relays the outbox call of {call!r}", self._keeping(number, call, after)
        for call in activation.memory:
            if call in counts:
                after = activation._replace(memory=activation.memory.replace(call, ""))
                yield f"{'AB'[number]} keeps what {call!r} left", self._keeping(number, call, after)

    def _answers(self, number: int, without: str) -> Iterator[Step]:
        activation = self.activations[number]
        counting = activation.counting
        for call in ASKED[number][: activation.done]:
            if counting is None or call not in counting.log or call in self.told:
                continue
            if call not in counting.inside + activation.memory or without == "answer":
                yield f"the caller of {call!r} is told 'done'", self._replace(told=self.told | {call})

    def _with(self, number: int, after: Activation) -> Mesh:
        activations = [*self.activations]
        activations[number] = after
        return self._replace(activations=tuple(activations))

    def _keeping(self, number: int, call: str, after: Activation) -> Mesh:
        return self._with(number, after)._replace(kept=self.kept | {call})

    @property
    def fault(self) -> str:
        """Describes the violated invariant, or returns an empty string."""
        counting = next((each.counting for each in reversed(self.activations) if each.counting), Value())
        if early := {*self.made} - {*counting.log}:
            return f"what {sorted(early)} left is done, and what counts is {counting.log!r}"
        if lost := self.told - {*self.made} - self.kept:
            return f"a caller was told 'done', and if this node stops nobody does what {sorted(lost)} left"
        return f"done twice: {self.made}" if len({*self.made}) < len(self.made) else ""


State = Mesh | Ticks


def search(without: str = "") -> tuple[int, list[str]]:
    """Searches breadth first. Returns the number of states and the shortest history that ends in a fault, if any."""
    starts: list[State] = [Ticks(), Mesh()]
    came: dict[State, tuple[State, str] | None] = dict.fromkeys(starts)
    queue = starts
    for state in queue:
        if state.fault:
            return len(came), [*_way(came, state), state.fault]
        for text, after in state.steps(without):
            if after not in came:
                came[after] = state, text
                queue.append(after)
    return len(came), []


def _way(came: dict[State, tuple[State, str] | None], state: State) -> list[str]:
    texts: list[str] = []
    while (step := came[state]) is not None:
        state, text = step
        texts.append(text)
    return texts[::-1]


def main() -> int:
    """Prints the result, and returns 1 if there is a fault."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--without", choices=RULES, default="", help="leave this rule out")
    count, history = search(parser.parse_args().without)
    sys.stdout.write("\n    ".join([f"{count} states", *(history or ["nothing wrong"])]) + "\n")
    return int(bool(history))


if __name__ == "__main__":
    raise SystemExit(main())
