"""A large repair sends small entries as their rows, and the receiver keeps or joins them."""

import zlib
from dataclasses import replace

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.scalars import pack_flat, pack_header, unpack_message
from crdtmesh.replication import messages as wire
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import Changed, EntryKey, SendTo
from crdtmesh.replication.state.entries.operation_ids import OPERATION_ID_MS, ids_key
from crdtmesh.replication.state.entries.packed_block import ROW_BYTES_MAX, ROWS_MAX
from crdtmesh.replication.update import Update
from tests.unit.crdtmesh.replication.mesh import Mesh, add, connected, kind_of, pushes, remove

OPTIONS = ReplicationOptions(shards=1)
KEYS = [EntryKey("shop", f"key{number:02}", "ORSet") for number in range(OPTIONS.repair_rows_min)]


def write(mesh, name, *operations, keys=KEYS, **options):
    for key in keys:
        mesh[name].replica.apply(Update(key, operations, **options), wall_ms=mesh.wall_ms)
    mesh[name].sync()


def repairs_in(delivered, mesh):
    """Decodes the repairs that "a" has sent."""
    sent = [message for source, message in delivered if source == "a" and kind_of(message) is wire.Kind.REPAIR]
    table = mesh.shard("a", KEYS[0]).table
    return [wire.decode(wire.open_message(each.payload[1:]).body, table, wire.read_repair) for each in sent]


def merge(mesh):
    """Links "a" and "b". Returns how many entries "a" has sent as rows, and how many as differences."""
    mesh.connect("a", "b")
    repairs = repairs_in(mesh.drain(), mesh)
    assert mesh.agree()
    return sum(len(each.block.rows) for each in repairs if each.block), sum(len(each.entries) for each in repairs)


def pack(mesh, name):
    entries = mesh.shard(name, KEYS[0]).entries
    for number in entries.numbers():
        entries.repack(entries.numbered(number))


def decoded(mesh, name):
    entries = mesh.shard(name, KEYS[0]).entries
    return sum(entries.packed(number) is None for number in entries.numbers())


def partitioned(*, is_packed):
    mesh = connected("ab", OPTIONS)
    write(mesh, "a", add("old"), add("kept"))
    mesh.settle()
    mesh.disconnect("a", "b")
    write(mesh, "a", remove("old"), add("new"))
    write(mesh, "b", add("own"), keys=KEYS[:5])
    if is_packed:
        pack(mesh, "b")
    mesh["b"].events.clear()
    return mesh


@pytest.mark.parametrize(("count", "expected"), [(len(KEYS) - 1, (0, len(KEYS) - 1)), (len(KEYS), (len(KEYS), 0))])
def test_only_a_repair_of_many_entries_sends_rows(count, expected):
    mesh = Mesh("ab", options=OPTIONS)
    write(mesh, "a", add("milk"), keys=KEYS[:count])
    assert expected == merge(mesh)


def test_entries_that_one_event_has_written_are_sent_as_rows():
    mesh = Mesh("ab", options=OPTIONS)
    first, *others = [(EntryKey("shop", f"key{number:02}", "ORSet"), [add("milk")]) for number in range(64)]
    mesh["a"].replica.apply(Update(*first, others), wall_ms=mesh.wall_ms)
    mesh["a"].sync()
    assert (64, 0) == merge(mesh)


def test_repair_announces_the_wanted_changes_and_the_first_of_each_type():
    mesh = partitioned(is_packed=True)
    mesh["b"].replica.select_rows(lambda batch: [key for key in batch.rows if key == b"key07"])
    merge(mesh)
    assert [KEYS[0], KEYS[7]] == [event.key for event in mesh["b"].events if isinstance(event, Changed)]


def test_repair_does_not_pack_an_entry_that_a_transfer_has_pinned():
    mesh = partitioned(is_packed=False)
    shard = mesh.shard("b", KEYS[0])
    numbers = list(shard.entries.numbers())
    for number in numbers:
        shard.entries.small_row(number, ROW_BYTES_MAX)  # as if it had been sent to a peer
    pinned = shard.entries.numbered(numbers[0])
    shard.pin(pinned)
    merge(mesh)
    assert 1 == decoded(mesh, "b")
    assert pinned is shard.entries.numbered(numbers[0])


def test_large_entry_is_sent_as_a_difference_beside_the_rows():
    mesh = Mesh("ab", options=OPTIONS)
    write(mesh, "a", add("milk"))
    write(mesh, "a", add("x" * ROW_BYTES_MAX), keys=KEYS[3:4])
    assert (len(KEYS) - 1, 1) == merge(mesh)


