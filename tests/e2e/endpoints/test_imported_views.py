"""A view over states that were imported, and so have no events."""

from aiohttp import request

from crdtmesh.common.entry_keys import entry_key
from crdtmesh.sdk import Client, Context, System, action
from crdtmesh.wire import payloads
from tests.e2e.cli import eventually
from tests.e2e.conftest import hosted
from tests.unit.crdtmesh.edge.views.depot import contract

SUBJECTS = 'kind: PROJECTION, subjects: [{ actor: "Shelf", source_action: "Touch", action: "Note" }],'
SHELF = """service Shelf {
  option (spawn.actors.actor) = { kind: UNNAMED, stateful: true, state_type: ".depot.Item", sourceable: true };
}
"""

system = System("depot")


@system.actor("Shelf", unnamed=True, state=dict)
class Shelf:
    @action(name="Touch")
    def touch(self, ctx: Context) -> None:
        """Changes nothing."""


@system.actor("StockList", state=dict)
class StockList:
    @action(name="Note")
    def note(self, ctx: Context, item: dict) -> None:
        ctx.state = item


async def test_status_says_what_fills_the_view_until_each_imported_state_has_its_row(nodes, tmp_path):
    protos = tmp_path / "depot.proto"
    views = contract(All="SELECT sku FROM stock_list ORDER BY sku").replace("kind: PROJECTION,", SUBJECTS)
    protos.write_text(views + SHELF)
    node = await nodes.start("a", "--protos", str(protos), "--system", "depot", "--actors", f"{__name__}:system")
    assert await eventually(lambda: hosted([node]))
    async with Client(node.grpc) as client:

        async def table_warnings():
            return [warning for warning in (await client.status()).warnings if "the table of" in warning]

        async def is_filled():
            async with request("GET", f"http://{node.http}/all") as response:
                return ["a", "b"] == [row["sku"] for row in (await response.json()).get("items", [])]

        for sku in "ab":  # as `import spawn` writes a state
            state = (*payloads.encode({"sku": sku, "count": 1}), {})
            await client.state.compare_and_set("depot", entry_key(sku, "Shelf"), None, state)
        assert await eventually(table_warnings)
        (warning,) = await table_warnings()
        assert "lacks the rows of 2 states of 'Shelf'" in warning
        assert "call Touch on each" in warning

        for sku in "ab":
            await client.invoke("depot", sku, "Touch", parent="Shelf", operation_id="fill")
        assert await eventually(is_filled)
        assert [] == await table_warnings()
