"""Timers and delayed calls: when they run, where, and what they survive."""

from typing import Any

import pytest

from crdtmesh.common.levels import LOCAL
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import Kind
from crdtmesh.runtime.durable.dispatcher import IN_FLIGHT_PER_ACTOR_MAX
from crdtmesh.runtime.durable.retry import CALL_DEFAULTS
from crdtmesh.runtime.durable.scheduled_calls import RECHECK_NS
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.events import OneWayCallFailed
from crdtmesh.runtime.messages import NOOP_URL, Call, CallExtra
from crdtmesh.runtime.options import RuntimeOptions
from crdtmesh.runtime.registry.placement import Placement
from crdtmesh.runtime.runtime import Runtime
from tests.unit.crdtmesh.runtime.mesh import (
    CALLER,
    ECHO,
    LIST,
    LIST_KEY,
    STOCK,
    SYSTEM,
    TYPE_URL,
    Host,
    Node,
    definition,
    deliver,
    link,
    link_voters,
    run,
    unlink,
)


def answer_all(host: Host) -> list[str]:
    """Answers the pending turns and returns their actions."""
    turns = host.take()
    host.answer([(turn.number, TYPE_URL, b"", ()) for turn in turns], [])
    return [turn.action for turn in turns]


def later(node: Node, delay_ms: int) -> CallExtra:
    return CallExtra({"trace": "1"}, STOCK, scheduled_ms=node.wall_ms + delay_ms)


def restart(node: Node) -> None:
    """A new runtime on the state of the old one, without hosts."""
    placement = Placement(node.name, b"key")
    node.runtime = Runtime(
        RuntimeOptions(), placement=placement, replica=node.replica, encode_state=lambda *_: b"", now_ns=0
    )


def ticking(actor: ActorAddress = ECHO, **changes: Any) -> Any:
    return definition(actor, timers=(("tick", 100),), actions=frozenset({"echo", "tick"}), **changes)


def counting(actor: ActorAddress, **changes: Any) -> Any:
    return ticking(actor, is_stateful=True, state_type="crdtmesh.v1.PNCounter", **changes)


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
    assert 0 == node.runtime.active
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


def test_delayed_call_is_acknowledged_when_on_disk_and_runs_when_due() -> None:
    node = Node()
    host = node.connect(definition(ECHO))
    node.is_disk_held = True
    call = node.call(ECHO, "echo", b"x", extra=later(node, 1_000))
    assert node.outcome(call) is None
    node.sync()
    node.is_disk_held = False
    assert ("", b"") == (node.reply(call).type_url, node.reply(call).payload)
    node.advance(999)
    assert [] == host.take()
    node.advance(1)
    ((columns,),) = node.turns.values()
    assert ([b"x"], [CallExtra({"trace": "1"}, STOCK, is_kept=True)]) == (
        columns.payloads,
        [extra for _, extra in columns.extras],
    )
    assert ["echo"] == answer_all(host)
    node.advance(60_000)
    assert [] == host.take()


def test_call_with_a_past_due_time_runs_at_once() -> None:
    node = Node()
    host = node.connect(definition(ECHO))
    node.advance(0)
    call = node.call(ECHO, "echo", extra=later(node, -5))
    assert node.reply(call)
    node.advance(0)
    assert ["echo"] == answer_all(host)


def test_delayed_call_to_an_unknown_action_is_refused_at_once() -> None:
    node = Node()
    node.connect(definition(ECHO))
    call = node.call(ECHO, "ecko", extra=later(node, 1_000))
    assert (ErrorCode.UNKNOWN_ACTION, Outcome.NOT_APPLIED) == node.failure(call)[1:3]


def test_delayed_call_runs_at_one_node_and_outlives_the_node_that_accepted_it() -> None:
    a, b = Node("a"), Node("b")
    hosts = [node.connect(definition(ECHO)) for node in (a, b)]
    link_voters(a, b)
    calls = [a.call(ECHO, "echo", extra=later(a, 1_000)) for _ in range(8)]
    deliver(a, b)
    assert all(a.reply(call) for call in calls)
    for node in (a, b):
        node.advance(1_000)
    deliver(a, b)
    assert [0, 8] == sorted(len(answer_all(host)) for host in hosts)
    calls = [a.call(ECHO, "echo", extra=later(a, 1_000)) for _ in range(8)]
    deliver(a, b)
    unlink(a, b)
    b.runtime.remote_offers_changed({})
    b.advance(2_000)
    assert [] == hosts[1].take(), "b takes over only after the grace period"
    b.advance(10_000)
    assert 8 == len(answer_all(hosts[1]))


