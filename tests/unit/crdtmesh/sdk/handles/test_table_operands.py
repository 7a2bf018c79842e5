"""A query compares its operands and a class's defaults in the form in which that class stores them."""

import datetime as dt
import uuid
from dataclasses import dataclass, field
from decimal import Decimal
from pathlib import PurePosixPath
from typing import Annotated

import pytest
from pydantic import BaseModel, ConfigDict, Field, PlainSerializer, model_validator

from crdtmesh.sdk.errors import InvalidOperation, InvalidRequest
from crdtmesh.sdk.handles.row_declarations import RowDeclarations
from crdtmesh.sdk.handles.row_format import RowFormat
from crdtmesh.sdk.handles.row_queries import RowQueries
from crdtmesh.testing import simulated
from crdtmesh.wire.payloads import PayloadError
from tests.unit.crdtmesh.sdk.handles.tables import idle

NOON = dt.datetime(2030, 1, 31, 12, tzinfo=dt.UTC)


@dataclass
class Checked:
    id: int
    is_served: bool = False
    seats: int = 2
    price: Decimal = Decimal("1.50")

    def __post_init__(self):
        assert self.seats > 0


@dataclass
class Made:
    id: int
    tags: list[str] = field(default_factory=lambda: ["new"])
    price: Decimal = field(default_factory=lambda: Decimal(3))
    photo: bytes = b""


class Validated(BaseModel):
    id: int
    state: str = Field("open", alias="orderState")
    photo: bytes = b"ab"
    took: dt.timedelta | None = dt.timedelta(minutes=5)
    path: PurePosixPath = PurePosixPath("/a")
    visits: list[dt.datetime] = Field(default_factory=lambda: [NOON])
    at: Annotated[dt.datetime, PlainSerializer(lambda at: int(at.timestamp()))] = NOON
    labels: set[str] = Field(default_factory=set)

    @model_validator(mode="after")
    def has_state(self):
        assert self.state
        return self


@pytest.mark.slow
@simulated(idle, seeds=1, count=1)
async def test_each_field_finds_the_rows_that_read_with_its_value(cluster):
    for of in (Checked, Made, Validated):
        await cluster.client("n1").table("farm", of.__name__).insert({"id": 1})
        table = cluster.client("n1").table("farm", of.__name__, of=of)
        await table.insert(of(id=2))
        for name, value in vars(await table.get(1)).items():
            if name != "id":
                assert (name, [1, 2]) == (name, [row.id async for row in table.where(**{name: value})])
                assert (name, 2) == (name, await table.count((name, "in", [value, None])))


class Run(BaseModel):
    id: int
    took: dt.timedelta
    cost: Annotated[Decimal, PlainSerializer(lambda cost: f"{cost:.2f}")] = Decimal(1)


class RunInSeconds(Run):
    model_config = ConfigDict(ser_json_timedelta="float")


@pytest.mark.slow
@simulated(idle, seeds=1, count=1)
async def test_ranges_and_orders_go_by_value_or_are_refused(cluster):
    as_text, as_numbers = (cluster.client("n1").table("farm", of.__name__, of=of) for of in (Run, RunInSeconds))
    for table, of in ((as_text, Run), (as_numbers, RunInSeconds)):
        await table.insert_many(of(id=minutes, took=dt.timedelta(minutes=minutes)) for minutes in (5, 10))
    is_long = ("took", ">", dt.timedelta(minutes=6))
    with pytest.raises(InvalidOperation, match="only equality"):
        await as_text.select(order="took")
    with pytest.raises(InvalidRequest, match="only equality"):
        await as_text.select(is_long)
    assert [5, 10] == [row.id for row in await as_numbers.select(order="took")]
    assert [10] == [row.id for row in await as_numbers.select(is_long)]
    assert 2 == await as_text.count(("cost", ">", Decimal("0.999")))


class Generated(BaseModel):
    id: int
    token: uuid.UUID = Field(default_factory=uuid.uuid4)
    tokens: list[uuid.UUID] = Field(default_factory=lambda: [uuid.uuid4()])
    twice: list[int] = Field(default_factory=lambda fields: [fields["id"]] * 2)


def request_of(of, *conditions):
    rows = RowFormat("farm/rows", of, "id", {}, ())
    return RowQueries(("farm", "rows"), rows, RowDeclarations(rows, {})).request(conditions)


@pytest.mark.parametrize("name", ["token", "tokens", "twice"])
def test_default_that_varies_is_not_sent(name):
    # It would be wrong, and each query would build another index.
    assert "default" not in request_of(Generated, (name, "=", None)).formats[name]


def test_set_of_several_items_is_refused_as_an_operand():
    with pytest.raises(PayloadError, match="set"):
        request_of(Validated, ("labels", "=", {"a", "b"}))
