"""Work that is retried across `calls ignore-field` makes each of its requests once, or fails visibly."""

from collections import Counter
from dataclasses import make_dataclass
from functools import partial
from typing import TypedDict

import pytest
from pydantic import create_model

from crdtmesh.runtime.turns.outbox import held_outboxes
from crdtmesh.sdk import Context, ORSet, action, listens
from crdtmesh.wire.gen.crdtmesh.v1.kept_calls_pb2 import IgnoreFieldRequest
from tests.kinds.shop import booked, retry_dead_letters, shop, simulate, wait

pytestmark = pytest.mark.slow

FINISHED = ["call", "delayed", "sum", "message", "job", "beside named", "nested", "named nested", "forward", "news"]
REFUSED = ["named", "job of sum", "other target", "topic", "nested sum"]


def release(*, is_new, fails):
    """Each way passes the bill to `clerk`, which books the way. The work ends at `gate`, which may fail."""
    system, _ = shop()
    bill_class = make_dataclass("Bill", [("way", str), ("cents", int), ("tip", int)][: 2 + is_new])

    @system.actor("cashier", concurrent=True)
    class Cashier:
        @action
        async def charge(self, ctx: Context, bill: bill_class):
            total = {"way": bill.way, "cents": bill.cents + getattr(bill, "tip", 0)}
            clerk = ctx.actor("shop", "clerk")
            match bill.way:
                case "call" | "sum":
                    ctx.effect("clerk", "book", bill if bill.way == "call" else total, keep=True)
                case "delayed":
                    ctx.effect("clerk", "book", bill, delay=1)
                case "message" | "topic":
                    ctx.broadcast("tips" if is_new and bill.way == "topic" else "bills", bill, keep=True)
                case "news":
                    ctx.effect("clerk", "book", bill, keep=True)
                    ctx.broadcast(f"news of {total['cents']}")
                case "nested sum":
                    await ctx.actor("shop", "single").pass_on(total)
                case "job" | "job of sum":
                    ctx.submit("clerk", "book", bill if bill.way == "job" else total)
                case "beside named":
                    ctx.effect("clerk", "book", bill, keep=True)
                    ctx.effect("mailer", "send", "reminder", delay=1, call_id="reminder")
                case "named":
                    ctx.effect("clerk", "book", bill, call_id="bill")
                case "other target":
                    ctx.effect("clerk" if is_new else "deputy", "book", bill, keep=True)
                case "nested":
                    await clerk.pass_on(bill)
                    await clerk.pass_on({"way": "second nested"})
                case "named nested":
                    await ctx.actor("shop", "clerk", operation_id="bill").pass_on(total)
                case "clerk" | "single" | "crdt":
                    return ctx.pipe(bill.way, "pass_to_gate", bill)
                case "equal pipe":
                    return ctx.pipe("single", "pass_to_gate", {"way": bill.way})
                case "late pipe":
                    assert not fails
                    return ctx.pipe("single", "pass_to_gate", bill)
            return ctx.forward("clerk", "pass_to_gate" if bill.way == "forward" else "gate")

    @system.actor("clerk", "deputy", concurrent=True)
    class Clerk:
        @action
        def book(self, ctx: Context, bill: dict) -> None:
            ctx.effect("account", "book", bill["way"], keep=True)

        @action
        def pass_on(self, ctx: Context, bill: dict) -> None:
            ctx.effect("clerk", "book", bill, keep=True)

        @action
        def pass_to_gate(self, ctx: Context, bill: dict):
            ctx.effect("clerk", "book", bill, keep=True)
            return ctx.forward("clerk", "gate")

        @action
        def gate(self, ctx: Context, bill: dict) -> None:
            assert not fails

    for name, state in {"single": dict, "crdt": ORSet}.items():

        @system.actor(name, state=state)
        class Stateful:
            pass_on = Clerk.pass_on
            pass_to_gate = Clerk.pass_to_gate

    for name, state in {"desk": None, "ledger": dict}.items():

        @system.actor(name, state=state)
        class Front:
            @action
            def charge(self, ctx: Context, bill: dict):
                if ctx.ref.name == "desk":
                    return ctx.forward("cashier", "charge")
                ctx.state[bill["way"]] = 1
                return ctx.pipe("cashier", "charge", bill)

    @system.actor("listener")
    class Listener:
        @listens("bills")
        def book(self, ctx: Context, bill: dict) -> None:
            ctx.effect("account", "book", bill["way"], keep=True)

        @listens("tips")
        def book_tip(self, ctx: Context, bill: dict) -> None:
            self.book(ctx, bill)

    return system


