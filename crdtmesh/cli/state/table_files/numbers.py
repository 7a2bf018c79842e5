"""Numbers as files spell them: decimal marks, groups of digits, and missing values."""

import math
import re
from collections.abc import Collection
from decimal import Decimal
from typing import Final

from crdtmesh.crdts.core.values import INTEGER_MAX, INTEGER_MIN

# How R, pandas, spreadsheets and databases write a missing value.
_MISSING: Final = frozenset({"", "na", "n/a", "#n/a", "nan", "null", "\\n"})

# A leading zero or a plus sign belongs to a code. An exponent needs its sign, because `12E3` is a code too.
_INTEGER: Final = re.compile(r"0|-?[1-9][0-9]{0,18}")
_DECIMAL: Final = re.compile(r"-?(?:0|[1-9][0-9]{0,63}|(?=\.[0-9]))(?:\.[0-9]{1,64})?(?:[eE][-+][0-9]{1,3})?")
_INFINITY: Final = re.compile(r"-?inf(?:inity)?", re.IGNORECASE)

# A float holds every decimal number of this length exactly.
_EXACT_CHARS_MAX: Final = 15

# By decimal mark.
_GROUPED: Final = {
    ".": re.compile(r"[-+]?[1-9][0-9]{0,2}(?:,[0-9]{3})+(?:\.[0-9]+)?"),
    ",": re.compile(r"[-+]?[1-9][0-9]{0,2}(?:\.[0-9]{3})+(?:,[0-9]+)?"),
}
_FRACTION: Final = re.compile(r"[-+]?[0-9]*([.,])[0-9]+(?:[eE][-+]?[0-9]+)?")

# The separator of such a number marks thousands in some countries, and decimals in others.
_TWO_READINGS: Final = re.compile(r"[-+]?[1-9][0-9]{0,2}[.,][0-9]{3}")

# A number as people write it, with groups of thousands, a currency or a percent sign. A date or a version is none.
_NUMERIC: Final = re.compile(
    r"[-+\u2212($€£ ]{0,4}(?:\d{1,3}(?:[\s,'\u2019]\d{2,3})*[\s,'\u2019]\d{3}|\d{1,3}(?:\.\d{3})+(?=,)|\d+|(?=[.,]\d))"
    r"(?:[.,]\d*)?(?:[eE][-+]\d+)?[-)%$€£\s]{0,3}"
)
_NUMERIC_CHARS_MAX: Final = 64


def is_missing(cell: str) -> bool:
    """Whether a cell says that there is no value. In a column of text, `NA` is still text."""
    return len(cell) <= _EXACT_CHARS_MAX and cell.strip().lower() in _MISSING


def looks_numeric(cell: str) -> bool:
    """Whether a reader would order a cell as a number, such as `16`, `52%` or `$1,200`."""
    return len(cell) <= _NUMERIC_CHARS_MAX and _NUMERIC.fullmatch(cell) is not None


def number_type(cell: str) -> str:
    """Returns the first of `int`, `float` and `decimal` that keeps a plain number; empty for any other cell."""
    if _INTEGER.fullmatch(cell) and INTEGER_MIN <= int(cell) <= INTEGER_MAX:
        return "int"
    if _DECIMAL.fullmatch(cell):
        return "float" if float_keeps(cell) else "decimal"
    return "float" if is_infinity(cell) else ""


def is_infinity(cell: str) -> bool:
    """Whether a cell is an infinity, as Python and R write it."""
    return _INFINITY.fullmatch(cell) is not None


def float_keeps(number: str) -> bool:
    """Whether a float differs from a number by less than one in its last digit, which programs round differently."""
    if is_infinity(number) or (len(number) <= _EXACT_CHARS_MAX and "e" not in number.lower()):
        return True
    exact, rounded = Decimal(number), float(number)
    last_digit = Decimal((0, (1,), int(exact.as_tuple().exponent)))
    return math.isfinite(rounded) and abs(Decimal(rounded) - exact) < last_digit


def decimal_mark(cells: Collection[str], delimiter: str, *, is_numeric: bool, is_declared: bool) -> str:
    """Returns the decimal mark of a column that shows it, or else an empty string.

    Args:
        is_numeric: the column is known to have numbers, so `1,2` is no list.
        is_declared: the user has said so for this file.
    """
    shown = {".": 0, ",": 0}
    for cell in cells:
        if "." in cell and "," in cell:
            is_numeric = is_numeric or _GROUPED[","].fullmatch(cell) is not None
        if ("." in cell or "," in cell) and not _TWO_READINGS.fullmatch(cell):
            if fraction := _FRACTION.fullmatch(cell):
                shown[fraction[1]] += 1
            elif _GROUPED["."].fullmatch(cell):
                shown["."] += 1
            elif "," in cell and _GROUPED[","].fullmatch(cell):  # an IP address has groups and points too
                shown[","] += 1
    if shown[","] > shown["."] and (is_numeric or delimiter != ","):
        return ","
    if shown["."]:
        return "."
    if delimiter == ";" and is_numeric:  # which spreadsheets write where the comma is the decimal mark
        has_commas, has_points = (any(mark in cell for cell in cells) for mark in ",.")
        if has_commas != has_points and (has_commas or is_declared):
            return "," if has_commas else "."
    return ""


def has_two_readings(cell: str, mark: str, delimiter: str) -> bool:
    """Whether a cell such as `116,432` may have groups or decimals. `mark` is the result of `decimal_mark`."""
    return not mark and (delimiter == ";" or "," in cell) and _TWO_READINGS.fullmatch(cell) is not None


def with_point(cell: str, mark: str) -> str:
    """Returns a number without groups, and with a decimal point. Any other cell is returned as it is."""
    if mark == "," and (_GROUPED[","].fullmatch(cell) or ("," in cell and _FRACTION.fullmatch(cell))):
        return cell.replace(".", "").replace(",", ".")
    return cell.replace(",", "") if mark == "." and "," in cell and _GROUPED["."].fullmatch(cell) else cell
