"""Applications whose wrong model fails only offline or with a wrong clock: the manual's two, and six further ones.

Each system has the actors `wrong` and `right`. A scenario takes one of the names, and uses default clients and faults.
"""

import re
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from crdtmesh.sdk import Context, JsonDocument, LWWMap, LWWRegister, ORSet, System, action
from crdtmesh.testing import SimulatedCluster
from tests.unit.crdtmesh.testing.cluster.scenarios import retried

GUIDE = Path(__file__).parents[2] / "docs" / "guides" / "modelling.md"


class Model(NamedTuple):
    system: System
    scenario: Callable[[SimulatedCluster, str], Awaitable[None]]


def system_of_the_guide(file: str) -> System:
    source = re.search(rf"`{file}`:\n\n```python\n(.*?)^def test_", GUIDE.read_text(), re.MULTILINE | re.DOTALL)[1]
    names = {"__name__": __name__}
    exec(source.replace("from models import compare\n", ""), names)
    return names["system"]


def desks_of(cluster: SimulatedCluster, system: System, actor: str) -> list[Any]:
    return [cluster.client().actor(system.name, actor) for _ in cluster.names]


async def insist(call: Callable[..., Awaitable[Any]], **arguments: Any) -> Any:
    return await retried(partial(call, **arguments))


async def state_at(desk: Any) -> dict[str, Any]:
    return await desk.get() or {}


def fields() -> Model:
    system = System("crm")

    @system.actor("wrong", state=LWWRegister)
    class OneValue:
        @action
        def edit(self, ctx: Context[LWWRegister[dict[str, str]]], field: str, text: str) -> None:
            ctx.state.set({**(ctx.state.value or {}), field: text})

    @system.actor("right", state=LWWMap)
    class KeyForEachField:
        @action
        def edit(self, ctx: Context[LWWMap[str]], field: str, text: str) -> None:
            ctx.state[field] = text

    async def scenario(cluster: SimulatedCluster, actor: str) -> None:
        desks = desks_of(cluster, system, actor)
        async with cluster.faults():
            for desk, field in zip(desks, ("address", "mail", "phone"), strict=True):
                await insist(desk.edit, field=field, text="new")
                await cluster.advance("1m")
        for desk in desks:
            assert ["address", "mail", "phone"] == sorted(await state_at(desk))

    return Model(system, scenario)


def deletion() -> Model:
    system = System("crm")

    class Contacts:
        @action
        def add(self, ctx: Context[JsonDocument], name: str) -> None:
            ctx.state[name] = {"name": name, "phone": ""}

        @action
        def set_phone(self, ctx: Context[JsonDocument], name: str, phone: str) -> None:
            if name in ctx.state:
                ctx.state[name]["phone"] = phone

    @system.actor("wrong", state=JsonDocument)
    class Removing(Contacts):
        @action
        def delete(self, ctx: Context[JsonDocument], name: str) -> None:
            ctx.state.pop(name, None)

    @system.actor("right", state=JsonDocument)
    class Marking(Contacts):
        @action
        def delete(self, ctx: Context[JsonDocument], name: str) -> None:
            if name in ctx.state:
                ctx.state[name]["is_deleted"] = True

    async def scenario(cluster: SimulatedCluster, actor: str) -> None:
        desks = desks_of(cluster, system, actor)
        await desks[0].add(name="ann")
        await cluster.advance("1s")
        async with cluster.faults():
            await insist(desks[1].delete, name="ann")
            await cluster.advance("1m")
            await insist(desks[2].set_phone, name="ann", phone="1")
        assert all("name" in record for record in (await state_at(desks[0])).values())

    return Model(system, scenario)


def tickets() -> Model:
    system = system_of_the_guide("test_tickets.py")

    async def scenario(cluster: SimulatedCluster, actor: str) -> None:
        numbers = []
        async with cluster.faults():
            for desk in desks_of(cluster, system, actor):
                numbers.append(await insist(desk.draw))
                await cluster.advance("1m")
        assert 3 == len(set(numbers))

    return Model(system, scenario)


def alert() -> Model:
    system = system_of_the_guide("test_alert.py")

    @system.actor("pager", state=dict)
    class Pager:
        @action
        def page(self, ctx: Context[dict]) -> None:
            ctx.state["pages"] = ctx.state.get("pages", 0) + 1

    async def scenario(cluster: SimulatedCluster, actor: str) -> None:
        async with cluster.faults():
            for desk in desks_of(cluster, system, actor):
                await insist(desk.too_warm)
                await cluster.advance("1m")
        assert [] == await cluster.dead_letters()
        assert {"pages": 1} == await cluster.client().invoke("store", "pager", "get")

    return Model(system, scenario)


