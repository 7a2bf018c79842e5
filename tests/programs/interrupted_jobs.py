"""Runs many small jobs in one simulation, interrupts each once, and returns what each has booked."""

import asyncio
from collections.abc import Callable
from typing import NamedTuple

from crdtmesh.sdk import Context, Retry, System, action
from crdtmesh.testing import simulated

FAULTS = ("exception", "crash", "release", "takeover", "partition")


class Program(NamedTuple):
    """`await body(job)` is interrupted at its step number `at`. `key` names the field of a booking that is compared."""

    body: Callable
    expected: list
    at: int = 3
    key: str = ""


class Job:
    """One program's view of its world. `saved` stands for a checkpoint in an external database."""

    def __init__(self, name, at, fault):
        self.name, self.saved, self.runs, self.is_interrupted = name, 0, 0, False
        self.ctx = None
        self._steps_left, self._fault = at, fault

    def actor(self, template="account", name=""):
        return self.ctx.actor("shop", f"{template} {self.name}", parent=template, operation_id=name)

    async def step(self):
        self._steps_left -= 1
        if self._steps_left == 0:
            self.is_interrupted = True
            if self._fault == "exception":
                raise ConnectionError
            await asyncio.Event().wait()
        await asyncio.sleep(0.2)


def each_row(make, rows=range(6), *, resumes=False, through="account"):
    """Returns a body that books `make(job, row)` for each row. `rows` may be a function of the run's number."""

    async def body(job):
        for row in list(rows(job.runs) if callable(rows) else rows)[job.saved :]:
            await job.actor(through).book(make(job, row))
            job.saved += resumes
            await job.step()

    return body


def _system(programs, jobs):
    system = System("shop")

    @system.actor("account", "cursor", unnamed=True, state=dict)
    class Account:
        @action
        def book(self, ctx: Context, item) -> None:
            ctx.state.setdefault("items", []).append(item)

        @action
        def items(self, ctx: Context) -> list:
            return ctx.state.get("items", [])

    @system.actor("clerk", "picker", unnamed=True)
    class Clerk:
        @action
        async def book(self, ctx: Context, item) -> None:
            template, _, name = ctx.ref.name.partition(" ")
            if template == "picker":  # it chooses the row itself
                item = {**item, "row": item.get("of", range(6))[jobs[name].saved]}
            await ctx.actor("shop", f"account {name}", parent="account").book(item)

    @system.actor("front")
    class Front:
        @action(retry=Retry(attempts=5, backoff=5), limit=len(programs))
        async def run(self, ctx: Context, name: str) -> None:
            jobs[name].ctx = ctx
            jobs[name].runs += 1
            await programs[name].body(jobs[name])

    return system


def bookings(programs, fault):
    """Returns the compared field of each program's bookings. No dead letter may remain."""
    jobs = {name: Job(name, program.at, fault) for name, program in programs.items()}
    found = {}

    @simulated(_system(programs, jobs), seeds=[1], count=3 if fault in ("takeover", "partition") else 1)
    async def run(cluster):
        client = cluster.client("n1")
        handles = [await client.submit("shop", "front", "run", name, write="majority") for name in programs]
        while not all(job.is_interrupted for job in jobs.values()):  # noqa: ASYNC110 - another process sets it
            await asyncio.sleep(0.5)
        await asyncio.sleep(2)
        if fault != "exception":
            for node in sorted({(await handle.status()).node for handle in handles}):
                if fault == "release":
                    cluster.stop(f"{node}.host")
                elif fault == "partition":
                    cluster.partition(node)
                else:
                    cluster.crash(node)
                for _ in range(3 if fault == "crash" else 20):
                    await asyncio.sleep(1)
                await cluster.recover()
        await cluster.advance("2m")
        assert [] == await cluster.dead_letters()
        for name, program in programs.items():
            assert 2 == jobs[name].runs, name
            items = await cluster.client().invoke("shop", f"account {name}", "items", parent="account")
            found[name] = [item[program.key] if program.key else item for item in items]

    run()
    return found
