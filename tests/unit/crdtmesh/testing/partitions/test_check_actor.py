"""The search for a history that breaks an actor's invariant."""

import enum
import sys
from dataclasses import dataclass
from datetime import date, datetime
from decimal import Decimal
from typing import Literal, NamedTuple, TypedDict
from uuid import UUID

import pydantic
import pytest
from google.protobuf.struct_pb2 import Struct
from google.protobuf.timestamp_pb2 import Timestamp
from hypothesis import strategies as st

from crdtmesh.sdk import Context, GCounter, LWWRegister, Refused, System, action
from crdtmesh.testing import Counterexample, check_actor
from crdtmesh.wire.gen.spawn.actors.protocol_pb2 import InvocationRequest
from tests.unit.crdtmesh.testing.partitions import mistakes
from tests.unit.crdtmesh.testing.partitions.mistakes import MISTAKES, BoundedStock, CheckedStock, CountInMap
from tests.unit.crdtmesh.testing.partitions.stories import replay

system = System("office")


class Size(enum.Enum):
    SMALL = "s"
    LARGE = "l"


class Point(NamedTuple):
    x: int
    y: float


class Note(TypedDict):
    text: str


class Customer(pydantic.BaseModel):
    name: str
    since: date
    home: Point
    pair: tuple[bool, str]
    tags: set[str]
    referrer: "Customer | None"  # noqa: UP037 - users still write quotes


@dataclass
class Order:
    id: UUID
    size: Size
    price: Decimal
    at: datetime
    customer: Customer | None


class Link(pydantic.BaseModel):
    url: pydantic.HttpUrl


class Patch(pydantic.BaseModel):
    full_name: str | None = pydantic.Field(None, alias="fullName")
    born: date | None = None


@system.actor("tally", state=GCounter)
class Tally:
    @action
    def order(self, ctx: Context[GCounter], order: Order) -> None:
        ctx.state.increment()

    @action(name="Mark")
    def mark(self, ctx: Context[GCounter], tags: list[str], *, notes: dict[str, Note]) -> None:
        ctx.state.increment()

    @action
    def choose(self, ctx: Context[GCounter], side: Literal["left", "right"], flags: list[bool], other=None) -> None:
        ctx.state.increment()

    @action
    def upload(self, ctx: Context[GCounter], data: bytes) -> None:
        ctx.state.increment()

    @action
    def stamp(self, ctx: Context[GCounter], at: Timestamp) -> None:
        ctx.state.increment()

    @action
    def relay(self, ctx: Context[GCounter], request: InvocationRequest) -> None:
        ctx.state.increment()

    @action
    def describe(self, ctx: Context[GCounter], facts: Struct) -> None:
        ctx.state.increment()

    @action
    def visit(self, ctx: Context[GCounter], link: Link) -> None:
        ctx.state.increment()

    @action
    def edit(self, ctx: Context[GCounter], patches: list[Patch]) -> list[str]:
        names = sorted(name for patch in patches for name in patch.model_fields_set)
        ctx.state.increment(len(names))
        return names

    @action
    def count(self, ctx: Context[GCounter], boxes: int = 10, loose: int = 20) -> int:
        ctx.state.increment(boxes + loose)
        return boxes + loose

    @action
    def refuse(self, ctx: Context[GCounter]) -> None:
        raise Refused("closed")


@system.actor("sign", state=LWWRegister)
class Sign:
    @action
    def show(self, ctx: Context[LWWRegister[str]], text: str) -> None:
        ctx.state.set(text)


def all_calls_count(state, calls):
    assert [] == [call for call in calls if call.error]
    assert len(calls) == state.value


@pytest.mark.long
@pytest.mark.slow
@pytest.mark.parametrize("name", MISTAKES)
def test_mistake_is_found_with_default_settings_and_its_story_replays(name):
    wrong, _, invariant = MISTAKES[name]
    with pytest.raises(Counterexample) as found:
        check_actor(mistakes.system, wrong, invariant)
    lines = found.value.story.splitlines()
    assert len(lines) <= 7
    assert lines[-1].endswith(f"# {replay(found.value.story, mistakes).value!r}")


@pytest.mark.long
@pytest.mark.slow
@pytest.mark.parametrize("name", MISTAKES)
def test_cured_actor_passes(name):
    _, cured, invariant = MISTAKES[name]
    lengths = []

    def counting(state, calls):
        lengths.append(len(calls))
        return invariant(state, calls)

    check_actor(mistakes.system, cured, counting)
    assert max(lengths) >= 10


@pytest.mark.slow
def test_story_lists_each_call_with_its_replica_and_the_final_state():
    with pytest.raises(Counterexample) as found:
        check_actor(mistakes.system, CountInMap, mistakes.every_addition_counts, count=2)
    first, *calls, last = found.value.story.splitlines()
    assert "async with Replicas(system, CountInMap, count=2) as replicas:" == first
    assert [f"    await replicas.at({name!r}).add('a')  # 1" for name in ("n1", "n2")] == sorted(calls)
    assert "    replicas.merged()  # {'a': 1}" == last
    assert isinstance(found.value.__cause__, AssertionError)


