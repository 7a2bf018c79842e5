"""Opaque actors: each runs on one node, and conflicts are resolved if it ran on two."""

from dataclasses import replace
from typing import Any

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import InvalidOperation
from crdtmesh.replication.levels import LOCAL
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import ActorDefinition
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.events import StateConflict
from crdtmesh.runtime.messages import CallExtra, StateUpdate, TurnEffects
from crdtmesh.runtime.state.opaque_state import OpaqueState
from tests.unit.crdtmesh.runtime.mesh import ECHO, SYSTEM, TYPE_URL, Host, Node, definition, deliver, link, unlink
from tests.unit.crdtmesh.runtime.opaque_actors_helpers import alone

TILL = ActorAddress(SYSTEM, "till")
TILL_KEY = EntryKey(SYSTEM, "till", "LWWRegister")
DEFINITION = definition(TILL, is_stateful=True, state_type="shop.Till")
# At level `local`, both sides of a partition can run the actor and write.
CARELESS = definition(TILL, is_stateful=True, write_level=LOCAL)


def state(number: int) -> OpaqueState:
    return OpaqueState("type.example/shop.Till", bytes([number]), {"aisle": "3"})


def answer(host: Host, did: Any = ()) -> None:
    """Answers the only pending turn."""
    (turn,) = host.take()
    host.answer([(turn.number, TYPE_URL, b"done", did)], [])


def voters(a: Node, b: Node) -> None:
    """Makes both nodes linked, converged voters."""
    a.enlist("a", "b")
    a.meet(b)
    link(a, b)


def pair(actor: ActorDefinition = DEFINITION) -> tuple[Node, Node, Host, Host]:
    """Two linked nodes that both offer the till: (its owner, the other, their hosts)."""
    a, b = Node("a"), Node("b")
    hosts = {node.name: node.connect(actor) for node in (a, b)}
    voters(a, b)
    a.call(TILL, "echo")
    owner, other = (a, b) if a.runtime.reports.active else (b, a)
    deliver(a, b)
    answer(hosts[owner.name])
    deliver(a, b)
    return owner, other, hosts[owner.name], hosts[other.name]


def test_state_of_the_last_turn_survives_its_activation() -> None:
    node = alone()
    host = node.connect(DEFINITION)
    node.call(TILL, "echo")
    answer(host, TurnEffects(state=state(1)))
    node.advance(20_000)
    node.call(TILL, "echo")
    host.take()
    assert [TILL] == host.released
    assert [OpaqueState(), state(1)] == [update.opaque for update in host.updates]
    assert StateUpdate(TILL, "", True, None, opaque=state(1)) == host.updates[-1]


def test_copy_that_the_host_keeps_is_not_sent_again() -> None:
    node = alone()
    host = node.connect(DEFINITION)
    for number in range(3):
        node.call(TILL, "echo")
        answer(host, TurnEffects(state=state(number)))
    assert 1 == len(host.updates)


def test_initial_state_holds_until_the_first_write() -> None:
    node = alone()
    host = node.connect(definition(TILL, is_stateful=True, initial=state(9)))
    call = node.call(TILL, "get")
    assert (state(9).type_url, state(9).data) == (node.reply(call).type_url, node.reply(call).payload)
    node.call(TILL, "echo")
    answer(host, TurnEffects(state=OpaqueState()))
    assert (state(9).data, {}) == (node.value(TILL_KEY)[1], node.value(TILL_KEY)[2])


def test_reply_waits_for_the_disk() -> None:
    node = alone()
    host = node.connect(DEFINITION)
    node.is_disk_held = True
    call = node.call(TILL, "echo")
    answer(host, TurnEffects(state=state(1)))
    assert node.outcome(call) is None
    node.sync()
    assert b"done" == node.reply(call).payload


def test_result_with_crdt_operations_is_refused_and_leaves_the_state_unchanged() -> None:
    node = alone()
    host = node.connect(DEFINITION)
    call = node.call(TILL, "echo")
    answer(host, (Operation("set", (1,)),))
    assert (ErrorCode.INVALID_OPERATION, Outcome.NOT_APPLIED) == node.failure(call)[1:3]
    assert node.value(TILL_KEY) is None


def test_calls_of_all_nodes_run_at_one_of_them() -> None:
    owner, other, host, idle = pair()
    for number, node in enumerate((other, owner, other)):
        call = node.call(TILL, "echo")
        deliver(owner, other)
        answer(host, TurnEffects(state=state(number)))
        deliver(owner, other)
        assert b"done" == node.reply(call).payload
    assert [] == idle.take()
    assert owner.value(TILL_KEY) == other.value(TILL_KEY) == ["type.example/shop.Till", b"\x02", {"aisle": "3"}]


