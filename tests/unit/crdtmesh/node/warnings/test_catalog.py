"""Every place that raises a warning supplies the fields that its message template needs."""

from __future__ import annotations

import ast
import string
from collections.abc import Iterator
from pathlib import Path

import pytest

from crdtmesh.node.warnings.catalog import Condition

NODE = Path(__file__).parents[5] / "crdtmesh" / "node"
REPORTING = {"says", "note", "note_lasting", "_warn"}


def told(source: str) -> Iterator[tuple[str, set[str]]]:
    """Yields each warning that `Condition.ROW.says(...)` or `note(Condition.ROW, ...)` raises, with its fields."""
    for call in ast.walk(ast.parse(source)):
        if isinstance(call, ast.Call) and isinstance(call.func, ast.Attribute) and call.func.attr in REPORTING:
            row = call.func.value if call.func.attr == "says" else call.args[0]
            if isinstance(row, ast.Attribute) and isinstance(row.value, ast.Name) and row.value.id == "Condition":
                yield row.attr, {keyword.arg or "" for keyword in call.keywords}


@pytest.mark.slow
def test_each_warning_is_raised_with_its_fields() -> None:
    found = [each for path in NODE.rglob("*.py") for each in told(path.read_text())]
    # For these warnings, the caller picks one of several and passes the fields of all of them.
    chosen = {"OLDER_VERSION", "OLDER_AFTER_UPGRADE", "NEWER_VERSION", "UNSUPPORTED_VERSION"}
    chosen |= {"WORK_STUCK", "WORK_WITHOUT_HOST"}
    assert {row.name for row in Condition} == {name for name, _ in found} | chosen
    for name, facts in found:
        expected = {field for _, field, _, _ in string.Formatter().parse(Condition[name].words) if field}
        assert expected == facts, name


def test_user_text_in_a_warning_stays_text() -> None:
    assert "'{host}'" in Condition.NAME_TAKEN.says(name="{host}", other="192.0.2.1:7946")
