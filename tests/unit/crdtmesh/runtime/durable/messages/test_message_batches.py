"""The durable messages that clients publish in one loop iteration share a replication event."""

from crdtmesh.crdts.core.values import VALUE_SIZE_BYTES_MAX
from crdtmesh.replication.outputs import Changed
from crdtmesh.runtime.errors import Outcome
from crdtmesh.runtime.workflow import Broadcast
from tests.unit.crdtmesh.runtime.durable.messages.consumer_groups_helpers import consume, send
from tests.unit.crdtmesh.runtime.durable.messages.durable_messages_helpers import BILLS, TOPIC, keeping, listening
from tests.unit.crdtmesh.runtime.durable.messages.publishing_helpers import subscribe
from tests.unit.crdtmesh.runtime.mesh import CALLER, SYSTEM, TYPE_URL


def subscribed():
    node = keeping()
    subscribe(node)
    return node


def accept(node, payload=b"1"):
    """Publishes a message without ending the loop iteration."""
    node.calls += 1
    broadcast = Broadcast(TOPIC, "", TYPE_URL, payload, is_durable=True)
    node.runtime.at(node.now_ns, node.wall_ms).publishing.send(CALLER, node.calls, SYSTEM, broadcast)
    return node.calls


def pending(node):
    return sum(lag.pending for lag in node.runtime.reports.consumer_lags())


def test_messages_of_one_loop_iteration_change_their_block_once():
    node = subscribed()
    for _ in range(10):
        accept(node)
    node.runtime.seal()
    assert [10] == [len(event.touched) for event in node.replica.take_events() if isinstance(event, Changed)]


def test_messages_of_several_batches_keep_their_order():
    node = keeping()
    host = node.connect(listening(in_order=frozenset({"echo"})))
    send(node, *range(70))
    assert [[("echo", number) for number in range(70)]] == consume([host], lambda: node.advance(1), rounds=80)


def test_batch_is_acknowledged_only_when_it_is_on_disk():
    node = subscribed()
    node.is_disk_held = True
    calls = [accept(node) for _ in range(3)]
    node.flush()
    assert [None] * 3 == [node.outcome(call) for call in calls]
    node.sync()
    assert all(node.reply(call) for call in calls)


def test_all_messages_of_a_batch_fail_if_the_disk_fails_before_they_are_written():
    node = subscribed()
    node.is_disk_held = True
    send(node, 0)
    calls = [accept(node) for _ in range(3)]
    node.break_disk()
    assert [Outcome.NOT_APPLIED] * 3 == [node.failure(call).outcome for call in calls]


def test_message_that_is_too_large_to_store_fails_alone():
    node = subscribed()
    before, large, after = accept(node), accept(node, bytes(VALUE_SIZE_BYTES_MAX)), accept(node)
    node.flush()
    assert all(node.reply(call) for call in (before, after))
    assert (Outcome.NOT_APPLIED, 2) == (node.failure(large).outcome, pending(node))


def test_cancelled_publisher_does_not_disturb_its_batch():
    node = subscribed()
    cancelled, other = accept(node), accept(node)
    node.cancel(cancelled)
    assert node.reply(other)
    assert (None, 2) == (node.outcome(cancelled), pending(node))


def test_subscription_that_ends_before_the_batch_is_written_gets_no_backlog():
    node = subscribed()
    call = accept(node)
    assert node.runtime.end_subscription(BILLS, TOPIC)
    node.flush()
    assert node.reply(call)
    assert 0 == pending(node)