def test_actors_are_spread_over_the_nodes_that_offer_them() -> None:
    a, b = Node("a"), Node("b")
    actors = [ActorAddress(SYSTEM, f"till-{number}") for number in range(40)]
    host, _ = (node.connect(*(definition(actor, is_stateful=True) for actor in actors)) for node in (a, b))
    voters(a, b)
    for actor in actors:
        a.call(actor, "echo")
    deliver(a, b)
    assert 10 <= len(host.take()) <= 30


def test_another_node_takes_over_when_the_owner_is_gone() -> None:
    owner, other, host, second = pair(CARELESS)
    owner.call(TILL, "echo")
    answer(host, TurnEffects(state=state(1)))
    deliver(owner, other)
    unlink(owner, other)
    other.runtime.remote_offers_changed({})
    call = other.call(TILL, "echo")
    answer(second, TurnEffects(state=state(2)))
    assert other.reply(call)
    assert [state(1)] == [update.opaque for update in second.updates]


def test_takeover_needs_a_majority() -> None:
    owner, other, _host, second = pair()
    unlink(owner, other)
    other.runtime.remote_offers_changed({})
    call = other.call(TILL, "echo", timeout_ms=30_000)
    other.advance(5_000)
    failure = other.failure(call)
    assert (ErrorCode.TIMEOUT, Outcome.NOT_APPLIED) == failure[1:3]
    assert failure.message.startswith("no majority of the voters has answered (missing: ")
    assert [] == second.take()


def test_replies_of_the_writer_and_of_later_readers_wait_for_a_majority() -> None:
    owner, other, host, _ = pair()
    calls = [owner.call(TILL, "echo"), owner.call(TILL, "get")]
    answer(host, TurnEffects(state=state(1)))
    assert [None, None] == [owner.outcome(call) for call in calls]
    deliver(owner, other)
    assert [b"done", b"\x01"] == [owner.reply(call).payload for call in calls]


def test_unconfirmed_write_has_an_unknown_outcome_and_stays_stored() -> None:
    owner, other, host, _ = pair()
    unlink(owner, other)
    call = owner.call(TILL, "echo", timeout_ms=1_000)
    answer(host, TurnEffects(state=state(1)))
    owner.advance(1_000)
    assert (ErrorCode.TIMEOUT, Outcome.UNKNOWN) == owner.failure(call)[1:3]
    assert b"\x01" == owner.value(TILL_KEY)[1]


def test_call_waits_while_the_owner_is_unreachable_and_finally_fails() -> None:
    owner, other, host, second = pair()
    unlink(owner, other)
    hurried, gives_up = other.call(TILL, "echo", timeout_ms=5_000), other.call(TILL, "echo", timeout_ms=60_000)
    other.advance(200)
    assert [] == second.take()
    assert other.outcome(hurried) is None
    other.advance(4_800)
    assert (ErrorCode.TIMEOUT, Outcome.NOT_APPLIED) == other.failure(hurried)[1:3]
    other.advance(25_000)
    assert (ErrorCode.NO_HOST, Outcome.NOT_APPLIED) == other.failure(gives_up)[1:3]
    assert f"runs on node {owner.name}, which is unreachable" in other.failure(gives_up).message
    again = other.call(TILL, "echo")
    link(owner, other)
    other.advance(200)
    deliver(owner, other)
    answer(host)
    deliver(owner, other)
    assert other.reply(again)


def test_call_waits_until_a_dead_owner_is_declared_dead() -> None:
    owner, other, _, second = pair(replace(DEFINITION, write_level=LOCAL))
    unlink(owner, other)
    call = other.call(TILL, "echo", timeout_ms=30_000)
    for _ in range(60):
        other.advance(100)
    assert other.outcome(call) is None
    other.runtime.remote_offers_changed({})
    other.advance(1_000)
    answer(second)
    assert other.reply(call)


def test_activation_moves_when_a_better_owner_appears() -> None:
    owner, other, host, second = pair(CARELESS)
    unlink(owner, other)
    late = other.runtime.reports.offers()
    # The node that is not the owner believes that it is alone for a while, and runs the actor.
    other.runtime.remote_offers_changed({})
    other.call(TILL, "echo")
    answer(second, TurnEffects(state=state(1)))
    other.runtime.remote_offers_changed({owner.name: late})
    other.advance(1)
    assert [TILL] == (second.take(), second.released)[1]
    link(owner, other)
    call = other.call(TILL, "echo")
    deliver(owner, other)
    answer(host)
    deliver(owner, other)
    assert other.reply(call)


