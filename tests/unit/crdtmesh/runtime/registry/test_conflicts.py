"""Conflicting definitions of one actor: which host wins, which is refused, and which are notified."""

import pytest

from crdtmesh.runtime.definition import ActorDefinition, Kind
from crdtmesh.runtime.errors import DefinitionConflict
from crdtmesh.runtime.events import DefinitionsConflict
from tests.unit.crdtmesh.runtime.mesh import ECHO, STOCK, STOCK_KEY, Node, definition, deliver, link

COUNTER = definition(STOCK, "PNCounter")
SET = definition(STOCK, "ORSet")


def conflicts(node: Node) -> list[DefinitionsConflict]:
    """Returns the conflicts that were reported since the last call."""
    found = [event for event in node.events if isinstance(event, DefinitionsConflict)]
    node.events.clear()
    return found


@pytest.mark.parametrize(
    "other",
    [
        SET,
        definition(STOCK, "PNCounter", kind=Kind.UNNAMED),
        definition(STOCK),
        definition(STOCK, is_stateful=True, state_type="shop.Goods"),
    ],
    ids=["another type", "a template", "without state", "opaque"],
)
def test_first_host_wins_a_conflict_and_both_hosts_are_notified(other: ActorDefinition) -> None:
    node = Node()
    first = node.connect(COUNTER)
    call = node.call(STOCK, "increment")
    first.run_all()
    with pytest.raises(DefinitionConflict, match=r"a named actor with the state PNCounter expected.*got a .*; stop"):
        node.connect(other, definition(ECHO))
    node.flush()
    assert [(STOCK, (first.id,))] == [event[:2] for event in conflicts(node)]
    assert node.reply(call)
    assert ["stock"] == [offer.address.name for offer in node.runtime.reports.offers()], (
        "the refused host adds no offer"
    )
    node.call(STOCK, "increment")
    first.run_all()
    assert 2 == node.value(STOCK_KEY)


def test_refused_host_is_accepted_after_the_first_host_has_left() -> None:
    node = Node()
    first = node.connect(COUNTER)
    with pytest.raises(DefinitionConflict):
        node.connect(SET)
    node.lose(first)
    second = node.connect(SET)
    call = node.call(STOCK, "add", b"milk")
    second.run_all()
    assert node.reply(call)


@pytest.mark.parametrize(
    "changes",
    [{"actions": frozenset({"count"})}, {"timers": (("echo", 100),)}, {"deactivation_timeout_ms": 1}],
    ids=["actions", "timers", "timeouts"],
)
def test_compatible_changes_of_a_definition_do_not_conflict(changes: dict[str, object]) -> None:
    node = Node()
    node.connect(COUNTER)
    node.connect(definition(STOCK, "PNCounter", **changes))
    assert [] == conflicts(node)


def test_opaque_states_with_different_type_names_do_not_conflict() -> None:
    node = Node()
    for name in ("shop.Goods", "shop.v2.Goods"):
        node.connect(definition(STOCK, is_stateful=True, state_type=name))
    assert [] == conflicts(node)


def test_host_may_register_its_own_actor_as_something_else() -> None:
    node = Node()
    host = node.connect(COUNTER)
    node.runtime.at(node.now_ns, node.wall_ms).host_connected(host.id, [SET])
    assert ["crdtmesh.v1.ORSet"] == [offer.state_type for offer in node.runtime.reports.offers()]


def test_host_on_another_node_wins_a_conflict_and_is_notified() -> None:
    a, b = Node("a"), Node("b")
    first = a.connect(COUNTER)
    b.runtime.remote_offers_changed({"a": a.runtime.reports.offers()})
    a.runtime.peer_up("b")
    b.runtime.peer_up("a")
    with pytest.raises(DefinitionConflict, match="as node a has it"):
        b.connect(SET)
    b.flush()
    deliver(a, b)
    (told,) = conflicts(a)
    assert (STOCK, (first.id,)) == told[:2]
    assert "got a named actor with the state ORSet" in told.message


def test_conflicting_hosts_stay_and_are_notified_once_when_a_partition_heals() -> None:
    a, b = Node("a"), Node("b")
    hosts = {"a": a.connect(COUNTER), "b": b.connect(SET)}
    for _ in range(2):
        link(a, b)
    for node in (a, b):
        node.flush()
        (told,) = conflicts(node)
        assert (STOCK, (hosts[node.name].id,)) == told[:2]
    calls = [a.call(STOCK, "increment"), b.call(STOCK, "add", b"milk")]
    for host in hosts.values():
        host.run_all()
    assert [a.reply(calls[0]), b.reply(calls[1])]
