"""The actors of the benchmark. Each side has instances of its own, because operation ids stay in an actor's state."""

from __future__ import annotations

from dataclasses import dataclass

from crdtmesh.sdk import Context, PNCounter, System, action

SYSTEM_NAME = "inn"

system = System(SYSTEM_NAME)


@dataclass
class Balance:
    """A single-writer state."""

    cents: int = 0


@system.actor("ledger", unnamed=True, state=Balance)
class Ledger:
    """A template of single-writer actors."""

    @action
    def add(self, ctx: Context[Balance], cents: int) -> int:
        """Adds to the balance and returns it."""
        ctx.state.cents += cents
        return ctx.state.cents


@system.actor("likes", unnamed=True, state=PNCounter)
class Likes:
    """A template of actors with CRDT state."""

    @action
    def add(self, ctx: Context[PNCounter], count: int) -> int:
        """Adds to the counter and returns it."""
        ctx.state.increment(count)
        return ctx.state.value


@system.actor("printer", concurrent=True)
class Printer:
    """A stateless actor."""

    @action
    def echo(self, ctx: Context, text: str) -> str:
        """Returns its argument."""
        del ctx
        return text
