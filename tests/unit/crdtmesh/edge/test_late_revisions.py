"""A deletion removes a revision that is saved while it runs, but no other map under the same key."""

from crdtmesh.edge.deletion import Removal
from crdtmesh.edge.grpc_api import stored_formats
from crdtmesh.sdk import Context, LWWMap, System, action
from tests.unit.crdtmesh.sdk.deployments import deployment


def release(state):
    system = System("shop")

    @system.actor("cart", unnamed=True, state=state)
    class Cart:
        @action
        def add(self, ctx: Context, item: str) -> list[str]:
            ctx.state[item] = 1
            return sorted(ctx.state)

    return system


async def test_deletion_of_a_former_single_writer_state_spares_the_map_of_its_successor(monkeypatch):
    remove = Removal._remove

    async def remove_and_call_successor(removal, keys):
        monkeypatch.setattr(Removal, "_remove", remove)
        found = await remove(removal, keys)
        await mesh.call("ann", "add", "milk")
        return found

    async with deployment(release(dict)) as mesh:
        await mesh.call("ann", "add", "tea")
        # stored data: no type is declared for the states of an earlier release, so another type is not refused.
        monkeypatch.setattr(stored_formats._Stored, "has_states", lambda *_: False)
        await mesh.deploy(release(LWWMap))
        monkeypatch.setattr(Removal, "_remove", remove_and_call_successor)

        await mesh.client.delete("shop", "ann", parent="cart")

        assert await mesh.client.state.get("shop", "ann", "LWWRegister", parent="cart") is None
        assert ["milk", "rice"] == await mesh.call("ann", "add", "rice")
