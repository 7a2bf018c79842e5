"""Durable messages: each subscriber gets them at least once, even after an absence, and in order on request."""

import pytest

from crdtmesh.common.call_metadata import FAILURE_METADATA
from crdtmesh.replication.options import KEYS_PER_EVENT_MAX
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.durable.listing.call_list import EVERYTHING
from crdtmesh.runtime.durable.messages import limits
from crdtmesh.runtime.durable.tasks.retry import MESSAGE_DEFAULTS
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.state.durable_calls import CallKind
from crdtmesh.runtime.topics.message_blocks import MESSAGES_MAX
from tests.unit.crdtmesh.runtime.durable.messages.durable_messages_helpers import (
    BILLS,
    SHOP,
    TILL,
    keeping,
    listening,
    publish,
)
from tests.unit.crdtmesh.runtime.mesh import (
    ECHO,
    LIST,
    STOCK,
    STOCK_KEY,
    SYSTEM,
    TYPE_URL,
    Host,
    Node,
    definition,
    deliver,
    link,
    unlink,
)


@pytest.mark.parametrize("source", [STOCK, ECHO, TILL])
def test_a_message_waits_for_an_actor_that_is_away(source: ActorAddress) -> None:
    node = keeping()
    shop, bills = node.connect(*SHOP), node.connect(listening())
    node.lose(bills)
    publish(node, shop, b"one", source)
    node.advance(60_000)
    bills = node.connect(listening())
    node.advance(1)
    assert [b"one"] == [turn.payload for turn in bills.take()]
    bills.run()
    node.advance(60_000)
    assert [] == bills.take()
    assert [] == [key for key in node.replica.message_blocks() if node.replica.read(key) is not None]


def test_rejected_message_is_redelivered_with_backoff_and_then_dead_lettered() -> None:
    node = keeping()
    shop, bills = node.connect(*SHOP), node.connect(listening())
    publish(node, shop, b"one")
    node.advance(1)
    for number in range(MESSAGE_DEFAULTS.policy.attempts):
        (turn,) = bills.take()
        bills.answer([], [(turn.number, "not now", ErrorCode.HANDLER_ERROR)])
        node.advance((1_000 << number) - 1)
        assert [] == bills.take()
        node.advance(1)
    (found,) = node.runtime.dead_letters
    assert (b"one", CallKind.MESSAGE) == (found.call.payload, found.call.about.kind)
    node.runtime.dead_letters.retry(found, wall_ms=node.wall_ms)
    node.flush()
    node.advance(1)
    assert [b"one"] == [turn.payload for turn in bills.take()]


def test_message_that_crashes_its_host_costs_other_messages_no_attempt() -> None:
    node = keeping()
    shop, bills = node.connect(*SHOP), node.connect(listening())
    node.lose(bills)
    payloads = [str(number).encode() for number in range(4)]
    for payload in payloads:
        publish(node, shop, payload)
    poison, delivered = payloads[2], []
    for _ in range(MESSAGE_DEFAULTS.policy.attempts + 3):
        bills = node.connect(listening())
        node.advance(300_000)
        # The host dies before it has sent any answer of the batch.
        while (batch := [turn.payload for turn in bills.take()]) and poison not in batch:
            delivered += batch
            bills.run()
            node.advance(1)
        node.lose(bills)
    (found,) = node.runtime.dead_letters
    assert poison == found.call.payload
    assert [b"0", b"1", b"3"] == sorted(delivered)


def test_a_node_whose_disk_has_failed_leaves_messages_to_others() -> None:
    node = keeping()
    shop = node.connect(*SHOP)
    node.lose(node.connect(listening()))
    publish(node, shop, b"1")
    node.replica.persist_failed(0, "no space left")
    bills = node.connect(listening())
    node.advance(1)
    assert [] == bills.take()


