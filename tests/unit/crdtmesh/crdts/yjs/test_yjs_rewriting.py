"""Rewriting (compacting) a Yjs document saves space and loses nothing, whichever replica does it and when."""

from __future__ import annotations

import random
from itertools import permutations
from typing import Any

import pytest
from pycrdt import Array, Doc, Text

from crdtmesh.crdts import Y_DOCUMENT, Operation, ReplicaTable, State
from crdtmesh.crdts.yjs.yjs_merging import EMPTY
from crdtmesh.crdts.yjs.yjs_rewriting import FULL_BYTES

REWRITE = Operation("rewrite")


def replica(table: ReplicaTable, name: str) -> State[Any]:
    return State(Y_DOCUMENT, table, replica_id=name.encode().ljust(16, b"-"))


def merge(update: bytes) -> Operation:
    return Operation("merge", (update,))


def text_of(state: State[Any]) -> str:
    doc: Doc[Any] = Doc()
    doc.apply_update(state.value)
    return str(doc.get("text", type=Text))


def typed(client: int, words: str) -> bytes:
    doc: Doc[Any] = Doc({"text": Text(words)}, client_id=client)
    return doc.get_update()


def rewrite(state: State[Any], *others: State[Any]) -> int:
    """Rewrites a replica until nothing is worth rewriting, and returns the number of rewrites."""
    count = 0
    while (delta := state.apply(REWRITE)) is not None:
        count += 1
        assert count < 100
        for other in others:
            other.join(delta)
    return count


@pytest.mark.slow
def test_rewritten_document_has_the_size_of_the_library_encoding() -> None:
    rng = random.Random(3)
    table = ReplicaTable()
    owner, node = replica(table, "owner"), replica(table, "node 0")
    docs: list[Doc[Any]] = [Doc({"text": Text()}, client_id=client) for client in (5, 77, 900)]
    made: list[bytes] = []
    for doc in docs:
        doc.observe(lambda event: made.append(event.update))
    for number in range(600):
        doc = rng.choice(docs)
        text = doc["text"]
        if rng.random() < 0.3 and len(text) > 5:
            at = rng.randrange(len(text) - 3)
            del text[at : at + 3]
        else:
            text.insert(rng.randint(0, len(text)), rng.choice(["word ", "a"]))
        update = made[-1]
        for other in docs:
            if other is not doc:
                other.apply_update(update)
        owner.join(node.apply(merge(update)))
        if number % 20 == 19:  # a node that starts again has another replica id
            node = replica(table, f"node {number}")
            node.join(owner)
    library = len(docs[0].get_update())
    assert len(owner.encode()) > 1.3 * library
    before = owner.value
    assert rewrite(owner, node)
    assert len(owner.encode()) <= 1.2 * library
    assert before == owner.value == node.value
    assert str(docs[0]["text"]) == text_of(node)


def test_rewriting_loses_nothing_that_others_write_meanwhile_or_bring_back() -> None:
    table = ReplicaTable()
    owner, writer, away = (replica(table, name) for name in ("owner", "writer", "away"))
    for number in range(40):
        writer.apply(merge(typed(number + 1, f"[{number}]")))
    owner.join(writer)
    away.join(writer)
    delta = owner.apply(REWRITE)
    assert delta is not None
    late = [writer.apply(merge(typed(100, "[here]"))), away.apply(merge(typed(200, "[back]")))]
    writer.join(delta)
    for one, other in permutations((owner, writer, away), 2):
        one.join(other)
    assert None not in late
    assert owner == writer == away
    words = text_of(owner)
    assert all(word in words for word in ("[0]", "[39]", "[here]", "[back]"))
    assert 42 == words.count("[")


def test_concurrent_rewrites_agree_and_are_merged_by_the_next_rewrite() -> None:
    table = ReplicaTable()
    one, other = replica(table, "one"), replica(table, "other")
    for number in range(40):
        one.apply(merge(typed(number + 1, f"{number} ")))
    other.join(one)
    before = one.value
    assert rewrite(one)
    assert rewrite(other)
    one.join(other)
    other.join(one)
    doubled = len(one.encode())
    assert before == one.value == other.value
    assert rewrite(one, other)
    assert len(one.encode()) < 0.6 * doubled
    assert one == other
    assert before == one.value


def test_rewrite_keeps_the_winner_of_two_contents_of_one_client() -> None:
    for names in permutations("abc"):
        table = ReplicaTable()
        one, other, owner = (replica(table, name) for name in names)
        # The first update is too large to be rewritten. The second is worth rewriting, but only together with the
        # first.
        one.apply(merge(typed(7, "A" * FULL_BYTES)))
        other.apply(merge(typed(7, "BBBB")))
        for number in range(20):
            other.apply(merge(typed(number + 20, ".")))
        for state in (owner, one, other):
            for source in (one, other):
                state.join(source)
        before = owner.value
        assert ("BBBB" in text_of(owner)) == (names[1] < names[0])
        assert rewrite(owner, one, other)
        assert before == owner.value == one.value == other.value


def test_rewrite_informs_a_node_that_has_the_losing_content() -> None:
    table = ReplicaTable()
    one, other, owner = (replica(table, name) for name in "abc")
    one.apply(merge(typed(7, "AAAA")))
    other.apply(merge(typed(7, "BBBB")))
    other.delta().store.coverage()
    owner.join(one)
    owner.join(other)
    delta = owner.apply(REWRITE)
    assert delta is not None
    other._store.coverage()  # as a watch would do
    other.join(delta)
    assert "AAAA" == text_of(other)
    assert 1 == other._store.rewritten


def test_deleted_picture_frees_its_space() -> None:
    state = replica(ReplicaTable(), "one")
    doc: Doc[Any] = Doc({"rows": Array([bytes(400_000), "kept"])}, client_id=7)
    state.apply(merge(doc.get_update()))
    before = doc.get_state()
    del doc["rows"][0]
    state.apply(merge(doc.get_update(before)))
    assert len(state.encode()) > 400_000
    assert rewrite(state)
    assert len(state.encode()) < 200
    assert EMPTY != state.value


def test_large_document_is_rewritten_in_bounded_steps() -> None:
    table = ReplicaTable()
    state = replica(table, "one")
    for client in range(1, 60):
        writer = replica(table, f"writer {client}")
        writer.apply(merge(typed(client, "x" * 3000)))
        state.join(writer)
    seen = 0
    while (delta := state.apply(REWRITE)) is not None:
        seen += 1
        assert sum(len(piece.update) for piece in delta.store.live.values()) <= 2 * FULL_BYTES + 100
    assert 2 <= seen
    assert sum(len(piece.update) < FULL_BYTES for piece in state.delta().store.live.values()) <= 30
