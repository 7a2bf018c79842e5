"""Ordinary programs that use a table: at a level, with numbers, and in the test kits."""

import asyncio
import warnings
from dataclasses import dataclass, field, replace

import pytest

from crdtmesh.crdts import Operation
from crdtmesh.edge.grpc_api.state.many_updates import ManyUpdates
from crdtmesh.sdk import CallError, CallTimeout, Session
from crdtmesh.testing import ActorTestKit, SimulationWarning, simulated
from crdtmesh.testing.cluster.simulation import current
from tests.unit.crdtmesh.sdk.handles.tables import TREE, at, idle

pytestmark = pytest.mark.slow


@dataclass
class Bed:
    id: str
    width: float | None
    depths: list[float] = field(default_factory=list)


async def behind(cluster, write):
    """Returns the table at a node that has missed a write at a majority."""
    cluster.partition("n3")
    await cluster.advance(30)
    await write(at(cluster, "n1", write="majority"))
    cluster.heal()
    return at(cluster, "n3", write="majority")


@simulated(seeds=1)
async def test_where_waits_for_what_its_session_has_written_or_listed(cluster):
    async def rows(node, session):
        return [row async for row in at(cluster, node, session=session, timeout=5).where()]

    writer, reader = Session(), Session()
    cluster.partition("n3")
    await at(cluster, "n1", session=writer).insert(TREE)
    assert [TREE] == await rows("n1", reader)
    for session in (writer, reader):
        with pytest.raises(CallTimeout):
            await rows("n3", session)
    await cluster.recover()
    assert [TREE] == await rows("n3", writer)


@pytest.fixture
def slow_rows(monkeypatch):
    """Lets each group of rows occupy the node for 20 ms."""
    apply = ManyUpdates._apply

    async def slowly(self, group):
        current().block_loop(20_000_000)
        await apply(self, group)

    monkeypatch.setattr(ManyUpdates, "_apply", slowly)


@pytest.mark.sampled(1)
@pytest.mark.usefixtures("slow_rows")
@pytest.mark.parametrize(("timeout_s", "is_complete"), [(4, False), (60, True)])
@simulated(seeds=1, count=1)
async def test_burst_of_bulk_insertions_has_no_unknown_outcomes(cluster, timeout_s, is_complete):
    trees = at(cluster, "n1", timeout=timeout_s)
    batches = [[replace(TREE, id=f"{batch}-{row}") for row in range(20)] for batch in range(30)]
    results = await asyncio.gather(*map(trees.insert_many, batches), return_exceptions=True)
    errors = [each for each in results if each != 20]
    assert is_complete == (not errors)
    assert all(each.outcome == "not_applied" for each in errors)
    assert 20 * results.count(20) == len([row async for row in trees.where()]) > 0


@pytest.mark.long
@simulated(seeds=1)
async def test_write_at_a_majority_sees_the_rows_that_its_node_has_missed(cluster):
    trees = await behind(cluster, lambda trees: trees.insert(TREE))
    await trees.update("t7", note="canker")

    other = replace(TREE, id="t8")
    trees = await behind(cluster, lambda trees: trees.insert(other))
    with pytest.raises(CallError, match="exists with other values"):
        await trees.insert(replace(other, height=1))

    trees = await behind(cluster, lambda trees: trees.update("t8", height=31))
    assert 2 == await trees.insert_many([TREE, other], if_exists="overwrite")
    assert [TREE, other] == [row async for row in at(cluster, "n1", read="majority").where()]


async def test_whole_number_in_a_float_field_is_a_float_in_sql_and_equal_when_inserted_again():
    async with ActorTestKit.running(idle) as kit:
        beds = kit.table("farm", "beds", of=Bed)
        await beds.insert_many([Bed("b1", 5, [1]), Bed("b2", None)])
        await beds.update("b2", width=3)
        assert not await beds.insert(await beds.get("b1"))
        async with kit.live("farm", parent="beds") as copy:
            assert [{"half": 1.5}, {"half": 2.5}] == copy.sql("select width / 2 as half from beds order by 1")
        with pytest.raises(CallError, match="exists with other values"):
            await kit.state.update("farm", "b1", "Row", Operation("insert", ({"depths": [True]},)), parent="beds")


async def test_insert_many_sends_nothing_if_a_row_is_too_large():
    async with ActorTestKit.running(idle) as kit:
        trees = kit.table("farm", "trees")
        with pytest.raises(CallError, match="at most 256 KiB"):
            await trees.insert_many([{"id": 1}, {"id": 2, "note": "x" * 300_000}])
        await kit.sync()
        assert [] == [row async for row in trees.where()]


@pytest.mark.parametrize("model", ["table", "stream"])
def test_simulated_test_without_a_handler_gets_no_warning_if_it_uses_data(model):
    @simulated(count=1, seeds=1)
    async def test(cluster):
        client = cluster.client()
        await (at(cluster, "n1").insert(TREE) if model == "table" else client.stream("farm", "soil").append(1))

    with warnings.catch_warnings():
        warnings.simplefilter("error", SimulationWarning)
        test()
