"""The editor example's actor evaluates sums in the text, and changes nothing else."""

from __future__ import annotations

from typing import Any

import pytest

pytest.importorskip("pycrdt")

from pycrdt import Awareness, Doc, Text

from examples.editor.calculator import answer, evaluate, show


@pytest.mark.parametrize(
    ("expression", "result"), [("12*7", "84"), ("1+2*3-4", "3"), ("-(1.5 + 2) * 2", "-7"), ("1/3", "0.333333333333")]
)
def test_sum_is_worked_out(expression: str, result: str) -> None:
    assert result == evaluate(expression)


@pytest.mark.parametrize("expression", ["", "1/0", "(1", "1)", "1 2", "..", "*", "(" * 30])
def test_invalid_sum_is_refused(expression: str) -> None:
    with pytest.raises(ValueError, match="a sum expected"):
        evaluate(expression)


def test_finished_lines_are_answered_once_after_the_question() -> None:
    doc: Doc[Any] = Doc({"body": Text("für Zoë\n=12*7\n=import os\n=1+1")})
    text: Text = doc["body"]

    assert len("für Zoë\n=12*7 → 84".encode()) == answer(text)
    assert answer(text) is None
    text += "\n"
    assert answer(text) is not None

    assert "für Zoë\n=12*7 → 84\n=import os\n=1+1 → 2\n" == str(text)


def test_cursor_follows_the_result_after_an_emoji() -> None:
    author: Doc[Any] = Doc({"body": Text("😀😀\n=1+1\nnext line")})
    doc: Doc[Any] = Doc({"body": Text()})
    doc.apply_update(author.get_update())
    awareness = Awareness(doc)

    show(awareness, doc["body"], answer(doc["body"]))

    line_end = {"client": author.client_id, "clock": len("😀😀\n=1+1".encode("utf-16-le")) // 2}
    assert line_end == awareness.get_local_state()["cursor"]["head"]["item"]
