"""Timers: when they fire, at which node, and what they survive."""

import pytest

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import Kind
from crdtmesh.runtime.events import OneWayCallFailed
from crdtmesh.runtime.messages import NOOP_URL, Call, CallExtra
from tests.unit.crdtmesh.runtime.durable.helpers import answer_all, counting, restart, ticking
from tests.unit.crdtmesh.runtime.mesh import (
    CALLER,
    ECHO,
    STOCK,
    SYSTEM,
    Node,
    definition,
    deliver,
    link,
    link_voters,
    run,
    unlink,
)


def test_timer_first_fires_one_period_after_the_activation() -> None:
    node = Node()
    host = node.connect(ticking())
    node.advance(500)
    assert [] == host.take()
    node.call(ECHO, "echo")
    beats = []
    for _ in range(10):
        beats.append(answer_all(host))
        node.advance(50)
    assert [["echo"], [], ["tick"], [], ["tick"], [], ["tick"], [], ["tick"], []] == beats


def test_timer_call_has_an_empty_payload_and_the_actor_itself_as_caller() -> None:
    node = Node()
    host = node.connect(ticking())
    node.call(ECHO, "echo")
    answer_all(host)
    node.advance(100)
    ((columns,),) = node.turns.values()
    assert ([NOOP_URL], [b""], [CallExtra({}, ECHO)]) == (
        columns.type_urls,
        columns.payloads,
        [extra for _, extra in columns.extras],
    )


def test_timer_continues_while_its_actor_is_passivated() -> None:
    node = Node()
    host = node.connect(definition(ECHO, timers=(("tick", 60_000),), actions=frozenset({"echo", "tick"})))
    node.call(ECHO, "echo")
    answer_all(host)
    node.advance(30_000)
    assert 0 == node.runtime.reports.active
    node.advance(30_000)
    assert ["tick"] == answer_all(host)


def test_timer_skips_occurrences_while_a_call_is_in_flight_and_keeps_its_rate() -> None:
    node = Node()
    host = node.connect(ticking())
    node.call(ECHO, "echo")
    answer_all(host)
    node.advance(100)
    node.advance(250)
    assert ["tick"] == answer_all(host)
    node.advance(49)
    assert [] == host.take()
    node.advance(1)
    assert ["tick"] == answer_all(host)


def test_timer_moves_with_its_actor() -> None:
    a, b = Node("a"), Node("b")
    hosts = {"a": a.connect(ticking()), "b": b.connect(ticking())}
    link(a, b)
    nodes = {"a": a, "b": b}
    # Both nodes run it until they know each other. Then one of them stops.
    for node in (a, b):
        node.runtime.remote_offers_changed({})
        node.call(ECHO, "echo")
        answer_all(hosts[node.name])
    link(a, b)
    for node in (a, b):
        node.advance(100)
    deliver(a, b)
    for host in hosts.values():
        answer_all(host)
    beats = dict.fromkeys(hosts, 0)
    for _ in range(3):
        for node in nodes.values():
            node.advance(100)
        deliver(a, b)
        for name, host in hosts.items():
            beats[name] += len(answer_all(host))
    assert [0, 3] == sorted(beats.values())


def test_timer_of_an_instance_runs_from_its_spawn_on_and_at_one_node() -> None:
    a, b = Node("a"), Node("b")
    room = ActorAddress(SYSTEM, "room")
    hosts = [node.connect(ticking(room, kind=Kind.UNNAMED)) for node in (a, b)]
    link_voters(a, b)
    rooms = [ActorAddress(SYSTEM, f"room-{index}", "room") for index in range(8)]
    a.runtime.at(a.now_ns, a.wall_ms).spawn(rooms)
    deliver(a, b)
    for ms in (0, 100):
        a.advance(ms)
        b.advance(ms)
        deliver(a, b)
    beaten = [turn.actor for host in hosts for turn in host.take() if turn.action == "tick"]
    assert sorted(rooms) == sorted(beaten)


def test_timers_of_an_instance_end_when_it_is_deleted() -> None:
    node = Node()
    room = ActorAddress(SYSTEM, "blue", "room")
    template = ticking(ActorAddress(SYSTEM, "room"), kind=Kind.UNNAMED)
    host = node.connect(template)
    node.call(room, "echo")
    assert ["echo"] == answer_all(host)
    node.advance(100)
    assert ["tick"] == answer_all(host)
    node.runtime.at(node.now_ns, node.wall_ms).forget(room)
    node.flush()
    node.advance(1_000)
    assert [] == host.take()


