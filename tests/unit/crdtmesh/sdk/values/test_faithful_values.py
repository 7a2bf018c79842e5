"""Arguments, results, events and states arrive as they were sent, or are refused."""

import math
from dataclasses import dataclass, make_dataclass
from datetime import date
from decimal import Decimal
from typing import Annotated, Literal, TypedDict
from uuid import uuid4

import pydantic
import pytest
from pydantic import BaseModel, BeforeValidator, Field, PlainSerializer, PositiveInt, computed_field, model_validator
from pydantic.alias_generators import to_camel

from crdtmesh.sdk import DefinitionError, System, action, applies
from crdtmesh.sdk.actors.binding import ArgumentUnreadable, BindingError, Signature
from crdtmesh.sdk.actors.calls.call_options import answer_as
from crdtmesh.sdk.values.advice import warn_once
from crdtmesh.testing import ActorTestKit
from crdtmesh.wire.payloads import PayloadError, decode, encode
from tests.unit.crdtmesh.sdk.state_turns import after_turns


class Item(BaseModel):
    name: str = ""
    cents: int = 0


class Voucher(Item):
    code: str = ""


class Cart(BaseModel):
    items: list[Item] = []


class Gift(Item): ...


class Parcel(BaseModel):
    content: Item | Gift


@dataclass
class Deposit:
    cents: PositiveInt


@dataclass
class Withdrawal:
    cents: PositiveInt


@pytest.fixture(autouse=True)
def _forget_warnings():
    warn_once.cache_clear()


def received(annotation, value, **options):
    def handler(self, ctx, argument: annotation): ...

    return Signature.of(handler, "a").read(*encode(value), **options)[0]


@pytest.mark.parametrize("annotation", [list[Item | Voucher], list[Voucher | Item], list[Item] | list[Voucher]])
@pytest.mark.parametrize("value", [Item(), Voucher()])
def test_union_member_arrives_as_its_own_class(annotation, value):
    assert [value] == received(annotation, [value])


def test_unset_fields_stay_unset_for_python_and_have_defaults_for_others():
    cart = Cart(items=[Item(name="x" * 200)])
    assert {"name"} == received(Cart, cart).items[0].model_fields_set
    assert cart.model_dump() == decode(*encode(cart))


@pytest.mark.parametrize(
    ("annotation", "value", "message", "may_wait"),
    [
        (PositiveInt | None, -5, "greater than 0", False),
        (list[Deposit], [Deposit(-5)], "Deposit.cents: .*greater than 0", False),
        (Cart, {"items": [1] * 20_000}, r"Cart\.items\.0: [^;]*$", True),
    ],
)
def test_argument_that_would_change_or_is_invalid_is_refused(annotation, value, message, may_wait):
    with pytest.raises(BindingError, match=message) as raised:
        received(annotation, value)
    assert may_wait == isinstance(raised.value, ArgumentUnreadable)


def test_model_drops_an_unknown_field_of_queued_work_only_if_it_says_so():
    class Lenient(BaseModel, extra="ignore"): ...

    sent = {"items": [{"color": "red"}]}
    assert Cart(items=[Item()]) == received(Cart, sent)
    assert Lenient() == received(Lenient, sent, is_queued=True)
    with pytest.raises(ArgumentUnreadable, match=r"Cart\.items\[0\] has no field 'color'"):
        received(Cart, sent, is_queued=True)


def answered(annotation, value):
    return answer_as(*encode(value), annotation, "a")


@pytest.mark.parametrize(
    ("annotation", "sent", "message"),
    [
        (Deposit | Withdrawal, Withdrawal(5), "fits both Deposit and Withdrawal"),
        (Parcel, Parcel(content=Gift()), "same fields would be read as Item"),
    ],
)
@pytest.mark.parametrize("receive", [received, answered])
def test_argument_or_result_that_would_arrive_as_a_class_with_equal_fields_is_refused(
    annotation, sent, message, receive
):
    with pytest.raises((BindingError, PayloadError), match=f"{message}; give them a Literal field"):
        receive(annotation, sent)


def declare_action(annotation):
    @System("shop").actor("account")
    class Account:
        @action
        def book(self, ctx, entry: annotation): ...


@pytest.mark.parametrize(
    "annotation",
    [
        Deposit | Withdrawal,
        Item | Gift | None,
        dict[str, list[Deposit | Withdrawal]],
        make_dataclass("Booking", [("entry", Deposit | Withdrawal)]),
    ],
)
def test_parameter_with_a_union_of_equal_classes_is_refused_at_its_declaration(annotation):
    with pytest.raises(
        DefinitionError, match=r"'book': parameter 'entry': \w+ and \w+ have the same fields; .*Literal"
    ):
        declare_action(annotation)