@pytest.mark.parametrize("ahead", ["a", "b"])
def test_call_that_is_due_now_runs_at_once_if_clocks_differ_by_minutes(ahead: str) -> None:
    nodes = {name: Node(name) for name in "ab"}
    hosts = [node.connect(definition(ECHO)) for node in nodes.values()]
    link_voters(*nodes.values())
    nodes[ahead].wall_ms += 300_000
    nodes[ahead].call(ECHO, "echo", extra=later(nodes[ahead], 0))
    nodes[ahead].call(ECHO, "echo", extra=later(nodes[ahead], 120_000))
    deliver(*nodes.values())
    for node in nodes.values():
        node.advance(1)
    assert 1 == sum(len(answer_all(host)) for host in hosts)


def test_delayed_call_survives_a_restart() -> None:
    node = Node()
    node.connect(definition(ECHO))
    node.call(ECHO, "echo", extra=later(node, 1_000))
    restart(node)
    host = node.connect(definition(ECHO))
    node.advance(1_000)
    assert ["echo"] == answer_all(host)


def test_call_that_is_overdue_after_a_restart_runs_as_soon_as_the_host_is_back() -> None:
    node = Node()
    node.connect(definition(ECHO))
    node.call(ECHO, "echo", extra=later(node, 1_000))
    restart(node)
    node.advance(1_500)
    host = node.connect(definition(ECHO))
    node.advance(1)
    assert ["echo"] == answer_all(host)
    node.advance(10_000)
    assert [] == answer_all(host)


def test_delayed_call_waits_until_a_node_offers_the_actor() -> None:
    node = Node()
    host = node.connect(definition(ECHO))
    node.call(ECHO, "echo", extra=later(node, 1_000))
    node.lose(host)
    node.advance(10_000)
    host = node.connect(definition(ECHO))
    node.advance(5_000)
    assert ["echo"] == answer_all(host)
    assert SYSTEM == ECHO.system


def test_timer_of_an_instance_runs_from_its_spawn_on_and_at_one_node() -> None:
    a, b = Node("a"), Node("b")
    room = ActorAddress(SYSTEM, "room")
    hosts = [node.connect(ticking(room, kind=Kind.UNNAMED)) for node in (a, b)]
    link(a, b)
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


def test_delayed_call_is_retried_after_its_host_is_lost() -> None:
    node = Node()
    host = node.connect(definition(ECHO))
    node.call(ECHO, "echo", extra=later(node, 1_000))
    node.advance(1_000)
    assert ["echo"] == [turn.action for turn in host.take()]
    node.lose(host)
    host = node.connect(definition(ECHO))
    node.advance(5_000)
    assert ["echo"] == answer_all(host)
    node.advance(60_000)
    assert [] == host.take()


def test_delayed_call_is_retried_after_the_activation_limit_refused_it() -> None:
    node = Node(activations_max=1)
    host = node.connect(definition(ECHO), definition(STOCK))
    node.call(ECHO, "echo", extra=later(node, 1_000))
    node.call(STOCK, "echo")
    node.advance(1_000)
    assert ["echo"] == answer_all(host)
    node.advance(5_000)
    assert [ECHO] == [turn.actor for turn in host.take()]


def test_delayed_call_is_retried_after_an_earlier_refusal_undid_it() -> None:
    node = Node()
    host = node.connect()
    node.call(LIST, "add", b"milk", extra=later(node, 1_000))
    node.call(LIST, "break")
    node.advance(1_000)
    host.run_all()
    assert node.value(LIST_KEY) is None
    node.advance(5_000)
    host.run_all()
    assert ("milk",) == node.value(LIST_KEY)


def test_delayed_call_that_keeps_crashing_its_host_becomes_a_dead_letter() -> None:
    node = Node()
    node.runtime.register([definition(ECHO)])
    node.call(ECHO, "echo", extra=later(node, 1_000))
    made = 0
    for _ in range(2 * (CALL_DEFAULTS.policy.attempts - 1)):
        host = node.connect(definition(ECHO))
        node.advance(5_000)
        made += len(host.take())
        node.lose(host)
    assert CALL_DEFAULTS.policy.attempts == made


