"""Dead letters: each is recorded with its reason, and can be retried."""

import pytest

from crdtmesh.common.call_metadata import CALL_ID_METADATA, EXPIRES_METADATA, FAILURE_METADATA
from crdtmesh.common.retry_policy import RetryPolicy
from crdtmesh.crdts.core.values import VALUE_SIZE_BYTES_MAX
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.durable.calls.scheduled_calls import ScheduledCalls
from crdtmesh.runtime.durable.delivery import dead_letters
from crdtmesh.runtime.durable.delivery.dead_letters import RETENTION_MS
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.kernel import failing_actions
from crdtmesh.runtime.kernel.failing_actions import FailingActions
from crdtmesh.runtime.messages import CallExtra, turn_failure
from crdtmesh.runtime.state.durable_calls import CallDetails, CallKind, stored_call
from tests.unit.crdtmesh.runtime.durable.messages.durable_messages_helpers import SHOP, keeping, listening, publish
from tests.unit.crdtmesh.runtime.effects.workflow_runner_helpers import answer, effect, one, workflow
from tests.unit.crdtmesh.runtime.mesh import ECHO, STOCK, SYSTEM, TYPE_URL, Host, Node, definition, deliver, link, run


def failing(node: Node, host: Host, payload: bytes = b"asked") -> None:
    """A turn stores an outbox call with its state, and the handler of that call raises."""
    node.call(STOCK, "increment")
    asked = effect(ECHO, payload, action="fail", scheduled_ms=node.wall_ms)
    answer(host, one(host), after=workflow(effects=(asked,), route=None))
    node.advance(1)
    host.run_all()


def waiting(node: Node) -> list[EntryKey]:
    return [key for key in node.replica.outbox_calls() if node.replica.read(key) is not None]


def test_failed_call_becomes_a_dead_letter_with_its_reason() -> None:
    node = Node()
    failing(node, node.connect())
    (found,) = node.runtime.dead_letters
    assert ("handler_error: it broke", ECHO, b"asked") == (found.reason, found.call.actor, found.call.payload)
    assert [] == waiting(node)
    assert [] == [view.key for view in node.replica.entries(SYSTEM)], "readers do not see the dead letter's entry"


def test_failed_call_of_a_client_becomes_a_dead_letter_too() -> None:
    node = Node()
    host = node.connect()
    node.call(ECHO, "fail", b"later", extra=CallExtra({}, None, scheduled_ms=node.wall_ms + 100))
    node.advance(100)
    host.run_all()
    (found,) = node.runtime.dead_letters
    assert b"later" == found.call.payload


def test_failed_call_whose_metadata_fills_a_value_becomes_a_dead_letter_under_its_id() -> None:
    node = Node()
    host = node.connect()
    metadata = {"document": "x" * (VALUE_SIZE_BYTES_MAX - 180), CALL_ID_METADATA: "c1"}
    node.reply(node.call(ECHO, "fail", extra=CallExtra(metadata, None, scheduled_ms=node.wall_ms + 100)))
    node.advance(100)
    node.runtime.host_answered(host.id, (), [turn_failure(one(host).number, "it broke " * 50)])
    node.advance(1)
    (found,) = node.runtime.dead_letters
    assert (True, "c1") == (found.lacks_argument, found.call.call_id)


def test_dead_letter_that_an_older_release_stored_without_its_argument_is_recognised() -> None:
    node = Node()
    failing(node, node.connect(), b"")
    (found,) = node.runtime.dead_letters
    older = found._replace(reason=f"{found.reason} (too long to be kept with its arguments)")
    assert (False, True) == (found.lacks_argument, older.lacks_argument)


def test_retry_policy_applies_if_the_remote_host_leaves_before_its_failure_arrives() -> None:
    a, b = Node("a"), Node("b")
    policies = (("fail", RetryPolicy(3, 1_000, 1_000)),)
    host = b.connect(definition(ECHO, retries=policies))
    a.enlist(*"abcde")  # without a majority, `a` dispatches its own calls, although the host is at `b`
    link(a, b)
    a.call(ECHO, "fail", extra=CallExtra({}, None, scheduled_ms=a.wall_ms + 100))
    run(12_000, a, b)
    assert 1 == len(host.take())
    host.run()
    a.runtime.remote_offers_changed({"b": []})
    deliver(a, b)
    assert [] == list(a.runtime.dead_letters)


