"""Durable calls from one mesh to a single-writer actor of another: receipts, confirmations and retry policies."""

import copy
import random

import pytest

from crdtmesh.common.call_metadata import SITE_METADATA
from crdtmesh.common.retry_policy import RetryPolicy
from crdtmesh.edge.grpc_api.durable.known_sites import is_unknown_site
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.state.entries.packed_entry import PackedEntry
from crdtmesh.runtime.durable.calls.scheduled_calls import ScheduledCalls
from crdtmesh.runtime.durable.delivery.call_index import CallIndex, id_of
from crdtmesh.runtime.durable.delivery.sites import site_calls
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import CallExtra
from crdtmesh.runtime.state import receipts
from crdtmesh.runtime.workflow import Route, RouteKind, Workflow
from tests.unit.crdtmesh.runtime.durable.delivery.sites import sites
from tests.unit.crdtmesh.runtime.durable.delivery.sites.sites import LEDGER, Office, Shop
from tests.unit.crdtmesh.runtime.mesh import CALLER, raised


@pytest.fixture
def small_bound(monkeypatch: pytest.MonkeyPatch) -> int:
    for module in (receipts, site_calls):
        monkeypatch.setattr(module, "RECEIPTS_MAX", 6)
    return 6


def lose_replies(shop: Shop, amount: int) -> list[str]:
    """Makes sales that the office books, but whose replies are lost."""
    sales = shop.sell(amount)
    shop.run(1_000)
    assert amount == shop.send()
    shop.break_line()
    shop.office.forget_operation_ids()
    return sales


def sell_slowly(shop: Shop, amount: int, at: str = "a") -> list[str]:
    """Makes sales of which each confirms the one before."""
    sales = []
    for _ in range(amount):
        sales += shop.sell(at=at)
        shop.work(1)
    return sales


def test_call_whose_reply_was_lost_is_applied_once_after_its_operation_id_has_expired() -> None:
    shop = Shop(Office())
    sales = lose_replies(shop, 3)

    shop.work(7)

    assert sales == shop.office.booked()
    assert 0 == shop.pending()


@pytest.mark.slow
def test_call_is_applied_once_after_a_failover_in_both_meshes() -> None:
    office = Office("abc")
    shop = Shop(office, "abc")
    sales = shop.sell(3)
    shop.run(1_000)
    calls = shop.take()
    shop.send(calls)
    office.forget_operation_ids()
    runner = office.runner

    shop.crash(calls[0][0])
    office.crash(runner)
    shop.entry = min(set("abc") - {runner})
    shop.work(9)
    shop.heal()
    office.heal()
    shop.work(7)

    assert sales == office.booked()
    assert 0 == shop.pending()


@pytest.mark.slow
def test_confirmed_receipts_are_dropped_with_the_next_call() -> None:
    shop = Shop(Office(), "abc")
    shop.sell(20)
    shop.work(2)
    assert 20 == shop.office.receipts()

    sell_slowly(shop, 1)

    assert 1 == shop.office.receipts()


def test_confirmations_of_a_lost_call_are_sent_again() -> None:
    shop = Shop(Office())
    shop.sell(5)
    shop.work(1)
    shop.sell()
    shop.run(500)
    assert shop.take()

    shop.break_line()
    shop.work(6)

    assert 1 == shop.office.receipts()


def test_attempt_that_arrives_after_its_confirmation_is_not_applied() -> None:
    shop = Shop(Office())
    sales = shop.sell()
    shop.run(500)
    delayed = shop.take()
    shop.break_line()
    shop.work(6)
    sales += sell_slowly(shop, 1)
    shop.office.forget_operation_ids()

    shop.send(delayed)

    assert sales == shop.office.booked()


@pytest.mark.slow
def test_partitioned_node_does_not_repeat_a_call_that_the_majority_has_confirmed() -> None:
    shop, name = Shop(Office(), "abc"), "a"
    shop.runtime(name).remote_changed("office", "no node answers")
    sales = shop.sell(at=name)
    shop.deliver()
    shop.isolate(name)
    shop.work(13)
    sales += sell_slowly(shop, 2, at="b")
    assert 1 == shop.office.receipts()
    shop.office.forget_operation_ids()

    shop.runtime(name).remote_changed("office", "")
    shop.step()
    assert 1 == shop.send()
    shop.receive()
    assert 1 == shop.pending(name)
    shop.heal()
    shop.work(7)

    assert sales == shop.office.booked()
    assert 0 == shop.pending(name)


@pytest.mark.slow
def test_receipt_of_a_call_that_only_an_absent_node_has_is_not_confirmed() -> None:
    shop = Shop(Office(), "abc")
    shop.isolate("a")
    shop.run(13_000)
    sales = lose_replies(shop, 1)
    shop.runtime("a").remote_changed("office", "no node answers")
    sales += sell_slowly(shop, 3, at="b")
    for name in "bc":
        shop.crash(name)
    shop.link("b", "c")
    shop.work(7)
    sales += sell_slowly(shop, 3, at="b")
    shop.office.forget_operation_ids()

    shop.heal()
    shop.work(7)

    assert sales == shop.office.booked()
    assert 0 == shop.pending()