def test_union_is_accepted_if_a_literal_or_a_constraint_tells_its_classes_apart():
    paid, taken = (make_dataclass(name, [("cents", int), ("kind", Literal[name], name)]) for name in ("Paid", "Taken"))
    refund = make_dataclass("Refund", [("cents", pydantic.NegativeInt)])
    for annotation, value in ((paid | taken, taken(5)), (Deposit | refund, refund(-5))):
        declare_action(annotation)
        assert value == received(annotation, value)
    assert paid(5) == received(paid | taken, {"cents": 5}, is_queued=True)  # as it was stored without the field


def test_stored_state_with_a_union_of_equal_classes_opens():
    kind = make_dataclass("Account", [("last", Deposit | Withdrawal)])
    seen = []
    after_turns(kind, encode({"last": {"cents": 5}}), lambda state: seen.append(state.last))
    assert [Deposit(5)] == seen


def test_subclass_with_further_fields_is_refused_as_an_argument_and_is_its_base_as_a_result(caplog):
    sent = Cart(items=[Voucher(code="X7")])
    with pytest.raises(BindingError, match=r'a subclass of Item .* union, or set extra="ignore"'):
        received(Cart, sent)
    assert Cart(items=[Item()]) == answered(Cart, sent)
    assert [] == caplog.messages


def test_subclass_is_an_argument_if_it_adds_no_field_or_its_base_ignores_extras():
    class Lenient(BaseModel, extra="ignore"): ...

    class Coded(Lenient):
        code: str = ""

    assert Item(cents=5) == received(Item, Gift(cents=5))
    assert Lenient() == received(Lenient, Coded(code="X7"))


def test_state_that_would_lose_data_is_refused():
    with pytest.raises(PayloadError, match="Voucher would be read back"):
        after_turns(Cart, encode({}), lambda _: Cart(items=[Voucher()]))


@pytest.mark.parametrize("kind", [dict, dict[str, str]])
@pytest.mark.parametrize("key", [7, 0.5, True, None, date(2030, 1, 2), uuid4()], ids=lambda key: type(key).__name__)
def test_key_that_would_come_back_as_text_fails_its_turn(kind, key):
    with pytest.raises(PayloadError, match=r"would be read back as .*; use text as the key"):
        after_turns(kind, encode({}), lambda state: state.update({key: "hall"}))


def test_key_is_checked_beside_an_item_that_comes_back_as_another_class():
    with pytest.raises(PayloadError, match="the key 7 would be read back"):
        after_turns(dict, encode({}), lambda state: state.update(last=(date(2030, 1, 2), {7: 1})))


class Visits(BaseModel):
    by_room: dict[int, int] = {}


@pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")
def test_text_key_that_would_come_back_as_its_declared_type_fails_its_turn():
    with pytest.raises(PayloadError, match="the key '2030-01-02' is text, but would be read back as date"):
        after_turns(dict[date, int], encode({}), lambda state: state.update({"2030-01-02": 1}))
    with pytest.raises(PayloadError, match="the key '7' is text, but would be read back as int"):
        after_turns(Visits, encode({}), lambda state: state.by_room.update({"7": 1}))


def test_text_keys_are_accepted_in_the_json_of_a_whole_record():
    imported = {"monday": {"by_room": {"7": 1}}}

    assert imported == decode(*after_turns(dict[str, Visits], encode({}), lambda _: imported))


def test_key_of_a_declared_type_is_stored():
    class Rooms(BaseModel):
        by_number: dict[int, str] = {}

    stored = after_turns(Rooms, encode({}), lambda state: state.by_number.update({7: "hall"}))
    assert {"by_number": {"7": "hall"}} == decode(*stored)
    assert {"2030-01-02": 1} == decode(*after_turns(dict[date, int], encode({}), lambda _: {date(2030, 1, 2): 1}))


@pytest.mark.parametrize("stored", [{}, {"unit_price": 1}, {"unitPrice": 1}])
def test_write_to_an_aliased_field_of_a_pydantic_dataclass_is_stored(stored):
    @pydantic.dataclasses.dataclass
    class Line:
        unit_price: int = Field(1, alias="unitPrice")

    @pydantic.dataclasses.dataclass(config={"alias_generator": to_camel})
    class Order:
        first_line: Line
        total_cents: int = Field(0, validation_alias=pydantic.AliasPath("sums", 0))

    def raise_price(order):
        order.first_line.unit_price += 1
        order.total_cents += order.first_line.unit_price

    changed = after_turns(Order, encode({"first_line": stored}), raise_price, raise_price)
    assert {"first_line": {"unit_price": 3}, "total_cents": 5} == decode(*changed)


def test_state_that_allows_extra_fields_warns_and_keeps_them_in_a_copy(caplog):
    class Profile(BaseModel, extra="allow"):
        name: str = ""

    System("shop").actor("profiles", state=dict[str, Profile])
    (message,) = caplog.messages
    assert 'Profile has extra="allow"' in message
    stored = after_turns(Profile, encode({"note": "new"}), lambda state: state.model_copy(update={"name": "ann"}))
    assert {"name": "ann", "note": "new"} == decode(*stored)


