"""The follow-up work that a turn requests: effects, broadcasts, pipes and forwards."""

from typing import Any

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import ActorDefinition, Channel, Kind
from crdtmesh.runtime.effects.route_runner import HOPS_MAX
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.events import OneWayCallFailed
from crdtmesh.runtime.messages import CallExtra, TurnEffects
from crdtmesh.runtime.state.opaque_state import OpaqueState
from crdtmesh.runtime.workflow import Broadcast, RouteKind
from tests.unit.crdtmesh.runtime.effects.workflow_runner_helpers import (
    ACTORS,
    LAST,
    NEXT,
    answer,
    effect,
    one,
    route,
    workflow,
)
from tests.unit.crdtmesh.runtime.mesh import (
    ECHO,
    STOCK,
    STOCK_KEY,
    SYSTEM,
    TYPE_URL,
    Node,
    definition,
    deliver,
    link,
)


def test_pipe_gives_the_next_actor_the_answer_and_the_caller_its_reply() -> None:
    node = Node()
    host = node.connect(*ACTORS)
    call = node.call(ECHO, "echo", b"asked")
    answer(host, one(host), b"first", route(RouteKind.PIPE, NEXT))
    turn = one(host)
    assert (NEXT, b"first") == (turn.actor, turn.payload)
    assert node.outcome(call) is None
    answer(host, turn, b"second")
    assert b"second" == node.reply(call).payload


def test_forward_gives_the_next_actor_the_original_payload() -> None:
    node = Node()
    host = node.connect(*ACTORS)
    call = node.call(ECHO, "echo", b"asked")
    answer(host, one(host), b"first", route(RouteKind.FORWARD, NEXT))
    turn = one(host)
    assert (NEXT, b"asked") == (turn.actor, turn.payload)
    answer(host, turn, b"second", route(RouteKind.PIPE, LAST))
    answer(host, one(host), b"third")
    assert b"third" == node.reply(call).payload


def test_route_leads_to_another_node_and_back() -> None:
    a, b = Node("a"), Node("b")
    first, second = a.connect(definition(ECHO)), b.connect(definition(NEXT))
    link(a, b)
    call = a.call(ECHO, "echo", extra=CallExtra({"trace": "1"}, None))
    answer(first, one(first), b"first", route(RouteKind.PIPE, NEXT))
    deliver(a, b)
    ((columns,),) = b.turns.values()
    assert [CallExtra({"trace": "1"}, ECHO, hops=1)] == [extra for _, extra in columns.extras]
    answer(second, one(second), b"there")
    deliver(a, b)
    assert b"there" == a.reply(call).payload


def test_cancelled_call_is_cancelled_where_it_was_routed_to() -> None:
    a, b = Node("a"), Node("b")
    first, second = a.connect(definition(ECHO)), b.connect(definition(NEXT))
    link(a, b)
    call = a.call(ECHO, "echo")
    answer(first, one(first), b"first", route(RouteKind.PIPE, NEXT))
    deliver(a, b)
    turn = one(second)
    a.cancel(call)
    deliver(a, b)
    second.take()
    assert [turn.number] == second.cancelled
    answer(second, turn, b"too late")
    deliver(a, b)
    assert a.outcome(call) is None
    a.runtime.shutdown.drain()
    assert a.runtime.shutdown.is_drained


def test_failure_of_a_route_is_unknown_since_the_first_actor_ran() -> None:
    node = Node()
    host = node.connect(*ACTORS)
    call = node.call(ECHO, "echo")
    answer(host, one(host), b"", route(RouteKind.PIPE, ActorAddress(SYSTEM, "nobody")))
    assert (ErrorCode.UNKNOWN_ACTOR, Outcome.UNKNOWN) == node.failure(call)[1:3]
    assert node.failure(call).message.startswith("actor shop/echo ran")


def test_cycle_of_forwards_ends_at_the_hop_limit() -> None:
    node = Node()
    host = node.connect(*ACTORS)
    call = node.call(ECHO, "echo")
    for hop in range(HOPS_MAX + 1):
        answer(host, one(host), b"", route(RouteKind.FORWARD, NEXT if hop % 2 else ECHO))
    assert [] == host.take()
    failure = node.failure(call)
    assert (ErrorCode.INVALID_REQUEST, Outcome.UNKNOWN) == failure[1:3]
    assert 1 == failure.message.count("ran, and the call that it routed to failed")
    assert f"at most {HOPS_MAX} pipes and forwards in a row expected" in failure.message


