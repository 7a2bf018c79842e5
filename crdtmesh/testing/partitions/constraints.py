"""Finds a few values that satisfy Pydantic's constraints in an annotation, such as `Field(ge=10)` or a pattern."""

import contextlib
import datetime as dt
import random
from collections.abc import Callable, Iterable, Iterator, Sequence
from decimal import Decimal
from typing import Annotated, Any, Final

import hypothesis
from hypothesis import strategies as st
from hypothesis.errors import NoSuchExample, Unsatisfiable

from crdtmesh.sdk.values.checks import Mismatch, check_for
from crdtmesh.testing.checks import search_settings

_BOUNDS: Final = ("ge", "gt", "le", "lt")

# As for a value without constraints, there are so few values that concurrent calls often have the same one.
_VALUES_MAX: Final = 3
_TEXTS_MAX: Final = 2

_PATTERN_EXAMPLES: Final = 200


def constraint(rules: Iterable[Any], name: str) -> Any:
    """Returns the last constraint of a name, such as `min_length`, in an annotation's metadata; None if it has none."""
    found = None
    for rule in rules:
        for part in (rule, *getattr(rule, "metadata", ())):  # a `Field` holds its constraints in `metadata`
            if getattr(part, name, None) is not None:
                found = getattr(part, name)
    return found


def values_within(kind: Any, rules: Sequence[Any], usual: Sequence[Any]) -> list[Any]:
    """Returns values of a scalar type that a host accepts under these rules, as they are sent. There may be none."""
    annotated: Any = Annotated
    check = check_for(annotated[kind, *rules])

    def fits(value: Any) -> bool:
        try:
            check(value)
        except Mismatch, TypeError:  # a constraint of a union may not apply to this member
            return False
        return True

    fitting = [value for value in usual if fits(value)]
    if len(fitting) == len(usual):
        return fitting
    if kind is str and (pattern := constraint(rules, "pattern")) is not None:
        return _texts_matching(pattern, fits)
    for value in _near_limits(kind, rules):
        if value not in fitting and fits(value):
            fitting.append(value)
    return fitting[:_VALUES_MAX]


def _near_limits(kind: Any, rules: Sequence[Any]) -> Iterator[Any]:
    bounds = [bound for name in _BOUNDS if (bound := constraint(rules, name)) is not None]
    if kind in (str, bytes):
        length = constraint(rules, "min_length") or 0
        for letter in "ab":
            yield letter * length if kind is str else letter.encode() * length
    elif kind in (int, float, Decimal):
        step = Decimal(str(constraint(rules, "multiple_of") or 1))
        for number in _numbers_near([Decimal(str(bound)) for bound in bounds], step):
            yield str(number) if kind is Decimal else kind(number)
    elif kind in (dt.date, dt.datetime):
        for bound in bounds:
            yield from ((bound + dt.timedelta(days=days)).isoformat() for days in (0, 1, -1, 2, -2))


def _numbers_near(bounds: Sequence[Decimal], step: Decimal) -> Iterator[Decimal]:
    """Yields the bounds, two numbers between them, and the multiples of `step` that are next to each."""
    yield from bounds
    if len(bounds) > 1:
        yield from (min(bounds) + (max(bounds) - min(bounds)) / parts for parts in (2, 4))
    for bound in bounds or [step]:
        multiple = round(bound / step)
        yield from ((multiple + offset) * step for offset in (0, 1, -1, 2, -2))


def _texts_matching(pattern: Any, fits: Callable[[Any], bool]) -> list[str]:
    """Returns the simplest texts that match a regular expression."""
    found: list[str] = []
    texts = st.from_regex(pattern, alphabet=st.characters(min_codepoint=0x20, exclude_categories=["Cs"]))
    settings = search_settings(_PATTERN_EXAMPLES, shrink=True)
    with contextlib.suppress(NoSuchExample, Unsatisfiable):
        while len(found) < _TEXTS_MAX:
            rng = random.Random(0)  # noqa: S311 - makes the search repeatable
            found.append(
                hypothesis.find(texts, lambda text: text not in found and fits(text), settings=settings, random=rng)
            )
    return found