async def ignore(cluster, field="tip", **options):
    request = IgnoreFieldRequest(system="shop", actor="cashier", action="charge", field=field, **options)
    await cluster.client().unary("Actors.IgnoreField", request, None)


async def charge(cluster, ways, *, is_job=False, first="cashier"):
    request = cluster.client().submit if is_job else partial(cluster.client().send, delay=0)
    for way in ways:
        await request("shop", first, "charge", {"way": way, "cents": 5, "tip": 1})
    await cluster.advance(10)


async def deploy(cluster, **options):
    cluster.restart("n1", release(**options))
    await cluster.recover()


async def outcome(cluster):
    await retry_dead_letters(cluster)
    await cluster.advance(10)
    reasons = [each.reason for each in await cluster.client().kept_calls()]
    assert all("another release" in each for each in reasons), reasons
    return Counter(await booked(cluster)), len(reasons)


ONCE = dict.fromkeys([*FINISHED, *REFUSED, "second nested"], 1)


# How much work is refused, by the actor that gets it first. The last two pass the bill on to the cashier, whose nested
# calls are then identified by their position, so that "nested sum" finishes.
FIRST_ACTORS = {"cashier": len(REFUSED), "desk": len(REFUSED) - 1, "ledger": len(REFUSED) - 1}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("first", FIRST_ACTORS)
def test_retry_without_the_field_repeats_no_request(first):
    async def scenario(cluster):
        await charge(cluster, FINISHED + REFUSED, first=first)
        await deploy(cluster, is_new=False, fails=False)
        await ignore(cluster)
        assert (ONCE, FIRST_ACTORS[first]) == await outcome(cluster)
        await deploy(cluster, is_new=True, fails=False)
        assert (ONCE, 0) == await outcome(cluster)

    simulate(release(is_new=True, fails=True), scenario)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("first", FIRST_ACTORS)
def test_retry_with_the_field_repeats_no_request_of_an_attempt_without_it(first):
    async def scenario(cluster):
        await deploy(cluster, is_new=False, fails=True)
        await ignore(cluster)
        await charge(cluster, FINISHED + REFUSED, first=first)
        await deploy(cluster, is_new=True, fails=False)
        assert (ONCE, FIRST_ACTORS[first]) == await outcome(cluster)

    simulate(release(is_new=True, fails=True), scenario)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("is_job", [False, True])
def test_pipe_without_the_field_fails_if_its_target_may_have_got_another_result(is_job):
    refused, finished = ["clerk", "single", "crdt"], ["equal pipe", "late pipe"]

    async def scenario(cluster):
        await charge(cluster, refused + finished, is_job=is_job)
        await deploy(cluster, is_new=False, fails=False)
        await ignore(cluster)
        assert (Counter(refused + finished), len(refused)) == await outcome(cluster)
        for each in await cluster.dead_letters():
            await cluster.client().retry_calls(each.id, force=True)
        assert (Counter(2 * refused + finished), 0) == await outcome(cluster)

    simulate(release(is_new=True, fails=True), scenario)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("is_undone", [False, True])
def test_pipe_with_the_field_fails_if_its_target_may_have_got_a_result_without_it(is_undone):
    ways = ["clerk", "single", "crdt"]

    async def scenario(cluster):
        await deploy(cluster, is_new=False, fails=True)
        await ignore(cluster)
        await charge(cluster, ways)
        if is_undone:
            await ignore(cluster, undo=True)
        await deploy(cluster, is_new=True, fails=False)
        await cluster.advance("1h")
        assert (Counter(ways), len(ways)) == await outcome(cluster)

    simulate(release(is_new=True, fails=True), scenario)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("is_job", [False, True])
def test_forwarded_work_that_has_piped_its_result_is_booked_once_without_the_field(is_job):
    ways = ["clerk", "single", "crdt", "late pipe", "nested", "nested sum", "job"]

    async def scenario(cluster):
        await charge(cluster, ways, is_job=is_job, first="desk")
        await deploy(cluster, is_new=False, fails=False)
        await ignore(cluster)
        bookings, _ = await outcome(cluster)
        assert Counter([*ways, "second nested"]) == bookings

    simulate(release(is_new=True, fails=True), scenario)


