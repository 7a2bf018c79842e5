"""Nested values of rows: fields of other releases, and lists that two objects share."""

import copy
import gc
from dataclasses import dataclass, field, replace
from typing import Any, NotRequired, TypedDict

import pydantic
import pytest

from crdtmesh.crdts import ROW, InvalidOperation, Operation, ReplicaTable, State
from crdtmesh.sdk import evolves
from crdtmesh.sdk.handles.row_format import RowFormat
from crdtmesh.sdk.handles.row_memory import RowMemory
from crdtmesh.testing import simulated
from crdtmesh.wire.payloads import PayloadError
from tests.unit.crdtmesh.sdk.handles.tables import at, idle


@dataclass
class Address:
    street: str


@dataclass
class Site:
    name: str
    doors: list[Address]


@evolves(upcast=lambda _, fields: {"count": fields["qty"]} if "qty" in fields else fields)
@dataclass
class Line:
    count: int


class Open(pydantic.BaseModel, extra="allow"):
    street: str


class Flat(TypedDict):
    street: str
    unit: NotRequired[str]


class OpenFlat(TypedDict, extra_items=int):
    street: str


class Sparse(TypedDict, total=False):
    street: str


ELM, ASH = {"street": "Elm"}, {"street": "Ash"}
GATE = {"gate": 7}


def written(kind, stored, value, dropped=(), name="update"):
    """Returns a field after a class that declares it as `kind` has written it."""
    rows = RowFormat("t", dataclass(type("Row", (), {"__annotations__": {"id": int, "x": kind}})), "id", {}, dropped)
    state = State(ROW, ReplicaTable(), replica_id=bytes(16))
    state.apply(Operation("insert", ({"id": 1, "x": stored},)))
    state.apply(Operation(name, ({"x": value}, rows.known, *["overwrite"] * (name == "insert"))))
    return state.value["x"]


@pytest.mark.parametrize("name", ["update", "insert"])
@pytest.mark.parametrize(
    ("kind", "stored", "value", "expected"),
    [
        (Address, ELM | GATE, ASH, ASH | GATE),
        (Address | None, ELM | GATE, None, None),
        (dict[str, Address], {"a": ELM | GATE, "b": ELM}, {"a": ASH}, {"a": ASH | GATE}),
        (dict[str, int], {"a": 1, "b": 2}, {"a": 1}, {"a": 1}),
        (list[Address], [ELM], [ELM, ASH], (ELM, ASH)),
        (list[Address], [ELM | GATE], [], ()),
        (
            Site,
            {"name": "a", "doors": [ELM | GATE]},
            {"name": "b", "doors": [ELM]},
            {"name": "b", "doors": (ELM | GATE,)},
        ),
        (Line, {"qty": 1}, {"count": 2}, {"count": 2}),
        (list[Line], [{"qty": 1}], [{"count": 2}], ({"count": 2},)),
        (Address | Line, ELM | GATE, {"count": 2}, {"count": 2}),
        (Open, ELM | GATE, ASH, ASH),
        (list[Open], [ELM | GATE], [ASH], (ASH,)),
        (OpenFlat, ELM | GATE, ELM, ELM),
        (list[OpenFlat], [ELM | GATE, ASH], [ASH], (ASH,)),
        (Address | dict[str, int], GATE, {}, {}),
        (Address | dict, ELM | GATE, ELM, ELM),
        (Address | Any, ELM | GATE, ASH, ASH),
        (Address | dict[str, str | int] | None, ELM | GATE, ELM, ELM),
        (Address | dict[str, str], ELM | {"note": "x"}, ELM, ELM),
        (Address | dict[str, str], ELM | GATE, ASH, ASH | GATE),
        (Address | dict[str, int], ELM | GATE, ASH, ASH | GATE),
        (dict[str, Address | dict], {"a": ELM | GATE}, {"a": ELM}, {"a": ELM}),
        (list[Address | dict], [ELM | GATE], [ELM], (ELM,)),
        (list[Address] | list[dict], [ELM | GATE], [ASH], (ASH,)),
        (dict[str, Address] | dict, {"a": ELM | GATE}, {"a": ELM}, {"a": ELM}),
        (Sparse, ELM | GATE, {}, GATE),
        (Flat, ELM | GATE, ELM | {"unit": "b"}, ELM | GATE | {"unit": "b"}),
        (Flat, ELM | GATE | {"unit": "b"}, ELM, ELM | GATE),
    ],
)
def test_write_keeps_only_the_nested_fields_of_other_releases(kind, stored, value, expected, name):
    assert expected == written(kind, stored, value, name=name)


