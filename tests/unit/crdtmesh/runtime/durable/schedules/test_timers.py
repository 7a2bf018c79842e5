"""Timers of many instances, while their owners change."""

import heapq

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import Kind
from crdtmesh.runtime.durable.schedules import timer_registry, timers
from tests.unit.crdtmesh.runtime.durable.helpers import answer_all, ticking
from tests.unit.crdtmesh.runtime.mesh import SYSTEM, Node


def spawned(count):
    """Returns a node, its host of a template with a timer, and instances that have just been spawned."""
    node = Node()
    host = node.connect(ticking(ActorAddress(SYSTEM, "room"), kind=Kind.UNNAMED))
    rooms = [ActorAddress(SYSTEM, f"room-{index}", "room") for index in range(count)]
    node.runtime.at(node.now_ns, node.wall_ms).spawn(rooms)
    node.flush()
    return node, host, rooms


def ticked(node, host):
    """Returns the actors whose timers fire within one period."""
    for ms in (1, 1, 1, 1, 100):  # each slice of the registry needs a later time
        node.advance(ms)
    return {turn.actor for turn in host.take()}


def test_timers_of_spawned_instances_start_although_the_offers_change_first(monkeypatch):
    monkeypatch.setattr(timer_registry, "SLICE", 2)
    node, host, rooms = spawned(6)
    node.runtime.remote_offers_changed({})
    assert set(rooms) == ticked(node, host)


def test_instance_that_is_deleted_while_owners_are_checked_stays_deleted():
    node, host, rooms = spawned(2)
    node.advance(0)
    node.runtime.remote_offers_changed({})
    node.runtime.forget(rooms[0])
    assert {rooms[1]} == ticked(node, host)


def test_instance_that_is_deleted_right_after_its_spawn_stays_deleted():
    node, host, rooms = spawned(2)
    node.runtime.forget(rooms[0])
    assert {rooms[1]} == ticked(node, host)


def test_stopping_many_timers_takes_linear_work(monkeypatch):
    node, host, rooms = spawned(100)
    node.advance(0)
    sizes = []
    monkeypatch.setattr(timers, "heapify", lambda heap: (sizes.append(len(heap)), heapq.heapify(heap)))
    for room in rooms[1:]:
        node.runtime.forget(room)
    assert {rooms[0]} == ticked(node, host)
    assert 0 < sum(sizes) <= 2 * len(rooms)


def test_restarted_timer_does_not_also_fire_at_its_earlier_times():
    node, host, rooms = spawned(4)
    node.advance(0)
    node.advance(50)
    node.runtime.forget(rooms[0])
    node.flush()
    node.call(rooms[0], "echo")
    answer_all(host)
    node.advance(50)
    assert set(rooms[1:]) == {turn.actor for turn in host.take()}
    node.advance(50)
    assert [rooms[0]] == [turn.actor for turn in host.take()]
