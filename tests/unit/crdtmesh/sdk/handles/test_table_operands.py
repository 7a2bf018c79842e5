"""A query compares its operands and a class's defaults in the form in which that class stores them."""

import datetime as dt
import uuid
from dataclasses import dataclass, field
from decimal import Decimal
from pathlib import PurePosixPath
from typing import Annotated

import pytest
from pydantic import BaseModel, ConfigDict, Field, PlainSerializer, field_serializer, model_serializer, model_validator

from crdtmesh.cli.state.table import _operand
from crdtmesh.sdk.errors import InvalidOperation, InvalidRequest
from crdtmesh.sdk.handles.row_declarations import RowDeclarations
from crdtmesh.sdk.handles.row_format import RowFormat
from crdtmesh.sdk.handles.row_queries import RowQueries
from crdtmesh.testing import simulated
from crdtmesh.ui.tables import conditions_in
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


class Priced(BaseModel):
    id: int
    currency: str = "EUR"
    price: Decimal
    at: dt.datetime = NOON

    @field_serializer("price")
    def with_currency(self, price):
        return f"{price} {self.currency}"


class Tagged(BaseModel):
    id: int
    photo: bytes = b""

    @model_serializer(mode="wrap")
    def with_version(self, dump):
        return dump(self) | {"version": 2}


def test_operand_is_refused_if_its_serializer_fails():
    # Its plain JSON would find no row.
    with pytest.raises(PayloadError, match=r"price: Priced can't serialize .* pass the text"):
        request_of(Priced, ("price", "=", Decimal(3)))


@pytest.mark.parametrize(
    ("of", "name", "value", "stored"),
    [(Priced, "price", "3 EUR", "3 EUR"), (Priced, "at", NOON.date(), "2030-01-31"), (Tagged, "photo", b"ab", "ab")],
)
def test_operand_has_its_stored_form_beside_a_serializer(of, name, value, stored):
    assert stored == request_of(of, (name, "=", value)).conditions[0].value.text


class Converted(BaseModel):
    id: int
    is_paid: Annotated[bool, PlainSerializer(lambda is_paid: "yes" if is_paid else "no")] = False
    serial: Annotated[int, PlainSerializer(str)] = 9
    share: Annotated[float, PlainSerializer(lambda share: round(share, 2))] = 1.0


@pytest.mark.slow
@simulated(idle, seeds=1, count=1)
async def test_plain_operand_finds_the_rows_that_a_serializer_has_converted(cluster):
    await cluster.client("n1").table("farm", "sales").insert({"id": 1})
    table = cluster.client("n1").table("farm", "sales", of=Converted)
    await table.insert_many([Converted(id=2, is_paid=True, serial=10), Converted(id=3, serial=8, share=0.5)])
    for condition, expected in [
        (("is_paid", "=", True), [2]),
        (("is_paid", "=", False), [3, 1]),
        (("serial", "=", 10), [2]),
        (("serial", ">", 8), [1, 2]),
        (("share", ">", 0.999), [1, 2]),
    ]:
        assert expected == [row.id for row in await table.select(condition, order="serial")], condition


@pytest.mark.parametrize(
    ("name", "value", "stored"),
    [("took", dt.timedelta(minutes=3), "PT3M"), ("labels", {"a"}, ["a"]), ("path", PurePosixPath("/b"), "/b")],
)
def test_update_takes_a_value_that_only_its_model_can_serialize(name, value, stored):
    rows = RowFormat("farm/rows", Validated, "id", {}, ())
    assert {name: stored} == rows.edited(rows.stored(Validated(id=1)), {name: value})


@pytest.mark.parametrize(
    ("text", "value"), [("1.000000000000000001", "1.000000000000000001"), ("0.10", 0.1), ("2e3", 2_000.0)]
)
def test_number_in_a_command_or_a_url_keeps_its_digits(text, value):
    assert value == _operand(text, "decimal")
    assert [("price", "=", value)] == conditions_in(f'[["price", "=", {text}]]')
