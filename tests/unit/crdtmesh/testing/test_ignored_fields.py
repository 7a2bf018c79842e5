"""After a rollback, `calls ignore-field` finishes the work and the events that have the newer release's field."""

from dataclasses import make_dataclass
from typing import TypedDict

import pytest
from pydantic import create_model

from crdtmesh.sdk import CallError, PNCounter, System, action, follows
from crdtmesh.sdk.values.checks import Mismatch, check_for
from crdtmesh.sdk.values.other_fields import OtherFields
from crdtmesh.testing import simulated
from crdtmesh.wire.gen.crdtmesh.v1.actors_pb2 import RebuildRequest
from crdtmesh.wire.gen.crdtmesh.v1.kept_calls_pb2 import IgnoreFieldRequest

pytestmark = pytest.mark.slow

KINDS = {
    "dataclass": lambda fields: make_dataclass("Bill", fields.items()),
    "typed": lambda fields: TypedDict("Bill", fields),
    "model": lambda fields: create_model("Bill", **dict.fromkeys(fields, (int, ...))),
    "closed": lambda fields: create_model("Bill", __config__={"extra": "forbid"}, **dict.fromkeys(fields, (int, ...))),
}
BILL = {"cents": 5, "tip": 1}
Refund = make_dataclass("Refund", [("reason", str), ("tip", int)])  # both releases have this field of the same name


def release(*, is_new):
    system = System("shop")
    fields = dict.fromkeys(BILL if is_new else ["cents"], int)

    async def book(ctx, bill):
        await ctx.actor("shop", "ledger").book(bill)
        if is_new:
            raise KeyError("the reason for the rollback")

    @system.actor("ledger", state=PNCounter)
    class Ledger:
        @action
        def book(self, ctx, bill: dict) -> None:
            ctx.state.increment()

    for name, make in KINDS.items():
        kind = make(fields)

        @system.actor(name)
        class Cashier:
            @action
            async def charge(self, ctx, bills: list[kind]):
                await book(ctx, bills[0])

    async def with_tip(self, ctx, cents: int, tip: int):
        await book(ctx, {"cents": cents, "tip": tip} if ctx.actor == "keywords" else {"total": cents + tip})

    async def without_tip(self, ctx, cents: int, unused: int = 0):
        await book(ctx, {"cents": cents} if ctx.actor == "keywords" else {"total": cents})

    @system.actor("keywords", "sums")
    class Keywords:
        charge = action(name="charge")(with_tip if is_new else without_tip)

    declare_projection(system, KINDS["dataclass"](fields), is_new)
    return system


def declare_projection(system, bill, is_new):
    @system.actor("till", state=dict, history="9d")
    class Till:
        @action
        def pay(self, ctx, event: bill):
            ctx.state["count"] = ctx.state.get("count", 0) + 1

    @system.actor("books", state=dict)
    class Books:
        @follows("till", from_start=True)
        def charge(self, ctx, event: bill | Refund):
            assert not is_new
            ctx.state["cents"] = event.cents


NEW, OLD = release(is_new=True), release(is_new=False)


async def deploy(cluster, system):
    cluster.restart("n1", system)
    await cluster.recover()
    await cluster.advance(6)


async def ignore(cluster, actor, field="tip", **options):
    request = IgnoreFieldRequest(system="shop", actor=actor, action="charge", field=field, **options)
    await cluster.client().unary("Actors.IgnoreField", request, None)


async def commands(cluster):
    warnings = (await cluster.client().status()).warnings
    return [each.partition("calls ignore-field ")[2] for each in warnings if "ignore-field" in each]


@simulated(NEW, seeds=1, count=1)
async def test_begun_jobs_wait_for_the_command_and_then_book_once(cluster):
    arguments = {name: [BILL] for name in KINDS} | {"keywords": BILL, "sums": BILL}
    jobs = {name: await cluster.client().submit("shop", name, "charge", each) for name, each in arguments.items()}
    await cluster.advance(1)
    await deploy(cluster, OLD)
    for name, job in jobs.items():
        await cluster.client().retry_calls(job.id)
        await cluster.advance(6)
        assert [f"shop/{name} charge tip"] == await commands(cluster)
        with pytest.raises(CallError, match="has declared a field 'tpi'"):
            await ignore(cluster, name, "tpi")
        await ignore(cluster, name)
        await cluster.advance(6)
    (failed,) = await cluster.client().kept_calls()
    assert "sums" == failed.actor
    assert "with another argument" in failed.reason
    assert len(jobs) == await cluster.client().counter("shop", "ledger").get()
    await cluster.client().drop_calls(failed.id)
    with pytest.raises(CallError, match="tip"):
        await cluster.client().invoke("shop", "keywords", "charge", BILL)


@simulated(NEW, seeds=1, count=1)
async def test_projection_continues_at_once_and_is_rebuilt_only_while_the_field_is_ignored(cluster):
    async def rebuild():
        request = RebuildRequest(actor={"system": "shop", "name": "books"})
        await cluster.client().unary("Actors.RebuildProjection", request, None)
        await cluster.advance(2)

    await cluster.client().invoke("shop", "till", "pay", BILL)
    await deploy(cluster, OLD)
    await cluster.advance(200)
    assert ["shop/books charge tip"] == await commands(cluster)
    await ignore(cluster, "books")
    await cluster.advance(1)
    assert {"cents": 5} == await cluster.client().invoke("shop", "books", "get")
    assert [] == await commands(cluster)

    await deploy(cluster, OLD)
    await rebuild()
    await ignore(cluster, "books", undo=True)
    with pytest.raises(CallError, match="unchanged"):
        await rebuild()

    await ignore(cluster, "books")
    await deploy(cluster, NEW)
    await deploy(cluster, OLD)
    with pytest.raises(CallError, match="unchanged"):
        await rebuild()
    assert {"cents": 5} == await cluster.client().invoke("shop", "books", "get")


def test_field_of_another_release_is_named_although_the_error_of_a_union_omits_it():
    others, check = OtherFields(["late"]), check_for(KINDS["dataclass"]({"cents": int}) | Refund)
    with pytest.raises(Mismatch) as refused:
        others.read(check, {"cents": 10**200, "late": True})
    assert "late" == others.blamed(refused.value)