def test_effects_run_as_one_way_calls_after_the_turn_is_on_disk() -> None:
    node = Node()
    host = node.connect(*ACTORS)
    node.is_disk_held = True
    call = node.call(STOCK, "increment", extra=CallExtra({"a": "1", "b": "1"}, None))
    after = workflow(effects=(effect(NEXT, b"x", metadata={"b": "2"}), effect(ActorAddress(SYSTEM, "nobody"))))
    answer(host, one(host), b"done", after, (Operation("increment", (1,)),))
    assert [] == host.take()
    node.sync()
    turn = one(host)
    assert (NEXT, b"x") == (turn.actor, turn.payload)
    assert 1 == node.value(STOCK_KEY)
    assert b"done" == node.reply(call).payload


def test_metadata_of_an_effect_overrides_that_of_the_call() -> None:
    node = Node()
    host = node.connect(*ACTORS)
    node.call(ECHO, "echo", extra=CallExtra({"a": "1", "b": "1"}, None))
    answer(host, one(host), b"", workflow(effects=(effect(NEXT, metadata={"b": "2"}),)))
    ((columns,),) = node.turns.values()
    assert [CallExtra({"a": "1", "b": "2"}, ECHO)] == [extra for _, extra in columns.extras]


def test_draining_node_finishes_what_it_began() -> None:
    node = Node()
    host = node.connect(*ACTORS)
    call = node.call(ECHO, "echo")
    node.runtime.shutdown.drain()
    answer(host, one(host), b"first", route(RouteKind.PIPE, NEXT))
    assert not node.runtime.shutdown.is_drained
    answer(host, one(host), b"second")
    assert b"second" == node.reply(call).payload
    assert node.runtime.shutdown.is_drained


def listener(name: str, *channels: Channel, **changes: Any) -> ActorDefinition:
    actions = frozenset({"receive", "heard", "other"})
    return definition(ActorAddress(SYSTEM, name), channels=channels, actions=actions, **changes)


def test_broadcast_reaches_every_subscriber_once_on_any_node() -> None:
    a, b = Node("a"), Node("b")
    first = a.connect(definition(ECHO), listener("x", Channel("news")), listener("y", Channel("news", "heard")))
    second = b.connect(listener("z", Channel("news")), listener("deaf", Channel("olds")))
    link(a, b)
    a.call(ECHO, "echo")
    answer(first, one(first), b"", workflow(broadcast=Broadcast("news", "", TYPE_URL, b"hi")))
    deliver(a, b)
    heard = [(turn.actor.name, turn.action, turn.payload) for turn in [*first.take(), *second.take()]]
    assert [("x", "receive", b"hi"), ("y", "heard", b"hi"), ("z", "receive", b"hi")] == sorted(heard)


def test_action_of_a_message_overrides_that_of_the_subscription() -> None:
    node = Node()
    host = node.connect(definition(ECHO), listener("y", Channel("news", "heard")))
    node.call(ECHO, "echo")
    answer(host, one(host), b"", workflow(broadcast=Broadcast("news", "other", TYPE_URL, b"hi")))
    assert "other" == one(host).action


def test_instance_is_subscribed_from_its_first_activation_even_when_passivated() -> None:
    node = Node()
    template = listener("room", Channel("news"), kind=Kind.UNNAMED)
    host = node.connect(definition(ECHO), template)
    blue = ActorAddress(SYSTEM, "blue", "room")
    node.call(blue, "heard")
    answer(host, one(host))
    node.advance(20_000)
    node.call(ECHO, "echo")
    answer(host, one(host), b"", workflow(broadcast=Broadcast("news", "", TYPE_URL, b"hi")))
    turn = one(host)
    assert (blue, "receive") == (turn.actor, turn.action)


def test_deleted_instance_is_unsubscribed() -> None:
    node = Node()
    host = node.connect(definition(ECHO), listener("room", Channel("news"), kind=Kind.UNNAMED))
    blue, red = (ActorAddress(SYSTEM, name, "room") for name in ("blue", "red"))
    for room in (blue, red):
        node.call(room, "heard")
        answer(host, one(host))
    node.runtime.at(node.now_ns, node.wall_ms).forget(blue)
    node.flush()
    node.call(ECHO, "echo")
    answer(host, one(host), b"", workflow(broadcast=Broadcast("news", "", TYPE_URL, b"hi")))
    turn = one(host)
    assert (red, "receive") == (turn.actor, turn.action)