def test_each_subscriber_has_its_own_copy_of_a_message() -> None:
    node = keeping()
    shop, _, lists = node.connect(*SHOP), node.connect(listening()), node.connect(listening(LIST))
    publish(node, shop, b"one")
    node.advance(1)
    lists.run()
    node.advance(60_000)
    assert [] == lists.take()
    (block,) = [key for key in node.replica.message_blocks() if node.replica.read(key) is not None]
    assert "bills" in block.key


@pytest.mark.slow
@pytest.mark.parametrize(("size", "steps"), [(1, 2), (200_000, 14)])
def test_messages_acknowledged_close_together_are_removed_together(size: int, steps: int) -> None:
    node = keeping()
    shop, bills = node.connect(*SHOP), node.connect(listening())
    node.lose(bills)
    for number in range(MESSAGES_MAX):
        publish(node, shop, str(number).encode() * size)
    bills = node.connect(listening())
    node.advance(1)
    waiting = {MESSAGES_MAX}
    while turns := bills.take():
        bills.queue.clear()
        bills.answer([(turn.number, TYPE_URL, b"", ()) for turn in turns], [])
        waiting.add(len(node.runtime._messages))
    assert 0 == min(waiting), "all messages are removed, whatever their total size"
    assert len(waiting) <= steps


@pytest.mark.slow
def test_backlog_is_delivered_in_publishing_order() -> None:
    node = keeping()
    shop, bills = node.connect(*SHOP), node.connect(listening(in_order=frozenset({"echo"})))
    node.lose(bills)
    payloads = [str(number).encode() for number in range(3 * MESSAGES_MAX)]
    for payload in payloads:
        publish(node, shop, payload)
    bills = node.connect(listening(in_order=frozenset({"echo"})))
    came = []
    while True:
        node.advance(1)
        turns = bills.take()
        if not turns:
            break
        (turn,) = turns
        came.append(turn.payload)
        bills.queue.clear()
        bills.answer([(turn.number, TYPE_URL, b"", ())], [])
    assert payloads == came


def overtaken() -> tuple[Node, Node, Host]:
    """Returns a publisher, an ordered subscriber that has received only its second message, and
    the subscriber's host.
    """
    publisher, listener = keeping("a"), keeping("b")
    shop, bills = publisher.connect(*SHOP), listener.connect(listening(in_order=frozenset({"echo"})))
    link(publisher, listener)
    for _ in range(12):  # until both are current
        publisher.advance(500)
        listener.advance(500)
        deliver(publisher, listener)
    for payload in (b"first", b"second"):
        publisher.pushes.clear()
        publisher.replica.renew_replica_id(payload.ljust(16))  # within one run, a push waits for its predecessor
        publish(publisher, shop, payload)
        publisher.advance(50)
    deliver(publisher, listener)
    return publisher, listener, bills


@pytest.mark.slow
def test_ordered_message_waits_for_an_earlier_message_however_long_its_repair_takes() -> None:
    publisher, listener, bills = overtaken()
    for _ in range(30):
        listener.advance(1_000)
        publisher.advance(1_000)
        for source, target in ((listener, publisher), (publisher, listener)):
            pushes, source.pushes = source.pushes, []
            for push in pushes:
                if b"first" not in push.payload:
                    target.replica.receive(push.payload, source.name, now_ns=target.now_ns, wall_ms=target.wall_ms)
            target.flush()
    assert [] == bills.take()
    for _ in range(15):
        listener.advance(1_000)
        publisher.advance(1_000)
        deliver(publisher, listener)
    assert [b"first"] == [turn.payload for turn in bills.take()]


def test_ordered_message_skips_an_earlier_message_that_no_reachable_node_has() -> None:
    publisher, listener, bills = overtaken()
    unlink(publisher, listener)
    listener.advance(2_000)
    listener.advance(12_999)
    assert [] == bills.take()
    listener.advance(1_000)
    assert [b"second"] == [turn.payload for turn in bills.take()]


