"""A small application for the tests of the simulated cluster, and helpers that run one seed."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Any

from crdtmesh.sdk import CallError, Context, System, action
from crdtmesh.testing import SimulatedCluster
from crdtmesh.testing.cluster.runs import Run, Test, play

system = System("app")


@dataclass
class Items:
    items: list[str] = field(default_factory=list)


@system.actor("log", state=Items)
class Log:
    @action
    def add(self, ctx: Context[Items], item: str) -> list[str]:
        ctx.state.items.append(item)
        return ctx.state.items

    @action
    def add_later(self, ctx: Context[Items], delay_s: float) -> None:
        ctx.effect(Log.add, f"after {delay_s:g} s", delay=delay_s)


def running(handler: Callable[[Context[Any]], Any], **options: Any) -> System:
    """Returns a system whose synchronous action `worker.work` calls `handler`."""
    made = System("app")

    @made.actor("worker", **options)
    class Worker:
        @action
        def work(self, ctx: Context[Any]) -> Any:
            return handler(ctx)

    return made


async def work(cluster: SimulatedCluster) -> Any:
    return await cluster.client().invoke("app", "worker", "work")


async def work_as_job(cluster: SimulatedCluster) -> Any:
    return await (await cluster.client().submit("app", "worker", "work")).result()


async def retried(call: Callable[[], Awaitable[Any]]) -> Any:
    while True:
        with contextlib.suppress(CallError):
            return await call()
        await asyncio.sleep(1)


def passes(test: Test, application: System = system, *, count: int = 1, seed: int = 0, **options: Any) -> Run:
    """Runs one seed, on one node by default, and raises its error."""
    run = play(test, [application], seed, count=count, **options)
    if run.error is not None:
        print(run.story.text())
        raise run.error
    return run


def fault_lines(run: Run) -> list[str]:
    return [line.text for line in run.story.lines if line.who == "*"]
