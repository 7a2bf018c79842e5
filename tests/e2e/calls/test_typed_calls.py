"""Typed durable calls, reply actions, unknown instances and typed handles on a real node."""

import asyncio
from dataclasses import dataclass, field
from datetime import date
from decimal import Decimal

import pydantic
import pytest
import pytest_asyncio

import crdtmesh
from crdtmesh.sdk import Context, Refused, Retry, System, action, sync
from crdtmesh.wire.payloads import UnreadableAnswer

pytestmark = pytest.mark.e2e

system = System("shop")


@dataclass
class Receipt:
    amount: Decimal
    days: list[date] = field(default_factory=list)


class Invoice(pydantic.BaseModel):
    amount: Decimal
    days: list[date] = []


@system.actor("cashier")
class Cashier:
    @action(retry=Retry(attempts=2, backoff=0.01))
    async def charge(self, ctx: Context, cents: int) -> Receipt:
        if cents > 100:
            raise Refused("declined", "too much")
        if cents < 0:
            raise OSError("no terminal")
        return Receipt(Decimal(cents))

    @action
    async def look_up(self, ctx: Context, order: str) -> list[str]:
        return await ctx.actor(Order, order, existing=True).show()


@dataclass
class Notes:
    lines: list[str] = field(default_factory=list)


@system.actor("order", state=Notes, unnamed=True)
class Order:
    @action
    def pay(self, ctx: Context[Notes], cents: int, delay: float = 0) -> str:
        if not cents:
            raise Refused("empty")
        return ctx.submit(Cashier.charge, cents, delay=delay, answers=Order.charged)

    @action
    def charged(self, ctx: Context[Notes], receipt: Receipt | None) -> None:
        outcome = ctx.error.reason if isinstance(ctx.error, Refused) else ctx.failure or repr(receipt.amount)
        ctx.effect(Order.note, f"{ctx.job_id} {outcome}", keep=True)

    @action
    def note(self, ctx: Context[Notes], line: str) -> None:
        ctx.state.lines.append(line)

    @action
    def show(self, ctx: Context[Notes]) -> list[str]:
        return ctx.state.lines


@pytest_asyncio.fixture(scope="module")
async def mesh(tmp_path_factory):
    async with crdtmesh.embedded("typed", actors=system, data_dir=tmp_path_factory.mktemp("typed")) as client:
        yield client


@pytest.mark.parametrize(
    ("cents", "delay", "outcome"),
    [(5, 0, "Decimal('5')"), (500, 0, "declined"), (-1, 0, "no terminal"), (6, 3_600, "cancelled")],
)
async def test_outcome_of_a_job_reaches_its_order(mesh, cents, delay, outcome):
    order = mesh.actor(Order, f"paid{cents}")
    job = await order.pay(cents, delay)
    if delay:
        await mesh.job(job).cancel()
    async with asyncio.timeout(30):
        while not (lines := await order.show()):  # noqa: ASYNC110 - polls the node
            await asyncio.sleep(0.02)
    (line,) = lines
    assert line.startswith(job)
    assert line.endswith(outcome)


async def test_status_of_a_failed_job_has_its_attempt_and_traceback(mesh):
    job = await mesh.submit(Cashier.charge, -1)
    with pytest.raises(crdtmesh.sdk.HandlerError):
        await job.result()
    status = await job.status()
    assert 6 == len(status)
    assert 2 == status.attempt
    assert "in charge" in status.traceback


async def test_refused_calls_leave_no_instance(mesh):
    for call, reason in (
        (lambda: mesh.actor(Order, "none").pay(0), "empty"),
        (lambda: mesh.actor(Order, "none", existing=True).show(), "unknown_instance"),
        (lambda: mesh.actor(Cashier, "cashier").look_up("none"), "unknown_instance"),
    ):
        with pytest.raises(Refused) as refused:
            await call()
        assert reason == refused.value.reason
    assert "none" not in [each.name for each in await mesh.instances("shop")]
    await mesh.spawn("shop", "none", parent="order")
    assert [] == await mesh.actor(Order, "none", existing=True).show()
    await mesh.actor(Order, "none").note("stored")
    await mesh.delete("shop", "none")
    with pytest.raises(Refused, match="does not exist"):
        await mesh.actor(Order, "none", existing=True).show()


async def test_blocking_client_applies_an_operation_id_once(mesh):
    def program():
        with sync.Client(*mesh.addresses) as client:
            once = client.actor(Order, "once", operation_id="a")
            for _ in range(2):
                once.note("called")
                client.send(Order.note, "sent", name="once", operation_id="b", existing=True)
                assert 2 == client.counter("shop", "sold").increment(2, operation_id="c")
            assert ["called", "sent"] == client.actor(Order, "once").show()
            with pytest.raises(ValueError, match="belongs to the call of note"):
                once.pay(5)
            assert Receipt(Decimal(7)) == client.submit(Cashier.charge, 7).result()

    await asyncio.to_thread(program)


@pytest.mark.parametrize("of", [Receipt, Invoice])
async def test_handles_store_objects_as_maps(mesh, of):
    key, value = of.__name__, of(amount=Decimal("1.50"), days=[date(2025, 3, 1)])
    assert {"a": value} == await mesh.map("shop", key, of=of).put("a", value)
    assert {"a": {"amount": "1.50", "days": ("2025-03-01",)}} == await mesh.map("shop", key).get()
    assert {"a": (value,)} == await mesh.multi_map("shop", key, of=of).put("a", [value])
    assert (value,) == await mesh.multi_value("shop", key, of=of).set(value)
    assert (value,) == await mesh.set("shop", key, of=of).add(value)
    await mesh.map("shop", key).put("b", 5)
    with pytest.raises(UnreadableAnswer, match=f"shop/{key}"):
        await mesh.map("shop", key, of=of).get()


@pytest.mark.parametrize("of", [Receipt, Invoice])
async def test_compare_and_set_matches_an_object_that_an_earlier_release_wrote(mesh, of):
    register = mesh.register("shop", of.__name__, of=of)
    assert await register.get() is None
    await mesh.register("shop", of.__name__).swap({"amount": "1"})
    old, new = of(amount=Decimal(1)), of(amount=Decimal(2))
    swapped = await register.compare_and_set(old, new, operation_id="a")
    assert (True, old, new) == (swapped.applied, swapped.previous, swapped.value)
    assert not (await register.compare_and_set(old, old)).applied
