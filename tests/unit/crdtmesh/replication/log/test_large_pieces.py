"""Large documents on disk: a checkpoint writes only the changed pieces, and a restart loads all of them."""

from __future__ import annotations

from typing import Any

import pytest

from crdtmesh.crdts import Operation
from crdtmesh.crdts.yjs.text_updates import pack_number
from crdtmesh.crdts.yjs.yjs_reader import BINARY, STRING
from crdtmesh.crdts.yjs.yjs_updates import Block, Update, pack
from crdtmesh.persistence.base import StateRecord, StoreWrite
from crdtmesh.persistence.errors import CorruptRecord
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.packing import write_row
from crdtmesh.testing.cluster.world.store_image import StoreImage
from tests.unit.crdtmesh.replication.mesh import STOCK, Mesh, increment

KEY = EntryKey("shop", "letter", "YDocument")
OPTIONS = ReplicationOptions(shards=1, checkpoint_log_rows=1)


def merge(client: int, kind: int, content: bytes, size: int = 1) -> Operation:
    block = Block(0, size, kind, None, None, b"\x01\x01a", None, content)
    return Operation("merge", (pack(Update({client: [block]}, {})),))


def picture(client: int, size_bytes: int = 300_000) -> Operation:
    return merge(client, BINARY, pack_number(size_bytes) + bytes(size_bytes))


def word(client: int) -> Operation:
    return merge(client, STRING, b"word", 4)


def written(mesh: Mesh) -> int:
    """Syncs, and says how many bytes of state rows that took."""
    size = 0
    apply = mesh["a"].disk.apply

    def count(records: list[StoreWrite]) -> None:
        nonlocal size
        size += sum(len(record.data or b"") for record in records if isinstance(record, StateRecord))
        apply(records)

    image: Any = mesh["a"].disk
    counting = type("Counting", (), {"apply": staticmethod(count), "load": image.load, "state": image.state})
    mesh["a"].disk = counting
    mesh["a"].sync()
    mesh["a"].disk = image
    return size


def pieces(mesh: Mesh) -> list[bytes]:
    return [key for key in mesh["a"].disk.state if key[:1] == b"p"]


def test_small_edit_of_a_large_document_keeps_the_checkpoint_small() -> None:
    mesh = Mesh("a", options=OPTIONS)
    for client in range(1, 11):
        mesh.update("a", KEY, picture(client))
    assert 3_000_000 < written(mesh)
    for client in range(20, 25):
        mesh.update("a", KEY, word(client))
        assert written(mesh) < 2_000
    value = mesh.value("a", KEY)
    mesh.restart("a")
    mesh.update("a", STOCK, increment())
    assert written(mesh) < 2_000
    assert value == mesh.value("a", KEY)
    mesh.update("a", KEY, word(30))
    assert written(mesh) < 2_000
    assert 20 == len(pieces(mesh))  # each picture has two pieces


def test_document_with_only_large_pieces_survives_a_restart() -> None:
    mesh = Mesh("a", options=OPTIONS)
    mesh.update("a", KEY, picture(1))
    mesh["a"].sync()
    value, digest = mesh.value("a", KEY), mesh["a"].replica.digest("shop")
    mesh.restart("a")
    assert [KEY] == [*mesh["a"].replica.keys("shop")]
    assert digest == mesh["a"].replica.digest("shop")
    mesh.forget_all("a")
    assert value == mesh.value("a", KEY)


def test_piece_rows_are_deleted_with_their_pieces() -> None:
    mesh = Mesh("a", options=OPTIONS)
    mesh.update("a", KEY, picture(1))
    mesh["a"].sync()
    assert 2 == len(pieces(mesh))
    mesh.update("a", KEY, Operation("clear"))
    mesh["a"].sync()
    assert not pieces(mesh)
    mesh.update("a", KEY, picture(2))
    mesh["a"].sync()
    mesh.update("a", KEY, Operation("clear"))
    mesh.forget_all("a")  # the entry is dropped while its rows are on disk
    mesh.update("a", KEY, picture(3, 20_000))
    mesh["a"].sync()
    assert 1 == len(pieces(mesh))
    value = mesh.value("a", KEY)
    mesh.restart("a")
    assert value == mesh.value("a", KEY)


def test_single_row_document_of_an_earlier_version_is_read_and_later_split() -> None:
    mesh = Mesh("a", options=OPTIONS)
    mesh.update("a", KEY, picture(1), word(2))
    mesh["a"].sync()
    value, image = mesh.value("a", KEY), mesh["a"].disk
    shard = mesh.shard("a", KEY)
    entry = shard.entries.find(KEY[1:])
    assert entry is not None
    [number] = [key for key in image.state if key[:1] == b"e"]
    old = {key: data for key, data in image.state.items() if key[:1] != b"p"}
    old[number] = write_row(entry.name, entry.data_type, entry.store, shard.table)
    mesh["a"].disk = StoreImage(old, image.log)
    mesh.restart("a")
    assert value == mesh.value("a", KEY)
    mesh.update("a", KEY, word(3))
    mesh["a"].sync()
    assert 2 == len(pieces(mesh))
    assert len(mesh["a"].disk.state[number]) < 1_000


def test_piece_without_its_entry_is_reported_as_corruption() -> None:
    mesh = Mesh("a", options=OPTIONS)
    mesh.update("a", KEY, picture(1))
    mesh["a"].sync()
    state = {key: data for key, data in mesh["a"].disk.state.items() if key[:1] != b"e"}
    with pytest.raises(CorruptRecord, match="has no row"):
        mesh.new_replica("a").load(StoreImage(state).load())
