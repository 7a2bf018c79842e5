"""The actors of the runs with late retries, in the simulator and in `tests/together`. They need only the SDK.

Work reaches `LEDGER`, which lists each name as often as it is applied, and then fails while `PRINTER` is jammed. An
empty name is other traffic, which never fails and is not listed.
"""

from typing import Any, Final

from crdtmesh.sdk import Context, Refused, RetryAfter, System, action

FRONT: Final = "late-front"
TILL: Final = "late-till"
LEDGER: Final = "late-ledger"
PRINTER: Final = "late-printer"
ANNEX: Final = "late-annex"

OTHERS_TO_DISPLACE: Final = 1_040
"""So many calls displace an id from its deduplication window."""


class _Ledger:
    @action
    def record(self, ctx: Context[Any], name: str) -> None:
        if name:
            ctx.state["names"] = [*ctx.state.get("names", []), name]

    @action
    def book(self, ctx: Context[Any], name: str) -> Any:
        self.record(ctx, name)
        return ctx.forward(PRINTER, "print") if name else None

    @action
    def names(self, ctx: Context[Any]) -> list[str]:
        return sorted(ctx.state.get("names", []))


class _Till(_Ledger):
    @action
    def sell(self, ctx: Context[Any], name: str) -> Any:
        self.record(ctx, name)
        return ctx.forward(LEDGER, "book")


class _Printer:
    @action
    def jam(self, ctx: Context[Any], is_jammed: bool) -> None:
        ctx.state["is_jammed"] = is_jammed

    @action
    def is_jammed(self, ctx: Context[Any]) -> bool:
        return bool(ctx.state.get("is_jammed"))

    @action(name="print")
    def print_receipt(self, ctx: Context[Any], name: str) -> None:
        if self.is_jammed(ctx):
            raise Refused("jammed")


class _Front:
    @action
    async def reserve(self, ctx: Context[Any], name: str) -> None:
        await ctx.actor(ctx.ref.system, LEDGER).record(name)
        if name and await ctx.actor(ctx.ref.system, PRINTER).is_jammed():
            raise RetryAfter(2) if name.startswith("postponed") else Refused("jammed")

    @action
    async def pass_on(self, ctx: Context[Any], name: str) -> Any:
        return ctx.forward(LEDGER, "book")

    @action
    async def archive(self, ctx: Context[Any], name: str) -> Any:
        return ctx.pipe(ANNEX, "record", name)


def declare(system: System) -> None:
    """Adds all actors but `ANNEX` to a system."""
    system.actor(FRONT)(_Front)
    system.actor(TILL, unnamed=True, state=dict)(_Till)
    system.actor(LEDGER, state=dict)(_Ledger)
    system.actor(PRINTER, state=dict)(_Printer)


def declare_annex(system: System) -> None:
    """Adds `ANNEX`, whose host may be absent, to a system."""
    system.actor(ANNEX, state=dict)(_Ledger)
