"""Dates, UUIDs, decimals, enums, TypedDicts and Pydantic models as arguments, results, events and fields."""

from __future__ import annotations

import datetime as dt
import enum
import json
import subprocess
import sys
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any, Literal, NewType, NotRequired, TypedDict
from uuid import UUID

import jsonschema
import pydantic
import pytest

from crdtmesh.cli.support.values import typed
from crdtmesh.errors import ConfigError
from crdtmesh.sdk import Context, System, action, applies
from crdtmesh.sdk.actors.binding import BindingError, Signature
from crdtmesh.sdk.actors.calls.call_options import answer_as
from crdtmesh.sdk.actors.schemas.json_schema import Definitions
from crdtmesh.sdk.actors.schemas.typescript import declarations
from crdtmesh.sdk.values.checks import Mismatch, check_for
from crdtmesh.sdk.values.conversions import json_value
from crdtmesh.testing import ActorTestKit
from crdtmesh.wire import payloads

ID = UUID("0b0e8c5e-6c0f-4d0b-9f59-0d7d1a6f3c11")
AT = dt.datetime(2025, 3, 1, 9, 30, 0, 5, tzinfo=dt.timezone(dt.timedelta(hours=1)))
UserId = NewType("UserId", UUID)


class Color(enum.Enum):
    RED = "red"
    BLUE = "blue"


class Level(enum.IntEnum):
    LOW = 1


class Right(enum.Flag):
    READ = 1
    WRITE = 2


class Size(enum.Enum):
    A4 = (210, 297)


class Line(TypedDict):
    price: Decimal
    due: NotRequired[dt.date]


class Refund(TypedDict):
    refunded: Decimal


class Address(pydantic.BaseModel):
    zip_code: str = pydantic.Field(alias="zipCode", min_length=5)


class Customer(pydantic.BaseModel):
    model_config = pydantic.ConfigDict(strict=True, extra="forbid")
    since: dt.datetime
    color: Color
    address: Address
    referrer: Customer | None = None


class Login(pydantic.BaseModel):
    password: pydantic.SecretStr


@dataclass
class Order:
    id: UUID
    lines: list[Line] = field(default_factory=list)
    customer: Customer | None = None


CUSTOMER = Customer(since=AT, color=Color.RED, address=Address(zipCode="10115"))

VALUES = [
    (dt.datetime, AT),
    (dt.datetime, AT.replace(tzinfo=None)),
    (dt.date, AT.date()),
    (dt.time, AT.time()),
    (UUID, ID),
    (UserId, ID),
    (Decimal, Decimal("0.10000000000000000000000001")),
    (Decimal, Decimal("19.90")),
    (Color, Color.RED),
    (Level, Level.LOW),
    (Right, Right.READ | Right.WRITE),
    (Size, Size.A4),
    (Literal[Color.RED], Color.RED),
    (Line, {"price": Decimal("1.50")}),
    (Customer, CUSTOMER.model_copy(update={"referrer": CUSTOMER})),
    (Order, Order(ID, [{"price": Decimal(2), "due": AT.date()}], CUSTOMER)),
    (dict[UUID, dict[Color, Decimal]], {ID: {Color.BLUE: Decimal(1)}}),
    (dt.datetime | dt.date, AT.date()),
    (dt.date | dt.datetime, AT),
    (dt.date | str, "2025-03-01"),
    (Decimal | int, 5),
]


@pytest.mark.parametrize(("annotation", "value"), VALUES)
def test_value_arrives_unchanged_and_fits_its_schema(annotation, value):
    arrived = answer_as(*payloads.encode(value), annotation, "a")
    assert (value, type(value), json_value(value)) == (arrived, type(arrived), json_value(arrived))
    schema = json.loads(Definitions().text(lambda found: found.of(annotation)))
    jsonschema.validate(json_value(value), schema)
    assert not jsonschema.Draft202012Validator(schema).is_valid([[None]])


@pytest.mark.parametrize(
    ("annotation", "sent", "expected"),
    [
        (dt.datetime, "2025-03-01T08:30:00.000Z", AT.replace(microsecond=0)),
        (dt.datetime, "2025-03-01T09:30:00.000005123+01:00", AT),
        (Decimal, 19.99, Decimal("19.99")),
        (UUID, ID.hex.upper(), ID),
    ],
)
def test_forms_of_other_languages_are_accepted(annotation, sent, expected):
    assert expected == check_for(annotation)(sent)