@pytest.mark.parametrize(
    ("kind", "stored", "value"),
    [
        (list[Address], [ELM | GATE], [ELM, ASH]),
        (list[Address | Line], [ELM | GATE], [ASH]),
        (list[Address | dict[str, str]], [ELM | GATE], [ASH]),
        (list[list[Address]], [[ELM | GATE]], [[ASH]]),
        (list[Site], [{"name": "a", "doors": [ELM | GATE]}], [{"name": "b", "doors": [ELM]}]),
        (dict[str, list[Address]], {"a": [ELM | GATE]}, {"a": [ASH]}),
    ],
)
def test_change_of_a_list_with_fields_of_another_release_is_refused(kind, stored, value):
    with pytest.raises(InvalidOperation, match=r"the items of the list 'x.* dropped"):
        written(kind, stored, value)


def test_dropped_path_is_removed():
    assert ASH == written(Address, ELM | GATE, ASH, ["x.gate"])
    assert (ASH,) == written(list[Address], [ELM | GATE], [ASH], ["x.gate"])


class OpenModel(pydantic.BaseModel, extra="allow"):
    id: str


class OpenDict(TypedDict, extra_items=int):
    id: str


class Places(TypedDict, extra_items=Address):
    id: str


@pytest.mark.slow
@simulated(idle, seeds=[1], count=1)
async def test_class_that_takes_further_fields_adds_and_finds_them(cluster):
    for kind in (OpenModel, OpenDict):
        table, key = at(cluster, "n1", kind), kind.__name__
        await table.insert_many([kind(id=key, a=1), kind(id=f"bare {key}")])
        await table.update(key, b=2)
        await table.save(kind(id=key, a=1, c=3), was=kind(id=key, a=1))
        await table.insert(kind(id=key, d=4), if_exists="overwrite")
        assert [kind(id=key, a=1, b=2, c=3, d=4)] == [row async for row in table.where(d=4)]
        await table.delete(key)


def test_further_field_keeps_the_nested_fields_of_other_releases():
    state = State(ROW, ReplicaTable(), replica_id=bytes(16))
    state.apply(Operation("insert", ({"id": "a", "home": ELM | GATE},)))
    state.apply(Operation("update", ({"home": ASH}, RowFormat("t", Places, "id", {}, ()).known)))
    assert ASH | GATE == state.value["home"]


def test_further_field_cannot_take_the_stored_name_of_a_declared_one():
    rows = RowFormat("t", OpenModel, "id", {"id": "code"}, ())
    assert {"code": "a", "size": 1} == rows.stored(OpenModel(id="a", size=1))
    with pytest.raises(PayloadError, match="'code' is the stored name"):
        rows.stored(OpenModel(id="a", code="b"))


@dataclass
class Customer:
    id: str
    city: str = ""
    tags: list[str] = field(default_factory=list)


@dataclass(slots=True)
class SlottedCustomer:
    id: str
    city: str = ""
    tags: list[str] = field(default_factory=list)


@pytest.mark.slow
@simulated(idle, seeds=[1], count=1)
async def test_save_writes_a_shared_list_only_if_it_has_changed(cluster):
    plain = at(cluster, "n1", dict)
    for key, kind in enumerate((Customer, SlottedCustomer, dict)):
        await plain.insert({"id": str(key), "city": ""} | ({"tags": []} if key else {}))
        old = await at(cluster, "n1", kind).get(str(key))
        for tag in ("a", "b"):
            row = copy.copy(old)
            (row["tags"] if kind is dict else row.tags).append(tag)
            await at(cluster, "n1", kind).save(row, was=old)
            old = row
        assert ["a", "b"] == (await plain.get(str(key)))["tags"]

    old = await at(cluster, "n1", Customer).get("0")
    await plain.update("0", tags=["concurrent"])
    await at(cluster, "n1", Customer).save(replace(old, city="Graz"), was=old)
    assert Customer("0", "Graz", ["concurrent"]) == await at(cluster, "n1", Customer).get("0")


@pytest.mark.parametrize("kind", [Customer, SlottedCustomer, dict])
def test_memory_keeps_only_the_objects_that_the_program_has(kind):
    memory, kept = RowMemory(), kind(id="kept")
    memory.remember(kept, {"tags": [1]}, None)
    for _ in range(1_000):
        memory.remember(kind(id=""), {"tags": []}, None)
    gc.collect(0)
    assert {"tags": [1]} == memory.recall(kept).fields
    assert len(memory._weak) + len(memory._strong) <= 256
