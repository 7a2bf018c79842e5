"""Two templates of single-writer actors."""

from dataclasses import dataclass

from crdtmesh.sdk import Context, System, action

system = System("shop")


@dataclass
class Balance:
    cents: int = 0


@system.actor("account", unnamed=True, state=Balance)
class Account:
    @action
    def add(self, ctx: Context[Balance], cents: int) -> int:
        ctx.state.cents += cents
        return ctx.state.cents


system.actor("loan", unnamed=True, state=Balance)(Account)
