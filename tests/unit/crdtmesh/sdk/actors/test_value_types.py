"""A CRDT state whose value type cannot be stored warns when it is declared, and so does a rate on any state."""

import enum
from collections.abc import Hashable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from typing import Annotated, Any, Literal, NamedTuple, NewType, TypedDict
from uuid import UUID

import pytest

from crdtmesh.sdk import Context, LWWMap, LWWRegister, MVRegister, ORSet, System, action
from crdtmesh.sdk.actors.advice import warn_once


@dataclass
class Visit:
    room: str = ""


class Phase(enum.StrEnum):
    OPEN = "open"


class Tree(TypedDict):
    children: list["Tree"]


class Priced(TypedDict):
    price: Decimal


class Pair(NamedTuple):
    left: int


def declare(state, **options):
    warn_once.cache_clear()

    @System("clinic").actor("visits", state=state)
    class Visits:
        @action(**options)
        def write(self, ctx: Context) -> None: ...


@pytest.mark.parametrize(
    ("state", "expected"),
    [
        (LWWMap[Decimal], "type Decimal; store `str(value)` and declare str, or wrap the whole value in a dataclass"),
        (LWWMap[datetime], "`value.isoformat()`"),
        (LWWRegister[Phase], "`member.value`"),
        (LWWRegister[Literal[Phase.OPEN]], "type Phase"),
        (LWWMap[list[Visit]], "state=LWWMap[list[Visit]] cannot store a value of the type Visit"),
        (LWWMap[Visit | None], "type Visit"),
        (LWWMap[dict[str, tuple[Annotated[Decimal, "price"], ...]]], "type Decimal"),
        (LWWMap[dict[int, str]], "keys of the type int"),
        (MVRegister[set[str]], "`sorted(value)`"),
        (LWWMap[Priced], "type Decimal"),
        (ORSet[NewType("Id", UUID)], "type UUID"),
        (ORSet[Visit], "store its fields and declare dict"),
    ],
)
def test_value_type_that_cannot_be_stored_warns_and_names_the_remedy(caplog, state, expected):
    declare(state)
    (message,) = caplog.messages
    assert message.startswith("actor clinic/visits: state=")
    assert expected in message


def test_set_is_not_advised_to_hold_a_dataclass(caplog):
    declare(ORSet[UUID])
    assert "dataclass" not in caplog.text


@pytest.mark.parametrize(
    "of",
    [
        *(Visit, str, bytes, Any, object, Hashable, Tree, Pair, list, "Later", int | None, Literal["a", 1]),
        *(tuple[int, ...], Mapping[str, Sequence[float]], Annotated[int, Decimal], NewType("Name", str)),
    ],
    ids=str,
)
def test_storable_or_unknown_value_type_does_not_warn(caplog, of):
    declare(LWWMap[of])
    assert [] == caplog.messages


@pytest.mark.parametrize(("state", "count"), [(None, 0), (ORSet, 1), (dict, 1)])
def test_rate_warns_if_the_actor_has_a_state(caplog, state, count):
    declare(state, rate="1/m")
    assert count == caplog.text.count("the rate of write has no effect")
