"""Instances of UNNAMED templates: how they are named, remembered and told apart."""

import pytest

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import Kind
from crdtmesh.runtime.errors import ErrorCode, Outcome, SpawnRefused
from crdtmesh.runtime.messages import CallExtra, TurnEffects
from crdtmesh.runtime.registry.instances import POOL_SIZE
from crdtmesh.runtime.state.opaque_state import OpaqueState
from tests.unit.crdtmesh.runtime.mesh import ECHO, SYSTEM, TYPE_URL, Host, Node, definition, deliver, link

CUSTOMER = ActorAddress(SYSTEM, "customer")
EVE = ActorAddress(SYSTEM, "eve", "customer")
BARE = ActorAddress(SYSTEM, "eve")
TEMPLATE = definition(CUSTOMER, is_stateful=True, kind=Kind.UNNAMED)
KEY = EntryKey(SYSTEM, "customer\x1feve", "LWWRegister")


def alone() -> Node:
    """Returns a node that is the only voter."""
    node = Node()
    node.enlist("a")
    return node


def answer(host: Host, data: bytes) -> ActorAddress:
    """Answers the only pending turn with a new state, and returns its actor."""
    (turn,) = host.take()
    host.answer([(turn.number, TYPE_URL, b"", TurnEffects(state=OpaqueState("t", data)))], [])
    return turn.actor


def spawn(node: Node, *instances: ActorAddress) -> None:
    node.runtime.at(node.now_ns, node.wall_ms).spawn(instances)
    node.flush()


def test_spawned_instance_is_called_by_its_name_alone() -> None:
    node = alone()
    host = node.connect(TEMPLATE)
    spawn(node, EVE)
    for number, address in enumerate((EVE, BARE)):
        node.call(address, "echo")
        assert EVE == answer(host, bytes([number]))
    assert ["t", b"\x01", {}] == node.value(KEY)


def test_instance_that_was_called_with_its_parent_needs_no_spawn() -> None:
    node = alone()
    host = node.connect(TEMPLATE)
    for address in (EVE, BARE):
        node.call(address, "echo")
        assert EVE == answer(host, b"x")


def test_instance_whose_record_was_lost_is_found_by_its_state() -> None:
    node = alone()
    host = node.connect(TEMPLATE)
    node.call(EVE, "echo")
    answer(host, b"x")
    assert node.runtime.instances.forget(EVE, wall_ms=node.wall_ms)
    node.lose(host)
    host = node.connect(TEMPLATE)
    node.call(BARE, "echo")
    assert EVE == answer(host, b"y")
    assert node.runtime.instances.is_recorded(EVE)


@pytest.mark.parametrize("name", ["a\0b", "a\nb", "customer\x1feve", "x" * 10_000])
@pytest.mark.parametrize("scheduled_ms", [0, 1])
def test_call_does_not_spawn_an_instance_with_an_invalid_name(name: str, scheduled_ms: int) -> None:
    node = alone()
    node.connect(TEMPLATE)
    extra = CallExtra({}, None, scheduled_ms=scheduled_ms)
    failure = node.failure(node.call(ActorAddress(SYSTEM, name, "customer"), "echo", extra=extra))
    assert (ErrorCode.INVALID_REQUEST, Outcome.NOT_APPLIED) == failure[1:3]
    assert "actor name of" in failure.message
    assert not node.runtime.reports.active
    assert [] == [entry.key for entry in node.replica.entries("_mesh", "s")]


def test_spawn_is_known_at_other_nodes_and_after_a_restart_of_the_host() -> None:
    a, b = Node("a"), Node("b")
    a.enlist("a", "b")
    a.meet(b)
    host = b.connect(TEMPLATE)
    link(a, b)
    spawn(b, EVE)
    deliver(a, b)
    a.call(BARE, "echo")
    deliver(a, b)
    assert EVE == answer(host, b"x")
    b.lose(host)
    host = b.connect(TEMPLATE)
    b.call(BARE, "echo")
    deliver(a, b)
    assert EVE == answer(host, b"y")


def test_template_is_called_by_its_own_name() -> None:
    node = alone()
    host = node.connect(TEMPLATE)
    for address in (CUSTOMER, ActorAddress(SYSTEM, "customer", "customer")):
        node.call(address, "echo")
        assert CUSTOMER == answer(host, b"x")


def test_spawn_lookup_ignores_the_parent_of_a_named_actor() -> None:
    node = alone()
    host = node.connect(definition(ECHO))
    named = ActorAddress(SYSTEM, "echo", "other")
    node.call(node.runtime.instances.spawned(named, (named.parent,)), "echo")
    (turn,) = host.take()
    assert ECHO == turn.actor


