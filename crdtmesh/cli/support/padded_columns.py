"""Plain tables: columns padded with spaces, so that `awk` and people read the same."""

import unicodedata
from collections.abc import Sequence
from typing import Final

import click

from crdtmesh.common.terminal_text import visible, visible_lines

_ON_OTHERS: Final = ("Mn", "Me", "Cf")
_SKIN_TONES: Final = "\U0001f3fb\U0001f3fc\U0001f3fd\U0001f3fe\U0001f3ff"


def echo(text: str, *, err: bool = False) -> None:
    """Prints text that may come from users. Control characters are escaped, so they can't affect the terminal."""
    click.echo(visible_lines(text), err=err)


def echo_table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    """Prints a table with a header row."""
    click.echo("\n".join(table_lines(head, rows)))


def table_lines(head: Sequence[str], rows: Sequence[Sequence[str]]) -> list[str]:
    """Returns the lines of a table with a header row and aligned columns."""
    head, *rows = [[visible(cell) for cell in row] for row in (head, *rows)]
    widths = [max(map(_width, column)) for column in zip(head, *rows, strict=True)]
    return [
        "  ".join(cell + " " * (width - _width(cell)) for cell, width in zip(row, widths, strict=True)).rstrip()
        for row in (head, *rows)
    ]


def _width(text: str) -> int:
    """Returns the width of a text in terminal columns: 2 for CJK characters and emoji, 0 for combining marks."""
    if text.isascii():
        return len(text)
    own = [
        each
        for before, each in zip(f" {text}", text, strict=False)
        if before != "\u200d" and unicodedata.category(each) not in _ON_OTHERS and each not in _SKIN_TONES
    ]
    return sum(2 if unicodedata.east_asian_width(each) in "WF" else 1 for each in own)
