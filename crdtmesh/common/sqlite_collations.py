"""Collations that make SQLite compare decimals and times by value, although they are stored as text."""

from __future__ import annotations

import re
import sqlite3
from typing import Any, Final

from crdtmesh.common.formatted_text import decimal_key, time_key

TIME_COLLATION: Final = "COLLATE crdtmesh_time"
DECIMAL_COLLATION: Final = "COLLATE crdtmesh_decimal"

_OUTSIDE_UTC: Final = re.compile(r":[\d.]+ ?[+-][0:]*[1-9]")
_WITHOUT_ZONE: Final = re.compile(r"\d{4}[-\d]*(?:[T ][\d:.]*)?|\d\d:[\d:.]+")


class ZoneCheck:
    """The collation of times, which also records whether it compared a time without a zone with one outside UTC."""

    def __init__(self) -> None:
        self.has_mixed = False

    def __call__(self, a: str, b: str) -> int:
        """Returns -1, 0 or 1."""
        if not self.has_mixed and a[-6:] != b[-6:]:
            self.has_mixed = _mixes_zones(a, b) or _mixes_zones(b, a)
        return _compare_times(a, b)


def _mixes_zones(local: str, other: str) -> bool:
    return bool(_OUTSIDE_UTC.search(local) and _WITHOUT_ZONE.fullmatch(other))


def add_value_collations(database: sqlite3.Connection, zones: ZoneCheck | None = None) -> None:
    """Defines TIME_COLLATION and DECIMAL_COLLATION for a connection."""
    database.create_collation("crdtmesh_time", zones or _compare_times)
    database.create_collation("crdtmesh_decimal", lambda a, b: compare(decimal_key(a), decimal_key(b)))


def compare(a: Any, b: Any) -> int:
    """Returns -1, 0 or 1, as a collation does."""
    return -1 if a < b else int(a > b)


def _compare_times(a: str, b: str) -> int:
    """Compares timestamps by value. As plain text, `05.5Z` would sort before `05Z`, and `T` after SQLite's space."""
    if len(a) == len(b) and a[10:11] == b[10:11] and a[-1:] == b[-1:] == "Z":  # two stored values, when sorting
        return compare(a, b)
    return compare(time_key(a), time_key(b))