@pytest.mark.parametrize(
    ("annotation", "sent", "message"),
    [
        (dt.datetime | None, "1.3.2025", 'such as "2025-03-01T09:30:00Z"'),
        (dt.date, 20250301, "expected a date such as"),
        (UUID, "7", "expected a UUID"),
        (Decimal, "NaN", "expected a decimal"),
        (Decimal, True, "expected a decimal"),
        (Decimal, 0.1234567890123456789, "a JSON number loses digits"),
        (Color, "RED", 'a value of Color ("red", "blue")'),
        (Level, True, "a value of Level"),
        (Line, {}, "Line: missing field 'price'"),
        (Line, {"price": 1, "deu": 1}, "did you mean 'due'?"),
        (Address, {"zipCode": "1"}, "Address.zipCode: String should have at least 5 characters"),
    ],
)
def test_wrong_value_is_refused_with_the_expected_form(annotation, sent, message):
    with pytest.raises(Mismatch) as raised:
        check_for(annotation)(sent)
    assert message in str(raised.value)


@pytest.mark.parametrize("value", [Decimal("NaN"), Login(password="x"), {(1, 2): 3}])
def test_value_that_would_arrive_changed_is_not_sent(value):
    with pytest.raises(payloads.PayloadError):
        payloads.encode(value)


def test_typed_dict_result_keeps_unknown_keys():
    assert {"price": Decimal(1), "x": 2} == answer_as(*payloads.encode({"price": "1", "x": 2}), Line, "a")


def charge(self, ctx, order: Order, retries: int = 3): ...
def find(self, ctx, id: Order, retries: int = 3): ...  # noqa: A002
def store(self, ctx, document: dict[str, Any], retries: int = 3): ...


@pytest.mark.parametrize(
    ("method", "sent", "expected"),
    [
        (charge, Order(ID), (Order(ID), 3)),
        (charge, {"order": Order(ID), "retries": 1}, (Order(ID), 1)),
        (find, Order(ID), (Order(ID), 3)),
        (find, {"id": Order(ID)}, (Order(ID), 3)),
        (store, {"a": 1}, ({"a": 1}, 3)),
        (store, {"document": {"a": 1}}, ({"a": 1}, 3)),
    ],
)
def test_action_with_further_optional_parameters_takes_one_positional_argument(method, sent, expected):
    assert expected == Signature.of(method, "a").bind(json_value(sent))


@pytest.mark.parametrize(("method", "name"), [(charge, "order"), (store, "document")])
def test_misspelled_keyword_is_not_taken_for_a_positional_argument(method, name):
    with pytest.raises(BindingError, match="did you mean 'retries'"):
        Signature.of(method, "a").bind(json_value({name: Order(ID), "retrys": 1}))


class Account(pydantic.BaseModel):
    balance: Decimal = Decimal(0)
    since: dt.datetime | None = None


system = System("shop")


@system.actor("account", state=Account, history="90d")
class AccountActor:
    @action
    def open(self, ctx: Context[Account], customer: Customer, color: Color = Color.RED) -> Account:
        ctx.emit(customer)
        ctx.emit(Line(price=Decimal("5.10")))
        ctx.emit(Refund(refunded=Decimal(1)))
        return ctx.state

    @action
    def lines(self, ctx: Context[Account], day: dt.date) -> list[Line]:
        return []

    @applies
    def opened(self, state: Account, event: Customer) -> None:
        state.since = event.since

    @applies
    def bought(self, state: Account, event: Line) -> None:
        state.balance += event["price"]

    @applies
    def refunded(self, state: Account, event: Refund) -> None:
        state.balance -= event["refunded"]


async def test_models_and_typed_dicts_are_events_and_states():
    account = ActorTestKit(system).actor(AccountActor, "account")
    assert Account(balance=Decimal("4.10"), since=AT) == await account.open(CUSTOMER)


def test_typescript_has_the_types():
    text = declarations(system)
    for line in (
        'open(named: { customer: Customer; color?: "red" | "blue" }): Promise<Account>;',
        "lines(day: string): Promise<Array<Line>>;",
        'export type Color = "red" | "blue";',
        "export interface Address {\n  zipCode: string;\n}",
        "  referrer?: Customer | null;",
        "export interface Line {\n  price: string;\n  due?: string;\n}",
    ):
        assert line in text


@pytest.mark.slow
def test_sdk_does_not_import_pydantic():
    code = "import sys, crdtmesh.sdk.host.host; sys.exit('pydantic' in sys.modules)"
    assert 0 == subprocess.run([sys.executable, "-c", code], check=False).returncode


@pytest.mark.parametrize(
    ("text", "wrapper"),
    [
        ('// order\n{"a": 1}', "the comment before it"),
        ('// order {"a": 1}', "the comment before it"),
        ("/* order */ [1]", "the comment before it"),
        ('```json\n{"a": 1}\n```\n', "the code fence around it"),
        ('```\r\n// x\r\n{"a": 1}\r\n```', "the code fence around it and the comment before it"),
        ("//server/share", ""),
        ("```python\nprint(1)\n```", ""),
        ("# Title\nText", ""),
    ],
)
def test_command_line_refuses_json_that_it_would_send_as_text(text, wrapper):
    assert text == typed(json.dumps(text))
    if wrapper:
        with pytest.raises(ConfigError, match=f"to send the argument as JSON, remove {wrapper};"):
            typed(text)
    else:
        assert text == typed(text)
