"""Edits inside a surrogate pair. `tests/interop/test_surrogate_pairs.py` compares random histories with Yjs."""

import pytest

from crdtmesh.crdts.yjs.yjs_surrogates import SurrogatePairs
from crdtmesh.crdts.yjs.yjs_updates import Update, pack, parse
from crdtmesh.sdk import YDocument

pytest.importorskip("pycrdt")


def typed():
    state = YDocument()
    state.text("body").insert(0, "\N{GRINNING FACE} pay 1,250")
    return state


def deletion(state, start, end):
    [client] = parse(state.value).runs
    return pack(Update({}, {client: [(start, end)]}))


def test_only_the_first_edit_inside_a_pair_needs_a_reload():
    state, pairs = typed(), SurrogatePairs()

    assert not pairs.record([state.value])
    assert not pairs.record([deletion(state, 2, 4)])
    assert state.value == pairs.split(state.value)
    assert pairs.record([deletion(state, 1, 2)])
    assert not pairs.record([state.value, deletion(state, 1, 2)])


def test_editor_deletes_half_of_an_emoji_that_the_handler_has_typed():
    state = typed()

    state.merge(deletion(state, 1, 2))
    state.merge(deletion(state, 8, 9))

    assert "\N{REPLACEMENT CHARACTER} pay 1250" == str(state.text("body"))


def test_handler_merges_a_deletion_before_the_emoji_that_it_splits():
    written, state = typed(), YDocument()
    assert "" == str(state.text("body"))

    for update in (deletion(written, 1, 2), written.value, deletion(written, 8, 9)):
        state.merge(update)

    assert "\N{REPLACEMENT CHARACTER} pay 1250" == str(state.text("body"))