@pytest.mark.parametrize("is_packed", [True, False])
def test_merge_announces_each_entry_records_its_change_and_survives_a_restart(is_packed):
    mesh = partitioned(is_packed=is_packed)
    assert (len(KEYS), 0) == merge(mesh)
    assert (0 if is_packed else len(KEYS)) == decoded(mesh, "b")
    changed = {event.key: event.version for event in mesh["b"].of(Changed)}
    assert {key: mesh["b"].replica.read(key).version for key in KEYS} == changed
    mesh.update("b", KEYS[0], add("last"))
    values = [set(change.after.value) for change in mesh["b"].replica.changes(KEYS[0], 3)]
    assert [{"old", "kept", "own"}, {"kept", "new", "own"}, {"kept", "new", "own", "last"}] == values
    mesh.settle()
    mesh.restart("b")
    assert mesh.agree()
    assert {"kept", "new"} == set(mesh.value("b", KEYS[-1]))


def test_rows_that_were_joined_while_packed_reach_the_checkpoint():
    mesh = partitioned(is_packed=True)
    replica = mesh["b"].replica
    for step in (lambda: None, lambda: merge(mesh)):
        step()
        replica._event_writer.checkpoints.begin(replica._systems, 0, 0)
        replica.settle()
        mesh["b"].sync()
    assert not mesh["b"].disk.log
    mesh.restart("b")
    assert mesh.agree()


def test_entries_that_the_merge_empties_are_removed():
    mesh = connected("ab", OPTIONS)
    write(mesh, "a", add("one"), add("two"))
    mesh.settle()
    mesh.disconnect("a", "b")
    write(mesh, "a", remove("one"))
    write(mesh, "a", remove("two"), keys=KEYS[:5])
    write(mesh, "b", remove("two"), keys=KEYS[5:])
    pack(mesh, "b")
    assert (len(KEYS), 0) == merge(mesh)
    assert [] == list(mesh["b"].replica.keys("shop", "", "ORSet"))


def test_row_is_joined_if_its_sender_only_knows_an_event_of_the_receiver():
    mesh = connected("abc", replace(OPTIONS, repair_rows_min=1))
    key, sent = EntryKey("shop", "price", "MVRegister"), []
    for value in (1, 2, 3):
        mesh.push_whole("c")
        mesh.update("c", key, Operation("set", (value,)))
        sent.append({message.peer: message for message in pushes(mesh, "c")})
    mesh.disconnect("a", "b")
    for peer, events in (("a", (0, 2)), ("b", (0, 1))):
        for event in events:
            mesh.deliver("c", sent[event][peer])
        mesh.disconnect("c", peer)
    assert {1, 3} == set(mesh.value("a", key))
    message = held_block(mesh)
    assert repairs_in([("a", message)], mesh)[0].block is not None
    mesh.deliver("a", message)
    assert (3,) == mesh.value("b", key)


def test_entries_with_a_ttl_and_an_operation_id_travel_as_rows_and_expire():
    mesh = Mesh("ab", options=OPTIONS)
    write(mesh, "a", add("milk"), ttl_ms=30_000, operation_id="first")
    assert (3 * len(KEYS), 0) == merge(mesh)
    assert 0 == decoded(mesh, "b")
    assert len(KEYS) == len(mesh.shard("b", KEYS[0]).spans)
    replica = mesh["b"].replica
    assert mesh.wall_ms + 30_000 == replica.expires_ms(KEYS[0])
    assert OPERATION_ID_MS == replica._expiry.ids_rest_ms(ids_key(KEYS[0]))
    write(mesh, "b", add("again"), operation_id="first")
    assert ("milk",) == mesh.value("b", KEYS[0])
    mesh.advance(31)
    assert all(replica._expiry.hides(key) for key in KEYS)


def test_entries_of_one_event_stay_together_if_one_of_them_is_large():
    mesh = Mesh("ab", options=OPTIONS)
    write(mesh, "a", add("milk"))
    write(mesh, "a", add("eggs"), keys=KEYS[:1], others=[(KEYS[1], [add("x" * ROW_BYTES_MAX)])])
    assert (len(KEYS) - 2, 2) == merge(mesh)


def held_block(mesh):
    """Links the nodes, and returns the first repair from "a" without delivering it."""
    mesh.connect("a", "b")
    while True:
        for name in "ab":
            mesh[name].sync()
            for message in mesh.take_sent(name):
                if kind_of(message) is wire.Kind.REPAIR:
                    return message
                mesh.deliver(name, message)


def packed(items):
    return zlib.compress(pack_flat(items))


def renamed(row, key):
    items = unpack_message(row)
    return pack_header(len(items)) + pack_flat([*items[:2], key, *items[3:]])


