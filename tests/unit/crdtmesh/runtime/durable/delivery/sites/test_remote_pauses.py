"""A pause in one mesh holds the durable calls that another mesh sends."""

from itertools import count

import pytest

from crdtmesh.common.retry_policy import RetryPolicy
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import Kind
from crdtmesh.runtime.durable.delivery.sites.remote_lanes import REMOTE_LANE_MAX
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.kernel.pauses import Selector
from crdtmesh.runtime.messages import CallExtra
from tests.unit.crdtmesh.runtime.durable.delivery.sites.sites import LEDGER, OFFICE, Office, Shop
from tests.unit.crdtmesh.runtime.mesh import CALLER, definition

CALL_IDS = count(1_000_000)
WHOLE_LEDGER = Selector(OFFICE, LEDGER.name)


def set_paused(mesh, selector, is_paused):
    mesh.runtime("a").queues.set_paused(CALLER, next(CALL_IDS), selector, is_paused)
    mesh["a"].flush()


def store(shop, actor, action="echo", payload=b""):
    node = shop["a"]
    node.advance(1)  # calls of the same millisecond have no order
    node.call(actor, action, payload, extra=CallExtra({}, None, scheduled_ms=node.wall_ms))


def work(shop, host, seconds):
    """Lets both meshes run, with a second host at the office. Returns the turns of that host."""
    seen = []
    for _ in range(seconds):
        shop.work(1)
        while turns := host.take():
            seen += turns
            host.answer([(turn.number, "", b"", ()) for turn in turns], [])
    return seen


@pytest.mark.sampled(1)
@pytest.mark.slow
@pytest.mark.parametrize("is_active", [False, True])
@pytest.mark.parametrize("names", ["a", "abc"])
def test_paused_calls_wait_at_their_sender_use_no_attempt_and_run_in_order(names, is_active):
    office = Office(names, retries=(("add", RetryPolicy(1, 1_000, 1_000)),))
    shop = Shop(office)
    if is_active:
        shop.sell()
        shop.work(1)
        office.runs.clear()
    set_paused(office, WHOLE_LEDGER, True)
    sales = [str(number).encode() for number in range(REMOTE_LANE_MAX + 6)]
    for sale in sales[:-3]:
        store(shop, LEDGER, "add", sale)
    shop.work(12)
    assert [] == office.runs

    set_paused(office, WHOLE_LEDGER, False)
    for sale in sales[-3:]:
        store(shop, LEDGER, "add", sale)
    shop.work(8)

    assert sales == office.runs
    assert (0, 0) == (shop.pending(), shop.dead_letters())


@pytest.mark.slow
def test_only_one_call_of_a_paused_backlog_crosses_the_line_again():
    shop = Shop(Office())
    set_paused(shop.office, WHOLE_LEDGER, True)
    shop.sell(3 * REMOTE_LANE_MAX)
    shop.work(1)

    shop["a"].advance(6_000)

    assert 1 == len(shop.take())


def test_direct_call_is_served_during_a_pause():
    office = Office()
    set_paused(office, WHOLE_LEDGER, True)
    office["a"].call(LEDGER, "add", b"direct")
    office.deliver()

    assert [b"direct"] == office.runs


@pytest.mark.parametrize(
    ("selector", "expected"),
    [
        (Selector(OFFICE, "order"), set()),
        (Selector(OFFICE, "order", "echo"), {("1", "add"), ("2", "add")}),
        (Selector(OFFICE, "1", parent="order"), {("2", "echo"), ("2", "add")}),
    ],
)
def test_pause_holds_no_other_actor_instance_or_action(selector, expected):
    shop = Shop(Office())
    host = shop.office["a"].connect(definition(ActorAddress(OFFICE, "order"), kind=Kind.UNNAMED))
    set_paused(shop.office, selector, True)
    calls = {(name, action) for name in "12" for action in ("echo", "add")}
    for _ in range(2):
        for name, action in sorted(calls):
            store(shop, ActorAddress(OFFICE, name, "order"), action)
        sales = shop.sell()
        assert expected == {(turn.actor.name, turn.action) for turn in work(shop, host, 2)}
        assert sales[0] in shop.office.booked()

    set_paused(shop.office, selector, False)
    assert calls - expected == {(turn.actor.name, turn.action) for turn in work(shop, host, 10)}
    assert 0 == shop.pending()


def test_pause_takes_back_the_calls_that_a_host_has_not_started():
    shop, mailer = Shop(Office()), ActorAddress(OFFICE, "mailer")
    host = shop.office["a"].connect(definition(mailer))
    mails = [str(number).encode() for number in range(8)]
    for mail in mails:
        store(shop, mailer, payload=mail)
    shop.work(1)
    running, *unstarted = host.take()

    set_paused(shop.office, Selector(OFFICE, "mailer"), True)
    shop.work(1)
    assert [] == host.take()
    assert [turn.number for turn in (running, *unstarted)] == host.recalled
    host.answer([(running.number, "", b"", ())], [(turn.number, "returned", ErrorCode.NO_HOST) for turn in unstarted])
    assert [] == work(shop, host, 1)

    set_paused(shop.office, Selector(OFFICE, "mailer"), False)
    store(shop, mailer, payload=b"later")
    assert [*mails[1:], b"later"] == [turn.payload for turn in work(shop, host, 12)]


def test_pause_takes_the_calls_out_of_the_mailbox():
    shop, mailer = Shop(Office()), ActorAddress(OFFICE, "mailer")
    host = shop.office["a"].connect(definition(mailer), keeps_state=False)  # such a host gets one turn at a time
    for mail in (b"0", b"1", b"2"):
        store(shop, mailer, payload=mail)
    shop.work(1)
    (running,) = host.take()

    set_paused(shop.office, Selector(OFFICE, "mailer"), True)
    host.answer([(running.number, "", b"", ())], [])
    assert [] == work(shop, host, 1)

    set_paused(shop.office, Selector(OFFICE, "mailer"), False)
    store(shop, mailer, payload=b"3")
    assert [b"1", b"2", b"3"] == [turn.payload for turn in work(shop, host, 8)]


def test_held_calls_go_on_if_the_probe_is_dropped():
    shop = Shop(Office())
    set_paused(shop.office, WHOLE_LEDGER, True)
    for sale in (b"first", b"second"):
        store(shop, LEDGER, "add", sale)
    shop.work(1)
    queues = shop.runtime("a").queues
    first = [call for call in queues.scan(WHOLE_LEDGER) if call is not None and call.payload == b"first"]
    queues.drop(CALLER, next(CALL_IDS), first)
    set_paused(shop.office, WHOLE_LEDGER, False)
    shop.work(7)

    assert [b"second"] == shop.office.runs
