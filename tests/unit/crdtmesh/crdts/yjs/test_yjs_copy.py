"""A node's copy of an open document: the changes that it reports, and its responses to editors."""

from __future__ import annotations

import random
from typing import Any

import pytest
from pycrdt import Array, Doc, Text

from crdtmesh.crdts.yjs.yjs_copy import Document
from crdtmesh.crdts.yjs.yjs_merging import gathered, merged, state_vector
from crdtmesh.crdts.yjs.yjs_updates import pack, parse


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


@pytest.mark.slow
@pytest.mark.parametrize("keeps_deleted", [False, True])
def test_responses_equal_the_merged_updates_across_many_segments(keeps_deleted: bool) -> None:
    rng = random.Random(1)
    doc: Doc[Any] = Doc({"body": Text()}, client_id=1)
    updates: list[bytes] = []
    doc.observe(lambda event: updates.append(event.update))
    copy, body = Document(keeps_deleted=keeps_deleted), doc["body"]
    for step in range(400):
        at = rng.randint(0, len(body))
        if rng.random() < 0.3 and at < len(body):
            del body[at : min(at + rng.choice([1, 5, 3_000]), len(body))]
        else:
            body.insert(at, str(step) * rng.choice([1, 1, 1, 2, 4_000]))
        copy.apply(updates[-1])
        if step % 57 == 0:
            expected = (gathered if keeps_deleted else merged)(map(parse, updates))
            seen = pack(gathered(map(parse, updates[: rng.randint(0, step)])))
            assert expected == gathered([parse(copy.missing(b"\0"))])
            assert merged([expected]) == merged([parse(seen), parse(copy.missing(state_vector(seen)))])
            assert doc.get_state() == copy.state_vector()


def test_large_text_and_list_are_split_and_reassembled() -> None:
    text, numbers = "Zoë 👩‍🚀 " * 5_000, [f"{number:>99}" for number in range(500)]
    doc: Doc[Any] = Doc({"body": Text(text), "numbers": Array(numbers)})
    del doc["body"][0:1]
    copy = Document()
    copy.load(doc.get_update())

    parts = copy.missing_in_parts(b"\x00", 20_000)

    assert max(map(len, parts)) < 40_000
    shown: Doc[Any] = Doc({"body": Text(), "numbers": Array()})
    for part in parts:
        shown.apply_update(part)
    assert (text[1:], numbers) == (str(shown["body"]), shown["numbers"].to_py())
    assert doc.get_state() == shown.get_state()


def test_edit_of_a_large_document_encodes_only_the_segments_that_it_touches() -> None:
    doc: Doc[Any] = Doc({"body": Text("a" * 500_000)}, client_id=1)
    copy = Document()
    copy.load(doc.get_update())
    copy.state_vector()
    before, state = list(copy._clients[1].segments), doc.get_state()
    del doc["body"][250_000:250_005]
    doc["body"].insert(7, "new")
    copy.apply(doc.get_update(state))

    assert b"new" in copy.missing(b"\0")
    kept = set(map(id, before))
    assert sum(id(segment) not in kept for segment in copy._clients[1].segments) <= 3


def test_editor_with_pycrdt_gets_an_emoji_that_an_edit_has_split_as_yjs_reads_it() -> None:
    copy = Document()
    copy.apply(Doc({"body": Text("😀ab")}, client_id=1).get_update())
    copy.state_vector()
    copy.apply(b"\x01\x01\x02\x00\xc4\x01\x00\x01\x01\x01x\x00")  # "x" between the clocks 0 and 1
    shown: Doc[Any] = Doc({"body": Text()})
    shown.apply_update(copy.missing(b"\0"))
    assert "\ufffdx\ufffdab" == str(shown["body"])
