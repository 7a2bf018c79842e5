"""A direct update of a single-writer actor is stored in the format of its host, or is refused."""

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.update import Update
from crdtmesh.runtime.errors import Outcome
from crdtmesh.runtime.hazards import Hazard, HazardMet
from crdtmesh.runtime.state.linearizable_registers import current
from crdtmesh.runtime.state.opaque_state import OpaqueState, to_plain
from crdtmesh.sdk.entries.json_values import plain_json
from crdtmesh.wire import payloads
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


@pytest.mark.parametrize(("expected", "warnings", "result"), [(2, [Hazard.FALSE_MISMATCH], 3), (1, [], 2), (7, [], 2)])
def test_lagging_node_warns_of_a_false_mismatch_and_a_repeat_succeeds(expected, warnings, result):
    mesh = Cluster()
    mesh.add("a", "1")
    writer, lagging = mesh.nodes["a"], mesh.nodes["b"]
    writer.update(TILL_KEY, "set", stored_json({"count": 1}))
    mesh.deliver()
    writer.update(TILL_KEY, "set", stored_json({"count": 2}))  # not delivered yet
    for _ in range(2):
        lagging.update(TILL_KEY, "compare_and_set", {"count": expected}, {"count": 3})
        mesh.deliver()
        mesh.advance(200)
    assert warnings == hazards(lagging)
    assert {"count": result} == plain_json(current(lagging.replica.read(TILL_KEY))[0])["value"]


@pytest.mark.parametrize(("names", "warnings"), [(["zoe", "ann"], [Hazard.KEYS_SORTED]), (["ann", "zoe"], [])])
def test_node_warns_if_a_plain_value_replaces_a_state_with_unsorted_keys(names, warnings):
    state = {"queue": dict.fromkeys(names, 1)}
    node, _ = edit("set", stored_json(state))
    node.update(TILL_KEY, "set", stored_json(state))
    assert [] == hazards(node)
    node.update(TILL_KEY, "set", state)
    assert warnings == hazards(node)
