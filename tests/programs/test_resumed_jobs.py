"""Ordinary jobs whose retry makes other nested calls than their first attempt. Each call must run, and none be refused.

Each must pass on the previous release too (`python -m tests.previous --ordinary`), so use only that release's API.
"""

import asyncio
import time
import uuid
from dataclasses import dataclass
from datetime import timedelta

import pytest
from pydantic import BaseModel, SecretStr, field_serializer

from crdtmesh.sdk import Context, Retry, RetryAfter, System, action
from crdtmesh.testing import ActorTestKit, simulated
from tests.programs.interrupted_jobs import FAULTS, Program, bookings, each_row

pytestmark = pytest.mark.slow

ROWS = list(range(6))
UUIDS = [str(uuid.UUID(int=7919 * 10**30 * (row + 1), version=4)) for row in ROWS]
TIMES = [f"2020-01-01T0{row}:00:00" for row in ROWS]


@dataclass
class Deposit:
    cents: int
    kind: str = "deposit"


@dataclass
class Withdrawal:
    cents: int
    kind: str = "withdrawal"


class Login(BaseModel):
    password: SecretStr

    @field_serializer("password")
    def reveal(self, secret: SecretStr) -> str:
        return secret.get_secret_value()


def plain(job, row):
    return row


def stamped(job, row):
    return {"row": row, "at": job.ctx.now}


async def checkpoint_in_an_actor(job):
    for row in ROWS[len(await job.actor("cursor").items()) :]:
        job.ctx.progress(row / len(ROWS))
        await job.actor().book(row)
        await job.actor("cursor").book(row)
        await job.step()


async def asks_what_is_missing(job):
    for row in ROWS[len(await job.actor().items()) :]:
        await job.actor().book(row)
        await job.step()


async def undoes_its_call(job):
    for step in ["reserve", "release"] if job.runs == 1 else ["reserve"]:
        await job.actor(name=f"{step} {job.runs}").book(stamped(job, step))
    await job.step()


async def names_equal_rows(job):
    for row in ROWS[job.saved :]:
        await job.actor(name=f"row {row}").book(stamped(job, 500))
        job.saved += 1
        await job.step()


async def names_its_samples(job):
    for _ in ROWS:
        await job.actor(name=f"sample {time.time()}").book({"degrees": 20, "at": time.time()})
        await job.step()


async def names_its_calls(job):
    for row in ROWS:
        await job.actor(name=f"row {row}").book({"row": row, "id": str(uuid.uuid4())})
        await job.step()


def resumed(make, expected, key="", at=3, **options):
    return Program(each_row(make, resumes=True, **options), expected, at, key)


def once(make, expected, key):
    return Program(each_row(lambda job, _: make(job.runs), [0]), expected, 1, key)


PROGRAMS = {
    "external checkpoint": resumed(plain, ROWS),
    "checkpoint in an actor": Program(checkpoint_in_an_actor, ROWS),
    "asks what is missing": Program(asks_what_is_missing, ROWS),
    "rows with UUIDs": resumed(plain, UUIDS, rows=UUIDS),
    "rows with their own times": resumed(plain, TIMES, at=1, rows=TIMES),
    "rows get a timestamp": resumed(stamped, ROWS, "row", at=1),
    "equal rows get a timestamp": Program(names_equal_rows, [500] * 6, 1, "row"),
    "behind a stateless actor": resumed(plain, ROWS, through="clerk"),
    "a stateless actor picks the row": resumed(
        lambda job, row: {"at": job.ctx.now, "step": row}, ROWS, "row", 1, through="picker"
    ),
    "it picks rows with UUIDs": resumed(
        lambda job, row: {"at": job.ctx.now, "step": row, "of": UUIDS}, UUIDS, "row", 1, through="picker"
    ),
    "another order": Program(each_row(plain, lambda run: ROWS if run == 1 else ROWS[::-1]), [0, 1, 2, 5, 4, 3]),
    "a row arrives": Program(each_row(plain, lambda run: [-1] * (run - 1) + ROWS), [0, 1, 2, -1, 3, 4, 5]),
    "a fetched value": once(lambda run: {"rate": run + 0.5}, [1.5, 2.5], "rate"),
    "a business key and a random id": once(lambda _: {"order": 7, "trace": str(uuid.uuid4())}, [7, 7], "order"),
    "two classes": once(lambda run: (Deposit, Withdrawal)[run - 1](5), ["deposit", "withdrawal"], "kind"),
    "two secrets": once(lambda run: Login(password=f"word {run}"), ["word 1", "word 2"], "password"),
    "samples": Program(names_its_samples, [20] * 9, key="degrees"),
    "renews a lease": Program(
        each_row(lambda job, _: {"holder": "me", "until": job.ctx.now + timedelta(seconds=30)}), ["me"] * 9, 3, "holder"
    ),
    "undoes its call": Program(undoes_its_call, ["reserve", "release", "reserve"], 1, "row"),
    "names its calls": Program(names_its_calls, ROWS, key="row"),
}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("fault", FAULTS)
def test_interrupted_jobs_finish_with_the_right_bookings(fault):
    assert {name: program.expected for name, program in PROGRAMS.items()} == bookings(PROGRAMS, fault)


