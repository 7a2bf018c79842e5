"""Actors whose handlers are not idempotent, so that a lost or repeated task shows in their state."""

import asyncio
import uuid
from pathlib import Path

from crdtmesh.sdk import Context, ORSet, System, action, listens, timer

system = System("work")
stateless = System("pair")
"""For two nodes, where an opaque state is unavailable while one node is down."""


def count(ctx: Context[dict[str, int]], task: str) -> None:
    ctx.state[task] = ctx.state.get(task, 0) + 1


@system.actor("delayed", "from-stateless", "from-opaque", state=dict)
class Ledger:
    @action
    def pay(self, ctx: Context[dict[str, int]], task: str) -> None:
        count(ctx, task)

    @action
    def show(self, ctx: Context[dict[str, int]]) -> dict[str, int]:
        return ctx.state


@system.actor("messages", state=dict)
class Subscriber(Ledger):
    @listens("orders")
    def order(self, ctx: Context[dict[str, int]], task: str) -> None:
        count(ctx, task)


@system.actor("cron", state=dict)
class Clock(Ledger):
    @timer(cron="*/2 * * * * *")
    def strike(self, ctx: Context[dict[str, int]]) -> None:
        count(ctx, ctx.operation_id)


@system.actor("stateless-source")
class StatelessSource:
    @action
    def order(self, ctx: Context, task: str) -> None:
        ctx.effect("from-stateless", "pay", task, keep=True)


@system.actor("opaque-source", state=dict)
class OpaqueSource:
    @action
    def order(self, ctx: Context[dict[str, int]], task: str) -> None:
        count(ctx, "orders")
        ctx.effect("from-opaque", "pay", task, keep=True)


@system.actor("worker")
@stateless.actor("worker")
class Worker:
    @action
    async def work(self, ctx: Context, seconds: float) -> str:
        """Returns a different result in each attempt."""
        await asyncio.sleep(seconds)
        return uuid.uuid4().hex

    @action
    async def leave_trace(self, ctx: Context, folder: str) -> None:
        """Creates a file for each attempt, named after the job, and runs for longer than a takeover takes."""
        await asyncio.to_thread(Path(folder, f"{ctx.operation_id}.{uuid.uuid4().hex}").touch)
        await asyncio.sleep(8)


@stateless.actor("seen", state=ORSet)
class Seen:
    @action
    def call(self, ctx: Context[ORSet[str]], task: str) -> None:
        ctx.state.add(task)

    @listens("orders")
    async def message(self, ctx: Context[ORSet[str]], task: str) -> None:
        await asyncio.sleep(0.3)  # so that a backlog remains when the node is killed
        ctx.state.add(task)

    @action
    def show(self, ctx: Context[ORSet[str]]) -> list[str]:
        return sorted(ctx.state)