@pytest.mark.slow
def test_confirmations_that_crashes_have_lost_are_repaired(small_bound: int) -> None:
    shop = Shop(Office())
    sales = []
    for _ in range(4):
        sales += shop.sell(small_bound - 1)
        shop.work(7)
        shop.crash("a")

    assert sorted(sales) == shop.office.booked()
    assert shop.office.receipts() <= small_bound


@pytest.mark.slow
def test_site_without_a_majority_waits_at_the_bound_and_delays_no_other_site(small_bound: int) -> None:
    office = Office()
    north, south = Shop(office, "ab"), Shop(office, name="south")
    north.isolate("b")
    sales = north.sell(small_bound + 3)
    north.work(14)
    assert 3 == north.pending()

    sales += sell_slowly(south, 1)
    assert small_bound + 1 == len(office.booked())
    north.crash("a")
    north.heal()
    north.work(12)

    assert sorted(sales) == office.booked()
    assert 0 == north.dead_letters()


def test_dead_letter_keeps_its_receipt_until_it_is_retried() -> None:
    shop = Shop(Office())
    sales = sell_slowly(shop, 2) + shop.sell()
    while not shop.dead_letters():
        shop.run(1_000)
        if calls := shop.take():
            shop.send(calls)
            shop.on_line.clear()
            shop["a"].advance(700_000)
    shop.crash("a")
    sales += sell_slowly(shop, 3)
    shop.office.forget_operation_ids()

    [dead_letter] = shop["a"].replica.dead_letter_keys()
    shop.runtime("a").calls.retry(CALLER, 1_000, id_of(dead_letter))
    shop.work(2)

    assert sales == shop.office.booked()
    assert 0 == shop.dead_letters() + shop.pending()


@pytest.mark.parametrize("token", ["south", "north"])
def test_equal_operation_ids_of_two_sites_are_both_applied(token: str) -> None:
    office = Office()
    for shop in (Shop(office), Shop(office, name="south", token=token)):
        shop.sell(2, operation_id="order-1")
        shop.work(1)

    assert ["north-0", "south-0"] == office.booked()


def test_copy_of_a_site_with_another_token_cannot_confirm_its_calls() -> None:
    north = Shop(Office())
    south = Shop(north.office, name="south")
    south["a"].image = copy.deepcopy(north["a"].image)
    south.crash("a")
    sales = lose_replies(north, 2)

    sales += sell_slowly(south, 3)
    north.work(7)

    assert sales == north.office.booked()


def test_restored_site_repeats_only_its_confirmed_calls_and_goes_on() -> None:
    shop = Shop(Office())
    sales = shop.sell()
    backup = copy.deepcopy(shop["a"].image)
    shop.work(1)
    sales += sell_slowly(shop, 2)
    shop.office.forget_operation_ids()

    shop["a"].image = backup
    shop.crash("a")
    sales += sell_slowly(shop, 2)

    assert sorted([*sales, "north-0"]) == shop.office.booked()


async def test_forgotten_site_loses_its_receipts_and_gets_new_ones() -> None:
    office = Office()
    north, south = Shop(office), Shop(office, name="south")
    for shop in (north, south):
        shop.sell(2)
        shop.work(1)

    assert await is_unknown_site(office["a"].replica, "nort")
    assert not await is_unknown_site(office["a"].replica, "north")
    office.runtime("a").calls.forget_site(CALLER, 1_000, "north")
    office["a"].call(LEDGER, "add", b"local")
    office.deliver()
    assert 2 == office.receipts()

    lose_replies(north, 1)
    north.work(7)
    assert 6 == len(office.booked())


def test_call_from_before_an_upgrade_is_still_a_duplicate_by_its_operation_id(monkeypatch) -> None:
    shop = Shop(Office())
    sales = shop.sell()
    shop.run(500)
    with monkeypatch.context() as patch:  # stored data: 0.3.0 applied the call without its site, and kept no receipt
        patch.setattr(sites, "with_site", lambda extra: extra._replace(metadata=without_site(extra.metadata)))
        shop.send()
    shop.break_line()

    shop.work(7)

    assert sales == shop.office.booked()


def without_site(metadata):
    return {name: value for name, value in metadata.items() if name != SITE_METADATA}


@pytest.mark.parametrize(
    ("error", "runs"),
    [("down", 4), (raised("wrong", is_final=True), 1), (raised("no", refusal='{"reason": "closed", "values": {}}'), 1)],
)
def test_failed_call_is_retried_as_its_action_declares(error: str, runs: int) -> None:
    office = Office(retries=(("add", RetryPolicy(4, 1_000, 1_000)),))
    shop = Shop(office)
    office.error = error
    shop.sell()

    shop.work(6)

    assert runs == len(office.runs)
    assert 1 == shop.dead_letters()


