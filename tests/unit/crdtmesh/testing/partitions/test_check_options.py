"""The options `setup` and `thorough` of `check_actor`, its warnings, and stories with any alias."""

import sys
import time
import uuid
import warnings
from datetime import date, timedelta
from decimal import Decimal
from typing import Annotated

import pydantic
import pytest
from pydantic import Field

from crdtmesh.sdk import Context, GCounter, LWWMap, PNCounter, Refused, System, action
from crdtmesh.testing import Counterexample, Replicas, check_actor
from tests.unit.crdtmesh.testing.partitions.stories import replay

pytestmark = pytest.mark.slow

THIS = sys.modules[__name__]
SPACES = 18
system = System("site")


@system.actor("cars", state=PNCounter)
class CarPark:
    @action
    def enter(self, ctx: Context[PNCounter]) -> None:
        if ctx.state.value >= SPACES:
            raise Refused("full")
        ctx.state.increment()

    @action
    def sign(self, ctx: Context[PNCounter]) -> str:
        return ("empty", "one car")[ctx.state.value]

    @action
    def leave(self, ctx: Context[PNCounter]) -> None:
        if ctx.state.value <= 0:
            raise ValueError("there is no car")
        ctx.state.decrement()


@system.actor("visits", state=LWWMap)
class Visits:
    @action
    def arrive(self, ctx: Context[LWWMap[float]]) -> str:
        ctx.state[ctx.now.isoformat()] = ctx.now.timestamp()
        ctx.effect("cars", "sign", delay=60)
        return ctx.now.isoformat()

    @action
    def sweep(self, ctx: Context[LWWMap[float]]) -> None:
        for key, since in list(ctx.state.items()):
            if ctx.now.timestamp() - since > 86_400:
                del ctx.state[key]


class Parcel(pydantic.BaseModel):
    code: str = Field(pattern=r"^[A-Z]{2}-\d{3}$")
    label: str = Field(min_length=5, max_length=8)
    grams: int = Field(ge=100, multiple_of=50)
    share: float = Field(gt=0, lt=0.5)
    price: Decimal = Field(gt=10, decimal_places=2)
    due: date = Field(gt=date(2040, 1, 1))
    floor: int | None = Field(None, lt=0)
    stops: list[Annotated[int, Field(gt=7)]] = Field(min_length=3)


class Transfer(pydantic.BaseModel):
    payer: str = Field(alias="from")


class Header(pydantic.BaseModel):
    kind: str = Field(alias="content-type")


class Timing(pydantic.BaseModel):
    took: int = Field(alias="\N{MICRO SIGN}s")


class Nested(pydantic.BaseModel):
    first: str = Field(validation_alias=pydantic.AliasPath("names", 0))


@system.actor("depot", state=GCounter)
class Depot:
    @action
    def ship(self, ctx: Context[GCounter], parcel: Parcel, pallets: Annotated[int, Field(ge=10, le=20)]) -> None:
        ctx.state.increment()

    @action
    def book(self, ctx: Context[GCounter], record: Transfer | Header | Timing | Nested) -> None:
        ctx.state.increment()

    @action
    def guess(self, ctx: Context[GCounter], number: Annotated[int, Field(gt=5, lt=6)]) -> None:
        ctx.state.increment()


async def nearly_full(replicas):
    for _ in range(SPACES - 1):
        await replicas.at("n1").enter()
    replicas.exchange()


def test_setup_prepares_each_history_and_is_part_of_the_story():
    def fits(cars, calls):
        assert len(calls) <= 16, "the calls of the setup are not listed"
        return cars.value <= SPACES

    with pytest.raises(Counterexample) as found:
        check_actor(system, CarPark, fits, actions=["enter"], setup=nearly_full)

    assert "    await nearly_full(replicas)" == found.value.story.splitlines()[1]
    assert SPACES + 1 == replay(found.value.story, THIS).value


def test_call_has_its_time_and_effects_and_unpacks_into_five_values():
    skews = set()

    def invariant(state, calls):
        _replica, _action, _arguments, result, _error = last = calls[-1]
        assert result == last.now.isoformat()
        assert timedelta(seconds=len(calls) - 1) == last.time - calls[0].time
        assert [("cars", "sign", None)] == last.effects
        skews.add(last.now - last.time)

    check_actor(system, Visits, invariant, actions=["arrive"], examples=20)

    assert len(skews) > 1


