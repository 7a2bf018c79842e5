"""A Yjs document in a handler is edited through the library's types, recorded as one update, and rolled back whole."""

from __future__ import annotations

from typing import Any

import pytest
from pycrdt import Doc, Text

from crdtmesh.crdts import Y_DOCUMENT, Operation, ReplicaTable, State
from crdtmesh.crdts.errors import InvalidOperation
from crdtmesh.sdk import YDocument


@pytest.fixture
def node() -> State[Any]:
    return State(Y_DOCUMENT, ReplicaTable(), replica_id=bytes(16))


def end_turn(state: YDocument, node: State[Any]) -> list[Operation]:
    """Applies a turn's operations at the node, and returns them."""
    done = [*state.pending]
    for operation in done:
        node.apply(operation)
    state.commit()
    return done


def test_edits_of_a_turn_are_one_update(node: State[Any]) -> None:
    state = YDocument()
    body = state.text("body")
    body += "Dear"
    body += " Ann"
    state.map("fields")["colour"] = "red"
    state.array("rows").append(1)
    state.xml("page")
    assert 1 == len(end_turn(state, node))
    assert state.value == node.value
    other = YDocument(node.value)
    assert ("Dear Ann", {"colour": "red"}, [1]) == (
        str(other.text("body")),
        other.map("fields").to_py(),
        other.array("rows").to_py(),
    )


def test_what_others_write_comes_into_the_open_document_and_a_clear_ends_it(node: State[Any]) -> None:
    state = YDocument()
    state.text("body").insert(0, "one")
    end_turn(state, node)
    writer = state.doc.client_id
    editor: Doc[Any] = Doc()
    editor.apply_update(node.value)
    editor.get("body", type=Text).insert(0, "two ")
    node.apply(Operation("merge", (editor.get_update(),)))
    state.load_value(node.value)
    assert ("two one", writer) == (str(state.text("body")), state.doc.client_id)

    node.apply(Operation("clear"))
    state.load_value(node.value)
    assert ("", True) == (str(state.text("body")), writer != state.doc.client_id)


def test_turn_that_fails_leaves_nothing_and_its_numbers_are_not_used_again(node: State[Any]) -> None:
    state = YDocument()
    state.text("body").insert(0, "kept")
    end_turn(state, node)
    writer = state.doc.client_id
    state.text("body").insert(0, "dropped ")
    state.roll_back()
    assert ("kept", []) == (str(state.text("body")), state.pending)
    assert writer != state.doc.client_id


def test_a_clear_takes_away_what_the_turn_wrote_before(node: State[Any]) -> None:
    state = YDocument()
    state.clear()
    assert [] == state.pending
    state.text("body").insert(0, "old")
    state.clear()
    state.text("body").insert(0, "new")
    end_turn(state, node)
    assert "new" == str(state.text("body")) == str(YDocument(node.value).text("body"))


def test_many_turns_read_as_one_document(node: State[Any]) -> None:
    state = YDocument()
    for number in range(100):
        state.text("body").insert(0, str(number % 10))
        end_turn(state, node)
    assert state.value == node.value


def test_updates_of_others_are_checked() -> None:
    state = YDocument()
    for update in (b"\x01", "text"):
        with pytest.raises(InvalidOperation):
            state.merge(update)
    with pytest.raises(ValueError, match="expected an update"):
        state.load_value(5)
    assert [] == state.pending
