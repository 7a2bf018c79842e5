"""Rows of entries are loaded lazily: the name at startup, and the rest on first access."""

from __future__ import annotations

import pytest

from crdtmesh.crdts import registry
from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import CodecError
from crdtmesh.persistence.errors import CorruptRecord
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.events import EntryName
from crdtmesh.replication.state.entries.packing import is_bottom_in, name_in, names_in, read_row, write_row
from crdtmesh.replication.state.shards.shard_entries import ShardEntries
from tests.unit.crdtmesh.replication.mesh import LIST, STOCK, Mesh, add, increment, remove

REGISTER = registry.get("MVRegister")


@pytest.mark.parametrize("key", ["k", "é" * 15, "x" * 31, "x" * 32, "x" * 256, "x" * 70_000, "nul\0in it"])
@pytest.mark.parametrize("replicas", [0, 1, 20])
def test_row_name_is_read_without_decoding_the_rest(key: str, replicas: int) -> None:
    table = ReplicaTable()
    dots = [table.intern(bytes([number]) * 16) << 44 | 1 for number in range(replicas)]
    store = {dot: values.encode("v") for dot in dots}
    row = write_row(EntryName(key, "MVRegister"), REGISTER, store, table)
    assert (key, "MVRegister") == name_in(row)
    assert (not replicas) == is_bottom_in(row)
    assert ((key, "MVRegister"), store) == (read_row(row, table).name, read_row(row, table).store)


def test_truncated_row_is_rejected_or_yields_a_prefix_of_its_name() -> None:
    row = write_row(EntryName("stock of milk", "MVRegister"), REGISTER, {}, ReplicaTable())
    for stop in range(len(row)):
        try:
            key, type_name = name_in(row[:stop])
        except CodecError:
            continue
        assert "stock of milk".startswith(key)
        assert "MVRegister".startswith(type_name)


@pytest.mark.parametrize(
    "data",
    [b"", b"\x94", b"\x94\x01\xc4\x00\xa1k\xa1t", b"\x94\x02\xa1k\xa1t", b"\x94\x02\xc4\x00\xa1\xff\xa1t"],
)
def test_row_with_an_invalid_start_is_rejected(data: bytes) -> None:
    with pytest.raises(CodecError):
        name_in(data)
    row = write_row(EntryName("key", "MVRegister"), REGISTER, {}, ReplicaTable())
    with pytest.raises(CodecError):
        names_in([(0, row), (1, data)], {})


def test_row_name_is_correct_if_the_item_count_equals_the_format_byte() -> None:
    table = ReplicaTable()
    replica = table.intern(b"\xa1x\xaaMVRegister\0\0\0")
    store = {replica << 44 | number: values.encode("v") for number in range(1, 350)}
    row = write_row(EntryName("key", "MVRegister"), REGISTER, store, table)
    assert row[1:3] == row[3:5]
    found: dict[str, dict[bytes, int]] = {"MVRegister": {}}
    names_in([(7, row)], found)
    assert {"MVRegister": {b"key": 7}} == found


def test_bulk_name_reading_matches_reading_each_row() -> None:
    table = ReplicaTable()
    numbers = [table.intern(bytes([number]) * 16) for number in range(20)]
    rows: dict[int, bytes] = {}
    for key in ("k", "é" * 15, "x" * 31, "x" * 32, "x" * 256, "nul\0in it"):
        for count in (1, 1, 2, 20, 1, 0):
            store = {number << 44 | 1: values.encode("v") for number in numbers[:count]}
            rows[len(rows)] = write_row(EntryName(f"{key}{len(rows)}", "MVRegister"), REGISTER, store, table)
    found: dict[str, dict[bytes, int]] = {}
    names_in(rows.items(), found)
    assert {name_in(row): number for number, row in rows.items()} == {
        (key.decode(), type_name): number for type_name, keys in found.items() for key, number in keys.items()
    }


def reloaded(mesh: Mesh) -> ShardEntries:
    """Restarts a node whose data is all in checkpoint rows, and returns its entries."""
    mesh.restart("a")
    return mesh.shard("a", LIST).entries


@pytest.fixture
def mesh() -> Mesh:
    """A node with two entries and one that is deleted, all of them in a checkpoint."""
    made = Mesh("a", options=ReplicationOptions(shards=1, checkpoint_log_rows=1))
    gone = EntryKey("shop", "gone", "ORSet")
    made.update("a", LIST, add("milk"))
    made.update("a", STOCK, increment(5))
    made.update("a", gone, add(1))
    made.update("a", gone, remove(1))
    made["a"].sync()
    return made


