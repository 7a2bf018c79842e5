"""The rows of a table merge across partitions, on the simulated cluster."""

import asyncio
import contextlib
import random
from dataclasses import dataclass, replace

import pytest

from crdtmesh.sdk import CallError
from crdtmesh.testing import simulated
from crdtmesh.wire.payloads import PayloadError, UnreadableAnswer
from tests.unit.crdtmesh.sdk.handles.tables import TREE, Tree, at, idle

pytestmark = pytest.mark.slow


@dataclass
class NextTree:
    id: str
    variety: str
    height_cm: int = 200
    note: str | None = ""


async def apart(cluster):
    office, field = at(cluster, "n1"), at(cluster, "n3")
    await office.insert(TREE)
    await cluster.advance(5)
    cluster.partition("n3")
    return office, field


async def healed(cluster):
    cluster.heal()
    await cluster.advance("1m")
    rows = [await at(cluster, node).get("t7") for node in cluster.names]
    assert rows[0] == rows[1] == rows[2]
    return rows[0]


@simulated(idle, seeds=[1])
async def test_edits_of_different_fields_merge_also_through_save(cluster):
    office, field = await apart(cluster)
    await field.update("t7", note="canker")
    await cluster.advance(5)
    old = await office.get("t7")
    await office.save(replace(old, height=35), was=old)
    assert replace(TREE, height=35, note="canker") == await healed(cluster)


@simulated(idle, seeds=[1])
async def test_edit_beats_a_concurrent_deletion_and_brings_back_the_whole_row(cluster):
    office, field = await apart(cluster)
    await field.update("t7", note="canker")
    await cluster.advance(5)
    await office.delete("t7")
    assert replace(TREE, note="canker") == await healed(cluster)
    async with cluster.client("n2").live("farm", parent="trees") as copy:
        assert copy.sql("select id, variety, note from trees") == [{"id": "t7", "variety": "Topaz", "note": "canker"}]
    await office.delete("t7")
    assert await healed(cluster) is None


@simulated(idle, seeds=[1])
async def test_insertion_of_an_equal_row_undoes_no_concurrent_deletion(cluster):
    office, field = await apart(cluster)
    await office.delete("t7")
    await field.insert_many([TREE])
    assert await healed(cluster) is None


@simulated(idle, seeds=[1])
async def test_recreated_row_gets_no_edit_of_the_deleted_one(cluster):
    office, field = await apart(cluster)
    await office.delete("t7")
    await office.insert(Tree("t7", "Gala", 1))
    await cluster.advance(5)
    await field.update("t7", note="canker")
    assert Tree("t7", "Gala", 1) == await healed(cluster)


@simulated(idle, seeds=[1])
async def test_missing_rows_unknown_fields_and_wrong_types_are_refused(cluster):
    trees = at(cluster, "n1")
    await trees.insert(TREE)
    with pytest.raises(CallError):
        await trees.update("t8", note="no such row")
    for fields in ({"hieght": 3}, {"height": "tall"}, {"id": "t9"}):
        with pytest.raises((TypeError, PayloadError), match=r"hieght|tall|id"):
            await trees.update("t7", **fields)
    with pytest.raises(TypeError):
        await anext(aiter(trees.where(vareity="Topaz")))
    assert [row async for row in trees.where(variety="Topaz")] == [TREE]


@simulated(idle, seeds=[1])
async def test_renamed_field_merges_while_both_releases_write(cluster):
    _, old = await apart(cluster)
    with pytest.raises(UnreadableAnswer, match="height"):
        await at(cluster, "n1", NextTree).get("t7")
    new = at(cluster, "n1", NextTree, stored_as={"height_cm": "height"})
    await new.update("t7", height_cm=35)
    await old.update("t7", note="canker")
    assert replace(TREE, height=35, note="canker") == await healed(cluster)
    assert [row async for row in new.where(height_cm=35)] == [NextTree("t7", "Topaz", 35, "canker")]


@simulated(idle, seeds=[1])
async def test_edit_that_arrives_after_the_read_survives_a_save(cluster):
    office, field = await apart(cluster)
    old = await office.get("t7")
    await field.update("t7", note="canker")
    await healed(cluster)
    with pytest.raises(CallError, match="exists"):
        await office.insert(replace(old, height=35))
    await office.save(replace(old, height=35), was=old)
    assert replace(TREE, height=35, note="canker") == await healed(cluster)


@simulated(idle, seeds=[1])
async def test_same_rows_inserted_at_two_nodes_undo_no_edit(cluster):
    office, field = at(cluster, "n1"), at(cluster, "n3")
    cluster.partition("n3")
    await office.insert_many([TREE])
    await office.update("t7", note=None)
    await cluster.advance("1h")
    await field.insert_many([TREE])
    await field.update("t7", height=35)
    assert replace(TREE, height=35, note=None) == await healed(cluster)
    await field.insert_many([TREE], if_exists="keep")
    assert replace(TREE, height=35, note=None) == await healed(cluster)
    await field.insert_many([TREE], if_exists="overwrite")
    assert TREE == await healed(cluster)


@simulated(idle, seeds=[1])
async def test_undeclared_rename_cannot_split_a_field(cluster):
    await at(cluster, "n1").insert(TREE)
    with pytest.raises(CallError, match="stored_as"):
        await at(cluster, "n1", NextTree).update("t7", height_cm=35)
    assert TREE == await healed(cluster)


@pytest.mark.long
@simulated(idle, seeds=[1, 2])
async def test_no_row_is_a_fragment_under_faults(cluster):
    async def edit(node):
        trees, state = at(cluster, node), cluster.client(node).state
        for number in range(60):
            key = random.choice("ab")
            with contextlib.suppress(CallError):
                match random.randrange(4):
                    case 0:
                        await trees.insert(Tree(key, node, number), if_exists="overwrite")
                    case 1:
                        await trees.delete(key)
                    case _:
                        await trees.update(key, **random.choice([{"height": number}, {"note": node}]))
                async for entry in state.list("farm", parent="trees"):
                    assert len(entry.value) == 4, entry
            await asyncio.sleep(0.4)

    async with cluster.faults("crash", "stop", "partition", "pause", "skew"):
        await asyncio.gather(*map(edit, cluster.names))
    rows = [[row async for row in at(cluster, node).where()] for node in cluster.names]
    assert rows[0] == rows[1] == rows[2]