def test_retried_dead_letter_runs_again() -> None:
    node = Node()
    host = node.connect()
    failing(node, host)
    (found,) = node.runtime.dead_letters
    node.runtime.dead_letters.retry(found, wall_ms=node.wall_ms)
    node.advance(1)
    assert [] == list(node.runtime.dead_letters)
    turn = one(host)
    assert ("fail", b"asked") == (turn.action, turn.payload)
    answer(host, turn)
    assert [] == waiting(node)


def test_dead_letters_survive_a_restart_and_expire_after_a_week() -> None:
    node = Node()
    failing(node, node.connect())
    assert 1 == len(list(dead_letters.DeadLetters(node.replica, FailingActions())))
    node.advance(RETENTION_MS)
    assert [] == list(node.runtime.dead_letters)
    assert [] == list(dead_letters.DeadLetters(node.replica, FailingActions()))


@pytest.mark.stand_in
def test_only_expiring_work_of_the_action_with_most_dead_letters_is_dropped_at_the_limit(monkeypatch) -> None:
    monkeypatch.setattr(dead_letters, "COUNT_MAX", 4)
    node = Node()
    host = node.connect()
    failing(node, host, b"payment")
    for action, payload in [("echo", b"command"), ("fail", b"1"), ("fail", b"2"), ("fail", b"3"), ("fail", b"4")]:
        extra = CallExtra({EXPIRES_METADATA: "1000"}, None, scheduled_ms=node.wall_ms + 100)
        node.reply(node.call(ECHO, action, payload, extra=extra))
        node.advance(60_000)
        host.answer([], [(turn.number, "it broke", ErrorCode.HANDLER_ERROR) for turn in host.take()])
    assert [b"4", b"3", b"command", b"payment"] == [found.call.payload for found in node.runtime.dead_letters]


@pytest.mark.stand_in
def test_action_with_too_many_dead_letters_keeps_them_and_refuses_new_work(monkeypatch) -> None:
    monkeypatch.setattr(dead_letters, "COUNT_MAX", 2)
    monkeypatch.setattr(failing_actions, "DEAD_LETTERS_MAX", 3)
    node = Node()
    host = node.connect()
    for payload in (b"one", b"two", b"three"):
        failing(node, host, payload)
    extra = CallExtra({}, None, scheduled_ms=node.wall_ms + 100)

    assert ErrorCode.LIMIT_REACHED == node.failure(node.call(ECHO, "fail", extra=extra)).code
    failing(node, host, b"four")
    assert [b"three", b"two", b"one"] == [found.call.payload for found in node.runtime.dead_letters]
    node.reply(node.call(ECHO, "echo", extra=extra))
    node.runtime.dead_letters.drop(node.runtime.dead_letters.keys()[0], wall_ms=node.wall_ms)
    node.reply(node.call(ECHO, "fail", extra=extra))


def test_dead_letter_keeps_the_details_of_its_call() -> None:
    node = Node()
    about = CallDetails(CallKind.JOB, "operator anna", {"ttl_ms": 5})
    calls = ScheduledCalls(node.replica, "run")
    key, _ = calls.add(1, stored_call(ECHO, "echo", "", b"", {}, None, about), wall_ms=1, now_ms=1)
    found = calls.find(key)
    assert found is not None
    assert about == found.about


def test_result_that_is_too_large_for_the_reply_action_is_reported_as_a_failure():
    node = keeping()
    shop, bills = node.connect(*SHOP), node.connect(listening())
    publish(node, shop, b"one", answers="echo")
    node.advance(1)
    bills.answer([(one(bills).number, TYPE_URL, bytes(VALUE_SIZE_BYTES_MAX), ())], [])
    node.advance(1)
    _, extra = node.turns[shop.id][-1].extras[-1]
    assert "too large" in extra.metadata[FAILURE_METADATA]
    node.advance(60_000)
    assert [] == bills.take()


@pytest.mark.stand_in
def test_subscriber_with_too_many_dead_letters_refuses_new_messages(monkeypatch):
    monkeypatch.setattr(failing_actions, "DEAD_LETTERS_MAX", 1)
    node = keeping()
    shop, bills = node.connect(*SHOP), node.connect(listening())
    node.reply(publish(node, shop, b"one"))
    for _ in range(9):
        node.advance(130_000)
        bills.answer([], [(turn.number, "it broke", ErrorCode.HANDLER_ERROR) for turn in bills.take()])
    (letter,) = node.runtime.dead_letters

    assert ErrorCode.LIMIT_REACHED == node.failure(publish(node, shop, b"two")).code
    node.runtime.dead_letters.drop(letter.key, wall_ms=node.wall_ms)
    node.reply(publish(node, shop, b"three"))
