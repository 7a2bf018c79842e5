"""Converts the decimals of a state, which are stored as text, to numbers for SQLite.

They become floats, even if they are whole, because SQLite would otherwise truncate `price / 3` for a price of 10.00.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from decimal import Decimal
from typing import Any

from crdtmesh.common.state_formats import DECIMAL, Shape


class NumericDecimals:
    """Converts the states of one table.

    Attributes:
        first_rounded: the first decimal that lost digits; empty if there is none.
    """

    def __init__(self) -> None:
        self.first_rounded = ""

    def converted(self, value: Any, shapes: Sequence[Shape]) -> Any:
        """Returns a copy of a value with numbers for its decimals. The value has one of `shapes`."""
        members = [member for shape in shapes for member in shape.members]
        if not any(member.has_decimals for member in members):
            return value
        if isinstance(value, str):
            may_be_text = any(not (each.kind or each.is_container or each.positions) for each in members)
            is_decimal = any(each.kind == DECIMAL for each in members) and not may_be_text
            return self._number(value) if is_decimal else value
        if isinstance(value, Mapping):
            fitting = [each for each in members if each.is_container and each.required <= value.keys()] or members
            return {key: self.converted(item, _parts(fitting, key)) for key, item in value.items()}
        if isinstance(value, list | tuple):
            return [self.converted(item, _parts(members, index)) for index, item in enumerate(value)]
        return value

    def _number(self, text: str) -> float | str:
        try:
            exact, number = Decimal(text), float(text)
        except (ArithmeticError, ValueError):
            return text
        if not math.isfinite(number):
            return text
        if not self.first_rounded and Decimal(repr(number)) != exact:
            self.first_rounded = text
        return number


def _parts(shapes: Sequence[Shape], key: str | int) -> list[Shape]:
    return [part for shape in shapes if (part := shape.part(key)) is not None]
