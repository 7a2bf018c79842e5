"""The work that a node starts by itself for many instances: how much at once, in which order, and what ends it."""

from collections import Counter

import pytest

from crdtmesh.common.pacing import ENDS_PER_PASS, LOADS_MAX, STARTS_PER_PASS_MAX
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress, state_key
from crdtmesh.runtime.definition import Channel, Kind
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.events import MessagesDropped, OneWayCallFailed
from crdtmesh.runtime.topics import fan_out
from crdtmesh.runtime.topics.fan_out import UNPACED_MAX
from crdtmesh.runtime.workflow import Broadcast
from tests.unit.crdtmesh.runtime.durable.helpers import later, restart
from tests.unit.crdtmesh.runtime.mesh import CALLER, SYSTEM, TYPE_URL, Node, definition, deliver, link_voters, run

pytestmark = pytest.mark.slow

MANY = UNPACED_MAX + 22
HOUR_MS = 3_600_000
HOURLY = (("echo", HOUR_MS),)


def template(name="shelf", type_name=None, **changes):
    """Returns a template that subscribes to the topic of its own name. Without a type, it is single-writer."""
    fields = {"kind": Kind.UNNAMED, "is_stateful": True, "channels": (Channel(name, "echo"),), **changes}
    return definition(ActorAddress(SYSTEM, name), type_name, **fields)


def spawn(node, count=MANY, parent="shelf"):
    instances = [ActorAddress(SYSTEM, f"{parent}-{number:04}", parent) for number in range(count)]
    node.runtime.at(node.now_ns, node.wall_ms).spawn(instances)
    node.flush()
    return instances


def publish(node, payload=b"", topic="shelf", *, action="", is_durable=False):
    node.calls += 1
    message = Broadcast(topic, action, TYPE_URL, payload, is_durable)
    node.runtime.at(node.now_ns, node.wall_ms).publishing.send(CALLER, node.calls, SYSTEM, message)
    node.flush()
    return node.calls


def passes(*nodes, count=20):
    for _ in range(count):
        for node in nodes:
            node.advance(5)
        if len(nodes) == 2:
            deliver(*nodes)


def handled(host, *nodes):
    """Runs all turns, and returns their payloads by actor."""
    payloads = {}
    for _ in range(30):
        passes(*nodes, count=1)
        for turn in host.take():
            payloads.setdefault(turn.actor, []).append(turn.payload)
        host.run()
    return payloads


def alone(*templates, **options):
    node = Node(**options)
    return node, node.connect(*templates or [template()])


def pair(*templates, **options):
    """Returns two voters, and a host at the second."""
    a, b = Node("a", **options), Node("b", **options)
    host = b.connect(*templates or [template()])
    link_voters(a, b)
    return a, b, host


# --- what one pass starts


def loads_in_flight(source, count):
    """Returns how many instances are loading once the disk lets no further load end."""
    node, host = alone(template(timers=HOURLY if source == "timer" else ()))
    instances = spawn(node, count)
    for instance in instances if source == "delayed call" else ():
        node.call(instance, "echo", extra=later(node, HOUR_MS))
    passes(node)
    if source == "message":
        publish(node)
    node.is_disk_held = True
    node.advance(HOUR_MS)
    if source == "durable message":
        publish(node, is_durable=True)
    passes(node)
    return node.runtime.reports.active - len(host.take())


@pytest.mark.long
@pytest.mark.parametrize("source", ["message", "timer", "delayed call", "durable message"])
def test_loads_in_flight_do_not_depend_on_the_number_of_instances(source):
    assert [LOADS_MAX] * 2 == [loads_in_flight(source, count) for count in (200, 2_000)]


def started_by_one_pass(source, count):
    node, _ = alone(template(type_name="PNCounter", timers=HOURLY if source == "timer" else ()))
    spawn(node, count)
    passes(node)
    if source == "message":
        publish(node)
    node.advance(HOUR_MS)
    return node.runtime.reports.active


@pytest.mark.sampled(1)
@pytest.mark.parametrize("source", ["message", "timer"])
def test_starts_of_one_pass_do_not_depend_on_the_number_of_instances(source):
    assert [STARTS_PER_PASS_MAX] * 2 == [started_by_one_pass(source, count) for count in (200, 2_000)]


@pytest.mark.long
@pytest.mark.parametrize("count", [200, 2_000])
def test_durable_messages_of_one_batch_do_not_depend_on_the_number_of_instances(count):
    node, _ = alone(template(type_name="PNCounter"))
    spawn(node, count)
    node.advance(HOUR_MS)
    publish(node, is_durable=True)
    started = []
    seal = node.runtime.seal

    def count_starts():
        before = node.runtime.reports.active
        seal()
        started.append(node.runtime.reports.active - before)

    node.runtime.seal = count_starts
    passes(node)
    assert 0 < max(started) <= STARTS_PER_PASS_MAX