def test_failed_effect_emits_an_event_and_failed_route_goes_to_the_caller() -> None:
    node = Node()
    host = node.connect(*ACTORS)
    nobody = ActorAddress(SYSTEM, "nobody")
    node.call(ECHO, "echo")
    answer(host, one(host), after=workflow(effects=(effect(nobody), effect(NEXT))))
    answer(host, one(host))
    (told,) = (event for event in node.events if isinstance(event, OneWayCallFailed))
    assert (nobody, "echo", ErrorCode.UNKNOWN_ACTOR) == (told.actor, told.action, told.failure.code)

    call = node.call(ECHO, "echo")
    answer(host, one(host), after=route(RouteKind.FORWARD, nobody))
    assert ErrorCode.UNKNOWN_ACTOR is node.failure(call).code
    assert 1 == sum(isinstance(event, OneWayCallFailed) for event in node.events)


def test_effects_run_once_a_majority_confirms_a_turn_that_timed_out() -> None:
    a, b = Node("a"), Node("b")
    a.enlist("a", "b")
    a.meet(b)
    host = a.connect(definition(NEXT, is_stateful=True, state_type="shop.Till"), definition(ECHO))
    a.exchange(b)
    call = a.call(NEXT, "echo", timeout_ms=1_000)
    a.exchange(b)
    after = workflow(effects=(effect(ECHO),))
    host.answer([(one(host).number, TYPE_URL, b"", TurnEffects((), OpaqueState("u", b"1", {}), after))], [])
    a.advance(1_100)
    assert (ErrorCode.TIMEOUT, Outcome.UNKNOWN) == a.failure(call)[1:3]
    assert [] == host.take()
    a.exchange(b)
    assert ECHO == one(host).actor


def test_reply_waits_until_a_delayed_effect_is_on_disk() -> None:
    node = Node()
    host = node.connect(*ACTORS)
    node.is_disk_held = True
    call = node.call(ECHO, "echo")
    answer(host, one(host), after=workflow(effects=(effect(NEXT, scheduled_ms=node.wall_ms + 10_000),)))
    assert node.outcome(call) is None
    node.is_disk_held = False
    node.sync()
    assert node.reply(call)


def test_messages_reach_the_remaining_subscriber_after_a_newer_host_has_left() -> None:
    node = Node()
    old = node.connect(definition(STOCK, "PNCounter", channels=(Channel("news", "echo"),)), definition(ECHO))
    new = node.connect(definition(STOCK, "PNCounter"))

    def publish() -> int:
        node.call(ECHO, "echo")
        answer(old, one(old), after=workflow(broadcast=Broadcast("news", "", TYPE_URL, b"")))
        return len(old.take())

    assert 0 == publish()
    node.lose(new)
    assert 1 == publish()


def test_effect_outwaits_a_slow_turn_on_another_node() -> None:
    a, b = Node("a"), Node("b")
    host, far = a.connect(definition(ECHO)), b.connect(definition(NEXT))
    link(a, b)
    b.call(NEXT, "echo", timeout_ms=1_000_000)
    a.call(ECHO, "echo")
    answer(host, one(host), after=workflow(effects=(effect(NEXT, b"late"),)))
    deliver(a, b)
    slow = one(far)
    for node in (a, b):
        node.advance(900_000)
    deliver(a, b)
    far.answer([(slow.number, TYPE_URL, b"", ())], [])
    assert b"late" == one(far).payload
    assert not any(isinstance(event, OneWayCallFailed) for event in a.events)


def test_an_effect_waits_for_a_host_that_went_away_before_it_began() -> None:
    node = Node()
    host = node.connect(*ACTORS)
    node.is_disk_held = True
    node.call(STOCK, "increment")
    answer(host, one(host), after=workflow(effects=(effect(ECHO, b"kept"),)), did=(Operation("increment", (1,)),))
    node.lose(host)
    node.is_disk_held = False
    node.sync()
    host = node.connect(*ACTORS)
    node.advance(1_000)
    turn = one(host)
    assert (ECHO, b"kept") == (turn.actor, turn.payload)


def test_full_mailbox_refuses_callers_before_it_refuses_effects() -> None:
    node = Node(mailbox_max=2, one_way_max=4)
    host = node.connect(*ACTORS)
    node.call(NEXT, "echo")
    node.call(ECHO, "echo")
    _, turn = host.take()
    answer(host, turn, after=workflow(effects=(effect(NEXT),) * 5))
    (lost,) = [event for event in node.events if isinstance(event, OneWayCallFailed)]
    assert ErrorCode.MAILBOX_FULL == lost.failure.code
    assert ErrorCode.MAILBOX_FULL == node.failure(node.call(NEXT, "echo")).code