def test_delayed_calls_that_time_out_after_a_slow_call_are_retried() -> None:
    node = Node()
    host = node.connect(definition(ECHO))
    for _ in range(3):
        node.call(ECHO, "echo", extra=later(node, 0))
    node.advance(1)
    first, *behind = host.take()
    assert 2 == len(behind)
    node.advance(RuntimeOptions().timeout_one_way_ms - 1)
    host.answer([(first.number, TYPE_URL, b"", ())], [])
    node.advance(1)
    host.answer([], [(turn.number, "its time was over", ErrorCode.TIMEOUT) for turn in behind])
    node.advance(RECHECK_NS // 1_000_000)
    assert ["echo"] * 2 == answer_all(host)


def test_clock_that_was_ahead_does_not_postpone_a_recheck() -> None:
    node = Node()
    node.runtime.register([definition(ECHO)])
    node.call(ECHO, "echo", extra=later(node, 1_000))
    right_ms = node.wall_ms
    node.wall_ms += 3_600_000
    node.advance(0)
    node.wall_ms = right_ms + 5_000
    host = node.connect(definition(ECHO))
    node.advance(1)
    assert ["echo"] == answer_all(host)


def test_delayed_call_without_a_caller_runs_without_a_caller() -> None:
    node = Node()
    node.connect(definition(ECHO))
    key = EntryKey("_mesh", f"schedule\x1f{node.wall_ms:016x}\x1fx", "LWWRegister")
    call: PlainValue = [list(ECHO), "echo", TYPE_URL, b"", {}, [1, 2, 3]]
    node.replica.update(key, [Operation("set", (call,))], ticket=None, wall_ms=node.wall_ms)
    node.advance(1)
    ((columns,),) = node.turns.values()
    assert ["echo"] == columns.actions
    assert not any(extra.caller for _, extra in columns.extras)


def test_any_number_of_delayed_calls_may_be_due_at_once() -> None:
    node = Node(mailbox_max=IN_FLIGHT_PER_ACTOR_MAX)
    host = node.connect()
    other = ActorAddress(SYSTEM, "list")
    for number in range(3 * IN_FLIGHT_PER_ACTOR_MAX):
        node.call(ECHO, "echo", str(number).encode(), extra=later(node, 1_000))
    node.call(other, "add", b"milk", extra=later(node, 1_001))
    node.advance(1_001)
    made: list[bytes] = []
    while turns := host.take():
        made += [turn.payload for turn in turns]
        host.run()
    assert sorted([b"milk", *(str(number).encode() for number in range(3 * IN_FLIGHT_PER_ACTOR_MAX))]) == sorted(made)
    # A slow actor does not delay the others.
    assert made.index(b"milk") < 2 * IN_FLIGHT_PER_ACTOR_MAX
    assert [] == list(node.replica.entries("_mesh", "schedule"))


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
    node.runtime.drain()
    node.advance(150)

    wanted_ns = node.runtime.next_deadline_ns()

    assert [] == host.take()
    assert wanted_ns is None or wanted_ns > node.now_ns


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


@pytest.mark.parametrize("first", ["a", "b"])
def test_node_that_restarted_without_a_host_hands_over_the_calls_of_a_locally_written_state(first):
    nodes = {name: Node(name) for name in "ab"}
    old, new = nodes.pop(first), nodes.popitem()[1]
    actor = definition(ECHO, is_stateful=True, write_level=LOCAL)
    host = old.connect(actor)
    link_voters(old, new)
    for node in (old, new):
        node.runtime.use_ballots(has_ballots=True)
        node.runtime.record_owners(is_enabled=True)
    old.call(ECHO, "echo", extra=later(old, 1))
    old.call(ECHO, "echo", extra=later(old, 10_000))
    run(2_000, old, new)
    assert ["echo"] == answer_all(host)
    run(500, old, new)
    unlink(old, new)
    restart(old)
    old.runtime.use_ballots(has_ballots=True)
    old.runtime.record_owners(is_enabled=True)
    host = new.connect(actor)
    link(old, new)
    run(15_000, old, new)
    assert ["echo"] == answer_all(host)


def test_time_behind_earlier_calls_does_not_count_toward_the_timeout_of_a_durable_call():
    node = Node()
    host = node.connect(definition(ECHO))
    count = RuntimeOptions().window_max + 2
    for number in range(count):
        node.call(ECHO, "echo", b"%d" % number, extra=later(node, 1))
    node.advance(1)
    waiting, ran = [], []
    while waiting := waiting + host.take():
        turn = waiting.pop(0)
        node.advance(RuntimeOptions().timeout_one_way_ms // 4)
        ran.append(turn.payload)
        host.answer([(turn.number, TYPE_URL, b"", ())], [])
        node.advance(5_000)
        assert [] == host.cancelled
    assert count == len(ran) == len(set(ran))


def test_hung_durable_call_times_out_on_time_although_it_was_dispatched_after_others():
    node = Node()
    host = node.connect(definition(ECHO))
    for _ in range(10):
        node.call(ECHO, "echo", extra=later(node, 1))
    node.advance(1)
    *earlier, hung = host.take()
    host.answer([(turn.number, TYPE_URL, b"", ()) for turn in earlier], [])
    node.advance(RuntimeOptions().timeout_one_way_ms - 1)
    host.take()
    assert [] == host.cancelled
    node.advance(1)
    host.take()
    assert [hung.number] == host.cancelled