def test_spawn_with_an_unknown_template_stores_no_instance() -> None:
    node = alone()
    node.connect(TEMPLATE)
    with pytest.raises(SpawnRefused, match="parent 'nobody' expected to be an actor"):
        spawn(node, EVE, ActorAddress(SYSTEM, "adam", "nobody"))
    assert ErrorCode.UNKNOWN_ACTOR == node.failure(node.call(BARE, "echo")).code


def test_instance_name_keeps_its_first_template() -> None:
    node = alone()
    host = node.connect(TEMPLATE, definition(ActorAddress(SYSTEM, "guest"), kind=Kind.UNNAMED))
    spawn(node, EVE)
    spawn(node, ActorAddress(SYSTEM, "eve", "guest"))
    node.call(BARE, "echo")
    assert EVE == answer(host, b"x")


def test_namesake_describes_the_other_actor_with_an_instances_name() -> None:
    node = alone()
    node.connect(TEMPLATE, definition(ActorAddress(SYSTEM, "guest"), kind=Kind.UNNAMED), definition(ECHO))
    assert "" == node.runtime.instances.namesake(EVE)
    spawn(node, EVE)
    assert "" == node.runtime.instances.namesake(EVE)
    assert "an instance of 'customer'" == node.runtime.instances.namesake(ActorAddress(SYSTEM, "eve", "guest"))
    assert "an actor of its own" == node.runtime.instances.namesake(ActorAddress(SYSTEM, ECHO.name, "guest"))


def test_redefining_a_template_ends_the_activations_of_its_instances() -> None:
    node = alone()
    host = node.connect(TEMPLATE)
    node.call(EVE, "echo")
    answer(host, b"x")
    newer = node.connect(definition(CUSTOMER, is_stateful=True, kind=Kind.UNNAMED, actions=frozenset({"more", "echo"})))
    assert [EVE] == (host.take(), host.released)[1]
    node.call(EVE, "more")
    assert EVE == answer(newer, b"y")


def test_forgotten_instance_is_passivated_and_its_name_no_longer_resolves() -> None:
    node = alone()
    host = node.connect(TEMPLATE)
    spawn(node, EVE)
    node.call(BARE, "echo")
    answer(host, b"1")
    node.flush()
    assert 1 == node.runtime.reports.active

    node.update(KEY, "clear")  # a deletion removes the state first
    assert EVE == node.runtime.instances.resolve(BARE)
    assert node.runtime.at(node.now_ns, node.wall_ms).forget(EVE)
    node.flush()
    assert 0 == node.runtime.reports.active
    assert BARE == node.runtime.instances.resolve(BARE)
    assert not node.runtime.at(node.now_ns, node.wall_ms).forget(EVE)


def test_pool_runs_calls_concurrently_on_its_members_round_robin() -> None:
    node = alone()
    pool = ActorAddress(SYSTEM, "workers")
    host = node.connect(definition(pool, kind=Kind.POOLED))
    calls = [node.call(pool, "echo") for _ in range(2 * POOL_SIZE)]
    turns = host.take()
    assert POOL_SIZE == len({turn.actor for turn in turns[:POOL_SIZE]}) == len({turn.actor for turn in turns})
    assert {("workers", SYSTEM)} == {(turn.actor.parent, turn.actor.system) for turn in turns}
    host.answer([(turn.number, TYPE_URL, b"", ()) for turn in turns], [])
    assert [TYPE_URL] * len(calls) == [node.reply(call).type_url for call in calls]


def test_instance_that_is_spawned_from_another_instance_has_its_template() -> None:
    node = alone()
    host = node.connect(TEMPLATE)
    spawn(node, EVE)
    spawn(node, ActorAddress(SYSTEM, "adam", "eve"))
    node.call(ActorAddress(SYSTEM, "adam"), "echo")
    assert ActorAddress(SYSTEM, "adam", "customer") == answer(host, b"")


def test_deleting_an_instance_does_not_scan_the_other_activations() -> None:
    class Unscanned(dict):
        def __iter__(self):
            raise AssertionError("a scan for each deletion makes deleting many instances quadratic")

    node = alone()
    host = node.connect(TEMPLATE)
    for address in (EVE, EVE._replace(name="adam")):
        spawn(node, address)
        node.call(address, "echo")
        answer(host, b"1")
    node.flush()
    lifecycle = node.runtime._lifecycle
    lifecycle.activations = Unscanned(lifecycle.activations)

    assert node.runtime.at(node.now_ns, node.wall_ms).forget(EVE)
    node.flush()

    assert (1, False) == (node.runtime.reports.active, EVE in lifecycle.activations)
