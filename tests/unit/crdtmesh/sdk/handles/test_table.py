"""`client.table` and `State.UpdateMany`: results, refusals and classes, on the simulated cluster."""

import datetime as dt
from dataclasses import dataclass, field, replace
from decimal import Decimal

import pydantic
import pytest

from crdtmesh.sdk import CallTimeout, DefinitionError, InvalidOperation, InvalidRequest, Operation, Session
from crdtmesh.sdk.entries.many_updates import encoded_update, update_many
from crdtmesh.sdk.sync import Client
from crdtmesh.testing import simulated
from crdtmesh.wire.payloads import PayloadError
from tests.unit.crdtmesh.sdk.handles.tables import TREE, Tree, at, idle

pytestmark = pytest.mark.slow

TREES = [replace(TREE, id=f"t{number:03}") for number in range(100)]


async def rows_of(table, **equal):
    return [row async for row in table.where(**equal)]


@simulated(idle, seeds=[1])
async def test_insert_many_counts_only_the_rows_that_it_changed(cluster):
    trees = at(cluster, "n1")
    assert 40 == await trees.insert_many(TREES[:40])
    await trees.update("t005", note="canker")

    assert 60 == await trees.insert_many(TREES, if_exists="keep")
    assert 1 == await trees.insert_many(TREES, if_exists="overwrite")
    assert TREES == await rows_of(trees)


@simulated(idle, seeds=[1])
async def test_refused_row_is_named_and_does_not_stop_the_rows_of_its_shard(cluster):
    trees = at(cluster, "n1")
    await trees.insert(replace(TREES[5], note="canker"))

    with pytest.raises(InvalidOperation, match=r"'t005'.*exists with other values in \['note'\]") as refused:
        await trees.insert_many(TREES)

    assert "unknown" == refused.value.outcome
    assert 99 == len(await rows_of(trees, note=""))


@simulated(idle, seeds=[1])
async def test_insert_many_sends_nothing_if_a_row_is_invalid(cluster):
    trees = at(cluster, "n1")
    for last, error in (
        (TREES[0], ValueError),
        (Tree("x", "Gala", "tall"), PayloadError),
        (Tree("", "Gala"), InvalidOperation),
    ):
        with pytest.raises(error):
            await trees.insert_many([*TREES, last])
    assert [] == await rows_of(trees)


@simulated(idle, seeds=[1])
async def test_table_with_the_name_of_a_template_is_refused(cluster):
    plots = cluster.client("n1").table("farm", "plots", of=Tree)
    for _ in range(12):  # a client changes its transport after a few calls
        with pytest.raises(InvalidRequest, match="is an actor"):
            await plots.insert(TREE)
    with pytest.raises(InvalidRequest, match="is an actor"):
        await plots.insert_many([TREE])


@simulated(idle, seeds=[1])
async def test_update_many_has_a_result_for_each_entry_of_any_type(cluster):
    client = cluster.client("n1")
    updates = [
        encoded_update("milk", "PNCounter", [Operation("increment", (2,))]),
        encoded_update("list", "ORSet", [Operation("remove", ("absent",))]),
        encoded_update("tea", "PNCounter", [Operation("add", (1,))]),
        encoded_update("salt", "NoSuchType", []),
    ]

    changed, unchanged, *failures = await update_many(client.unary, "farm", updates)

    assert (True, False) == (changed, unchanged)
    assert [InvalidOperation, InvalidRequest] == [*map(type, failures)]
    assert 2 == await client.counter("farm", "milk").get()
    with pytest.raises(InvalidRequest, match="named twice"):
        await update_many(client.unary, "farm", updates[:1] * 2)
    with pytest.raises(InvalidRequest, match="at most 1000"):
        await update_many(client.unary, "farm", updates[:1] * 1_001)


@simulated(idle, seeds=[1])
async def test_insert_many_keeps_its_level_and_its_session(cluster):
    session = Session()
    cluster.partition("n3")
    with pytest.raises(CallTimeout) as unread:
        await at(cluster, "n3", write="majority", timeout=2).insert_many(TREES)
    assert "not_applied" == unread.value.outcome
    assert None is await at(cluster, "n3").get("t099")
    with pytest.raises(CallTimeout) as late:
        await at(cluster, "n1", write="all", session=session, timeout=2).insert_many(TREES)
    assert "unknown" == late.value.outcome
    with pytest.raises(CallTimeout):
        await at(cluster, "n3", session=session, timeout=2).get("t099")
    cluster.heal()
    assert TREES[99] == await at(cluster, "n3", session=session, timeout=60).get("t099")


@dataclass
class Harvest:
    id: int
    day: dt.date
    price: Decimal
    photo: bytes = b""
    crates: list[int] = field(default_factory=list)


class Picker(pydantic.BaseModel):
    id: int
    full_name: str = pydantic.Field(alias="fullName")
    age: pydantic.PositiveInt = 30


@simulated(idle, seeds=[1])
async def test_fields_keep_their_classes(cluster):
    harvests = at(cluster, "n1", Harvest)
    harvest = Harvest(7, dt.date(2030, 9, 1), Decimal("1.50"), b"\x00\xff")
    await harvests.insert(harvest)
    await harvests.update(7, crates=[1, 2])

    wanted = {"day": dt.date(2030, 9, 1), "price": Decimal("1.5"), "crates": [1, 2], "photo": b"\x00\xff"}
    assert [replace(harvest, crates=[1, 2])] == await rows_of(harvests, **wanted)


@simulated(idle, seeds=[1])
async def test_model_stores_its_aliases_and_checks_its_rules(cluster):
    pickers = at(cluster, "n1", Picker)
    await pickers.insert(Picker(id=1, fullName="Ann"))
    await pickers.update(1, full_name="Anna")
    with pytest.raises(PayloadError, match="greater than 0"):
        await pickers.update(1, age=-1)

    assert Picker(id=1, fullName="Anna") == await pickers.get(1)
    assert {"id": 1, "fullName": "Anna", "age": 30} == await at(cluster, "n1", dict).get(1)


@simulated(idle, seeds=[1])
async def test_live_copy_and_watch_follow_a_table_from_before_its_first_row(cluster):
    client = cluster.client("n1")
    people = client.table("farm", "people")
    async with client.live("farm", parent="people") as copy:
        assert [] == copy.sql("select id from people")
        await people.insert_many([{"id": 1, "name": "Ann", "more": 1}, {"id": 2, "name": "Ben", "more": 2}])
        await copy.sync()
        await people.update(1, name="Anna")
        await people.delete(2)
        await copy.sync()
        assert [{"id": 1, "more": 1, "name": "Anna"}] == copy.sql("select * from people")
    events = client.watch("farm", "1", parent="people")
    async for event in events:
        if event.kind == "complete":
            await people.update(1, more=5)
        elif event.kind == "changed":
            assert {"id": 1, "more": 5, "name": "Anna"} == event.value
            break
    await events.aclose()


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"of": Tree, "key": "idd"}, "did you mean 'id'"),
        ({"of": Tree, "stored_as": {"height": "note"}}, "used twice"),
        ({"of": Tree, "dropped": "age"}, "list of names"),
        ({"of": int}, "expected a dataclass"),
    ],
)
def test_wrong_declaration_is_refused_before_anything_is_sent(options, message):
    with pytest.raises(DefinitionError, match=message):
        Client("127.0.0.1:1").table("farm", "trees", **options)
