"""Projections: which events of its sources an actor receives, in which order, and how often."""

from typing import Any

import pytest

from crdtmesh.common.call_metadata import VALUE_NEEDED
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import Follow, Kind, check_definitions
from crdtmesh.runtime.durable.calls.scheduled_calls import RECHECK_NS
from crdtmesh.runtime.durable.projections.gaps import NO_ARGUMENT, NOT_ACCEPTED
from crdtmesh.runtime.errors import RegistrationRefused
from crdtmesh.runtime.events import OneWayCallFailed
from crdtmesh.runtime.messages import STATE_CHANGED, STATE_UNCHANGED, TurnEffects
from crdtmesh.runtime.state.history.offsets import INSIDE_MAX
from crdtmesh.runtime.state.history.recording import EVENT_BYTES_MAX, Emitted
from crdtmesh.runtime.state.opaque_state import OpaqueState
from tests.unit.crdtmesh.runtime.cluster import TILL, Cluster, answer
from tests.unit.crdtmesh.runtime.durable.control.call_commands_helpers import asked, listed
from tests.unit.crdtmesh.runtime.durable.projections.projections_helpers import (
    ANN,
    SALES,
    SALES_KEY,
    Shop,
    agreeing,
    carts,
    sales,
)
from tests.unit.crdtmesh.runtime.mesh import MS_NS, SYSTEM, TYPE_URL, Host, definition, raised

BOB = ActorAddress(SYSTEM, "bob", "cart")


def test_projection_gets_the_events_of_all_instances() -> None:
    node = agreeing()
    shop = Shop(node, carts(), sales())
    shop.put("ann1", "bob1", "ann2", "bob2")
    assert ["1", "2"] == shop.of("ann") == shop.of("bob")


def test_projection_with_from_start_gets_the_stored_history() -> None:
    node = agreeing()
    shop = Shop(node, carts())
    shop.put(*(f"ann{number}" for number in range(40)))
    assert [] == shop.told
    shop.hosts.append(node.connect(sales()))
    shop.run()
    shop.run()
    assert [str(number) for number in range(40)] == shop.of("ann")


def test_projection_without_from_start_gets_only_new_events() -> None:
    node = agreeing()
    shop = Shop(node, carts())
    shop.put(*(f"ann{number}" for number in range(40)))
    node.advance(1)
    shop.hosts.append(node.connect(sales(from_start=False)))
    shop.run()
    shop.put("ann40", "bob0", "ann41")
    assert ["40", "41"] == shop.of("ann")
    assert ["0"] == shop.of("bob")