def test_losing_sibling_is_saved_and_counted_by_the_next_write() -> None:
    owner, other, host, second = pair(CARELESS)
    unlink(owner, other)
    other.runtime.remote_offers_changed({})
    owner.call(TILL, "echo")
    answer(host, TurnEffects(state=state(1)))
    other.advance(5)
    other.call(TILL, "echo")
    answer(second, TurnEffects(state=state(2)))
    link(owner, other)
    other.advance(1)
    assert owner.value(TILL_KEY) == other.value(TILL_KEY)
    owner.call(TILL, "echo")
    assert state(2) == (host.take(), host.updates[-1].opaque)[1]
    turn = host.queue[-1]
    assert not isinstance(turn, StateUpdate)
    host.answer([(turn.number, TYPE_URL, b"", TurnEffects(state=state(3)))], [])
    deliver(owner, other)
    assert [StateConflict(TILL, 1)] == [event for event in owner.events if isinstance(event, StateConflict)]
    aside = other.value(TILL_KEY._replace(type_name="LWWMap"))
    assert [b"\x01"] == [value[1] for value in aside.values()]
    assert b"\x03" == other.value(TILL_KEY)[1]


def test_actor_that_prefers_availability_is_served_by_another_node() -> None:
    a, b = Node("a"), Node("b")
    hosts = [node.connect(definition(TILL, is_stateful=True, is_available=True)) for node in (a, b)]
    link(a, b)
    for node in (a, b):
        node.runtime.at(node.now_ns, node.wall_ms).peer_down({"a": "b", "b": "a"}[node.name])
        node.call(TILL, "echo")
    assert [1, 1] == [len(host.take()) for host in hosts]


def conflict(*actions: str) -> tuple[Node, Host]:
    """Returns a node whose till was written on both sides of a partition. The later value 2 won, and 1 lost."""
    a, b = Node("a"), Node("b")
    actor = definition(TILL, is_stateful=True, actions=frozenset({"echo", *actions}), write_level=LOCAL)
    for number, node in enumerate((a, b), 1):
        node.advance(number)
        host = node.connect(actor)
        node.call(TILL, "echo")
        answer(host, TurnEffects(state=state(number)))
        node.lose(host)
    link(a, b)
    unlink(a, b)
    a.runtime.remote_offers_changed({})
    return a, a.connect(actor)


def test_resolve_gets_the_losing_siblings_before_the_next_turn() -> None:
    node, host = conflict("resolve")
    call = node.call(TILL, "echo")
    first, second = host.take()
    assert [("resolve", b"\x01"), ("echo", b"")] == [(turn.action, turn.payload) for turn in (first, second)]
    assert [state(2)] == [update.opaque for update in host.updates]
    merged = TurnEffects(state=state(3))
    host.answer([(first.number, "", b"", merged), (second.number, TYPE_URL, b"", ())], [])
    assert node.reply(call)
    assert b"\x03" == node.value(TILL_KEY)[1]
    node.call(TILL, "echo")
    assert ["echo"] == [turn.action for turn in host.take()]


def test_actor_whose_resolve_fails_continues_with_the_later_value() -> None:
    node, host = conflict("resolve")
    call = node.call(TILL, "echo")
    first, second = host.take()
    host.answer([(second.number, TYPE_URL, b"", TurnEffects(state=state(4)))], [(first.number, "no", 4)])
    assert node.reply(call)
    assert b"\x04" == node.value(TILL_KEY)[1]


def test_init_runs_before_the_first_call_of_each_activation() -> None:
    node = alone()
    host = node.connect(definition(TILL, is_stateful=True, actions=frozenset({"echo", "setup", "init"})))
    for expected in (["init", "echo"], ["echo"]):
        node.call(TILL, "echo")
        turns = host.take()
        assert expected == [turn.action for turn in turns]
        host.answer([(turn.number, TYPE_URL, b"", TurnEffects(state=state(1))) for turn in turns], [])
    node.advance(20_000)
    node.call(TILL, "echo")
    assert ["init", "echo"] == [turn.action for turn in host.take()]


def test_failing_init_is_ignored() -> None:
    node = alone()
    host = node.connect(definition(TILL, is_stateful=True, actions=frozenset({"echo", "init"})))
    call = node.call(TILL, "echo")
    init, echo = host.take()
    host.answer([(echo.number, TYPE_URL, b"", ())], [(init.number, "no", 4)])
    assert node.reply(call)