def test_object_may_stand_in_for_a_class_with_its_fields_except_in_a_union():
    @dataclass
    class Account:
        deposits: dict[str, Deposit]
        entries: list[Deposit | Withdrawal]

    stored = encode({"deposits": {"ann": {"cents": 1, "note": "new"}}, "entries": []})
    changed = after_turns(Account, stored, lambda state: state.deposits.update(ann=Withdrawal(5)))
    assert {"ann": {"cents": 5, "note": "new"}} == decode(*changed)["deposits"]
    with pytest.raises(PayloadError, match="Withdrawal would be read back"):
        after_turns(Account, stored, lambda state: state.entries.append(Withdrawal(5)))


def test_validator_that_generates_a_value_does_not_erase_unknown_fields():
    class Tagged(Item):
        @model_validator(mode="before")
        @classmethod
        def tag(cls, fields):
            return fields | {"name": uuid4().hex}

    changed = after_turns(Tagged, encode({"note": "new"}), lambda state: setattr(state, "cents", 5))
    assert "new" == decode(*changed)["note"]


def test_before_validator_gets_the_argument_as_it_was_sent():
    assert Decimal("1.50") == received(Annotated[Decimal, BeforeValidator(str.strip)], "1.50")


def test_union_of_typed_dicts_may_have_a_discriminator():
    class Cash(TypedDict):
        kind: Literal["cash"]

    class Card(TypedDict):
        kind: Literal["card"]

    assert {"kind": "card"} == received(Annotated[Cash | Card, Field(discriminator="kind")], {"kind": "card"})


def test_model_that_ignores_extra_fields_accepts_its_subclass():
    class Lenient(Item, extra="ignore"): ...

    class Detailed(Lenient):
        code: str = ""

    assert Lenient(cents=5) == received(Lenient, Detailed(cents=5, code="X7"))


def test_queued_work_is_checked_under_the_aliases_of_its_fields():
    class Order(BaseModel):
        items: list[Item] = Field(validation_alias="Items")

        @computed_field(alias="Count")
        def count(self) -> int:
            return len(self.items)

    assert [Item()] == received(Order, {"Items": [{}], "Count": 1}, is_queued=True).items
    with pytest.raises(ArgumentUnreadable, match="has no field 'color'"):
        received(Order, {"Items": [{"color": "red"}]}, is_queued=True)


def test_result_is_returned_although_it_has_other_fields():
    class Receipt(TypedDict):
        total: Decimal
        coupon: str
        number: int

    assert {"total": Decimal(5), "coupon": None} == answer_as(*encode({"total": "5", "coupon": None}), Receipt, "a")
    assert Deposit(5) == answer_as(*encode({"cents": 5, "note": ""}), Deposit, "a")


async def test_event_sourced_state_may_have_a_set_and_events_keep_their_unset_fields():
    class Seen(BaseModel):
        names: set[str] = set()

    system = System("shop")

    @system.actor("shelf", state=Seen, history="1d")
    class Shelf:
        @action
        def put(self, ctx, item: Item) -> int:
            ctx.emit(item)
            return len(ctx.state.names)

        @applies
        def item_put(self, state: Seen, event: Item) -> None:
            state.names.update(event.model_dump(exclude_unset=True).values())

    shelf = ActorTestKit(system).actor(Shelf, "shelf")
    for count in range(1, 80):
        assert count == await shelf.put(Item(name=f"item-{count}"))


@pytest.mark.parametrize("fields", [{"Data": {"low": math.inf}}, {"Data": {1: [math.nan]}}, {"other": -math.inf}])
def test_float_that_pydantic_would_write_as_null_is_refused(fields):
    class Reading(BaseModel, extra="allow"):
        data: dict = Field({}, alias="Data")

    with pytest.raises(PayloadError, match="is not finite"):
        encode(Reading(**fields))


def test_infinity_is_accepted_if_its_model_converts_or_excludes_it():
    class Limits(BaseModel):
        upper: Annotated[float, PlainSerializer(lambda _: None, when_used="json")] = math.inf
        cache: dict = Field({"low": math.inf}, exclude=True)

    assert {"upper": None} == decode(*encode(Limits()))


def test_subclass_without_extra_fields_is_stored_as_its_base_unless_a_union_names_it():
    stored = after_turns(Cart, encode({}), lambda cart: cart.items.append(Gift(cents=5)))
    assert {"items": [{"name": "", "cents": 5}]} == decode(*stored)
    with pytest.raises(PayloadError, match="Gift would be read back"):
        after_turns(Parcel, encode({"content": {}}), lambda _: Parcel(content=Gift(cents=5)))


def test_subclass_that_overrides_a_method_is_refused_in_a_state():
    class Taxed(Item):
        def tax(self):
            return 19

    class Exempt(Taxed):
        def tax(self):
            return 0

    with pytest.raises(PayloadError, match="Exempt would be read back"):
        after_turns(Taxed, encode({}), lambda _: Exempt(cents=5))
