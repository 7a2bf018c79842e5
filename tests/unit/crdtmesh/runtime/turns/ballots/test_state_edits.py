"""A direct update of a single-writer actor is stored in the format of its host, or is refused."""

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.update import Update
from crdtmesh.runtime.errors import Outcome
from crdtmesh.runtime.hazards import HazardMet
from crdtmesh.runtime.state.linearizable_registers import current
from crdtmesh.runtime.state.opaque_state import OpaqueState, to_plain
from crdtmesh.sdk import EntryUpdate, System, action
from crdtmesh.sdk.entries.json_values import plain_json
from crdtmesh.testing import simulated
from crdtmesh.wire import payloads, values
from tests.unit.crdtmesh.runtime.cluster import TILL_KEY, Cluster
from tests.unit.crdtmesh.runtime.mesh import CALLER

URL = "v1.state.crdtmesh/spawn.JSONType"
PRINTED = {"@type": URL, "value": {"count": 500}, "@tags": {"shelf": "a"}}
EDITED = PRINTED | {"value": {"count": 7, "notes": [{"text": "é" * 200}]}}


def edit(operation, *arguments):
    """Edits the state `PRINTED`. Returns the node, and what `state get` prints afterwards."""
    mesh = Cluster()
    mesh.add("a", "1")
    node = mesh.nodes["b"]
    stored = to_plain(OpaqueState(URL, payloads.encode(PRINTED["value"])[1], PRINTED["@tags"]))
    for each in (Operation("set", (stored,)), Operation(operation, arguments)):
        node.calls += 1
        node.runtime.at(node.now_ns, node.wall_ms).update(CALLER, node.calls, Update(TILL_KEY, [each]))
        mesh.deliver()
    return node, plain_json(current(node.replica.read(TILL_KEY))[0])


@pytest.mark.parametrize("operation", ["set", "swap"])
@pytest.mark.parametrize("value", [EDITED, EDITED["value"]])
def test_edit_takes_the_printed_form_or_a_bare_object(operation, value):
    _, printed = edit(operation, value)
    assert EDITED == printed


@pytest.mark.parametrize(
    "value",
    ["{count: 7}", {"count": b"7"}, {"@type": URL, "count": 7}, EDITED | {"@type": "x/y"}, EDITED | {"@tags": 1}],
)
def test_edit_that_a_host_could_not_read_is_refused(value):
    node, printed = edit("set", value)
    reply = node.failure(node.calls)
    assert Outcome.NOT_APPLIED is reply.outcome
    assert "single-writer actor" in reply.message
    assert PRINTED == printed


@pytest.mark.parametrize(
    ("expected", "result"),
    [(PRINTED, EDITED), ({"count": 500}, EDITED), ({"count": 499}, PRINTED), (PRINTED | {"@tags": {}}, PRINTED)],
)
def test_compare_and_set_expects_the_printed_form_or_a_bare_object(expected, result):
    _, printed = edit("compare_and_set", expected, EDITED)
    assert result == printed


def hazards(node):
    return [event.hazard for event in node.events if isinstance(event, HazardMet)]


def stored_json(value):
    return to_plain(OpaqueState(URL, payloads.encode(value)[1]))


@pytest.mark.parametrize(("expected", "result"), [(2, 3), (1, 2), (7, 2)])
def test_lagging_node_compares_with_the_current_state(expected, result):
    mesh = Cluster()
    mesh.add("a", "1")
    writer, lagging = mesh.nodes["a"], mesh.nodes["b"]
    writer.update(TILL_KEY, "set", stored_json({"count": 1}))
    mesh.deliver()
    writer.update(TILL_KEY, "set", stored_json({"count": 2}))  # not delivered yet
    lagging.update(TILL_KEY, "compare_and_set", {"count": expected}, {"count": 3})
    mesh.deliver()
    mesh.advance(200)
    assert {"count": result} == plain_json(current(lagging.replica.read(TILL_KEY))[0])["value"]


@pytest.mark.parametrize("order", [["b"], ["b", "b"], ["b", "c"]])
def test_order_that_does_not_list_the_keys_is_ignored(order):
    data = values.data_from_plain({"b": 1, "a": 2})
    data.map.order.extend(order)
    assert ["a", "b"] == list(values.plain_from_data(data))


system = System("shop")


@system.actor("menu", state=dict)
class Menu:
    @action
    def text(self, ctx) -> str:
        return str(ctx.state)


@pytest.mark.slow
@simulated(system, seeds=1, count=1)
async def test_each_direct_update_keeps_the_order_of_keys_only_in_a_json_state(cluster):
    client = cluster.client()
    state = client.state
    writes = (
        lambda key, value: client.register("shop", key).set(value),
        lambda key, value: state.update_together(
            "shop", [EntryUpdate(key, "LWWRegister", [Operation("set", (value,))])]
        ),
        lambda key, value: state.swap("shop", key, value),
    )
    for number, write in enumerate(writes):
        menu = {"soup": [{"z": number, "a": 1}], "main": 1}
        await write("menu", menu)
        await write("plain", menu)
        await cluster.advance(1)
        assert str(menu) == await client.invoke("shop", "menu", "text")
        assert ["main", "soup"] == list((await state.get("shop", "plain")).value)
