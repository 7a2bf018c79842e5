"""Editors and handlers get the text that Yjs has, in random histories whose edits fall inside emoji."""

import json
import random

import pytest

from crdtmesh.crdts.yjs.yjs_merging import merged, state_vector
from crdtmesh.crdts.yjs.yjs_updates import pack, parse
from crdtmesh.sdk import Operation, System, YDocument, action
from crdtmesh.testing import ActorTestKit
from tests.interop import npm

pytest.importorskip("pycrdt")
from crdtmesh.crdts.yjs.yjs_copy import Document

pytestmark = [pytest.mark.interop, npm.needs_node]

HISTORIES = 60
NOTHING = b"\0"


@pytest.fixture(scope="module")
def histories():
    """For each history, its updates and the text after each of them."""
    written = json.loads(npm.node("emoji.mjs", "write", str(HISTORIES)))
    return [([bytes.fromhex(step["update"]) for step in steps], [step["text"] for step in steps]) for steps in written]


@pytest.fixture
def read_by_yjs(tmp_path):
    def read(documents):
        path = tmp_path / "updates.json"
        path.write_text(json.dumps([[update.hex() for update in updates] for updates in documents]))
        return json.loads(npm.node("emoji.mjs", "read", path))

    return read


def stored(updates):
    return pack(merged(map(parse, updates)))


@pytest.mark.parametrize("keeps_deleted", [False, True])
@pytest.mark.parametrize("arrival", ["in order", "shuffled", "stored"])
def test_new_and_returning_editors_get_the_text_of_yjs(histories, read_by_yjs, arrival, keeps_deleted):
    chance = random.Random(0)
    new, returning = [], []
    for updates, _ in histories:
        arriving = {"in order": updates, "shuffled": chance.sample(updates, len(updates)), "stored": [stored(updates)]}
        copy = Document(keeps_deleted=keeps_deleted)
        for update in arriving[arrival]:
            copy.apply(update)
            if chance.random() < 0.3:
                copy.state_vector()
        seen = updates[: chance.randrange(len(updates))]
        new.append([copy.missing(NOTHING)])
        returning.append([*seen, copy.missing(state_vector(stored(seen)))])

    assert [texts[-1] for _, texts in histories] * 2 == read_by_yjs(new + returning)


@pytest.mark.parametrize("arrival", ["merge", "load_value"])
def test_handler_reads_the_text_of_yjs_after_each_edit(histories, arrival):
    for updates, texts in histories:
        state = YDocument()
        for count, text in enumerate(texts, 1):
            if arrival == "merge":
                state.merge(updates[count - 1])
            else:
                state.load_value(stored(updates[:count]))
            assert text == str(state.text("body"))
            state.commit()


def test_edit_of_a_handler_reaches_yjs_at_its_place(histories, read_by_yjs):
    expected, edited = [], []
    for updates, texts in histories:
        middle = len(texts[-1]) // 2
        before, after = texts[-1][:middle], texts[-1][middle:]
        state = YDocument(stored(updates))
        state.text("body").insert(len(before.encode()), "here")
        expected.append(f"{before}here{after}")
        edited.append([state.value])

    assert expected == read_by_yjs(edited)


async def test_node_accepts_a_document_that_an_editor_sends_back(histories):
    system, values = System("notes"), []

    @system.actor("page", unnamed=True, state=YDocument)
    class Page:
        @action
        def read(self, ctx) -> str:
            return str(ctx.state.text("body"))

    async with ActorTestKit.running(system) as kit:
        for number, (updates, _) in enumerate(histories[:10]):
            copy = Document()
            for update in updates:
                copy.apply(update)
                for sent in (update, copy.missing(NOTHING)) if number % 2 else (copy.missing(NOTHING), update):
                    await kit.state.update(
                        "notes", str(number), "YDocument", Operation("merge", (sent,)), parent="page"
                    )
            values.append(await kit.actor(Page, str(number)).read())

    assert [texts[-1] for _, texts in histories[:10]] == values
