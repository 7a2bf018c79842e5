"""Parsing unquoted values on the command line, and printing values."""

from __future__ import annotations

from typing import Any

import pytest

from crdtmesh.cli.support.values import call_argument, readable, typed
from crdtmesh.errors import ConfigError
from crdtmesh.wire.payloads import NULL


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("milk", "milk"),
        ("oat milk", "oat milk"),
        ("5", 5),
        ("-5", -5),
        (" -5", -5),
        (" -5 °C", "-5 °C"),
        ("true", True),
        ("True", "True"),
        ("null", None),
        ('"5"', "5"),
        ("2026-12-22", "2026-12-22"),
        ("007", "007"),
        ("it's", "it's"),
        ('{"a": 1}', {"a": 1}),
        ("\ufeffmilk", "milk"),
    ],
)
def test_argument_that_is_not_json_is_text(text: str, value: object) -> None:
    assert value == typed(text)
    assert type(value) is type(typed(text))


@pytest.mark.parametrize(
    "text", ['{"a": 1', "[milk]", '"milk', "", "  ", "\u201cmilk\u201d", "'milk'", "9" * 5_000, "[" * 20_000]
)
def test_malformed_json_gets_an_explanation(text: str) -> None:
    with pytest.raises(ConfigError, match="expected JSON"):
        typed(text)


@pytest.mark.parametrize(
    ("type_name", "value", "shown"),
    [
        ("ORSet", ("tea", "oats", 10, 9, None), '[9, 10, "oats", "tea", null]'),
        ("LWWRegister", ("tea", "oats"), '["tea", "oats"]'),
        ("BoundedCounter", {"value": 5, "rights": {"ab": 5}}, "5"),
        ("ORMultiMap", {"k": ("b", "a")}, '{"k": ["a", "b"]}'),
        ("ORMap", {"k": {"RWSet": ("b", "a"), "Text": "ba"}}, '{"k": {"RWSet": ["a", "b"], "Text": "ba"}}'),
        ("PNCounter", 5, "5"),
    ],
)
def test_sets_are_read_in_order_and_rights_are_left_out(type_name: str, value: Any, shown: str) -> None:
    assert shown == readable(type_name, value)


def test_call_argument_tells_an_explicit_null_from_no_argument() -> None:
    assert call_argument(None) is None
    assert call_argument("null") is NULL
    assert 0 == call_argument("0")
