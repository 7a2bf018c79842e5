"""Runs the table of `repetitions.py`, with one simulation for each cause.

A *path* leads from a client to a write, perhaps through a front actor. Each task ends with a forward to the `gate`,
which keeps it unfinished after it has written, so that it can be repeated.
"""

import asyncio
import contextlib
import itertools
import pathlib
from collections import Counter
from typing import NamedTuple

import pytest

from crdtmesh.sdk import (
    Context,
    InvalidRequest,
    ORSet,
    Retry,
    System,
    action,
    follows,
    listens,
)
from tests.applications import machines
from tests.kinds.repetitions import NEVER, ONCE, REFUSED, SAME_NODE, Caller, Cause, Target, markdown, verdict
from tests.kinds.shop import retry_dead_letters, simulate, wait

STATES = {"SINGLE": dict, "CRDT": ORSet, "STATELESS": None}
FRONTS = (*STATES, "job")
ONE_ATTEMPT = Retry(attempts=1)

# The fronts and steps of each caller.
VARIANTS = {
    Caller.CLIENT: [("client", "invoke")],
    Caller.TASK: [("client", "send"), ("client", "publish")],
    Caller.REQUESTED: list(itertools.product(FRONTS, ("effect", "named", "broadcast", "submit"))),
    Caller.NESTED: list(itertools.product(FRONTS, ("nested", "pipe", "forward"))),
    Caller.EVENT_EFFECT: [("event", "effect")],
    Caller.EVENT_NESTED: [("event", "nested")],
}


class Path(NamedTuple):
    front: str
    step: str
    target: str

    def __str__(self):
        return "-".join(self)


PATHS = {
    Path(*variant, target.name): (caller, target)
    for caller in Caller
    for target in Target
    for variant in VARIANTS[caller]
}


async def take_step(ctx, path):
    _, step, target = path.split("-")
    match step:
        case "effect":
            ctx.effect(target, "write_and_wait", path, keep=True)
        case "named":
            ctx.effect(target, "write_and_wait", path, delay=1, call_id=path)
        case "broadcast":
            ctx.broadcast(target, path, keep=True)
        case "submit":
            ctx.submit("clerk", "pass_on", path)
        case "nested":
            await ctx.actor("shop", target).write(path)
        case "pipe":
            ctx.pipe(target, "write_and_wait", path)
        case "forward":
            ctx.forward(target, "write_and_wait")


class Experiment:
    """The actors of one simulation. The gate is "open", "hanging" or "failing"."""

    def __init__(self):
        self.gate = "open"
        self.runs = []
        self.system = System("shop")
        for name in STATES:
            self._declare_target(name)
        self._declare_fronts()

    async def _pass_gate(self):
        if self.gate == "failing":
            raise ConnectionError
        while self.gate == "hanging":  # noqa: ASYNC110 - the gate is opened by another simulated process
            await asyncio.sleep(1)

    def _declare_target(self, name):
        runs = self.runs

        @self.system.actor(name, state=STATES[name])
        class Ledger:
            @action
            def write(self, ctx: Context, path: str) -> None:
                runs.append(f"{path} {len(runs)}")
                if name == "CRDT":
                    ctx.state.add(runs[-1])
                elif name == "SINGLE":
                    ctx.state[runs[-1]] = 1

            @listens(name)
            @action(retry=ONE_ATTEMPT)
            def write_and_wait(self, ctx: Context, path: str) -> None:
                self.write(ctx, path)
                ctx.forward("gate", "enter")

            @action
            def writes(self, ctx: Context) -> list:
                return [each for each in runs if f"-{name} " in each] if name == "STATELESS" else list(ctx.state)

    def _declare_fronts(self):
        system, experiment = self.system, self

        class Front:
            @action(retry=ONE_ATTEMPT)
            async def run(self, ctx: Context, path: str) -> str:
                await take_step(ctx, path)
                if path.split("-")[1] not in ("pipe", "forward"):
                    ctx.forward("gate", "enter")
                return path

        for name in FRONTS:
            system.actor(f"{name}-front", unnamed=True, state=STATES.get(name))(Front)

        @system.actor("gate", "clerk", concurrent=True)
        class Helper:
            @action
            async def enter(self, ctx: Context, path: str) -> None:
                await experiment._pass_gate()

            @action
            def pass_on(self, ctx: Context, path: str) -> None:
                ctx.effect(path.split("-")[2], "write_and_wait", path, keep=True)

        @system.actor("source", unnamed=True, state=dict, history="9d")
        class Source:
            @action
            def record(self, ctx: Context, path: str) -> None:
                ctx.state["count"] = ctx.state.get("count", 0) + 1

        @system.actor(*[f"view-{path}" for path in PATHS if path.front == "event"], state=dict)
        class View:
            @follows("source", from_start=True)
            async def apply(self, ctx: Context, path: str) -> None:
                if ctx.ref.name == f"view-{path}":
                    await take_step(ctx, path)
                    if experiment.gate == "hanging":
                        await experiment._pass_gate()