def test_work_that_is_due_after_the_ignoring_has_ended_is_retried_freely():
    async def scenario(cluster):
        await deploy(cluster, is_new=False, fails=True)
        await ignore(cluster)
        await deploy(cluster, is_new=True, fails=True)
        await cluster.advance(15)
        await charge(cluster, ["clerk"])
        await deploy(cluster, is_new=True, fails=False)
        assert ({"clerk": 1}, 0) == await outcome(cluster)

    simulate(release(is_new=True, fails=True), scenario)


@pytest.mark.long
@pytest.mark.parametrize("first", ["cashier", "desk"])
def test_work_waits_while_the_other_release_may_run_it_beyond_a_partition(first):
    async def scenario(cluster):
        for node in cluster.names:
            cluster.restart(f"{node}.host", release(is_new=False, fails=False))
        await cluster.recover()
        await ignore(cluster)
        bill = {"cents": 5, "tip": 1}
        await cluster.client("n1").send("shop", first, "charge", {"way": "call", **bill}, delay=20)
        await cluster.client("n1").submit("shop", first, "charge", {"way": "sum", **bill}, delay=20)
        await wait(1)
        cluster.partition("n1")
        for node in ("n2", "n3"):
            cluster.restart(f"{node}.host", release(is_new=True, fails=False))
        await wait(45)
        cluster.heal()
        await wait(20)
        assert ({"call": 1, "sum": 1}, 0) == await outcome(cluster)

    simulate(release(is_new=True, fails=False), scenario, count=3)


def test_retry_fails_if_a_node_without_signatures_has_stored_the_first_calls(monkeypatch):
    async def scenario(cluster):
        with monkeypatch.context() as patch:
            patch.setattr(held_outboxes, "Answer", lambda payload: held_outboxes.NO_ANSWER)
            await charge(cluster, ["call"])
        await deploy(cluster, is_new=False, fails=False)
        await ignore(cluster)
        assert ({"call": 1}, 1) == await outcome(cluster)

    simulate(release(is_new=True, fails=True), scenario)


def resuming_release(fields, *, stops_at=None):
    """A job books its steps by nested calls, and skips those that an earlier attempt has booked."""
    system, _ = shop()
    bill_class = make_dataclass("Bill", [("target", str), *[(name, int) for name in fields]])

    @system.actor("cashier", concurrent=True)
    class Cashier:
        @action
        async def charge(self, ctx: Context, bill: bill_class):
            target = ctx.actor("shop", bill.target)
            for step in range(await target.count(), 3):
                assert step != stops_at
                await target.book(f"{bill.target} {step}")

    @system.actor("single", state=dict)
    class Single:
        @action
        def book(self, ctx: Context, item: str) -> None:
            ctx.state[item] = 1
            ctx.effect("account", "book", item, keep=True)

        @action
        def count(self, ctx: Context) -> int:
            return len(ctx.state)

    @system.actor("crdt", state=ORSet)
    class Crdt:
        count = Single.count

        @action
        def book(self, ctx: Context, item: str) -> None:
            ctx.state.add(item)
            ctx.effect("account", "book", item, keep=True)

    @system.actor("piping", state=dict)
    class Piping:
        count = Single.count

        @action
        def book(self, ctx: Context, item: str):
            ctx.state[item] = 1
            return ctx.pipe("account", "book", item)

    return system


@pytest.mark.sampled(1)
@pytest.mark.parametrize("first", [["tip", "fee"], ["fee"], []], ids="+".join)
@pytest.mark.parametrize("second", [["tip", "fee"], ["fee"], []], ids="+".join)
def test_job_resumes_unless_its_attempts_have_read_other_fields(first, second):
    targets = ["single", "crdt", "piping"]

    async def roll_out(cluster, fields, **options):
        cluster.restart("n1", resuming_release(fields, **options))
        await cluster.recover()

    async def scenario(cluster):
        await roll_out(cluster, [], stops_at=0)
        await ignore(cluster)
        await ignore(cluster, field="fee")
        for target in targets:
            await cluster.client().submit("shop", "cashier", "charge", {"target": target, "tip": 1, "fee": 2})
        await roll_out(cluster, first, stops_at=1)
        await retry_dead_letters(cluster)
        await roll_out(cluster, second)
        for name in {*first} - {*second}:
            await ignore(cluster, field=name)
        await cluster.advance("1h")
        steps, refused = (3, 0) if first == second else (1, len(targets))
        assert (Counter(f"{each} {step}" for each in targets for step in range(steps)), refused) == await outcome(
            cluster
        )

    simulate(resuming_release(["tip", "fee"]), scenario)


