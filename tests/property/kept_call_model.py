"""Model of outbox calls: tries every order of the steps of two activations, and reports the first fault.

    python -m tests.property.kept_call_model --without RULE   the shortest history that goes wrong without a rule

Activation A does the calls `a` and `b`, and B, which takes over, does `a` again, `b` and `c`: whoever asked A and was
told nothing asks B. Each of them leaves a call to another actor. A value is written as the calls that made it. That
values have one order is taken from `agreement_model`: one counts when a majority has confirmed it, the newest
activation alone gets that, and it builds on all that was confirmed before. Who stops takes no more steps.

In every state must hold:

- An outbox call runs only if its turn takes effect, and only once.
- When a caller was told "done", its turn's outbox call has run, or is stored where the target's owner finds it.

The last two rules are for schedules (`Ticks`): both sides of a partition claim the actor, and one of them has
a majority. A tick runs once, and one that was taken is not lost.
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
    """A value: the calls that made it, and those of them whose own calls it has inside."""

    log: str = ""
    inside: str = ""

    def done(self, call: str, *, is_inside: bool) -> "Value":
        """What a turn makes of it."""
        return Value(self.log + call, self.inside + call * is_inside)

    def without(self, call: str) -> "Value":
        """The same value, with one call relayed."""
        return Value(self.log, self.inside.replace(call, ""))


class Activation(NamedTuple):
    """What an activation has written, after what it found; how much of that is confirmed; how many calls it did.

    Only where a rule is left out does its node alone know of calls that are still to be kept: `memory`.
    """

    values: tuple[Value, ...] = (Value(),)
    confirmed: int = 0
    done: int = 0
    memory: str = ""

    def writing(self, value: Value) -> "Activation":
        """It with one more value."""
        return self._replace(values=(*self.values, value))

    @property
    def counting(self) -> Value | None:
        """Its latest value that a majority has confirmed."""
        return self.values[self.confirmed - 1] if self.confirmed else None


TICKS: Final = 2


class Ticks(NamedTuple):
    """A schedule: the last tick that each side of a partition knows to be taken, the larger side first.

    Only without the rule `chain` does a node take a tick, and keep its call by a later write: `halfway`.
    """

    taken: tuple[int, int] = (0, 0)
    halfway: int = 0
    kept: frozenset[int] = frozenset()
    made: tuple[int, ...] = ()

    def steps(self, without: str) -> Iterator[tuple[str, "Ticks"]]:
        """What can happen next."""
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
        """What must not be; empty when all is well."""
        lost = {*range(1, self.taken[0] + 1)} - {*self.made} - self.kept - {self.halfway}
        if lost:
            return f"nobody runs tick {min(lost)} any more"
        return f"a tick ran twice: {self.made}" if len({*self.made}) < len(self.made) else ""


Step = tuple[str, "Mesh"]


class Mesh(NamedTuple):
    """One state of everything: calls by the letters of the turns that left them."""

    activations: tuple[Activation, ...] = (Activation(),)
    kept: frozenset[str] = frozenset()
    made: tuple[str, ...] = ()
    told: frozenset[str] = frozenset()

    def steps(self, without: str) -> Iterator[Step]:
        """What can happen next."""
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

    def _with(self, number: int, after: Activation) -> "Mesh":
        activations = [*self.activations]
        activations[number] = after
        return self._replace(activations=tuple(activations))

    def _keeping(self, number: int, call: str, after: Activation) -> "Mesh":
        return self._with(number, after)._replace(kept=self.kept | {call})

    @property
    def fault(self) -> str:
        """What must not be; empty when all is well."""
        counting = next((each.counting for each in reversed(self.activations) if each.counting), Value())
        if early := {*self.made} - {*counting.log}:
            return f"what {sorted(early)} left is done, and what counts is {counting.log!r}"
        if lost := self.told - {*self.made} - self.kept:
            return f"a caller was told 'done', and if this node stops nobody does what {sorted(lost)} left"
        return f"done twice: {self.made}" if len({*self.made}) < len(self.made) else ""


State = Mesh | Ticks


def search(without: str = "") -> tuple[int, list[str]]:
    """Breadth first: how many states there are, and the shortest way to a wrong one, empty if there is none."""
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
    """Prints what was found; 1 for a fault."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--without", choices=RULES, default="", help="leave this rule out")
    count, history = search(parser.parse_args().without)
    sys.stdout.write("\n    ".join([f"{count} states", *(history or ["nothing wrong"])]) + "\n")
    return int(bool(history))


if __name__ == "__main__":
    raise SystemExit(main())
