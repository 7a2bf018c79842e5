"""Large Yjs updates are split into pieces with separate dots, and the number of roots is limited."""

from __future__ import annotations

from typing import Any

import pytest
from pycrdt import Array, Doc, Text

from crdtmesh.crdts import Y_DOCUMENT, Operation, ReplicaTable, State
from crdtmesh.crdts.errors import CodecError, InvalidOperation
from crdtmesh.crdts.yjs.text_updates import pack_number
from crdtmesh.crdts.yjs.yjs_merging import EMPTY
from crdtmesh.crdts.yjs.yjs_pieces import PIECE_BYTES_MAX, check, cut_up, is_part, updates_of
from crdtmesh.crdts.yjs.yjs_updates import ROOTS_MAX


def replica(table: ReplicaTable, name: str) -> State[Any]:
    return State(Y_DOCUMENT, table, replica_id=name.encode() * 16)


def merge(update: bytes) -> Operation:
    return Operation("merge", (update,))


def picture(size_bytes: int, client: int = 7) -> bytes:
    doc: Doc[Any] = Doc({"rows": Array([bytes(size_bytes)])}, client_id=client)
    return doc.get_update()


def with_roots(count: int, client: int = 7) -> bytes:
    """Builds an update that writes one letter into each of `count` texts."""
    roots = b"".join(
        b"\x04\x01" + bytes((len(name),)) + name + b"\x01x" for name in (b"%d" % at for at in range(count))
    )
    return b"\x01" + pack_number(count) + pack_number(client) + b"\x00" + roots + b"\x00"


def test_large_picture_is_stored_in_small_pieces_as_one_update() -> None:
    table = ReplicaTable()
    a, b = replica(table, "a"), replica(table, "b")
    update = picture(7_900_000)
    delta = a.apply(merge(update))
    assert delta is not None
    pieces = [piece.update for piece in delta.store.live.values()]
    assert 31 <= len(pieces)
    assert max(map(len, pieces)) <= PIECE_BYTES_MAX
    b.join_encoded(replica(table, "c").encode())
    b.join(delta)
    assert update == a.value == b.value
    assert a.apply(merge(update)) is None
    assert a.apply(merge(picture(10, client=8))) is not None


def test_update_shows_when_its_last_part_has_come() -> None:
    table = ReplicaTable()
    a, b = replica(table, "a"), replica(table, "b")
    update = picture(700_000)
    a.apply(merge(update))
    b._store.coverage()
    for part in a.decompose():
        assert EMPTY == b.value
        b.join(part)
    assert update == b.value
    assert b.apply(merge(update)) is None


def test_incomplete_parts_have_no_effect() -> None:
    table = ReplicaTable()
    a = replica(table, "a")
    a.apply(merge(picture(300_000)))
    live = a.delta().store.live
    (first, one), (second, other) = sorted(live.items())
    assert not [*updates_of({first: other, second: one})]
    assert not [*updates_of({first: one, second: other._replace(update=other.update[:-5])})]
    assert not [*updates_of({first: one, second + 1: other})]
    assert 1 == len([*updates_of(live)])
    for malformed in (one.update[:2], b"\x80\x00\x01\x00", b"\x80\x00\x02\x02", b"\x80\x00\xff\xff\xff\x7f\x00"):
        with pytest.raises(CodecError):
            check(malformed)


def test_part_cannot_be_merged_directly() -> None:
    part = cut_up(picture(300_000))[1]
    assert is_part(part)
    with pytest.raises(InvalidOperation, match="begins with a long zero"):
        replica(ReplicaTable(), "a").apply(merge(part))


@pytest.mark.slow
def test_too_many_roots_are_refused_and_the_document_is_as_it_was() -> None:
    state = replica(ReplicaTable(), "a")
    state.apply(merge(with_roots(ROOTS_MAX)))
    before = state.encode()
    with pytest.raises(InvalidOperation, match=f"at most {ROOTS_MAX} names of roots"):
        state.apply(merge(with_roots(100_000, client=8)))
    doc: Doc[Any] = Doc({"one more": Text("x")}, client_id=9)
    with pytest.raises(InvalidOperation, match=f"at most {ROOTS_MAX} names of roots"):
        state.apply(merge(doc.get_update()))
    assert before == state.encode()
    assert state.apply(merge(with_roots(3, client=10))) is not None


@pytest.mark.slow
def test_keys_of_a_map_are_no_roots() -> None:
    from pycrdt import Map

    doc: Doc[Any] = Doc({"fields": Map({str(at): at for at in range(ROOTS_MAX + 1)})}, client_id=9)
    assert replica(ReplicaTable(), "a").apply(merge(doc.get_update())) is not None