def test_eager_actor_is_set_up_at_its_registration_by_its_owner_alone() -> None:
    actors = [
        definition(ActorAddress(SYSTEM, f"till-{n}"), is_stateful=True, is_eager=True, actions=frozenset({"init"}))
        for n in range(20)
    ]
    a, b = Node("a"), Node("b")
    voters(a, b)
    first = a.connect(*actors)
    deliver(a, b)
    assert 20 == len(first.take())
    b.runtime.remote_offers_changed({"a": a.runtime.reports.offers()})
    second = b.connect(*actors)
    deliver(a, b)
    assert 2 <= len(second.take()) <= 18


def test_undecodable_result_is_refused_with_its_own_error_message() -> None:
    node = alone()
    host = node.connect(DEFINITION, definition(ECHO))
    for actor in (TILL, ECHO):
        call = node.call(actor, "echo")
        answer(host, InvalidOperation("at most 3 effects"))
        assert (ErrorCode.INVALID_OPERATION, Outcome.NOT_APPLIED, "at most 3 effects") == node.failure(call)[1:4]


def write_unseen(node: Node, number: int) -> None:
    """Writes the till's state as another activation would, and drops the push."""
    node.replica.update(TILL_KEY, [Operation("set", (list(state(number)),))], ticket=None, wall_ms=node.wall_ms)
    node.flush()
    node.pushes.clear()


def test_paused_activation_continues_from_the_writes_of_other_nodes() -> None:
    owner, other, host, _ = pair()
    write_unseen(other, 2)
    owner.advance(3_000)
    call = owner.call(TILL, "echo")
    assert [] == host.take()
    deliver(owner, other)
    answer(host)
    assert state(2) == host.updates[-1].opaque
    deliver(owner, other)
    assert owner.reply(call)


def test_turn_that_ran_while_another_node_took_over_the_actor_has_no_effect() -> None:
    owner, other, host, _ = pair()
    calls = [owner.call(TILL, "echo"), owner.call(TILL, "echo")]
    turns = host.take()
    write_unseen(other, 2)
    owner.advance(3_000)
    host.answer([(turn.number, TYPE_URL, b"", TurnEffects(state=state(3))) for turn in turns], [])
    assert [None, None] == [owner.outcome(call) for call in calls]
    deliver(owner, other)
    assert [(ErrorCode.PEER_LOST, Outcome.NOT_APPLIED), (ErrorCode.UNDONE, Outcome.NOT_APPLIED)] == [
        owner.failure(call)[1:3] for call in calls
    ]
    assert b"\x02" == owner.value(TILL_KEY)[1] == other.value(TILL_KEY)[1]
    owner.call(TILL, "echo")
    assert state(2) == (host.take(), host.updates[-1].opaque)[1]


def test_delayed_call_that_ran_while_another_node_took_over_the_actor_is_retried() -> None:
    owner, other, host, _ = pair()
    owner.call(TILL, "echo", extra=CallExtra({}, None, scheduled_ms=owner.wall_ms + 100))
    owner.advance(100)
    (turn,) = host.take()
    write_unseen(other, 2)
    owner.advance(3_000)
    host.answer([(turn.number, TYPE_URL, b"", TurnEffects(state=state(3)))], [])
    deliver(owner, other)
    owner.advance(5_000)
    deliver(owner, other)
    owner.advance(1)
    deliver(owner, other)
    assert ["echo"] == [turn.action for turn in host.take()]


def test_long_turn_takes_effect_if_a_majority_knows_no_newer_state() -> None:
    owner, other, host, _ = pair()
    call = owner.call(TILL, "echo")
    owner.advance(30_000)
    answer(host, TurnEffects(state=state(3)))
    deliver(owner, other)
    assert owner.reply(call)
    assert b"\x03" == other.value(TILL_KEY)[1]


def test_busy_actor_needs_no_confirmation_before_its_turns() -> None:
    owner, other, host, _ = pair()
    for number in range(5):
        owner.advance(1_500)
        owner.call(TILL, "echo")
        answer(host, TurnEffects(state=state(number)))
        deliver(owner, other)


def test_calls_at_a_partitioned_node_are_not_applied() -> None:
    owner, other, host, _ = pair()
    call = owner.call(TILL, "echo")
    unlink(owner, other)
    owner.advance(3_000)
    answer(host, TurnEffects(state=state(3)))
    late = owner.call(TILL, "echo", timeout_ms=20_000)
    owner.advance(5_000)
    owner.advance(5_000)
    assert (ErrorCode.TIMEOUT, Outcome.NOT_APPLIED) == owner.failure(call)[1:3]
    assert (ErrorCode.UNDONE, Outcome.NOT_APPLIED) == owner.failure(late)[1:3]
    assert owner.value(TILL_KEY) is None
