"""The actors of the benchmark."""

from dataclasses import dataclass
from typing import Final

from crdtmesh.sdk import Context, LWWMap, System, action, applies, follows, listens, timer

SYSTEM: Final = "depot"

system = System(SYSTEM)


@dataclass
class Tally:
    """A state that does not grow."""

    count: int = 0


@dataclass
class Booked:
    """The event of an account."""

    cents: int


@system.actor("desk")
class Desk:
    """Has no state."""

    @action
    def echo(self, _: Context[None], text: str) -> str:
        """Returns its argument."""
        return text

    @listens("letters")
    def read(self, _: Context[None], text: str) -> None:
        """Consumes a message."""

    @action
    def fail(self, _: Context[None]) -> None:
        """Makes a job a dead letter."""
        raise ValueError("out of paper")


@system.actor("parcel", unnamed=True, state=Tally)
class Parcel:
    """A plain instance."""

    @action
    def scan(self, ctx: Context[Tally]) -> int:
        """Counts the call."""
        ctx.state.count += 1
        return ctx.state.count


@system.actor("van", unnamed=True, state=Tally)
class Van(Parcel):
    """An instance with a cron schedule and a timer."""

    @timer(cron="0 3 29 2 *")
    def inspect(self, _: Context[Tally]) -> None:
        """Is not due during a run."""

    @timer(every=86_400)
    def refuel(self, _: Context[Tally]) -> None:
        """Is not due during a run."""


@system.actor("shelf", unnamed=True, state=Tally)
class Shelf:
    """An instance that subscribes to a topic."""

    @listens("stocktaking")
    def count(self, ctx: Context[Tally]) -> None:
        """Counts the message."""
        ctx.state.count += 1


@system.actor("catalog", unnamed=True, state=LWWMap)
class Catalog:
    """An instance whose CRDT state grows."""

    @action
    def put(self, ctx: Context[LWWMap[int]], name: str) -> int:
        """Adds a key, and returns the number of keys."""
        ctx.state[name] = 1
        return len(ctx.state)


@system.actor("account", unnamed=True, state=Tally, history="90d")
class Account:
    """An instance with an event history."""

    @action
    def book(self, ctx: Context[Tally], cents: int) -> None:
        """Emits an event."""
        ctx.emit(Booked(cents))

    @applies
    def booked(self, state: Tally, event: Booked) -> None:
        """Adds the amount."""
        state.count += event.cents


@system.actor("ledger", state=Tally)
class Ledger:
    """A projection of all accounts."""

    @follows("account", from_start=True)
    def add(self, ctx: Context[Tally], event: Booked) -> None:
        """Adds the amount."""
        ctx.state.count += event.cents

    @action
    def total(self, ctx: Context[Tally]) -> int:
        """Returns the sum."""
        return ctx.state.count