@pytest.mark.slow
def test_skewed_clock_is_part_of_the_story():
    with pytest.raises(Counterexample, match=r"replicas\.skew\('n\d', -?20\)"):
        check_actor(system, Sign, lambda state, calls: state.value == calls[-1].arguments["text"])


@pytest.mark.slow
def test_refused_call_is_in_the_history_and_replays():
    with pytest.raises(Counterexample) as found:
        check_actor(mistakes.system, BoundedStock, lambda _, calls: all(call.error is None for call in calls))
    story = found.value.story
    assert "    with pytest.raises(" in story
    assert story.endswith(f"# {replay(story, mistakes).value}")


@pytest.mark.slow
def test_arguments_from_annotations_fit_their_parameters():
    orders = []

    def invariant(state, calls):
        all_calls_count(state, calls)
        orders.extend(call.arguments["order"] for call in calls if call.action == "order")

    check_actor(system, Tally, invariant, actions=["order", "mark", "choose", "upload"], examples=15)
    assert {Order} == set(map(type, orders))
    assert set(Size) == {order.size for order in orders}


@pytest.mark.slow
def test_author_gives_values_by_parameter_or_by_action():
    seen = set()
    arguments = {"count": [7], "sell.count": st.integers(4, 5)}

    def record(state, calls):
        seen.update((call.action, call.arguments["count"]) for call in calls)

    check_actor(mistakes.system, CheckedStock, record, arguments=arguments, examples=15)
    assert {("deliver", 7), ("sell", 4), ("sell", 5)} == seen


@pytest.mark.slow
def test_action_that_is_always_refused_is_reported():
    with pytest.warns(UserWarning, match="every call of refuse was refused.*closed"):
        check_actor(system, Tally, lambda *_: True, actions=["choose", "refuse"], examples=10)
    with pytest.raises(AssertionError, match="every call of refuse was refused"):
        check_actor(system, Tally, lambda *_: True, actions=["refuse"], examples=10)


@pytest.mark.slow
def test_protobuf_arguments_come_from_their_fields():
    payloads = set()

    def invariant(state, calls):
        all_calls_count(state, calls)
        payloads.update(call.arguments["request"].WhichOneof("payload") for call in calls if call.action == "relay")

    check_actor(system, Tally, invariant, actions=["stamp", "relay", "describe"], examples=10)
    assert {None, "noop"} == payloads


@pytest.mark.slow
@pytest.mark.parametrize(
    ("method", "given", "total"),
    [
        ("stamp", {"at": [Timestamp(seconds=1, nanos=2)]}, 1),
        ("edit", {"patches": [[Patch(fullName=None), Patch(born=date(2000, 1, 1))]]}, 2),
        ("count", {"loose": [1]}, 11),
    ],
)
def test_story_replays_with_messages_unset_fields_and_defaults(method, given, total):
    with pytest.raises(Counterexample) as found:
        check_actor(system, Tally, lambda *_: False, actions=[method], arguments=given)
    assert found.value.story.endswith(f"# {total}")
    assert total == replay(found.value.story, sys.modules[__name__]).value


@pytest.mark.slow
def test_defaults_of_parameters_and_fields_are_tried():
    edited = set()

    def invariant(state, calls):
        last = calls[-1]
        if last.action == "edit":
            edited.add(tuple(last.result))
        return last.action == "edit" or last.result == sum(last.arguments.values())

    check_actor(system, Tally, invariant, actions=["edit", "count"], examples=15)
    assert {("born",), ("full_name",)} <= edited


def test_annotation_without_values_names_the_option():
    with pytest.raises(ValueError, match=r"Url has no default values; pass arguments=\{'visit.link'"):
        check_actor(system, Tally, all_calls_count, actions=["visit"])


def test_invariant_with_other_parameters_is_no_counterexample():
    with pytest.raises(TypeError, match="state and calls"):
        check_actor(system, Sign, lambda state: True)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"actions": ["shown"]}, "no action 'shown'; did you mean 'show'"),
        ({"arguments": {"txt": ["a"]}}, "parameter 'txt'; did you mean 'text'"),
        ({"arguments": {"text": "a"}}, "a strategy or a list of values for show.text"),
        ({"count": 1}, "at least 2 replicas"),
    ],
)
def test_wrong_option_is_refused(options, message):
    with pytest.raises(ValueError, match=message):
        check_actor(system, Sign, all_calls_count, **options)


async def test_call_from_an_async_test_is_refused():
    with pytest.raises(RuntimeError, match="not async"):
        check_actor(system, Sign, all_calls_count)
