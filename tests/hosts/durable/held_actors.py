"""Adds routes, a failing target, a projection and expiring instances to the system of `actors`."""

from crdtmesh.sdk import Context, Retry, action, follows
from tests.hosts.durable.actors import Ledger, count, system

PATIENT = Retry(attempts=100, backoff=10, max_backoff=10)
OPEN = "open"


@system.actor("paused", "healthy", state=dict)
class Target(Ledger):
    pass


@system.actor("bank", state=dict)
class Bank:
    """Fails every payment until it is opened."""

    @action
    def open(self, ctx: Context[dict[str, int]]) -> None:
        ctx.state[OPEN] = 1

    @action
    def pay(self, ctx: Context[dict[str, int]], task: str) -> None:
        if OPEN not in ctx.state:
            raise ConnectionError("the bank is closed")
        count(ctx, task)

    @action
    def show(self, ctx: Context[dict[str, int]]) -> dict[str, int]:
        return {task: times for task, times in ctx.state.items() if task != OPEN}


system.actor("journal", state=dict, history="1d")(Target)
system.actor("order", unnamed=True, state=dict)(Target)
system.actor("regular", unnamed=True, state=dict, ttl="1h")(Target)
system.actor("guest", unnamed=True, state=dict, ttl=3)(Target)


@system.actor("audit", state=dict)
class Audit(Bank):
    """Leaves the journal's events pending until it is opened."""

    @follows("journal", from_start=True)
    def apply(self, ctx: Context[dict[str, int]], task: str) -> None:
        self.pay(ctx, task)


@system.actor("desk", state=dict)
class Desk(Ledger):
    @action(retry=PATIENT)
    def pipe(self, ctx: Context[dict[str, int]], task: str) -> str:
        count(ctx, task)
        return ctx.pipe("bank", "pay", task)

    @action(retry=PATIENT)
    def forward(self, ctx: Context[dict[str, int]], task: str) -> None:
        count(ctx, task)
        return ctx.forward("bank", "pay")

    @action
    def forward_once(self, ctx: Context[dict[str, int]], task: str) -> None:
        count(ctx, task)
        return ctx.forward("bank", "pay")

    @action(retry=PATIENT)
    def forward_to_healthy(self, ctx: Context[dict[str, int]], task: str) -> None:
        count(ctx, task)
        return ctx.forward("healthy", "pay")


@system.actor("stateless-desk")
class StatelessDesk:
    @action(retry=PATIENT)
    def forward(self, ctx: Context, task: str) -> None:
        return ctx.forward("bank", "pay")
