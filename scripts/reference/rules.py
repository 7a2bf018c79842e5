"""Generates the table that maps the mesh's rules to the code."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import PurePath

from reference.markdown import table
from tests.rules import ROWS


def rules() -> str:
    """Returns the table of rules, each with its file and its test."""
    return table(("question", "rule", "file", "test"), _rows())


def _rows() -> Iterator[tuple[str, ...]]:
    for row in ROWS:
        path, _, name = row.test.partition("::")
        yield row.question, row.rule, f"[`{PurePath(row.file).name}`](../../{row.file})", f"[`{name}`](../../{path})"