# Each gets the two valid rows, and returns the compressed part for two dot ranges: gaps, lengths, positions, rows.
MALFORMED = {
    "not compressed": lambda _: b"plain",
    "cut short": lambda rows: packed([0, 0, 1, 1, 0, 1, *rows])[:-3],
    "trailing bytes": lambda rows: packed([0, 0, 1, 1, 0, 1, *rows]) + b"x",
    "inflates too far": lambda _: zlib.compress(bytes(20_000_000)),
    "no rows": lambda _: packed([0, 0, 1, 1, 0, 1]),
    "text in a column": lambda rows: packed([0, "0", 1, 1, 0, 1, *rows]),
    "overlapping ranges": lambda rows: packed([0, -1, 1, 1, 0, 1, *rows]),
    "empty range": lambda rows: packed([0, 0, 1, 0, 0, 1, *rows]),
    "dot too high": lambda rows: packed([0, 2**44, 1, 1, 0, 1, *rows]),
    "range without a row": lambda rows: packed([0, 0, 1, 1, 0, 2, *rows]),
    "negative position": lambda rows: packed([0, 0, 1, 1, -1, 1, *rows]),
    "row without a range": lambda rows: packed([0, 0, 1, 1, 0, 0, *rows]),
    "too many rows": lambda rows: packed([0, 0, 1, 1, 0, 1, *rows * ROWS_MAX]),
    "large row": lambda rows: packed([0, 0, 1, 1, 0, 1, rows[0], renamed(rows[1], "k" * ROW_BYTES_MAX)]),
    "empty key": lambda rows: packed([0, 0, 1, 1, 0, 1, rows[0], renamed(rows[1], "")]),
    "entry twice": lambda rows: packed([0, 0, 1, 1, 0, 1, rows[0], renamed(rows[1], KEYS[0].key)]),
    "broken row": lambda rows: packed([0, 0, 1, 1, 0, 1, rows[0], rows[1][:-1]]),
    "empty row": lambda rows: packed([0, 0, 1, 1, 0, 1, rows[0], b""]),
    "padded format": lambda rows: packed([0, 0, 1, 1, 0, 1, rows[0], rows[1][:1] + b"\xcc" + rows[1][1:]]),
    "foreign replica id": lambda rows: packed([0, 0, 1, 1, 0, 1, rows[0], rows[1][:4] + bytes(16) + rows[1][20:]]),
}


@pytest.mark.parametrize("knows_sender", [True, False])
@pytest.mark.parametrize("fault", [None, *MALFORMED])
def test_malformed_block_is_rejected_and_leaves_nothing(fault, knows_sender):
    mesh = Mesh("ab", options=replace(OPTIONS, repair_rows_min=1))
    write(mesh, "a", add("milk"), keys=KEYS[:2])
    write(mesh, "b", add("eggs"), keys=KEYS[2:3])
    message = held_block(mesh)
    mesh.restart("b")  # it forgets the replica id that it has learned from the other messages
    mesh["b"].replica.peer_up("a", now_ns=mesh.now_ns)
    shard, sender = mesh.shard("b", KEYS[0]), mesh["a"].replica.replica_id
    rows = repairs_in([("a", message)], mesh)[0].block.rows
    frame = wire.open_message(message.payload[1:])
    items = unpack_message(frame.body)
    items[-1] = packed([0, 0, 1, 1, 0, 1, *rows]) if fault is None else MALFORMED[fault](rows)
    payload = message.payload[: -len(frame.body)] + pack_header(len(items)) + pack_flat(items)
    if knows_sender:
        shard.table.intern(sender)
    mesh.deliver("a", SendTo("b", payload))
    mesh["b"].sync()
    assert ([] if fault is None else ["undecodable"]) == mesh.rejections("b")
    assert (3 if fault is None else 1) == len(shard.entries)
    assert (3 if fault is None else 1) == len(shard.known)
    assert (knows_sender or fault is None) == (sender in shard.table)


def test_sender_with_many_gaps_vouches_only_for_a_part_of_its_applied_set():
    mesh = connected("abc", replace(OPTIONS, step_entries=1_000))
    mesh.disconnect("a", "b")
    mesh.disconnect("c", "b")
    for number in range(600):
        mesh.push_whole("c")
        mesh.update("c", EntryKey("shop", f"key{number:02}", "ORSet"), add("milk"))
        (message,) = pushes(mesh, "c")
        if number % 2 == 0:
            mesh.deliver("c", message)
    mesh.disconnect("a", "c")
    mesh.connect("a", "b")
    (repair,) = repairs_in(mesh.drain(), mesh)
    assert 300 == len(repair.block.rows)
    assert 1 == len(repair.block.applied)
    assert mesh.digests("a") == mesh.digests("b")