def packed(entries: ShardEntries) -> list[str]:
    return sorted(name[0] for name, number in entries.names() if isinstance(entries._numbered[number], bytes))


@pytest.mark.slow
def test_entries_stay_packed_until_they_are_read(mesh: Mesh) -> None:
    entries = reloaded(mesh)
    assert ["gone", "list", "stock"] == packed(entries)
    assert 5 == mesh.value("a", STOCK)
    assert ["gone", "list"] == packed(entries)


def test_listings_digests_and_bucket_hashes_leave_entries_packed(mesh: Mesh) -> None:
    before = mesh["a"].replica.digest("shop")
    entries = reloaded(mesh)
    assert before == mesh["a"].replica.digest("shop")
    assert [LIST, STOCK] == [view.key for view in mesh["a"].replica.entries("shop")]
    assert [LIST, STOCK] == list(mesh["a"].replica.keys("shop"))
    assert [STOCK] == list(mesh["a"].replica.keys("shop", type_name=STOCK.type_name))
    fingerprints = mesh.shard("a", LIST).fingerprints
    assert fingerprints.hash_pending(10)
    assert 2 == sum(map(bool, fingerprints.sums))
    assert ["gone", "list", "stock"] == packed(entries)


def test_peek_leaves_entries_packed_and_matches_read(mesh: Mesh) -> None:
    state = EntryKey("shop", "cart\x1fann", "LWWRegister")
    texts = [EntryKey("shop", "note", "LWWRegister"), EntryKey("shop", "marks", "MVRegister")]
    mesh.update("a", state, Operation("set", (["type/x", b"data", {"tag": "a", "crdtmesh.stamps": b"7"}],)))
    for text in texts:
        mesh.update("a", text, Operation("set", ({"b": [1, None], "a": "x"},)))
    mesh["a"].sync()
    entries, replica = reloaded(mesh), mesh["a"].replica
    keys = replica.keys_up_to(6, "shop")
    assert keys is not None
    assert {LIST, STOCK, state, *texts} == {*keys} - {EntryKey("shop", "gone", "ORSet")}
    assert replica.keys_up_to(5, "shop") is None
    looked = {key: (view.value(), view.version) for key in keys if (view := replica.peek(key))}
    assert 6 == len(packed(entries))
    read = {key: (view.value(), view.version) for key in keys if (view := replica.read(key))}
    assert read == looked
    assert ["type/x", b"data", {"tag": "a"}] == looked[state][0]


def test_update_of_a_packed_entry_builds_on_its_state(mesh: Mesh) -> None:
    reloaded(mesh)
    mesh.update("a", LIST, add("eggs"))
    mesh["a"].sync()
    mesh.restart("a")
    assert ("eggs", "milk") == mesh.value("a", LIST)


def test_dropping_a_deleted_entry_does_not_decode_the_other_entries(mesh: Mesh) -> None:
    entries = reloaded(mesh)
    mesh.forget_all("a")
    assert ["list", "stock"] == packed(entries)
    assert 2 == len(entries)


def test_repair_leaves_the_sent_entries_packed(mesh: Mesh) -> None:
    entries = reloaded(mesh)
    mesh.nodes["b"] = type(mesh["a"])("b", mesh.new_replica("b"))
    mesh.connect_all()
    mesh.settle()
    assert [("milk",)] * 2 == mesh.values(LIST)
    assert ["gone", "stock"] == [name for name in packed(entries) if name != "list"]


def test_operations_are_computed_on_a_packed_entry(mesh: Mesh) -> None:
    reloaded(mesh)
    result = mesh["a"].replica.update(LIST, [Operation("remove", ("milk",))], ticket=None, wall_ms=mesh.wall_ms)
    assert result.event is not None
    assert mesh.value("a", LIST) is None


def test_row_that_is_corrupt_after_its_name_is_reported_as_disk_corruption() -> None:
    row = write_row(EntryName("k", "MVRegister"), REGISTER, {}, ReplicaTable())
    entries = ShardEntries("shop", ReplicaTable())
    entries.restore_row(0, row[:-1] + b"\xc1")
    with pytest.raises(CorruptRecord, match="restore a backup"):
        entries.find(("k", "MVRegister"))
