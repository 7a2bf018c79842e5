"""The required keys of a TypedDict whose annotations are strings."""

from __future__ import annotations

from typing import Annotated, NotRequired, ReadOnly, Required, TypedDict

from crdtmesh.sdk.values.checks import required_keys


class Line(TypedDict):
    item: ReadOnly[str]
    note: ReadOnly[NotRequired[str]]
    count: Annotated[NotRequired[int], "pieces"]


class Change(TypedDict, total=False):
    item: ReadOnly[Required[str]]
    note: ReadOnly[str]


def test_qualifier_is_found_within_others():
    assert ["item"] == required_keys(Line) == required_keys(Change)