def late_sale() -> Model:
    """An export remembers the highest sale that it has seen, and so skips the sales that arrive late."""
    system = System("shop")

    class Sales:
        @action
        def sell(self, ctx: Context[ORSet[int]], number: int) -> None:
            ctx.state.add(number)

    @system.actor("wrong", state=ORSet)
    class ByWatermark(Sales):
        @action
        def export(self, ctx: Context[ORSet[int]], done: list[int]) -> list[int]:
            return [number for number in ctx.state if number > max(done, default=-1)]

    @system.actor("right", state=ORSet)
    class ByDifference(Sales):
        @action
        def export(self, ctx: Context[ORSet[int]], done: list[int]) -> list[int]:
            return [number for number in ctx.state if number not in done]

    async def scenario(cluster: SimulatedCluster, actor: str) -> None:
        desks = desks_of(cluster, system, actor)
        exported = []
        async with cluster.faults():
            for number, desk in enumerate(desks):
                await insist(desk.sell, number=number)
                await cluster.advance("2m")
                exported += await insist(desks[0].export, done=exported)
        exported += await desks[0].export(done=exported)
        assert [0, 1, 2] == sorted(exported)

    return Model(system, scenario)


def late_reading() -> Model:
    """A meter takes the reading that arrives last for the newest, although durable calls wait at an offline node."""
    system = System("plant")

    @system.actor("reader", state=ORSet)
    class Reader:
        @action
        def read(self, ctx: Context[ORSet[int]], meter: str, total: int) -> None:
            ctx.state.add(total)
            ctx.effect(meter, "record", total, keep=True)

    @system.actor("wrong", state=dict)
    class Last:
        @action
        def record(self, ctx: Context[dict], total: int) -> None:
            ctx.state["total"] = total

    @system.actor("right", state=dict)
    class Highest:
        @action
        def record(self, ctx: Context[dict], total: int) -> None:
            ctx.state["total"] = max(total, ctx.state.get("total", 0))

    async def scenario(cluster: SimulatedCluster, actor: str) -> None:
        async with cluster.faults():
            for total, desk in enumerate(desks_of(cluster, system, "reader"), 1):
                await insist(desk.read, meter=actor, total=total)
                await cluster.advance("2m")
        assert [] == await cluster.dead_letters()
        assert {"total": 3} == await cluster.client().invoke("plant", actor, "get")

    return Model(system, scenario)


def order_by_clock() -> Model:
    """A parcel's scans are ordered by the clocks of their nodes, and not by their steps."""
    system = System("post")

    @system.actor("wrong", state=LWWMap)
    class ByTime:
        @action
        def scan(self, ctx: Context[LWWMap[float]], status: str, step: int) -> None:
            ctx.state[status] = datetime.now(UTC).timestamp()

    @system.actor("right", state=LWWMap)
    class ByStep:
        @action
        def scan(self, ctx: Context[LWWMap[float]], status: str, step: int) -> None:
            ctx.state[status] = step

    async def scenario(cluster: SimulatedCluster, actor: str) -> None:
        desks = desks_of(cluster, system, actor)
        statuses = ["packed", "shipped", "delivered"]
        async with cluster.faults():
            for step, status in enumerate(statuses):
                await insist(desks[step].scan, status=status, step=step)
                await cluster.advance("1m")
        scans = await state_at(desks[0])
        assert statuses == sorted(scans, key=scans.get)

    return Model(system, scenario)


def fee_from_two_clocks() -> Model:
    """A gate subtracts another gate's time from its own, and so may charge a negative fee."""
    system = System("parking")

    class Gate:
        @action
        def enter(self, ctx: Context) -> float:
            return ctx.now.timestamp()

    @system.actor("wrong", concurrent=True)
    class Trusting(Gate):
        @action
        def leave(self, ctx: Context, entered_s: float) -> float:
            return ctx.now.timestamp() - entered_s

    @system.actor("right", concurrent=True)
    class Clamping(Gate):
        @action
        def leave(self, ctx: Context, entered_s: float) -> float:
            return max(0, ctx.now.timestamp() - entered_s)

    async def scenario(cluster: SimulatedCluster, actor: str) -> None:
        gates = desks_of(cluster, system, actor)
        async with cluster.faults():
            entered_s = await insist(gates[1].enter)
            await cluster.advance("2m")
            assert await insist(gates[2].leave, entered_s=entered_s) >= 0

    return Model(system, scenario)


MODELS = (fields, deletion, tickets, alert, late_sale, late_reading, order_by_clock, fee_from_two_clocks)