def tipping_release(levels, *, fails):
    """The bill or its item may have a tip. With `is_named`, the first call is named if the release has no tip."""
    system, _ = shop()
    item_class = make_dataclass("Item", [("cents", int), ("tip", int)][: 1 + ("item" in levels)])
    bill_class = make_dataclass(
        "Bill", [("item", item_class), ("is_named", bool), ("tip", int)][: 2 + ("bill" in levels)]
    )

    @system.actor("cashier", concurrent=True)
    class Cashier:
        @action
        async def charge(self, ctx: Context, bill: bill_class):
            name = "first" if bill.is_named and not levels else ""
            total = bill.item.cents + getattr(bill, "tip", 0) + getattr(bill.item, "tip", 0)
            await ctx.actor("shop", "account", operation_id=name).book(total)
            assert not fails

    return system


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("first", "second", "is_named", "total"),
    [("bill", "", False, 101), ("item", "bill", False, 110), ("", "bill item", True, 100)],
)
def test_fields_of_one_name_and_named_calls_do_not_hide_another_release(first, second, is_named, total):
    async def roll_out(cluster, levels, *, fails):
        cluster.restart("n1", tipping_release(levels, fails=fails))
        await cluster.recover()
        if levels != "bill item":
            await ignore(cluster)

    async def scenario(cluster):
        await roll_out(cluster, first, fails=True)
        bill = {"item": {"cents": 100, "tip": 10}, "tip": 1, "is_named": is_named}
        await cluster.client().submit("shop", "cashier", "charge", bill)
        await cluster.advance(10)
        await roll_out(cluster, second, fails=False)
        assert ({total: 1}, 1) == await outcome(cluster)

    simulate(tipping_release("bill item", fails=True), scenario)


@pytest.mark.long
def test_queued_jobs_that_wait_for_a_returning_member_run_afterwards():
    async def scenario(cluster):
        await deploy_hosts(cluster, fails=True)
        await ignore(cluster)
        await charge(cluster, ["call"] * 16, is_job=True)
        for node in cluster.names:
            cluster.crash(node)
            await wait(6)
            await cluster.recover()
        await deploy_hosts(cluster, fails=False)
        await retry_dead_letters(cluster)
        await wait(20)
        assert ({"call": 16}, 0) == await outcome(cluster)

    async def deploy_hosts(cluster, *, fails):
        for node in cluster.names:
            cluster.restart(f"{node}.host", release(is_new=False, fails=fails))
        await cluster.recover()

    simulate(release(is_new=True, fails=True), scenario, count=3)


def payments(tipped, make):
    """Returns the annotation of a list of cards and cash, of which the kinds in `tipped` have a tip."""
    card, cash = (make(kind, {kind: int, **({"tip": int} if kind in tipped else {})}) for kind in ("card", "cash"))
    return make("Bill", {"payments": list[card | cash]})


MAKERS = {
    "dataclass": lambda name, fields: make_dataclass(name, fields.items()),
    "typed dict": TypedDict,
    "model": lambda name, fields: create_model(name, **{field: (kind, ...) for field, kind in fields.items()}),
}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("make", MAKERS.values(), ids=MAKERS)
@pytest.mark.parametrize(("second", "outcomes"), [("cash", ({1: 1}, 1)), ("card", ({1: 1, 2: 1}, 0))])
def test_members_of_a_union_are_told_apart(make, second, outcomes):
    def paying_release(tipped, *, step):
        system, _ = shop()
        bill_class = payments(tipped, make)

        @system.actor("cashier", concurrent=True)
        class Cashier:
            @action
            async def charge(self, ctx: Context, bill: bill_class):
                await ctx.actor("shop", "account").book(step)
                assert step == 2

        return system

    async def scenario(cluster):
        for step, tipped in enumerate(["card", second], 1):
            cluster.restart("n1", paying_release(tipped, step=step))
            await cluster.recover()
            await ignore(cluster)
            if step == 1:
                bill = {"payments": [{"card": 100, "tip": 10}, {"cash": 0, "tip": 1}]}
                await cluster.client().submit("shop", "cashier", "charge", bill)
                await cluster.advance(10)
        assert outcomes == await outcome(cluster)

    simulate(paying_release("card cash", step=0), scenario)