def test_failed_event_is_redelivered_before_later_events() -> None:
    node = agreeing()
    shop = Shop(node, carts(), sales())
    shop.failing = b"ann2"
    shop.put("ann1", "ann2", "ann3", "bob1")
    assert [("ann", "1"), ("bob", "1")] == shop.told
    node.advance(RECHECK_NS // MS_NS)
    shop.run()
    failures = [event for event in node.events if isinstance(event, OneWayCallFailed)]
    assert ["no such item"] == [event.failure.message for event in failures], "reported once, not at each attempt"
    shop.failing = b""
    node.advance(RECHECK_NS // MS_NS)
    shop.run()
    assert ["1", "2", "3"] == shop.of("ann")


def test_stuck_projection_is_listed_and_can_be_retried_by_an_operator() -> None:
    node = agreeing()
    shop = Shop(node, carts(), sales())
    shop.failing = b"ann2"
    shop.put("ann1", "ann2")
    (row,) = listed(node)
    assert ("event", "waiting", "sales", "echo", "no such item") == (row[1], row[2], row[4], row[6], row.reason)
    assert str(ANN) == row.by
    assert node.wall_ms < row.at_ms
    shop.failing = b""
    assert STATE_UNCHANGED == node.reply(asked(node, "retry", "another")).type_url
    shop.run()
    assert ["1"] == shop.of("ann")
    assert STATE_CHANGED == node.reply(asked(node, "retry", row.id)).type_url
    shop.run()
    assert ["1", "2"] == shop.of("ann")
    assert [] == listed(node)


def test_events_written_while_a_projection_is_away_are_delivered_later() -> None:
    node = agreeing()
    shop = Shop(node, carts())
    follower = node.connect(sales())
    node.lose(follower)
    shop.put("ann1", "ann2")
    assert [] == shop.told
    shop.hosts.append(node.connect(sales()))
    shop.run()
    assert ["1", "2"] == shop.of("ann")


def test_deleted_projection_starts_again() -> None:
    node = agreeing()
    shop = Shop(node, carts(), sales())
    shop.put("ann1", "ann2")
    node.update(SALES_KEY, "clear")
    shop.put("ann3")
    assert ["1", "2", "1", "2", "3"] == shop.of("ann")


@pytest.mark.parametrize("failing", [b"ann1", b"ann2"])
@pytest.mark.parametrize("is_rebuilt", [False, True])
def test_event_keeps_its_id_under_a_new_activation_and_while_other_events_are_applied(failing, is_rebuilt) -> None:
    node = agreeing()
    shop = Shop(node, carts(), sales())
    if is_rebuilt:
        shop.put("ann1")
    shop.failing = failing
    if is_rebuilt:
        shop.ids.clear()
        node.update(SALES_KEY, "clear")
    shop.put(*["ann2"] if is_rebuilt else ["ann1", "ann2"])

    for other in ("bob1", "bob2"):
        node.lose(shop.hosts.pop())
        shop.hosts.append(node.connect(carts(), sales()))
        node.advance(RECHECK_NS // MS_NS)
        shop.put(other)
    shop.failing = b""
    node.advance(RECHECK_NS // MS_NS)
    shop.run()

    assert ["1", "2"] == shop.of("ann")[-2:]
    assert 1 == len(shop.ids[failing])


def test_each_rebuild_gives_all_events_new_ids() -> None:
    node = agreeing()
    shop = Shop(node, carts(), sales())
    shop.put("ann1", "ann2")
    for _ in range(2):
        node.update(SALES_KEY, "clear")
        shop.run()

    assert {b"ann1": 3, b"ann2": 3} == {event: len(ids) for event, ids in shop.ids.items()}


def test_event_is_delivered_once_a_majority_has_it() -> None:
    node = agreeing()
    shop = Shop(node, carts(), sales())
    shop.put("ann1")
    node.is_disk_held = True
    shop.put("ann2")
    assert ["1"] == shop.of("ann")
    node.is_disk_held = False
    node.sync()
    shop.run()
    assert ["1", "2"] == shop.of("ann")


def begun_anew() -> tuple[Cluster, Host, int]:
    """Returns a mesh, b's projection host, and a call of the source's second activation at a, which b can't query."""
    source = definition(TILL, is_stateful=True, state_type="shop.Till", history_ms=86_400_000)
    mesh = Cluster(source)
    mesh.leave_to("a")
    follower = mesh.nodes["b"].connect(sales("till"))
    mesh.call("a")
    mesh.hold("ba", "bc")
    put = TurnEffects(state=OpaqueState("t", b"1"), events=[Emitted("Put", TYPE_URL, b"1")])
    answer(mesh.hosts["a"], "1", put)
    mesh.advance(1_000)
    mesh.nodes["a"].lose(mesh.hosts["a"])
    mesh.hosts["a"] = mesh.nodes["a"].connect(source)
    return mesh, follower, mesh.call("a")


def test_projections_do_not_preempt_the_call_of_a_reactivated_source() -> None:
    mesh, follower, call = begun_anew()
    mesh.advance(1_000)
    mesh.release("ba")
    mesh.release("bc")
    for _ in range(8):  # the handler takes its time
        mesh.advance(1_000)
    answer(mesh.hosts["a"], "2")
    mesh.advance(1_000)
    assert mesh.nodes["a"].reply(call)
    mesh.advance(1)
    assert [b"1"] == [turn.payload for turn in follower.take()]


def test_events_of_a_source_whose_node_is_gone_are_still_delivered() -> None:
    mesh, follower, _ = begun_anew()
    mesh.cut("ab", "ac")
    mesh.nodes["b"].runtime.peer_down("a")
    mesh.release("bc")
    assert [] == follower.take()
    for _ in range(15):
        mesh.advance(1_000)
    assert [b"1"] == [turn.payload for turn in follower.take()]


@pytest.mark.slow
def test_projection_with_routes_gets_the_states_of_selected_actions() -> None:
    node = agreeing()
    follow = Follow("", "cart", from_start=True, routes=(("add", "echo"),))
    shop = Shop(node, carts(records_states=True), definition(SALES, is_stateful=True, follows=(follow,)))
    shop.put("ann1")
    for number in range(300):
        node.call(ANN, "remove", b"ann%d" % number)
        shop.run()
    shop.put("ann2", "bob1")
    assert [("ann", "1"), ("ann", "2"), ("bob", "1")] == shop.told


@pytest.mark.slow
def test_projection_with_routes_gets_an_event_after_a_burst_of_unwanted_events_that_are_not_archived():
    node = agreeing()
    follow = Follow("", "cart", from_start=True, routes=(("add", "echo"),))
    shop = Shop(node, carts(records_states=True), definition(SALES, is_stateful=True, follows=(follow,)))
    shop.put("ann1")
    node.is_disk_held = True
    for number in range(600):
        node.call(ANN, "remove", b"ann%d" % number)
    shop.put("ann2")
    node.is_disk_held = False
    node.sync()
    for _ in range(3):
        node.advance(RECHECK_NS // MS_NS)
        shop.run()
    assert ["1", "2"] == shop.of("ann")


@pytest.mark.long
@pytest.mark.slow
def test_offsets_of_many_sources_move_to_companion_entries() -> None:
    node = agreeing()
    shop = Shop(node, carts(), sales())
    names = [f"{number:03}" for number in range(3 * INSIDE_MAX)]
    for turn in range(3):
        shop.put(*(f"{name}{turn}" for name in names))
    shop.run()
    assert {name: ["0", "1", "2"] for name in names} == {name: shop.of(name) for name in names}
    assert 60 * INSIDE_MAX > len(node.history(SALES_KEY).places)


@pytest.mark.parametrize(
    "changes",
    [
        {"is_stateful": False},
        {"state_type": "crdtmesh.v1.PNCounter"},
        {"is_available": True},
        {"kind": Kind.UNNAMED},
        {"follows": (Follow("echo", "sales"),)},
    ],
)
def test_actor_that_could_apply_an_event_twice_cannot_be_a_projection(changes: dict[str, Any]) -> None:
    fields = {"is_stateful": True, "follows": (Follow("echo", "cart"),), **changes}
    with pytest.raises(RegistrationRefused):
        check_definitions([definition(SALES, **fields)])


class AuditedShop(Shop):
    """A shop whose carts emit nothing, so that each call is an event. The projection fails on an empty payload."""

    failure = ""

    def _answer(self, host: Host, turn: Any) -> None:
        if turn.actor != SALES:
            host.answer([(turn.number, TYPE_URL, b"", TurnEffects(state=OpaqueState("t", b"%d" % turn.number)))], [])
        elif turn.payload or not self.failure:
            self.failing = b"nothing"
            super()._answer(host, turn)
        else:
            host.answer([], [(turn.number, self.failure, 11)])


NEEDS_A_VALUE = raised("no value", refusal=f'{{"reason": "{VALUE_NEEDED}", "values": {{}}}}')


@pytest.mark.parametrize(
    ("follow", "failure", "told", "causes"),
    [
        (Follow("echo", "cart", True), "", ["", "ann"], [NO_ARGUMENT]),
        (Follow("echo", "cart", True), NEEDS_A_VALUE, ["ann"], [NO_ARGUMENT]),
        (Follow("", "cart", True, routes=(("add", "echo"),)), "null pointer", ["ann"], [NO_ARGUMENT]),
        (Follow("echo", "cart", True), "the database is down", [], []),
    ],
    ids=["accepted", "refused", "Spawn's SDK", "another error"],
)
def test_event_without_its_oversized_argument_is_a_gap_and_waits_only_for_other_errors(
    follow: Follow, failure: str, told: list[str], causes: list[str]
) -> None:
    node = agreeing()
    shop = AuditedShop(node, carts(), definition(SALES, is_stateful=True, follows=(follow,)))
    shop.failure = failure
    shop.put("ann" + "x" * EVENT_BYTES_MAX, "ann2")
    assert told == [who for who, _ in shop.told]
    assert causes == [gap.cause for gap in node.runtime.projections.gaps.by_actor.get(SALES, {}).values()]


def test_direct_update_that_the_handler_refuses_is_skipped_as_a_gap() -> None:
    node = agreeing()
    shop = AuditedShop(node, carts(), sales())
    shop.failure = NEEDS_A_VALUE
    shop.put("ann1")
    node.update(EntryKey(SYSTEM, "cart\x1fann", "LWWRegister"), "set", ["t", b"by hand", {}])
    shop.put("ann2")
    assert ["1", "2"] == shop.of("ann")
    assert [NOT_ACCEPTED] == [gap.cause for gap in node.runtime.projections.gaps.by_actor[SALES].values()]
