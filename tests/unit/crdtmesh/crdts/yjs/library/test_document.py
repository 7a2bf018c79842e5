"""The Yjs library's copy of an open document, and its change notifications."""

from __future__ import annotations

from typing import Any

from pycrdt import Doc, Text

from crdtmesh.crdts.yjs.library.document import Document


def test_change_is_reported_once_and_unmodified() -> None:
    doc: Doc[Any] = Doc({"body": Text("ab")})
    written, before = doc.get_update(), doc.get_state()
    del doc["body"][:1]
    deleted = doc.get_update(before)
    copy = Document()

    assert [written, deleted] == [copy.apply(written), copy.apply(deleted)]
    assert [None] * 3 == [copy.apply(update) for update in (written, deleted, doc.get_update())]
    assert doc.get_state() == copy.state_vector()
    assert doc.get_update() == copy.missing(b"\x00")


def test_dependent_change_is_reported_with_its_predecessor() -> None:
    doc: Doc[Any] = Doc({"body": Text("a")})
    first, before = doc.get_update(), doc.get_state()
    doc["body"] += "b"
    second = doc.get_update(before)
    copy = Document()

    assert copy.apply(second) is None
    assert b"\x00\x00" == copy.missing(b"\x00")
    reader: Doc[Any] = Doc({"body": Text()})
    reader.apply_update(copy.apply(first) or b"")
    assert "ab" == str(reader["body"])
