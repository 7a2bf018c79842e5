"""`frozendict` and a `TypedDict` with `extra_items`, as parameters, results and states."""

from dataclasses import dataclass, field
from datetime import date
from decimal import Decimal
from typing import Never, NotRequired, ReadOnly, TypedDict

import pytest

from crdtmesh.sdk import CallError, Context, System, action
from crdtmesh.sdk.actors.schemas.json_schema import Definitions
from crdtmesh.sdk.stored_states.opaque import OpaqueType
from crdtmesh.sdk.values.checks import Mismatch, Purpose, check_for
from crdtmesh.sdk.values.objects import records_in
from crdtmesh.testing import ActorTestKit

DAY = date(2027, 1, 9)


@dataclass(frozen=True)
class Line:
    count: int


class Prices(TypedDict, extra_items=Decimal):
    shop: str


class DatedPrices(Prices):
    day: NotRequired[Decimal]


class Lines(TypedDict, extra_items=ReadOnly["Line"]):
    shop: str


class Closed(Prices, closed=True):
    pass


class Nothing(TypedDict, extra_items=Never):
    shop: str


@dataclass
class Stock:
    counts: frozendict[date, int] = field(default_factory=frozendict)
    lines: frozendict[str, Line] = frozendict()


VALUES = [
    (frozendict[str, int], frozendict(tea=1)),
    (frozendict[date, Decimal], frozendict({DAY: Decimal("1.10")})),
    (frozendict[str, Line], frozendict(tea=Line(2))),
    (frozendict, frozendict(tea=[1, "a"])),
    (Stock, Stock(frozendict({DAY: 1}), frozendict(tea=Line(2)))),
    (Prices, {"shop": "north", "tea": Decimal("1.10")}),
    (DatedPrices, {"shop": "north", "tea": Decimal("1.10")}),
    (Lines, {"shop": "north", "tea": Line(2)}),
]


def system_with(annotation, **options):
    system = System("shop")

    @system.actor("till", state=annotation, **options)
    class Till:
        @action
        def put(self, ctx: Context, value: annotation) -> annotation:
            ctx.state = value
            return value

        @action
        def holds(self, ctx: Context, value: annotation) -> bool:
            return type(ctx.state) is type(value) and ctx.state == value

    return system


@pytest.mark.parametrize(("annotation", "value"), VALUES)
async def test_value_is_equal_as_an_argument_a_result_and_a_stored_state(annotation, value):
    initial = {"initial": {"shop": ""}} if type(value) is dict else {}
    async with ActorTestKit(system_with(annotation, **initial)) as kit:
        result = await kit.invoke("shop", "till", "put", value, returns=annotation)
        assert (type(value), value) == (type(result), result)
        assert await kit.invoke("shop", "till", "holds", value)
    stored = OpaqueType(annotation)
    assert value == stored.decode(*stored.encode(value))


async def test_frozendict_with_a_key_that_would_come_back_as_text_fails_its_turn():
    system = System("shop")

    @system.actor("till", state=frozendict[str, int])
    class Till:
        @action
        def count(self, ctx: Context) -> None:
            ctx.state |= {7: 1}

    async with ActorTestKit(system) as kit:
        with pytest.raises(CallError, match="the key 7 would be read back as '7'"):
            await kit.invoke("shop", "till", "count")


@pytest.mark.parametrize("purpose", [Purpose.ARGUMENT, Purpose.QUEUED, Purpose.STATE])
def test_further_key_of_another_type_is_refused(purpose):
    with pytest.raises(Mismatch, match=r"Prices\.tea: expected a decimal"):
        check_for(Prices, purpose)({"shop": "north", "tea": "cheap"})


@pytest.mark.parametrize("kind", [Closed, Nothing])
def test_closed_class_refuses_further_keys(kind):
    with pytest.raises(Mismatch, match="has no field 'tea'"):
        check_for(kind)({"shop": "north", "tea": "1.10"})


@pytest.mark.parametrize("annotation", [Lines, frozendict[str, Line]])
def test_unknown_field_of_a_nested_record_is_found(annotation):
    shop = {"shop": "north"} if annotation is Lines else {}
    stored = {**shop, "tea": {"count": 2, "note": "green"}}
    value = check_for(annotation, Purpose.STATE)(stored)
    top = records_in(annotation, value, {**shop, "tea": {"count": 2}}, stored)
    assert [{"note": "green"}] == [record.unknown for record in top.descendants() if record.unknown]


def test_schema_has_the_type_of_further_keys():
    definitions = Definitions()
    definitions.of(Prices)
    assert {"type": "string", "format": "decimal"} == definitions.found["Prices"]["additionalProperties"]
    assert {"type": "object", "additionalProperties": {"type": "integer"}} == definitions.of(frozendict[str, int])