def test_unsubscribed_actor_gets_no_messages() -> None:
    node = keeping()
    shop, bills = node.connect(*SHOP), node.connect(listening())
    node.lose(bills)
    bills = node.connect(definition(BILLS))
    publish(node, shop, b"one")
    node.advance(1)
    assert [] == bills.take()


def test_reply_action_gets_the_result_or_final_failure_of_each_subscriber() -> None:
    node = keeping()
    shop = node.connect(*SHOP)
    bills, lists = node.connect(listening()), node.connect(listening(LIST, actions=frozenset({"echo"})))
    publish(node, shop, b"one", answers="echo")
    node.advance(1)
    (turn,) = bills.take()
    bills.answer([(turn.number, TYPE_URL, b"fine", ())], [])
    node.advance(1)
    (told,) = shop.take()
    assert (STOCK, "echo", b"fine") == (told.actor, told.action, told.payload)
    shop.run()
    for number in range(MESSAGE_DEFAULTS.policy.attempts):
        (turn,) = lists.take()
        lists.answer([], [(turn.number, "no paper", ErrorCode.HANDLER_ERROR)])
        node.advance(1_000 << number)
    _, extra = node.turns[shop.id][-1].extras[-1]
    assert LIST == extra.caller
    assert "no paper" in extra.metadata[FAILURE_METADATA]


@pytest.mark.stand_in
@pytest.mark.parametrize("source", [STOCK, ECHO, TILL])
@pytest.mark.parametrize(("limit", "value"), [("COUNT_MAX", 3), ("SIZE_BYTES_MAX", 3_500)])
def test_full_backlog_refuses_the_message_for_all_subscribers(monkeypatch, source, limit, value):
    monkeypatch.setattr(limits, limit, value)
    node = keeping()
    shop, _, lists = node.connect(*SHOP), node.connect(listening()), node.connect(listening(LIST))
    for number in range(3):
        node.reply(publish(node, shop, bytes([number]) * 1_000, source))
        node.advance(1)
        lists.answer([(turn.number, TYPE_URL, b"", ()) for turn in lists.take()], [])
    failure = node.failure(publish(node, shop, b"x" * 1_000, source))
    node.advance(100)
    assert (ErrorCode.LIMIT_REACHED, Outcome.NOT_APPLIED) == (failure.code, failure.outcome)
    assert ([], 3) == (lists.take(), len(node.runtime._messages))
    assert (3 if source == STOCK else None) == node.value(STOCK_KEY)


def test_deleted_actor_is_unsubscribed() -> None:
    node = keeping()
    shop, bills = node.connect(*SHOP), node.connect(listening())
    node.lose(bills)
    publish(node, shop, b"one")
    assert node.runtime.at(node.now_ns, node.wall_ms).forget(BILLS)
    node.flush()
    publish(node, shop, b"two")
    assert [] == node.runtime.reports.backlogs()


def test_operators_can_list_and_drop_waiting_messages() -> None:
    node = keeping()
    shop, bills = node.connect(*SHOP), node.connect(listening())
    node.lose(bills)
    publish(node, shop, b"one")
    scheduler = node.runtime._scheduler
    index = node.runtime._messages.index
    ((_, key),) = index.oldest(index.counts(), ())
    rows, _ = scheduler.list.rows(10, scheduler.list.selected_report(EVERYTHING, 10))
    assert [("message", "bills", b"one")] == [(row.kind, row.actor, row.payload) for row in rows]
    scheduler.schedules.clear(key, wall_ms=node.wall_ms)
    node.flush()
    assert [] == node.runtime.reports.backlogs()


def test_message_may_have_more_subscribers_than_fit_into_one_event() -> None:
    node = keeping()
    shop = node.connect(*SHOP)
    node.connect(*(listening(ActorAddress(SYSTEM, f"bills-{number}")) for number in range(KEYS_PER_EVENT_MAX)))
    publish(node, shop, b"one")
    assert KEYS_PER_EVENT_MAX == len(list(node.replica.message_blocks()))