def test_unexpected_exception_warns_with_its_shortest_history():
    with pytest.warns(UserWarning, match="a call of sign raised IndexError") as caught:
        check_actor(system, CarPark, lambda *_: True, actions=["enter", "sign"], examples=20)

    (warning,) = caught
    assert __file__ == warning.filename
    assert 2 == str(warning.message).count(".enter()")
    assert str(warning.message).endswith(".sign()")


def test_refusals_and_value_errors_do_not_warn():
    refused = set()

    def invariant(state, calls):
        refused.update(call.action for call in calls if call.error)

    with warnings.catch_warnings():
        warnings.simplefilter("error")
        check_actor(system, CarPark, invariant, actions=["enter", "leave"], examples=20)
        check_actor(system, CarPark, invariant, actions=["enter"], examples=10, setup=nearly_full)

    assert {"enter", "leave"} == refused


def every_arrival_is_listed(visits, calls):
    return len(visits) == sum(call.action == "arrive" for call in calls)


def no_key_is_removed(visits, calls):
    return all(call.result in visits for call in calls if call.action == "arrive")


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("invariant", "actions", "pause"),
    [(every_arrival_is_listed, ["arrive"], r"0"), (no_key_is_removed, None, r"'\d+d'")],
)
def test_thorough_search_finds_mistakes_that_depend_on_the_time(invariant, actions, pause):
    with pytest.raises(Counterexample, match=rf"replicas\.next_call_after\({pause}\)") as found:
        check_actor(system, Visits, invariant, actions=actions, thorough=True)

    # How far the story shrinks depends on the version of Hypothesis.
    assert found.value.story.count(".arrive()") - 1 == len(replay(found.value.story, THIS))


def test_thorough_search_draws_several_arguments_within_the_constraints():
    parcels, pallets = [], set()

    def invariant(state, calls):
        assert calls[-1].error is None
        parcels.append(calls[-1].arguments["parcel"])
        pallets.add(calls[-1].arguments["pallets"])

    check_actor(system, Depot, invariant, actions=["ship"], examples=10, thorough=True)

    assert {10, 15, 20} == pallets
    assert all(len({repr(getattr(parcel, name)) for parcel in parcels}) > 1 for name in Parcel.model_fields)


def test_search_without_the_option_ignores_constraints():
    with pytest.raises(AssertionError, match="every call of ship was refused"):
        check_actor(system, Depot, lambda *_: True, actions=["ship"], examples=3)


def test_constraints_that_no_value_meets_name_the_option():
    with pytest.raises(ValueError, match=r"no int was found within the constraints.*pass arguments="):
        check_actor(system, Depot, lambda *_: True, actions=["guess"], thorough=True)


@pytest.mark.parametrize(
    "record",
    [
        Transfer(**{"from": "a"}),
        Header(**{"content-type": "a"}),
        Timing.model_validate({"\N{MICRO SIGN}s": 1}),
        Nested(names=["a"]),
    ],
)
def test_story_replays_with_any_alias(record):
    with pytest.raises(Counterexample) as found:
        check_actor(system, Depot, lambda *_: False, actions=["book"], arguments={"record": [record]}, examples=3)

    assert 1 == replay(found.value.story, THIS).value


def test_pause_cannot_be_negative():
    with pytest.raises(ValueError, match="no negative duration"):
        Replicas(system, Visits).next_call_after(-1)


@pytest.mark.parametrize(
    ("make", "name", "count"),
    [(uuid.uuid4, "", 1), (uuid.uuid4, "log", 0), (lambda: "tea", "", 0), (time.time, "", 0)],
    ids=["random", "named", "constant", "clock"],
)
def test_nested_write_that_differs_in_a_second_run_warns(make, name, count):
    shop = System("shop")

    @shop.actor("journal", state=GCounter)
    class Journal:
        @action
        def log(self, ctx: Context[GCounter], entry) -> None:
            ctx.state.increment(1)

    @shop.actor("till", state=GCounter)
    class Till:
        @action
        async def sell(self, ctx: Context[GCounter]) -> None:
            await ctx.actor("shop", "journal", operation_id=name).log(make())

    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        check_actor(shop, Till, lambda state, calls: True, examples=5)

    assert count == sum("a second run of sell wrote to log of shop/journal" in str(each.message) for each in caught)
