"""Consumer groups share their messages among hosts and nodes, and survive the renaming of their action."""

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import Channel, Kind
from crdtmesh.runtime.durable.messages.source import TAKEN_MAX
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.kernel.pauses import Selector
from crdtmesh.runtime.topics.consumers import WINDOW_MAX
from tests.unit.crdtmesh.runtime.durable.messages.consumer_groups_helpers import acknowledge, consume, named, send
from tests.unit.crdtmesh.runtime.durable.messages.durable_messages_helpers import BILLS, TOPIC, keeping, listening
from tests.unit.crdtmesh.runtime.mesh import SYSTEM, definition, link_voters, run, unlink


@pytest.mark.slow
def test_hosts_of_one_node_get_equal_shares():
    node = keeping()
    hosts = [node.connect(listening()) for _ in range(3)]
    send(node, *range(300))
    got = consume(hosts, lambda: node.advance(1))
    assert [*range(300)] == sorted(number for each in got for _, number in each)
    assert min(map(len, got)) >= 90


def test_hosts_of_two_nodes_share_and_the_survivor_gets_what_the_other_held():
    a, b = keeping("a"), keeping("b")
    hosts = [a.connect(listening()), b.connect(listening())]
    link_voters(a, b)
    run(6_000, a, b)
    send(a, *range(20))
    assert [10, 10] == [*map(len, consume(hosts, lambda: run(50, a, b), 5))]
    send(a, *range(20, 40))
    run(50, a, b)
    unlink(a, b)
    a.runtime.remote_offers_changed({})
    (got,) = consume(hosts[:1], lambda: a.advance(500))
    assert [*range(20, 40)] == sorted(number for _, number in got)


@pytest.mark.slow
@pytest.mark.parametrize("stuck_count", [1, 6])
def test_consumer_that_never_acknowledges_delays_only_its_own_messages(stuck_count):
    node = keeping()
    stuck, healthy = [node.connect(listening()) for _ in range(stuck_count)], node.connect(listening())
    send(node, *range(600))
    (got,) = consume([healthy], lambda: node.advance(100))
    held = [len(host.take()) for host in stuck]
    assert max(held) <= WINDOW_MAX
    assert 600 == len(got) + sum(held)
    send(node, 600, 601)
    assert [[("echo", 600), ("echo", 601)]] == consume([healthy], lambda: node.advance(1), 2)


@pytest.mark.parametrize("changes", [{"in_order": frozenset({"echo"})}, {"is_stateful": True}])
def test_ordered_and_single_writer_listeners_keep_one_consumer(changes):
    node = keeping()
    hosts = [node.connect(listening(**changes)) for _ in range(2)]
    send(node, *range(10))
    assert [0, 10] == sorted(map(len, consume(hosts, lambda: node.advance(25))))


@pytest.mark.parametrize("old_host_stays", [False, True])
def test_renamed_action_gets_the_old_backlog_first_and_each_message_once(old_host_stays):
    node = keeping()
    node.lose(node.connect(named("bill")))
    send(node, 0, 1)
    node.lose(node.connect(named("charge")))
    send(node, 2)
    if old_host_stays:
        node.connect(named("charge"))
    host = node.connect(named("book"))
    send(node, 3)
    assert [[("book", number) for number in range(4)]] == consume([host], lambda: node.advance(25))
    assert [] == node.runtime.reports.consumer_lags()


def test_backlog_of_a_removed_listener_does_not_reach_the_listener_of_another_topic():
    node = keeping()
    node.lose(node.connect(named("bill")))
    send(node, 0)
    host = node.connect(definition(BILLS, channels=(Channel("returns", "refund"),), actions=frozenset({"refund"})))
    assert [[]] == consume([host], lambda: node.advance(25), 3)


def test_backlog_is_adopted_if_an_older_node_has_replaced_the_subscription():
    node = keeping()
    node.lose(node.connect(named("bill")))
    send(node, 0)
    operations = [Operation("remove", (["", "bills", "bill"],)), Operation("add", (["", "bills", "book"],))]
    key = EntryKey("_mesh", f"listener\x1f{SYSTEM}\x1f{TOPIC}", "ORSet")
    node.replica.update(key, operations, ticket=None, wall_ms=node.wall_ms)
    node.flush()
    assert [[("book", 0)]] == consume([node.connect(named("book"))], lambda: node.advance(25), 3)


def test_message_that_an_older_node_stored_under_both_names_is_delivered_once():
    node = keeping()
    node.lose(node.connect(named("bill")))
    node.runtime._channels.durable.change(BILLS, TOPIC, add=["book"])
    node.runtime._channels.names_changed()
    node.runtime._hosts._definitions.clear()  # an older node does not know that the two names are one subscriber
    send(node, 0, 1)
    assert 4 == len(node.runtime._messages)
    assert [[("book", 0), ("book", 1)]] == consume([node.connect(named("book"))], lambda: node.advance(25))
    assert 0 == len(node.runtime._messages)


