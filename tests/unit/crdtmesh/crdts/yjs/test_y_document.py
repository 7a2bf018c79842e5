"""Yjs documents: updates merge to the same result in any order, and invalid updates are rejected."""

from __future__ import annotations

import random
from typing import Any

import pytest
from pycrdt import Array, Doc, Map, Text, XmlElement, XmlFragment, XmlText

from crdtmesh.crdts import Y_DOCUMENT, Operation, ReplicaTable, State
from crdtmesh.crdts.errors import CodecError, InvalidOperation
from crdtmesh.crdts.yjs.y_document import news
from crdtmesh.crdts.yjs.yjs_copy import Document
from crdtmesh.crdts.yjs.yjs_coverage import Coverage
from crdtmesh.crdts.yjs.yjs_merging import EMPTY, clocks, difference, gathered, merged, split, state_vector
from crdtmesh.crdts.yjs.yjs_updates import pack, parse

KINDS: dict[str, Any] = {"text": Text, "map": Map, "array": Array, "page": XmlFragment}


def replicas(count: int) -> list[State[Any]]:
    table = ReplicaTable()
    return [State(Y_DOCUMENT, table, replica_id=bytes([65 + n]) * 16) for n in range(count)]


def merge(update: bytes) -> Operation:
    return Operation("merge", (update,))


def typed(client: int, words: str) -> bytes:
    """The update of a client that types its first words."""
    doc: Doc[Any] = Doc({"text": Text(words)}, client_id=client)
    return doc.get_update()


def reading(update: bytes) -> dict[str, Any]:
    """Returns the content of a library document after it applies the update."""
    doc: Doc[Any] = Doc()
    doc.apply_update(update)
    found = {name: doc.get(name, type=kind) for name, kind in KINDS.items()}
    return {name: str(each) if name in {"text", "page"} else each.to_py() for name, each in found.items()}


def edit(rng: random.Random, doc: Doc[Any]) -> None:
    """Makes one random edit."""
    text, fields, rows, page = (doc.get(name, type=kind) for name, kind in KINDS.items())
    kind = rng.randrange(8)
    letters = str(text)
    at = len(letters[: rng.randint(0, len(letters))].encode())
    if kind < 2:
        text.insert(at, rng.choice(["a", "bc", "é", "😀x"]))
    elif kind == 2 and letters:
        del text[0 : len(letters[:1].encode())]
    elif kind == 3:
        fields[rng.choice("kl")] = rng.choice([1, None, {"a": [1.5]}, b"\x00", Map({"deep": True})])
    elif kind == 4:
        rows.insert(rng.randint(0, len(rows)), rng.choice(["z", Array([1, 2]), Text("in")]))
    elif kind == 5 and len(rows):
        del rows[rng.randrange(len(rows))]
    elif kind == 6:
        page.children.append(XmlElement("p", {"class": "x"}, [XmlText("word")]))
    elif kind == 7 and len(page.children):
        del page.children[0]


@pytest.mark.parametrize("seed", range(20))
def test_updates_merge_like_the_library_in_any_order(seed: int) -> None:
    rng = random.Random(seed)
    docs: list[Doc[Any]] = [Doc(client_id=client) for client in (5, 77, 900)]
    updates: list[bytes] = []
    for doc in docs:
        doc.observe(lambda event: updates.append(event.update))
    for _ in range(40):
        doc = rng.choice(docs)
        if rng.random() < 0.2:
            doc.apply_update(rng.choice(docs).get_update(doc.get_state()))
        else:
            edit(rng, doc)
    whole: Doc[Any] = Doc(client_id=1)
    for doc in docs:
        whole.apply_update(doc.get_update())
    rng.shuffle(updates)

    made = pack(merged(map(parse, updates)))
    assert reading(whole.get_update()) == reading(made)
    assert made == pack(merged([parse(made)])) == pack(merged([gathered(map(parse, updates))]))
    assert clocks(whole.get_state()) == clocks(state_vector(made))
    for doc in docs:
        doc.apply_update(difference(made, doc.get_state()))
        assert reading(made) == reading(doc.get_update())


def test_smaller_replica_id_wins_if_one_client_has_two_contents() -> None:
    a, b = replicas(2)
    a.apply(merge(typed(7, "AAAA")))
    b.apply(merge(typed(7, "BBBB and more")))
    late = replicas(1)[0]
    for one, other in ((a, b), (b, a), (late, b), (late, a)):
        one.join_encoded(other.encode())
    assert a.value == b.value == late.value
    assert "AAAA and more" == reading(a.value)["text"]
    assert (0, 1) == (a.delta().store.rewritten, b.delta().store.rewritten)


@pytest.mark.parametrize(("words", "is_same"), [("AAAA", True), ("BBBB", False)])
def test_items_that_another_replica_has_taken_too_make_no_new_edition(words: str, is_same: bool) -> None:
    a, b = replicas(2)
    a.apply(merge(typed(7, words)))
    b.apply(merge(typed(7, "AAAA")))
    b._store.coverage()
    before = b._store.edition
    b.join_encoded(a.encode())
    assert is_same == (before is b._store.edition)


