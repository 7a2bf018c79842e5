"""The actors of `tests.hosts.sites`. Neither handler is idempotent."""

from dataclasses import dataclass

from crdtmesh.sdk import Context, System, action

shop = System("shop")
office = System("office")


@dataclass
class Total:
    cents: int = 0


@shop.actor("till", state=Total)
class Till:
    @action
    def sell(self, ctx: Context[Total], cents: int, note: str) -> None:
        ctx.state.cents += cents
        ctx.effect("ledger", "book", {"cents": cents, "note": note}, system="office", keep=True)

    @action
    def total(self, ctx: Context[Total]) -> int:
        return ctx.state.cents


@office.actor("ledger", state=Total)
class Ledger:
    @action
    def book(self, ctx: Context[Total], cents: int, note: str) -> None:
        ctx.state.cents += cents

    @action
    def total(self, ctx: Context[Total]) -> int:
        return ctx.state.cents


@office.actor("prices")
class Prices:
    @action
    def fetch(self, ctx: Context, size: int) -> str:
        return "9" * size
