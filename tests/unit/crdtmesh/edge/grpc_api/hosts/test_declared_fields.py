"""Queued work runs without a field that its Pydantic model lacks, unless another release has declared the field."""

import json
from dataclasses import dataclass

import pytest
from pydantic import BaseModel

from crdtmesh.common.field_paths import declared_paths, has_path
from crdtmesh.sdk import Context, System, action, applies, follows, listens
from crdtmesh.sdk.actors.schemas.release_check import ReleaseCheck
from crdtmesh.sdk.client.releases import release_pages
from crdtmesh.sdk.host.calls import HostCalls
from crdtmesh.sdk.host.host_session import registration
from crdtmesh.sdk.values.advice import warn_once
from crdtmesh.testing import ActorTestKit
from crdtmesh.testing.system.kit import _hosting


class Line(BaseModel):
    name: str = ""


class Order(BaseModel):
    email: str
    lines: dict[str, list[Line]] = {}


class NewLine(Line):
    email: str = ""  # the name of a field that the old release has in another place


class NewOrder(Order):
    lines: dict[str, list[NewLine]] = {}


@dataclass
class PlainOrder:
    email: str


def release(kind, runs, name="mail", was=()):
    system = System("shop")

    @system.actor(name, was=was)
    class Mail:
        @listens("orders")
        def confirm(self, ctx: Context, order: kind) -> None:
            runs.append(order.email)

    return system


async def send_all(kit, order, name="mail"):
    await kit.publish("shop", "orders", order, keep=True)
    await kit.send("shop", name, "confirm", order, delay=0)
    await kit.submit("shop", name, "confirm", order)
    await kit.advance("10s")


async def test_model_with_fewer_fields_runs_all_kinds_of_work_and_warns_once(caplog):
    runs = []
    warn_once.cache_clear()
    async with ActorTestKit.running(release(Order, runs)) as kit:
        await send_all(kit, {"email": "ann", "cents": 950})
    assert ["ann"] * 3 == runs
    assert 1 == sum("has no field 'cents'" in each for each in caplog.messages)


async def test_dataclass_with_fewer_fields_waits():
    runs = []
    async with ActorTestKit.running(release(PlainOrder, runs)) as kit:
        await send_all(kit, {"email": "ann", "cents": 950})
    assert [] == runs


@pytest.mark.parametrize("names", [{}, {"name": "post", "was": "mail"}])
async def test_work_waits_for_a_rolled_back_release_that_declared_its_field(names):
    old_runs, new_runs = [], []
    async with ActorTestKit.running(release(Order, old_runs)) as kit:
        async with _hosting(release(NewOrder, new_runs, **names), kit._node, HostCalls(kit.address)):
            await kit.settle()
        await send_all(kit, {"email": "ann", "lines": {"gifts": [{"email": "bo"}]}})
        assert [] == old_runs + new_runs
        await kit.send("shop", "mail", "confirm", {"email": "eve", "cents": 950}, delay=0)
        await kit.advance("10s")
        assert ["eve"] == old_runs


@pytest.mark.parametrize(
    ("order", "problems"), [({"cents": 1}, []), ({"lines": {"a": [{"email": "bo"}]}}, ["unreadable_work"])]
)
async def test_release_check_agrees_with_the_hosts(order, problems):
    old = release(Order, [])
    check = ReleaseCheck(old)
    async with ActorTestKit.running(release(NewOrder, [])) as kit:
        await kit.send("shop", "mail", "confirm", {"email": "ann", **order}, delay=60)
        async for page in release_pages(kit, registration(old)):
            for item in page.items:
                check.check(item)
    assert 1 == check.tasks
    assert problems == [finding.problem for finding in check.findings]


async def test_projection_whose_model_has_fewer_fields_gets_its_events():
    system, runs = System("shop"), []
    placed = type("Order", (Order,), {"__annotations__": {"cents": int}})

    @system.actor("till", state=dict, history="1d")
    class Till:
        @action
        def sell(self, ctx: Context) -> None:
            ctx.emit(placed(email="ann", cents=950))

        @applies
        def sold(self, state: dict, event: placed) -> None: ...

    @system.actor("mail")
    class Mail:
        @follows("till")
        def confirm(self, ctx: Context, order: Order) -> None:
            runs.append(order.email)

    async with ActorTestKit.running(system) as kit:
        await kit.invoke("shop", "till", "sell")
        await kit.advance("10s")
    assert ["ann"] == runs


def test_paths_of_a_recursive_schema_are_finite():
    tree = {"properties": {"name": {}, "parts": {"anyOf": [{"items": {"$ref": "#/$defs/Tree"}}, {"type": "null"}]}}}
    assert {"name", "parts"} == declared_paths(json.dumps({"$ref": "#/$defs/Tree", "$defs": {"Tree": tree}}))
    assert not has_path({"parts": None}, "parts\x1fname")