@pytest.mark.parametrize("has_owner", [False, True])
def test_libraries_show_one_text_though_two_wrote_under_one_client_id(has_owner: bool) -> None:
    """Each node has a library copy, as an endpoint does, which is rebuilt when its content loses a conflict."""
    ours, theirs = typed(7, "AAAA"), typed(7, "BBBB")
    alone = [reading_of(ours, theirs), reading_of(theirs, ours)]
    assert ["AAAA", "BBBB"] == alone  # on its own, the library would diverge permanently

    nodes = replicas(3)
    copies = [Document() for _ in nodes]
    for node, copy, update in zip(nodes, copies, (ours, theirs), strict=False):
        node._store.coverage()
        node.apply(merge(update))
        copy.apply(update)
    deltas = [node.delta() for node in nodes[:2]]
    if has_owner:
        nodes[2].join(deltas[0])
        nodes[2].join(deltas[1])
        copies[2].apply(nodes[2].value)
        rewritten = nodes[2].apply(Operation("rewrite"))
        assert rewritten is not None
        deltas = [rewritten, *deltas]
    for at, node in enumerate(nodes):
        node._store.coverage()
        for delta in deltas:
            before = Y_DOCUMENT.copy(node._store)
            node.join(delta)
            if before.rewritten != node._store.rewritten:
                copies[at] = Document()
                copies[at].apply(node.value)
            else:
                copies[at].apply(news(node._store, before))
    assert ["AAAA"] * 3 == [reading(copy.missing(b"\x00"))["text"] for copy in copies]
    assert 1 == len({node.encode() for node in nodes})


def reading_of(*updates: bytes) -> str:
    """The text that a library has after some updates."""
    doc: Doc[Any] = Doc()
    for update in updates:
        doc.apply_update(update)
    return str(doc.get("text", type=Text))


def test_client_id_that_wrote_something_else_here_is_refused() -> None:
    [a] = replicas(1)
    a.apply(merge(typed(7, "AAAA")))
    before = a.value
    with pytest.raises(InvalidOperation, match="client 7 has written something else"):
        a.apply(merge(typed(7, "BBBB")))
    assert before == a.value


def test_known_update_has_no_effect_and_an_update_without_predecessors_waits() -> None:
    a, b = replicas(2)
    doc: Doc[Any] = Doc(client_id=7)
    updates: list[bytes] = []
    doc.observe(lambda event: updates.append(event.update))
    text = doc.get("text", type=Text)
    text += "one"
    text += " two"
    assert a.apply(merge(updates[1])) is not None
    assert None is a.apply(merge(updates[1]))
    assert EMPTY == a.value
    b.apply(merge(updates[0]))
    a.join(b)
    assert "one two" == reading(a.value)["text"]
    assert None is a.apply(merge(doc.get_update()))
    assert None is a.apply(merge(EMPTY))


def test_clear_takes_away_what_it_has_seen() -> None:
    a, b = replicas(2)
    assert None is a.apply(Operation("clear"))
    a.apply(merge(typed(7, "old")))
    b.join(a)
    b.apply(merge(typed(8, "new")))
    a.apply(Operation("clear"))
    a.join(b)
    b.join(a)
    assert a.value == b.value == typed(8, "new")


@pytest.mark.slow
def test_writers_merge_their_own_updates_and_lose_nothing() -> None:
    rng = random.Random(5)
    states = replicas(3)
    docs: list[Doc[Any]] = [Doc(client_id=client) for client in (5, 77, 900)]
    made: list[bytes] = []
    deltas: list[tuple[int, Any]] = []
    whole: Doc[Any] = Doc(client_id=1)
    for doc in docs:
        doc.observe(lambda event: made.append(event.update))
    for _ in range(300):
        at = rng.randrange(3)
        made.clear()
        edit(rng, docs[at])
        for update in made:
            whole.apply_update(update)
            deltas.append((at, states[at].apply(merge(update))))
        if rng.random() < 0.1:
            states[at].join(states[rng.randrange(3)])
            docs[at].apply_update(states[at].value)
    for state in states:  # it is updated incrementally, without reading the merged updates
        kept, rebuilt = state._store.coverage(), Coverage(state._store.in_order())
        assert (rebuilt._written, rebuilt.deleted, rebuilt.roots) == (kept._written, kept.deleted, kept.roots)
    rng.shuffle(deltas)
    for to, state in enumerate(states):
        for at, delta in deltas:
            if at != to:
                state.join(delta)
    assert states[0] == states[1] == states[2]
    assert reading(whole.get_update()) == reading(states[0].value)
    assert len(list(Y_DOCUMENT.dots(states[0].delta().store))) < 150
    assert len(states[0].encode()) < 2 * len(whole.get_update())
    late: State[Any] = State(Y_DOCUMENT, states[0].table, replica_id=b"z" * 16)
    late.join_encoded(states[1].encode())
    assert states[0].value == late.value
    states[2].apply(merge(whole.get_update()))
    assert [None] * 3 == [states[2].apply(merge(doc.get_update())) for doc in docs]