def test_timer_of_an_instance_goes_on_at_another_node_when_its_owner_has_died() -> None:
    a, b = Node("a"), Node("b")
    room = ActorAddress(SYSTEM, "room")
    hosts = {node.name: node.connect(ticking(room, kind=Kind.UNNAMED)) for node in (a, b)}
    link(a, b)
    rooms = [ActorAddress(SYSTEM, f"room-{index}", "room") for index in range(8)]
    for instance in rooms:
        a.call(instance, "echo")
    deliver(a, b)
    answer_all(hosts["a"])
    assert answer_all(hosts["b"]), "b owns some of the eight instances"
    deliver(a, b)
    unlink(a, b)
    b.runtime.remote_offers_changed({})
    b.advance(0)
    b.advance(100)
    b.flush()
    beaten = {turn.actor for turn in hosts["b"].take() if turn.action == "tick"}
    assert set(rooms) == beaten


def test_timers_go_on_after_a_restart_without_a_call() -> None:
    node = Node()
    node.connect(ticking())
    node.call(ECHO, "echo")
    restart(node)
    host = node.connect(ticking())
    node.advance(0)
    node.advance(100)
    assert ["tick"] == answer_all(host)


def test_timers_continue_if_an_actor_is_called_while_it_is_being_stopped() -> None:
    node = Node()
    host = node.connect(counting(STOCK))
    node.call(STOCK, "echo")
    answer_all(host)
    node.advance(10)
    node.runtime.at(node.now_ns, node.wall_ms).stop(CALLER, 900, STOCK)
    node.runtime.at(node.now_ns, node.wall_ms).invoke(CALLER, [Call(901, STOCK, "echo")])
    node.flush()
    answer_all(host)
    beats = 0
    for _ in range(20):
        node.advance(100)
        beats += answer_all(host).count("tick")
    assert beats >= 19


def test_timer_that_a_new_version_removed_ends_without_a_call() -> None:
    node = Node()
    template, instance = ActorAddress(SYSTEM, "user"), ActorAddress(SYSTEM, "joe", "user")
    old = node.connect(counting(template, kind=Kind.UNNAMED))
    node.call(instance, "echo")
    answer_all(old)
    new = node.connect(definition(template, "PNCounter", kind=Kind.UNNAMED))
    node.lose(old)
    node.events.clear()
    for _ in range(10):
        node.advance(100)
        assert [] == answer_all(new)
    assert not [event for event in node.events if isinstance(event, OneWayCallFailed)]


def test_timer_of_a_replicated_state_fires_only_at_its_owner() -> None:
    a, b = Node("a"), Node("b")
    hosts = [node.connect(counting(STOCK)) for node in (a, b)]
    link(a, b)
    deliver(a, b)
    beats = [0, 0]
    for _ in range(40):
        for node in (a, b):
            node.call(STOCK, "echo")
            node.advance(50)
        for number, host in enumerate(hosts):
            beats[number] += answer_all(host).count("tick")
        deliver(a, b)
    assert 0 == min(beats)
    assert max(beats) >= 18


def test_a_node_that_drains_is_not_woken_for_timers() -> None:
    node = Node()
    host = node.connect(ticking())
    node.call(ECHO, "echo")
    answer_all(host)
    node.runtime.shutdown.drain()
    node.advance(150)

    wanted_ns = node.runtime.next_deadline_ns()

    assert [] == host.take()
    assert wanted_ns is None or wanted_ns > node.now_ns


@pytest.mark.slow
@pytest.mark.parametrize("first", ["a", "b"])
@pytest.mark.parametrize("is_stateful", [False, True])
def test_timer_fires_once_after_a_node_has_joined(first, is_stateful):
    nodes = {name: Node(name) for name in "ab"}
    actor = definition(ECHO, timers=(("add", 60_000),), is_stateful=is_stateful)
    hosts = {name: node.connect(actor) for name, node in nodes.items()}
    nodes[first].enlist(first)
    nodes[first].call(ECHO, "echo")
    assert ["echo"] == answer_all(hosts[first])
    link_voters(*nodes.values())
    runs = 0
    for _ in range(13):
        run(5_000, *nodes.values())
        runs += sum(answer_all(host).count("add") for host in hosts.values())
    assert 1 == runs