def test_instance_keeps_its_subscription_when_its_template_renames_the_action():
    node, instance = keeping(), ActorAddress(SYSTEM, "bills-1", "bills")
    host = node.connect(named("bill", kind=Kind.UNNAMED))
    node.call(instance, "bill")
    acknowledge(host)
    node.lose(host)
    send(node, 0)
    host = node.connect(named("book", kind=Kind.UNNAMED))
    first = consume([host], lambda: node.advance(25), 3)
    send(node, 1)
    assert ([[("book", 0)]], [[("book", 1)]]) == (first, consume([host], lambda: node.advance(25), 3))


def test_lag_names_the_topic_and_the_oldest_waiting_message():
    node = keeping()
    host = node.connect(listening())
    send(node, 0)
    consume([host], lambda: node.advance(25), 2)
    node.lose(host)
    node.advance(60_000)
    send(node, 1, 2)
    assert [(BILLS, TOPIC, 2, node.wall_ms)] == [lag[:4] for lag in node.runtime.reports.consumer_lags()]


@pytest.mark.parametrize("is_running", [False, True])
def test_ordered_delivery_continues_if_one_copy_of_a_retried_publish_is_removed(is_running):
    node = keeping()
    host = node.connect(named("book"))
    send(node, 0, 0, operation_id="retried")
    send(node, 1)
    node.advance(1)
    (turn,) = host.take()
    scheduler = node.runtime._scheduler
    (first_copy,) = scheduler._dispatcher
    if not is_running:
        host.answer([], [(turn.number, "not now", ErrorCode.HANDLER_ERROR)])
    scheduler.schedules.end([first_copy], wall_ms=node.wall_ms)  # as an operator or another node would
    node.advance(1)
    (turn,) = [turn] if is_running else host.take()
    host.answer([], [(turn.number, "not now", ErrorCode.HANDLER_ERROR)])
    assert [[("book", 0), ("book", 1)]] == consume([host], lambda: node.advance(1_000), 6)


def test_prefetched_messages_are_recalled_only_for_an_idle_consumer():
    node = keeping()
    slow = node.connect(listening())
    send(node, *range(10))
    consume([], lambda: node.advance(250), 4)
    held = [turn.number for turn in slow.take()]
    assert [] == slow.recalled
    added = node.connect(listening())
    consume([], lambda: node.advance(250), 4)
    slow.take()
    assert held == slow.recalled
    slow.answer([], [(number, "", ErrorCode.NO_HOST) for number in held[1:]])
    assert [[("echo", number) for number in range(1, 10)]] == consume([added], lambda: node.advance(100), 3)


def test_stopping_node_recalls_messages_from_a_peer_and_starts_no_further_one():
    a, b = keeping("a"), keeping("b")
    hosts = [a.connect(listening()), b.connect(listening())]
    link_voters(a, b)
    run(6_000, a, b)
    send(a, *range(20))
    consume([], lambda: run(50, a, b), 5)
    held = [[turn.number for turn in host.take()] for host in hosts]
    owner = max((a, b), key=lambda node: node.runtime.reports.open_calls(1)[1])
    owner.runtime.shutdown.finish_tasks()
    consume([], lambda: run(50, a, b), 5)
    for host, numbers in zip(hosts, held, strict=True):
        host.queue.clear()
        assert [] == host.take()
        assert 10 == len(numbers)
        assert numbers == host.recalled
        host.answer([], [(number, "", ErrorCode.NO_HOST) for number in numbers])
    assert [[], []] == consume(hosts, lambda: run(200, a, b), 3)
    assert not owner.runtime.shutdown.has_tasks()


def test_consumers_with_different_prefetch_limits_hold_at_most_their_limits():
    node = keeping()
    hosts = [node.connect(listening(prefetch=prefetch)) for prefetch in (1, 3)]
    send(node, *range(20))
    node.advance(1)
    assert [1, 3] == [len(acknowledge(host)) for host in hosts]


def test_exclusive_readers_keep_one_consumer():
    node = keeping()
    hosts = [node.connect(listening(is_exclusive=True)) for _ in range(2)]
    send(node, *range(10))
    assert [0, 10] == sorted(map(len, consume(hosts, lambda: node.advance(25), 1)))


@pytest.mark.slow
def test_messages_that_wait_for_a_retry_do_not_block_later_messages():
    node = keeping()
    host = node.connect(listening())
    send(node, *range(TAKEN_MAX + 10))
    seen = set()
    for _ in range(40):
        node.advance(1)
        turns = host.take()
        seen.update(turn.payload for turn in turns)
        host.answer([], [(turn.number, "refused", ErrorCode.HANDLER_ERROR) for turn in turns])
    assert TAKEN_MAX + 10 == len(seen)


def test_filter_finds_the_old_backlog_under_the_new_name_of_its_action():
    node = keeping()
    node.lose(node.connect(named("bill")))
    send(node, 0, 1)
    node.connect(named("book"))
    node.advance(25)
    assert 2 == node.runtime._messages.selected(lambda _, action: action == "book", Selector()).total