def test_each_poll_of_a_job_is_applied_with_its_own_time():
    system = System("shop")

    @system.actor("gate", state=dict)
    class Gate:
        @action
        def try_pass(self, ctx: Context, now: float) -> int:
            """Returns the number of polls once 25 seconds have passed since the first, and until then 0."""
            ctx.state["polls"] = ctx.state.get("polls", 0) + 1
            return ctx.state["polls"] if now >= ctx.state.setdefault("opens", now + 25) else 0

    @system.actor("front")
    class Front:
        @action(retry=Retry(repeat_calls=True))
        async def run(self, ctx: Context) -> int:
            if polls := await ctx.actor("shop", "gate").try_pass(ctx.now.timestamp()):
                return polls
            raise RetryAfter(10)

    @simulated(system, seeds=[1], count=1)
    async def run(cluster):
        job = await cluster.client().submit("shop", "front", "run")
        assert 4 == await asyncio.wait_for(job.result(), 120)

    run()


def cart_system(make):
    """Returns a system whose single-writer `cart` books `make(ctx)`, and the list of the bookings."""
    system, booked = System("shop"), []

    @system.actor("account", state=dict)
    class Account:
        @action
        def book(self, ctx: Context, item) -> None:
            booked.append(item)
            ctx.state["count"] = len(booked)

    @system.actor("cart", state=dict)
    class Cart:
        @action
        def put(self, ctx: Context, item: str) -> None:
            ctx.state["item"] = item

        @action(retry=Retry(attempts=2, backoff=20))
        async def order(self, ctx: Context) -> bool:
            await ctx.actor("shop", "account").book(make(ctx))
            if ctx.attempt == 1 and ctx.caller is None:
                raise ConnectionError
            return True

    @system.actor("front")
    class Front:
        @action(retry=Retry(attempts=2))
        async def run(self, ctx: Context) -> None:
            await ctx.actor("shop", "cart").order()
            await ctx.actor("shop", "cart").put("nothing")
            if ctx.attempt == 1:
                raise ConnectionError

    return system, booked


@pytest.mark.parametrize(
    ("make", "later_item"),
    [
        (lambda ctx: "tea", "jam"),
        (lambda ctx: {"due": ctx.now + timedelta(days=30), "ms": int(ctx.now.timestamp() * 1_000)}, "jam"),
        (lambda ctx: [f"order-{uuid.uuid4()}", uuid.uuid4().hex], "jam"),
        (lambda ctx: ctx.attempt, "tea"),
    ],
    ids=["same argument", "times", "UUIDs", "same state"],
)
async def test_retry_of_a_busy_actor_is_not_refused(make, later_item):
    system, booked = cart_system(make)
    async with ActorTestKit.running(system) as kit:
        await kit.invoke("shop", "cart", "put", "tea")
        await kit.send("shop", "cart", "order", delay=0)
        await kit.advance("3s")
        await kit.invoke("shop", "cart", "put", later_item)
        await kit.advance("2m")

        assert [] == await kit.kept_calls()
    assert 1 == len(booked)


async def test_job_orders_a_cart_and_empties_it():
    # The order changes no state of the cart, so it runs again, and finds the cart empty.
    system, booked = cart_system(lambda ctx: ctx.state["item"])
    async with ActorTestKit.running(system) as kit:
        await kit.invoke("shop", "cart", "put", "tea")
        job = await kit.submit("shop", "front", "run")
        await kit.advance("1m")
        await job.result()

    assert ["tea"] == booked