async def start(client, path, delay_s=0):
    name, parent = str(path), f"{path.front}-front"
    first = path.target if path.front == "client" else path.front
    options = {"delay": delay_s, "operation_id": "" if first == "STATELESS" else name}
    match path.front, path.step:
        case "client", "invoke":
            with pytest.raises(InvalidRequest) if path.target == "STATELESS" else contextlib.nullcontext():
                await client.invoke("shop", path.target, "write", name, operation_id=name)
        case "client", "send":
            await client.send("shop", path.target, "write_and_wait", name, **options)
        case "client", "publish":
            await client.publish("shop", path.target, name, keep=True, operation_id=name)
        case "event", _:
            await client.invoke("shop", name, "record", name, parent="source", operation_id=name)
        case "job", _:
            await client.submit("shop", name, "run", name, parent=parent, delay=delay_s, job_id=name)
        case _:
            await client.send("shop", name, "run", name, parent=parent, **options)


async def start_all(client, delay_s=0):
    await asyncio.gather(*[start(client, path, delay_s) for path in PATHS])
    await wait(3)


async def repeat(cluster, experiment, cause):
    """Starts all paths, and has them repeated after the deduplication window. Returns their numbers of writes."""
    client = cluster.client("n1")
    experiment.gate = {Cause.DEAD_LETTER: "failing", Cause.LATE_RETRY: "open"}.get(cause, "hanging")
    await start_all(client, 15 if cause is Cause.PARTITION else 0)
    if cause is Cause.CRASH:
        cluster.crash("n1")
    elif cause is Cause.PARTITION:
        cluster.partition("n1")
    experiment.gate = "open"
    await wait(40 if cause is Cause.PARTITION else 1)
    if cause is Cause.PARTITION:
        cluster.crash("n1")  # it has run its side, and its retries would keep the cluster from skipping time
    await cluster.advance("20m")
    await cluster.recover()
    await wait(12)
    for path in PATHS:
        if cause is Cause.LATE_RETRY or (path.step == "invoke" and cause is not Cause.DEAD_LETTER):
            await start(client, path)
    await retry_dead_letters(cluster)
    assert [] == await cluster.dead_letters()
    return Counter([each.split()[0] for name in STATES for each in await client.invoke("shop", name, "writes")])


def is_right(cell, count):
    if cell in (ONCE, SAME_NODE, NEVER):
        return count == 1
    return count == 0 if cell == REFUSED else count >= 1


@pytest.mark.sampled(1)
@pytest.mark.slow
@pytest.mark.parametrize("cause", Cause, ids=lambda cause: cause.name)
def test_each_write_is_applied_as_often_as_its_cell_says(cause):
    experiment = Experiment()

    counts = simulate(experiment.system, repeat, experiment, cause, count=3 if cause is Cause.PARTITION else 1)

    cells = {str(path): verdict(*kinds, cause) for path, kinds in PATHS.items()}
    assert {} == {path: counts[path] for path, cell in cells.items() if not is_right(cell, counts[path])}
    assert 1 < counts["STATELESS-nested-STATELESS"], "the cause has repeated nothing"


# The paths whose work a parted node requests again, and that must be applied once.
REQUESTS = [path for path, kinds in PATHS.items() if kinds == (Caller.REQUESTED, Target.SINGLE)]


async def request_and_part(cluster):
    """Lets all nodes have the tasks, and then n1 run them on its own, as the others do."""
    await asyncio.gather(*[start(cluster.client("n1"), path, 15) for path in REQUESTS])
    await cluster.wait(3)
    cluster.partition("n1")
    await cluster.wait(40)
    cluster.crash("n1")


async def after_a_broken_link(cluster):
    with cluster.broken_link("n1", "n3"):
        await cluster.wait(70)
        await request_and_part(cluster)
    await cluster.advance("20m")


async def through_a_third_node(cluster):
    cluster.add("n4", votes=False)
    await cluster.wait(10)
    with cluster.broken_link("n1", "n2", "n3"):
        await cluster.wait(70)
        await request_and_part(cluster)
    await cluster.advance("20m")


async def as_a_removed_member(cluster):
    await request_and_part(cluster)
    await cluster.client("n2").remove_member("n1")
    await cluster.advance("20m")


async def from_a_backup(cluster):
    await asyncio.gather(*[start(cluster.client("n1"), path, 15) for path in REQUESTS])
    await cluster.wait(3)
    backup = cluster.back_up("n1")
    await cluster.wait(20)
    await cluster.advance("20m")
    cluster.crash("n1")
    cluster.put_back("n1", backup)
    cluster.partition("n1")
    cluster.restart("n1")
    await cluster.wait(25)


@pytest.mark.long
@pytest.mark.slow
@pytest.mark.parametrize("part", [after_a_broken_link, through_a_third_node, as_a_removed_member, from_a_backup])
def test_requested_work_is_applied_once_however_its_node_has_parted(part):
    experiment = Experiment()

    async def scenario(cluster):
        await part(cluster)
        await cluster.client("n2").send("shop", "SINGLE", "write", "later", delay=0)  # the actor drops its old ids
        await cluster.wait(2)
        await cluster.recover()
        await cluster.wait(20)
        return Counter(each.split()[0] for each in await cluster.client("n2").invoke("shop", "SINGLE", "writes"))

    counts = machines.simulate(scenario, experiment.system, spare=1)

    assert dict.fromkeys([*map(str, REQUESTS), "later"], 1) == counts


def test_manual_has_every_cell():
    page = pathlib.Path(__file__).parents[2] / "docs/concepts/guarantees.md"

    assert f"\n\n{markdown()}\n" in page.read_text()
