"""Recognises the row with which a spreadsheet sums up the others."""

import math
from collections.abc import Sequence
from typing import Final

from crdtmesh.cli.state.table_files.numbers import is_missing, looks_numeric, number_type

_LABELS: Final = frozenset({"total", "totals", "grand total", "sum", "summe", "gesamt"})

# How many lines of one cell, such as a source or a date, may follow that row.
_FOOTER_LINES_MAX: Final = 20


def row_of_totals(rows: Sequence[Sequence[str]], key_position: int) -> int | None:
    """Returns the index of a row of totals that is the last one, or that only a footer follows."""
    for index in range(len(rows) - 1, max(0, len(rows) - 2 - _FOOTER_LINES_MAX), -1):
        cells = [cell.strip() for cell in rows[index]]
        label = cells[key_position] if key_position < len(cells) else ""
        if label.rstrip(":").casefold() in _LABELS:
            others = {at: cell for at, cell in enumerate(cells) if at != key_position and not is_missing(cell)}
            # A glossary has text beside its word `sum`.
            if all(map(looks_numeric, others.values())) or any(_is_sum(rows, index, at) for at in others):
                return index
        if sum(map(bool, cells)) > 1:
            break
    return None


def _is_sum(rows: Sequence[Sequence[str]], index: int, position: int) -> bool:
    cells = [row[position].strip() for row in rows[: index + 1] if position < len(row)]
    *parts, total = [float(cell) if number_type(cell) else 0.0 for cell in cells]
    return bool(total) and math.isclose(sum(parts), total)
