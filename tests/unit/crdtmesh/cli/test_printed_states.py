"""A state that a command has printed, as the input of another command."""

import pytest
from google.protobuf.struct_pb2 import Struct

from crdtmesh.cli.state import edits
from crdtmesh.sdk import ActorRef
from crdtmesh.sdk.entries.json_values import plain_json
from crdtmesh.sdk.entries.message_fields import MessageFields, no_types
from crdtmesh.wire import payloads
from tests.unit.crdtmesh.sdk.deployments import deployment, release

CART = ActorRef("shop", "ann", "cart")


async def test_edit_of_a_state_with_versions_of_nested_classes_keeps_its_key_order():
    state = ("v0.state.crdtmesh/Line:1:lines/spawn.JSONType", payloads.wrap(b'{"tea":1,"jam":2}'), {"tier": "gold"})
    printed = plain_json(state)
    async with deployment(release(dict)) as mesh:
        await mesh.client.state.swap("shop", "ann", state, parent="cart")
        for edited in (printed, printed["value"]):
            value = await edits.register_value(mesh.client, CART, edited)
            await mesh.client.state.swap("shop", "ann", value, parent="cart")
            assert state == await mesh.stored("ann")


@pytest.mark.parametrize("keys", ["ab", "ba"])
async def test_compare_and_set_matches_a_protobuf_map_in_any_stored_order(monkeypatch, keys):
    monkeypatch.setattr(edits, "message_fields", lambda _: MessageFields(no_types))
    type_url = "type.googleapis.com/google.protobuf.Struct"
    data = b"".join(Struct(fields={key: {"number_value": 1}}).SerializeToString() for key in keys)
    async with deployment(release(Struct)) as mesh:
        await mesh.client.state.swap("shop", "ann", (type_url, data, {}), parent="cart")
        for fields, is_applied in (({"a": 1, "b": 2}, False), ({"a": 1, "b": 1}, True)):
            expected = await edits.expected_value(mesh.client, CART, {"@type": type_url, "value": fields})
            written = await mesh.client.state.compare_and_set("shop", "ann", expected, None, parent="cart")
            assert is_applied == written.applied
