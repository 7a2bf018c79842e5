"""Delayed calls: when and where they run, what they survive, and when they are retried or time out."""

from unittest.mock import ANY

import pytest

from crdtmesh.common.call_metadata import CALL_ID_METADATA, SCOPE_METADATA
from crdtmesh.common.levels import LOCAL, OPERATION_METADATA
from crdtmesh.common.work_tags import NO_WORK
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.durable.calls.scheduled_calls import RECHECK_NS
from crdtmesh.runtime.durable.delivery.dispatcher import IN_FLIGHT_PER_ACTOR_MAX
from crdtmesh.runtime.durable.tasks.retry import CALL_DEFAULTS
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallExtra
from crdtmesh.runtime.options import RuntimeOptions
from tests.unit.crdtmesh.runtime.durable.helpers import answer_all, later, restart
from tests.unit.crdtmesh.runtime.mesh import (
    ECHO,
    LIST,
    LIST_KEY,
    STOCK,
    SYSTEM,
    TYPE_URL,
    Node,
    definition,
    deliver,
    link,
    link_voters,
    run,
    unlink,
)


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
    assert (
        [b"x"],
        [CallExtra({"trace": "1", OPERATION_METADATA: ANY, SCOPE_METADATA: ""}, STOCK, is_durable=True)],
    ) == (
        columns.payloads,
        [extra._replace(work=NO_WORK, job_seed="") for _, extra in columns.extras],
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
    sender = nodes[ahead]
    now_ms = sender.replica.lease.clock.median_ms(sender.now_ns, sender.wall_ms)  # as the edge reads it
    for delay_ms in (0, 120_000):
        sender.call(ECHO, "echo", extra=CallExtra({}, None, scheduled_ms=now_ms + delay_ms))
    deliver(*nodes.values())
    for node in nodes.values():
        node.advance(1)
    deliver(*nodes.values())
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


@pytest.mark.slow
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


@pytest.mark.parametrize("first", ["a", "b"])
def test_node_that_restarted_without_a_host_hands_over_the_calls_of_a_locally_written_state(first):
    nodes = {name: Node(name) for name in "ab"}
    old, new = nodes.pop(first), nodes.popitem()[1]
    actor = definition(ECHO, is_stateful=True, write_level=LOCAL)
    host = old.connect(actor)
    link_voters(old, new)
    old.call(ECHO, "echo", extra=later(old, 1))
    old.call(ECHO, "echo", extra=later(old, 10_000))
    run(2_000, old, new)
    assert ["echo"] == answer_all(host)
    run(500, old, new)
    unlink(old, new)
    restart(old)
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


def test_replaced_call_leaves_the_heap_of_due_times() -> None:
    node = Node()
    node.connect(definition(ECHO))
    for days in (1, 2, 3):
        extra = later(node, days * 86_400_000)._replace(metadata={CALL_ID_METADATA: "reminder"})
        assert node.reply(node.call(ECHO, "echo", extra=extra))

    assert extra.scheduled_ms == node.runtime._scheduler.schedules.next_ms()
