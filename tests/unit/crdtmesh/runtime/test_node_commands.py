"""Requests between nodes other than calls: stopping an actor, and forwarding a topic's messages."""

from typing import Any

import pytest

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.errors import ErrorCode, Outcome, RegistrationRefused, SubscriptionRefused
from crdtmesh.runtime.events import OffersChanged
from crdtmesh.runtime.messages import STATE_CHANGED, STATE_UNCHANGED, CallerId, TurnEffects
from crdtmesh.runtime.routing.peer_requests import RequestKind
from crdtmesh.runtime.topics.subscribers import SUBSCRIBERS_MAX, Topic
from crdtmesh.runtime.workflow import Broadcast, Workflow
from tests.unit.crdtmesh.runtime.mesh import (
    CALLER,
    ECHO,
    STOCK,
    SYSTEM,
    TYPE_URL,
    Host,
    Node,
    definition,
    deliver,
    link,
    unlink,
)

NEWS = Topic(SYSTEM, "news")


def stop(node: Node, actor: ActorAddress = STOCK) -> int:
    call = 1_000 + node.calls
    node.runtime.at(node.now_ns, node.wall_ms).stop(CALLER, call, actor)
    node.flush()
    return call


def test_stopped_actor_is_passivated_and_its_next_call_finds_the_state_unchanged() -> None:
    node = Node()
    host = node.connect()
    node.call(STOCK, "increment")
    host.run_all()
    assert STATE_CHANGED == node.reply(stop(node)).type_url
    assert 0 == node.runtime.reports.active
    host.take()
    assert [STOCK] == host.released
    call = node.call(STOCK, "increment")
    host.run_all()
    assert b"1" == node.reply(call).payload


def test_stop_of_an_inactive_actor_reports_no_change() -> None:
    node = Node()
    node.connect()
    assert STATE_UNCHANGED == node.reply(stop(node)).type_url


def test_stop_waits_for_earlier_turns_and_later_calls_run_in_a_new_activation() -> None:
    node = Node()
    host = node.connect()
    first = node.call(STOCK, "increment")
    stopped = stop(node)
    second = node.call(STOCK, "increment")
    assert node.outcome(stopped) is None
    host.run()
    assert node.reply(first)
    assert STATE_CHANGED == node.reply(stopped).type_url
    assert node.outcome(second) is None
    host.run_all()
    assert b"1" == node.reply(second).payload
    assert [STOCK] == host.released


def test_stop_of_an_unknown_actor_is_refused() -> None:
    node = Node()
    node.connect()
    failure = node.failure(stop(node, ActorAddress(SYSTEM, "stoc")))
    assert (ErrorCode.UNKNOWN_ACTOR, Outcome.NOT_APPLIED) == (failure.code, failure.outcome)
    assert "'stock'" in failure.message


def test_stop_reaches_the_actor_on_every_node_that_has_it() -> None:
    a, b = Node("a"), Node("b")
    hosts = [node.connect() for node in (a, b)]
    link(a, b)
    for node, host in zip((a, b), hosts, strict=True):
        node.call(STOCK, "increment")
        host.run_all()
    call = stop(a)
    deliver(a, b)
    assert STATE_CHANGED == a.reply(call).type_url
    assert [0, 0] == [a.runtime.reports.active, b.runtime.reports.active]


def test_stop_has_an_unknown_outcome_if_a_node_is_unreachable() -> None:
    a, b = Node("a"), Node("b")
    b.connect()
    a.connect()
    offers = b.runtime.reports.offers()
    a.runtime.remote_offers_changed({"b": offers})
    failure = a.failure(stop(a))
    assert (ErrorCode.PEER_LOST, Outcome.UNKNOWN) == (failure.code, failure.outcome)
    assert "b is unreachable" in failure.message


