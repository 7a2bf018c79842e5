"""Editors get exactly the values that Yjs wrote, and handlers can edit beside them, in random histories."""

import json
import random
import re

import pytest

from crdtmesh.crdts import Y_DOCUMENT, Operation, ReplicaTable, State
from crdtmesh.crdts.yjs import yjs_copy
from crdtmesh.crdts.yjs.yjs_copy import Document
from crdtmesh.crdts.yjs.yjs_merging import merged, state_vector
from crdtmesh.crdts.yjs.yjs_updates import pack, parse
from crdtmesh.sdk import YDocument
from tests.interop import npm

pytestmark = [pytest.mark.interop, npm.needs_node]

HISTORIES = 12


@pytest.fixture(scope="module")
def histories():
    """For each history, its updates and the final content."""
    written = json.loads(npm.node("values.mjs", "write", str(HISTORIES)))
    return [([bytes.fromhex(update) for update in each["updates"]], each["content"]) for each in written]


@pytest.fixture
def read_by_yjs(tmp_path):
    def read(documents):
        path = tmp_path / "updates.json"
        path.write_text(json.dumps([[update.hex() for update in updates] for updates in documents]))
        return json.loads(npm.node("values.mjs", "read", path))

    return read


def stored(updates):
    state = State(Y_DOCUMENT, ReplicaTable(), replica_id=b"a" * 16)
    for update in updates:
        state.apply(Operation("merge", (update,)))
    return state.value


@pytest.mark.sampled(4)
@pytest.mark.parametrize("keeps_deleted", [False, True])
@pytest.mark.parametrize("arrival", ["in order", "shuffled", "stored"])
def test_connected_new_and_returning_editors_get_the_written_values(histories, read_by_yjs, arrival, keeps_deleted):
    chance = random.Random(0)
    connected, new, returning = [], [], []
    for updates, _ in histories:
        arriving = chance.sample(updates, len(updates)) if arrival == "shuffled" else updates
        copy = Document(keeps_deleted=keeps_deleted)
        connected.append(list(filter(None, map(copy.apply, [stored(updates)] if arrival == "stored" else arriving))))
        seen = updates[: chance.randrange(len(updates))]
        new.append([copy.missing(b"\0")])
        returning.append([*seen, copy.missing(state_vector(pack(merged(map(parse, seen)))))])

    assert [content for _, content in histories] * 3 == read_by_yjs(connected + new + returning)


def in_parts(histories):
    copies = [Document() for _ in histories]
    for copy, (updates, _) in zip(copies, histories, strict=True):
        copy.load(stored(updates))
    return [copy.missing_in_parts(b"\0", 500) for copy in copies]


def test_editor_that_opens_a_large_document_has_the_written_values(histories, read_by_yjs):
    assert [content for _, content in histories] == read_by_yjs(in_parts(histories))


def test_parts_change_nothing_but_half_an_emoji(histories, read_by_yjs, monkeypatch):
    def whole_characters(content):
        return re.sub(r"(?<!\\)\\ud[89a-f]\w\w", "\ufffd", content, flags=re.IGNORECASE)

    monkeypatch.setattr(yjs_copy, "has_half_pair", lambda _: False)
    expected = [whole_characters(content) for _, content in histories]
    assert expected == list(map(whole_characters, read_by_yjs(in_parts(histories))))


def test_handler_edits_a_document_and_changes_none_of_its_values(histories, read_by_yjs):
    pytest.importorskip("pycrdt")
    edited = []
    for updates, _ in histories:
        state = YDocument(stored(updates))
        state.text("signature").insert(0, "Ann")
        assert b"Ann" in state.value
        edited.append([state.value])

    assert [content for _, content in histories] == read_by_yjs(edited)
