"""A state that a command has printed, as the input of another command."""

from crdtmesh.cli.state import edits
from crdtmesh.sdk import ActorRef
from crdtmesh.sdk.entries.json_values import plain_json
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