def test_timers_of_a_stopped_actor_pause_until_it_is_called_again() -> None:
    node = Node()
    host = node.connect(definition(ECHO, timers=(("echo", 100),)))
    node.call(ECHO, "echo")
    host.run_all()
    node.advance(100)
    host.run_all()
    node.reply(stop(node, ECHO))
    node.advance(1_000)
    assert [] == host.take()
    node.call(ECHO, "echo")
    host.run_all()
    node.advance(100)
    assert 1 == len(host.take())


@pytest.mark.parametrize("command", sorted({kind.value[0] for kind in RequestKind}))
def test_client_can_not_give_a_command_by_calling_its_name(command: str) -> None:
    node = Node()
    host = node.connect()
    node.call(STOCK, "increment")
    host.run_all()
    assert ErrorCode.UNKNOWN_ACTION is node.failure(node.call(STOCK, command)).code
    assert 1 == node.runtime.reports.active


# --- topics


def publish(node: Node, host: Host, payload: bytes) -> None:
    """Makes an actor broadcast a message."""
    node.call(ECHO, "echo")
    broadcast = Workflow(broadcast=Broadcast(NEWS.name, "", TYPE_URL, payload), effects=(), route=None)
    did: Any = TurnEffects(workflow=broadcast)
    host.answer([(turn.number, TYPE_URL, b"", did) for turn in host.take()], [])


def test_subscriber_gets_local_messages_of_its_own_topic_only() -> None:
    node = Node()
    host = node.connect(definition(ECHO))
    node.runtime.subscribe(CallerId(7), NEWS)
    node.runtime.subscribe(CallerId(8), Topic(SYSTEM, "weather"))
    publish(node, host, b"1")
    assert [(7, TYPE_URL, b"1", ECHO)] == [(number, *message) for number, message in node.messages]
    node.runtime.unsubscribe(CallerId(7))
    publish(node, host, b"2")
    assert 1 == len(node.messages)


def test_subscribers_on_another_node_share_one_forwarded_message() -> None:
    a, b = Node("a"), Node("b")
    host = a.connect(definition(ECHO))
    b.runtime.subscribe(CallerId(7), NEWS)
    b.runtime.subscribe(CallerId(8), NEWS)
    link(a, b)
    a.runtime.remote_offers_changed({}, {"b": b.runtime.subscribers.topics()})
    publish(a, host, b"1")
    assert 1 == len(a.calls_to_peers)
    deliver(a, b)
    told = [(to, message.payload, message.publisher) for to, message in b.messages]
    assert [(7, b"1", ECHO), (8, b"1", ECHO)] == told
    unlink(a, b)
    publish(a, host, b"2")
    assert [] == a.calls_to_peers


def test_first_and_last_subscriber_of_a_topic_change_the_announcement() -> None:
    node = Node()
    runtime = node.runtime
    changes = []
    for number, listens in ((7, True), (8, True), (7, False), (8, False)):
        if listens:
            runtime.subscribe(CallerId(number), NEWS)
        else:
            runtime.unsubscribe(CallerId(number))
        changes.append((runtime.take_events() == [OffersChanged()], list(runtime.subscribers.topics())))
    assert [(True, [NEWS]), (False, [NEWS]), (False, [NEWS]), (True, [])] == changes


@pytest.mark.parametrize("topic", ["", "new\nline", "x" * 10_000])
def test_invalid_topic_name_is_refused(topic: str) -> None:
    runtime = Node().runtime
    with pytest.raises(RegistrationRefused, match="topic"):
        runtime.subscribe(CallerId(7), Topic(SYSTEM, topic))
    assert [] == list(runtime.subscribers.topics())


def test_subscriber_above_the_limit_is_refused() -> None:
    runtime = Node().runtime
    for number in range(SUBSCRIBERS_MAX):
        runtime.subscribe(CallerId(number), NEWS)
    with pytest.raises(SubscriptionRefused, match="use another node"):
        runtime.subscribe(CallerId(SUBSCRIBERS_MAX), NEWS)