@pytest.mark.parametrize("seed", range(5))
def test_library_gets_only_what_it_can_apply_and_all_of_it_in_the_end(seed: int) -> None:
    rng = random.Random(seed)
    docs: list[Doc[Any]] = [Doc(client_id=client) for client in (5, 77)]
    updates: list[bytes] = []
    for doc in docs:
        doc.observe(lambda event: updates.append(event.update))
    for _ in range(60):
        edit(rng, rng.choice(docs))
        docs[0].apply_update(docs[1].get_update(docs[0].get_state()))
        docs[1].apply_update(docs[0].get_update(docs[1].get_state()))
    rng.shuffle(updates)
    copy: Doc[Any] = Doc(client_id=1)
    waiting, taken = Document(), []
    for update in updates:
        taken.append(update)
        ready = waiting.apply(update)
        if ready is not None:
            copy.apply_update(ready)
        assert clocks(copy.get_state()) == clocks(state_vector(pack(merged(map(parse, taken)))))
    assert reading(docs[0].get_update()) == reading(copy.get_update())
    assert None is waiting.apply(EMPTY)


def test_large_update_is_split_without_changing_its_effect() -> None:
    doc: Doc[Any] = Doc({"array": Array([bytes(3000)] * 4), "text": Text("x" * 500)}, client_id=7)
    del doc["array"][1]
    doc["text"].insert(3, "y" * 3000)
    parts = split(doc.get_update(), 2000)
    assert 3 <= len(parts)
    assert reading(doc.get_update()) == reading(pack(merged(map(parse, reversed(parts)))))
    assert [typed(1, "a")] == split(typed(1, "a"))


def test_operations_of_one_update_are_one_piece() -> None:
    from crdtmesh.crdts.core.batches import mutate_all
    from crdtmesh.crdts.core.clock import HybridClock
    from crdtmesh.crdts.core.mutation import LocalMutation

    [a] = replicas(1)
    a.apply(merge(typed(1, "old")))
    mutation = LocalMutation(a.table, 1, last_n=1, clock=HybridClock(b"A" * 16), now_ms=0)

    def done(*operations: Operation) -> Any:
        return mutate_all(Y_DOCUMENT, a.delta().store, operations, mutation)

    assert 1 == len(done(merge(typed(2, "x")), merge(typed(3, "y")), merge(typed(2, "x"))).store.live)
    assert None is done(merge(typed(1, "old")), merge(EMPTY))
    assert typed(2, "x") == done(merge(typed(3, "y")), Operation("clear"), merge(typed(2, "x"))).store.value()
    with pytest.raises(InvalidOperation, match="client 2"):
        done(merge(typed(2, "x")), merge(typed(2, "y")))


HEAD = b"\x01\x01\x07\x00"
"""One client, one block, client 7, clock 0."""


@pytest.mark.parametrize(
    "update",
    [
        b"",
        b"\x00",
        b"\x00\x00\x00",
        b"\xff\xff\xff\xff\x0f\x00",
        HEAD + b"\x04\x01\x01t\x02\xff\xfe\x00",
        HEAD + b"\x84\x07\x00\x01a\x00",
        HEAD + b"\x0b\x01\x01t\x00\x00",
        HEAD + b"\x05\x01\x01t\x03{a}\x00",
        HEAD + b"\x05\x01\x01t\x05NaN  \x00",
        HEAD + b"\x05\x01\x01t\x051e999\x00",
        HEAD + b"\x05\x01\x01t\xac\x02" + b"[" * 150 + b"]" * 150 + b"\x00",
        HEAD + b"\x08\x01\x01t\x01" + b"\x75\x01" * 150 + b"\x7e\x00",
        HEAD + b"\x08\x01\x01t\x01\x7d" + b"\x80" * 9 + b"\x01\x00",
        HEAD + b"\x07\x01\x01t\x07\x00",
        b"\x02" + HEAD[1:] + b"\x00\x01" + HEAD[1:] + b"\x00\x02\x00",
        b"\x00\x01\x07\x01\xff\xff\xff\xff\x0f\x01",
        "text",
        None,
    ],
    ids=repr,
)
def test_malformed_updates_are_refused_and_change_nothing(update: Any) -> None:
    [a] = replicas(1)
    a.apply(merge(typed(7, "here")))
    before = a.encode()
    with pytest.raises(InvalidOperation, match="YDocument"):
        a.apply(merge(update))
    assert before == a.encode()


def test_malformed_state_vectors_are_refused() -> None:
    for state in (b"", b"\x01", b"\x00\x00"):
        with pytest.raises(CodecError):
            difference(EMPTY, state)
