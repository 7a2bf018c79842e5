"""The limits on durable calls in flight to a remote system, with actors that never respond."""

from collections import Counter

import pytest

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.durable.delivery.sites.remote_lanes import FULL_LANES, REMOTE_LANE_MAX, RemoteLanes
from crdtmesh.runtime.durable.tasks.task import TaskList
from crdtmesh.runtime.messages import CallExtra
from crdtmesh.runtime.state.durable_calls import CallKind
from tests.unit.crdtmesh.runtime.durable.delivery.sites.sites import OFFICE, Office, Shop
from tests.unit.crdtmesh.runtime.mesh import TYPE_URL

SYSTEM_MAX = FULL_LANES * REMOTE_LANE_MAX


class Sender:
    """A shop whose calls the test answers."""

    def __init__(self):
        self.shop = Shop(Office())
        self.node = self.shop["a"]

    def store(self, name, count=1):
        for _ in range(count):
            self.node.call(ActorAddress(OFFICE, name), "add", extra=CallExtra({}, None, scheduled_ms=self.node.wall_ms))

    def sent(self):
        self.shop.step()
        return [call for _, call in self.shop.take()]

    def answer(self, calls):
        self.node.runtime.remote_calls.answered(OFFICE, [(call.id, TYPE_URL, b"") for call in calls], [])
        self.node.flush()


def test_idle_actors_get_their_calls_beside_a_backlog_whatever_their_names():
    sender = Sender()
    sender.store("mailer", 2 * REMOTE_LANE_MAX)
    assert REMOTE_LANE_MAX == len(sender.sent())
    names = ["invoices", *(f"idle-{number}" for number in range(30))]
    for name in names:
        sender.store(name)

    assert sorted(names) == sorted(call.actor.name for call in sender.sent())


@pytest.mark.slow
def test_idle_actor_starts_although_slow_actors_hold_all_shared_capacity_and_then_gets_a_share():
    sender = Sender()
    for number in range(10):
        sender.store(f"slow-{number}", 2 * REMOTE_LANE_MAX)
    slow = sender.sent()
    assert len(slow) < SYSTEM_MAX
    sender.store("ledger", REMOTE_LANE_MAX)
    first = sender.sent()
    assert ["ledger"] == [call.actor.name for call in first]

    sender.answer(slow + first)
    counts = Counter(call.actor.name for call in sender.sent())

    assert counts["ledger"] > 1
    assert counts.total() <= SYSTEM_MAX


@pytest.mark.slow
def test_more_actors_than_the_limit_take_turns():
    sender = Sender()
    for number in range(SYSTEM_MAX + 20):
        sender.store(f"actor-{number}", 2 if number >= 10 else 1)
    in_flight = sender.sent()
    assert SYSTEM_MAX == len(in_flight)
    served = {call.actor for call in in_flight}

    while in_flight:
        sender.answer(in_flight)
        in_flight = sender.sent()
        assert len(in_flight) <= SYSTEM_MAX
        served.update(call.actor for call in in_flight)

    assert SYSTEM_MAX + 20 == len(served)
    assert 0 == sender.shop.pending()


def test_line_of_idle_lanes_keeps_its_order_and_passes_over_a_lane_that_starts_nothing():
    woken = []
    lanes = RemoteLanes(FULL_LANES, woken.append)
    *busy, emptied, next_in_line = (
        TaskList(CallKind.CALL, ActorAddress(OFFICE, str(n))) for n in range(FULL_LANES + 2)
    )
    for lane in busy:
        lanes.started(lane)
    for lane in (emptied, next_in_line):
        assert 0 == lanes.capacity(lane)
        lanes.wait(lane)

    lanes.ended(busy[0])
    assert [emptied, busy[0]] == woken
    assert 0 == lanes.capacity(busy[0])
    lanes.served(emptied)

    assert next_in_line == woken[-1]
    assert 1 == lanes.capacity(next_in_line)