def expired(count):
    """Returns a node that has just begun to expire all its instances, and these instances."""
    node, _ = alone(*(template(name, "PNCounter", ttl_ms=60_000, channels=()) for name in ("shelf", "cart")))
    instances = spawn_with_states(node, count, "shelf")
    node.advance(1_000)
    passes(node, count=count // ENDS_PER_PASS)  # checks the new instances
    node.advance(HOUR_MS)
    return node, instances


def spawn_with_states(node, count, parent):
    instances = spawn(node, count, parent)
    for instance in instances:
        node.update(EntryKey(SYSTEM, state_key(instance), "PNCounter"), "increment", 1)
    return instances


def expired_by_one_pass(node, instances):
    """Returns how many states the next pass removes, and how many instances it ends."""
    removed = node.replica._removal.count
    recorded = sum(map(node.runtime.instances.is_recorded, instances))
    node.advance(1_000)
    return node.replica._removal.count - removed, recorded - sum(map(node.runtime.instances.is_recorded, instances))


@pytest.mark.sampled(1)
@pytest.mark.parametrize("count", [200, 2_000])
def test_expiry_of_one_pass_does_not_depend_on_the_number_of_instances(count):
    node, instances = expired(count)
    removed, ended = zip(*(expired_by_one_pass(node, instances) for _ in range(4)), strict=True)
    assert ENDS_PER_PASS == max(removed)
    assert ENDS_PER_PASS == max(ended)


def test_expiry_keeps_up_with_new_instances():
    node, instances = expired(200)
    passes(node, count=5)
    spawn_with_states(node, 20, "cart")
    removed, ended = expired_by_one_pass(node, instances)
    assert removed > 20
    assert ended > 20


def test_small_topic_starts_all_calls_at_once():
    node, host = alone()
    spawn(node, UNPACED_MAX)
    publish(node)
    assert UNPACED_MAX == len(host.take())


def test_running_handlers_hold_up_no_message():
    node, host = alone()
    spawn(node)
    publish(node)
    passes(node)
    assert MANY == len(host.take())


def test_node_paces_the_loads_for_the_messages_of_a_peer():
    a, b, host = pair()
    instances = spawn(a)
    publish(a, b"first")
    publish(a, b"second")
    b.is_disk_held = True
    passes(a, b)
    assert LOADS_MAX == b.runtime.reports.active
    b.is_disk_held = False
    assert {instance: [b"first", b"second"] for instance in instances} == handled(host, a, b)


def test_work_without_a_majority_does_not_wait_for_loads():
    _, b, host = pair(template(), template("sensor", "PNCounter", timers=(("increment", 150),)))
    spawn(b)
    spawn(b, parent="sensor")
    publish(b)
    publish(b, topic="sensor")
    passes(b, count=50)  # the other voter does not respond
    assert {"echo": MANY, "increment": MANY} == Counter(turn.action for turn in host.take())


def test_timer_does_not_wait_for_the_backlog_of_another_template():
    node, host = alone(template(), template("device", timers=HOURLY))
    spawn(node)
    [device] = spawn(node, 1, "device")
    passes(node)
    publish(node)
    node.advance(HOUR_MS)
    node.advance(1)
    assert device in [turn.actor for turn in host.take()]


def test_messages_that_waited_for_a_host_are_paced_when_it_returns():
    node, host = alone()
    instances = spawn(node)
    publish(node)
    node.lose(host)
    passes(node, count=6)
    host = node.connect(template())
    node.advance(500)
    assert LOADS_MAX == node.runtime.reports.active
    assert set(instances) == set(handled(host, node))


@pytest.mark.sampled(1)
@pytest.mark.parametrize("limit", ["calls_max", "peer_calls_max"])
def test_message_reaches_more_subscribers_than_calls_may_be_in_flight(limit):
    a, b, host = pair(**{limit: 40})
    instances = spawn(a)
    publish(a)
    passes(a, b)
    assert set(instances) == set(handled(host, a, b))
    assert [] == [event for event in a.events if isinstance(event, OneWayCallFailed)]


# --- order


@pytest.mark.sampled(2)
@pytest.mark.parametrize("waits_at", ["sender", "owner"])
@pytest.mark.parametrize("follower", ["call", "call by name", "message", "durable message", "delayed call"])
def test_nothing_passes_a_waiting_message(follower, waits_at):
    a, b, host = pair()
    last = spawn(a)[-1]
    run(6_000, a, b)
    publish(a, b"first")
    if waits_at == "owner":
        passes(a)
    if follower.endswith("message"):
        publish(a, b"second", is_durable=follower == "durable message")
    else:
        actor = last._replace(parent="") if follower == "call by name" else last
        a.call(actor, "echo", b"second", extra=later(a, 1) if follower == "delayed call" else None)
    assert [b"first", b"second"] == handled(host, a, b)[last]


def test_call_does_not_pass_a_message_that_has_waited_for_a_host():
    node, host = alone()
    last = spawn(node)[-1]
    publish(node, b"first")
    node.lose(host)
    passes(node, count=6)
    host = node.connect(template())
    node.call(last, "echo", b"second")
    assert [b"first", b"second"] == handled(host, node)[last]


def test_direct_update_does_not_pass_a_waiting_message():
    node, host = alone(template(type_name="ORSet"))
    key = EntryKey(SYSTEM, state_key(spawn(node)[-1]), "ORSet")
    publish(node, b"milk", action="add")
    node.update(key, "remove", "milk")
    assert MANY == len(handled(host, node))
    assert not node.value(key)


@pytest.mark.parametrize("waits_at", ["sender", "owner"])
def test_waiting_message_does_not_create_a_deleted_instance_again(waits_at):
    a, b, host = pair()
    *others, last = spawn(a)
    publish(a)
    if waits_at == "owner":
        passes(a)
    deliver(a, b)
    b.runtime.forget(last)
    assert set(others) == set(handled(host, a, b))
    assert 0 == a.runtime.reports.call_count


@pytest.mark.parametrize("waits_at", ["sender", "owner"])
def test_flush_starts_a_message_despite_a_full_lane_and_waits_for_its_handler(waits_at):
    a, b, host = pair()
    last = spawn(a)[-1]
    publish(a)
    b.is_disk_held = True
    if waits_at == "owner":
        passes(a, b)
    flushed = []
    a.runtime.paced_calls.flush(last, lambda: flushed.append(last))
    passes(a, b)
    assert LOADS_MAX + 1 == b.runtime.reports.active
    assert [] == flushed
    b.is_disk_held = False
    assert MANY == len(handled(host, a, b))
    assert [last] == flushed


def test_peer_flushes_the_message_of_its_publisher():
    a, b, host = pair()
    last = spawn(a)[-1]
    publish(a)
    b.is_disk_held = True
    passes(a, b)
    publishers, flushed = [], []
    b.runtime.paced_calls.find_publishers([last], publishers.append)
    b.runtime.paced_calls.flush_at("a", last, lambda: flushed.append(last))
    passes(a, b)
    assert LOADS_MAX + 1 == b.runtime.reports.active
    assert [] == flushed
    b.is_disk_held = False
    handled(host, a, b)
    assert [last] == flushed
    b.runtime.paced_calls.find_publishers([last], publishers.append)
    passes(a, b)
    assert [["a"], []] == publishers


# --- ends


def test_drain_waits_for_the_backlog():
    node, host = alone()
    spawn(node)
    publish(node)
    node.runtime.shutdown.drain()
    assert not node.runtime.shutdown.is_drained
    assert MANY == len(handled(host, node))
    assert node.runtime.shutdown.is_drained


def test_drain_that_times_out_reports_the_dropped_messages():
    node, _ = alone()
    spawn(node)
    publish(node)
    node.runtime.shutdown.drain()
    node.advance(1)
    node.runtime.shutdown.end_drain()
    passes(node)
    assert MessagesDropped(MANY - LOADS_MAX, is_shutdown=True) in node.events
    assert LOADS_MAX == node.runtime.reports.active


def test_full_backlog_refuses_a_message_and_delivers_the_earlier_ones(monkeypatch):
    monkeypatch.setattr(fan_out, "BACKLOG_BYTES_MAX", 1)
    node, host = alone(calls_max=2 * MANY)
    instances = spawn(node)
    publish(node, b"first")
    publish(node, b"second")
    failure = node.failure(publish(node, b"third"))
    assert ErrorCode.MAILBOX_FULL == failure.code
    assert Outcome.NOT_APPLIED == failure.outcome
    assert 1 == node.runtime.reports.overflowed_messages()
    assert {instance: [b"first", b"second"] for instance in instances} == handled(host, node)
    node.advance(HOUR_MS)
    assert 0 == node.runtime.reports.overflowed_messages()


def test_timers_that_wait_at_a_crash_run_after_the_restart():
    node, host = alone(template(timers=HOURLY))
    instances = spawn(node)
    passes(node)
    node.advance(HOUR_MS)
    started = {turn.actor for turn in host.take()}
    assert LOADS_MAX == len(started)
    restart(node)
    assert set(instances) - started == set(handled(node.connect(template(timers=HOURLY)), node))
