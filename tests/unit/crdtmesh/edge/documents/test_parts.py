"""Large documents are sent to providers in parts."""

from __future__ import annotations

from typing import Any

import pytest
from pycrdt import Array, Doc, Text

from crdtmesh.crdts.yjs.library.document import Document
from crdtmesh.edge.documents import parts
from crdtmesh.edge.documents.parts import Parts

SIZE = 1_000


@pytest.fixture(autouse=True)
def small(monkeypatch: pytest.MonkeyPatch) -> None:
    """Lowers the part size so that a test can exceed it."""
    monkeypatch.setattr(parts, "PART_BYTES_MAX", SIZE)


@pytest.mark.slow
async def test_large_text_and_list_are_split_and_reassembled() -> None:
    text, numbers = "Zoë 👩‍🚀 " * 500, list(range(5_000))
    doc: Doc[Any] = Doc({"body": Text(text), "numbers": Array(numbers)})
    del doc["body"][0:1]
    copy = Document()
    copy.apply(doc.get_update())

    found = await Parts().missing(copy, b"\x00")

    assert max(map(len, found)) < 2 * SIZE
    shown: Doc[Any] = Doc({"body": Text(), "numbers": Array()})
    for part in found:
        shown.apply_update(part)
    assert (text[1:], numbers) == (str(shown["body"]), shown["numbers"].to_py())
    assert doc.get_state() == shown.get_state()


async def test_later_editor_gets_the_same_parts_and_the_new_changes() -> None:
    doc: Doc[Any] = Doc({"body": Text("a" * 3 * SIZE)})
    copy, cut = Document(), Parts()
    copy.apply(doc.get_update())
    first = await cut.missing(copy, b"\x00")
    doc["body"] += "new"
    copy.apply(doc.get_update())

    later = await cut.missing(copy, b"\x00")

    assert first[:-1] == later[:-1]
    assert b"new" in later[-1]