def test_full_backlog_refuses_new_calls_and_drops_none() -> None:
    shop = Shop(Office(), remote_backlog_max=2)
    node = shop["a"]
    sales = shop.sell(2)

    failure = node.failure(node.call(LEDGER, "add", extra=CallExtra({}, None, scheduled_ms=node.wall_ms)))
    shop.work(1)
    sales += sell_slowly(shop, 1)

    assert ErrorCode.LIMIT_REACHED is failure.code
    assert "remote_backlog_max" in failure.message
    assert sales == shop.office.booked()


def run_with_faults(seed: int, steps: int) -> None:
    """Sells while nodes of both meshes crash and are partitioned, and the line loses, delays and repeats messages."""
    rng = random.Random(seed)
    office = Office("abc")
    shop = Shop(office, rng.choice(["a", "ab", "abc", "abc"]))
    sales, delayed = [], []
    for _ in range(steps):
        mesh = rng.choice([shop, shop, office])
        name = rng.choice(list(mesh.nodes))
        sales += shop.sell(rng.randrange(3), at=rng.choice(list(shop.nodes)))
        shop.step()
        calls = shop.take()
        delayed += calls
        shop.send(calls)
        if rng.random() < 0.7:
            shop.receive()
        match rng.randrange(8):
            case 0:
                mesh.crash(name)
                shop.entry = rng.choice("abc")
                shop.break_line()
            case 1:
                mesh.isolate(name)
                shop.work(rng.choice([1, 13]))
            case 2:
                shop.break_line()
            case 3 | 4:
                mesh.heal()
                shop.work(2)
            case _:
                office.forget_operation_ids()
                on_line, shop.on_line = shop.on_line, []
                shop.send(rng.sample(delayed, min(3, len(delayed))))
                shop.on_line = on_line
    shop.heal()
    office.heal()
    shop.break_line()
    for _ in range(30):
        shop.work(3)
        if not any(map(shop.pending, shop.nodes)):
            break
    assert sorted(sales) == office.booked()


@pytest.mark.sampled(1)
@pytest.mark.slow
@pytest.mark.parametrize(("seed", "steps"), [(0, 15), (43, 30)])
@pytest.mark.usefixtures("small_bound")
def test_each_sale_is_booked_once_under_random_faults(seed: int, steps: int) -> None:
    run_with_faults(seed, steps)


def test_quick_read_of_a_packed_call_agrees_with_the_full_read() -> None:
    shop = Shop(Office())
    node = shop["a"]
    node.replication = ReplicationOptions(checkpoint_log_rows=1)  # entries are packed if they come from a checkpoint
    shop.crash("a")
    for metadata, by in (({}, ""), ({}, "client/till"), ({"crdtmesh.call-id": "7"}, "")):
        node.call(LEDGER, "add", bytes(300), extra=CallExtra(metadata, None, scheduled_ms=node.wall_ms, by=by))
    node.advance(60_000)

    node.start()

    calls = ScheduledCalls(node.replica, "run")
    assert all(isinstance(node.replica.peek(key), PackedEntry) for key in calls.stored())
    quick, full = (dict(CallIndex(find, calls.stored()).items()) for find in (calls.find_target, calls.find))
    assert 3 == len(quick)
    assert full == quick


def test_call_whose_route_has_no_host_waits_beyond_the_deduplication_window() -> None:
    shop = Shop(Office())
    shop.office.workflow = Workflow((), None, Route(RouteKind.FORWARD, "absent", "echo", ()))
    sales = lose_replies(shop, 1)

    shop.work(70)

    assert sales == shop.office.booked()
    assert 0 == shop.dead_letters()
    assert 1 == shop.pending()


def test_restored_call_that_may_have_been_confirmed_becomes_a_dead_letter_and_later_ones_are_booked() -> None:
    shop = Shop(Office())
    first = sell_slowly(shop, 1)
    confirmed = shop.sell()
    backup = copy.deepcopy(shop["a"].image)
    shop.work(1)
    lost = sell_slowly(shop, 1)
    shop.office.forget_operation_ids()

    shop["a"].image = backup
    shop.crash("a")
    node = shop["a"]
    node.runtime.startup.note_restore(node.replica.clock_bound_ms)
    node.reply(node.call(LEDGER, "add", b"overdue", extra=CallExtra({}, None, scheduled_ms=node.wall_ms - 60_000)))
    shop.work(7)

    assert [*first, *confirmed, *lost, "overdue"] == shop.office.booked()
    assert confirmed == [letter.call.payload.decode() for letter in node.runtime.dead_letters]
