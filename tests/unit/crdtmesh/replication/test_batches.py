"""An event that changes several entries is atomic, locally and on every other replica."""

from __future__ import annotations

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import InvalidOperation
from crdtmesh.replication import messages
from crdtmesh.replication.errors import BatchInvalid, LimitExceeded, SnapshotInUse
from crdtmesh.replication.levels import MAJORITY as LEVEL
from crdtmesh.replication.options import KEYS_PER_UPDATE_MAX, ReplicationOptions
from crdtmesh.replication.outputs import EntryKey, LevelTimeout
from crdtmesh.replication.state.entries import operation_ids
from crdtmesh.replication.update import Update
from tests.unit.crdtmesh.replication.mesh import (
    LEVEL_TIMEOUT_NS,
    LIST,
    STOCK,
    Mesh,
    add,
    increment,
    kind_of,
    remove,
)
from tests.unit.crdtmesh.replication.quorum.coordinator.writes_helpers import told, voting

LINES = EntryKey("shop", "{order-7}/lines", "ORSet")
TOTAL = EntryKey("shop", "{order-7}/total", "PNCounter")

ORDER = Update(LINES, [add("milk"), add("eggs")], [(TOTAL, [increment(5)])])


def order(mesh: Mesh, name: str, *, ticket: str | None = None) -> None:
    mesh[name].replica.apply(ORDER, ticket=ticket, wall_ms=mesh.wall_ms)


def test_several_entries_are_one_event() -> None:
    mesh = Mesh("a")
    result = mesh["a"].replica.apply(ORDER, ticket="both", wall_ms=mesh.wall_ms)
    assert result.event is not None
    assert (1, 3) == (result.event.first, result.event.last)
    assert [("eggs", "milk"), 5] == [entry.value() for entry in (result.entry, *result.others)]
    assert [] == mesh["a"].committed
    mesh["a"].sync()
    assert ["both"] == mesh["a"].committed


def test_batch_arrives_and_is_loaded_as_a_whole() -> None:
    mesh = Mesh("ab")
    mesh.connect_all()
    order(mesh, "a")
    mesh.drain()
    assert [("eggs", "milk"), 5] == [mesh.value("b", LINES), mesh.value("b", TOTAL)]
    mesh.restart("b")
    assert [("eggs", "milk"), 5] == [mesh.value("b", LINES), mesh.value("b", TOTAL)]


def test_batch_whose_push_was_lost_is_repaired_as_a_whole() -> None:
    mesh = Mesh("ab")
    order(mesh, "a")
    mesh["a"].sync()
    mesh.take_sent("a")
    mesh.connect_all()
    seen = set()
    for _ in range(30):
        for name in "ab":
            mesh[name].sync()
            for message in mesh.take_sent(name):
                mesh.deliver(name, message)
                seen.add((mesh.value("b", LINES), mesh.value("b", TOTAL)))
    assert {(None, None), (("eggs", "milk"), 5)} == seen, "b never shows only a part of the batch"


def test_parts_without_effect_are_omitted_and_an_empty_batch_creates_no_event() -> None:
    mesh = Mesh("a")
    replica = mesh["a"].replica
    result = replica.apply(Update(LINES, [remove("milk")], [(TOTAL, [increment()])]), wall_ms=0)
    assert result.event is not None
    assert (1, 1) == (result.event.first, result.event.last)
    result = replica.apply(Update(LINES, [remove("milk")]), ticket="nothing", wall_ms=0)
    assert result.event is None
    mesh["a"].sync()
    assert ["nothing"] == mesh["a"].committed


def test_rejected_part_leaves_the_other_parts_unapplied() -> None:
    mesh = Mesh("a")
    with pytest.raises(InvalidOperation):
        mesh["a"].replica.apply(Update(LINES, [add("milk")], [(TOTAL, [Operation("increment", ("x",))])]), wall_ms=0)
    assert mesh.value("a", LINES) is None
    assert [] == list(mesh["a"].replica.summary())
    mesh.update("a", LINES, add("eggs"))
    mesh["a"].sync()
    assert ("eggs",) == mesh.value("a", LINES)


def test_keys_of_different_shards_are_rejected_with_advice() -> None:
    mesh = Mesh("a")
    updates = [(EntryKey("shop", f"order-{number}", "ORSet"), [add("milk")]) for number in range(8)]
    with pytest.raises(BatchInvalid, match=r"part in braces, .* such as \{order-7\}/lines") as refused:
        mesh["a"].replica.apply(Update(*updates[0], updates[1:]), wall_ms=0)
    assert "not_applied" == refused.value.outcome


def test_batch_with_a_duplicate_entry_or_several_systems_is_rejected() -> None:
    mesh = Mesh("a")
    for other in (LINES, LINES._replace(system="bar")):
        with pytest.raises(BatchInvalid):
            mesh["a"].replica.apply(Update(LINES, [add("a")], [(other, [add("b")])]), wall_ms=0)


def test_batch_is_bounded() -> None:
    mesh = Mesh("a")
    updates = [(EntryKey("shop", f"{{x}}{number}", "ORSet"), [add(1)]) for number in range(KEYS_PER_UPDATE_MAX + 1)]
    with pytest.raises(LimitExceeded):
        mesh["a"].replica.apply(Update(*updates[0], updates[1:]), wall_ms=0)
    large = [(EntryKey("shop", f"{{x}}{number}", "ORSet"), [add("x" * 200_000)]) for number in range(30)]
    with pytest.raises(LimitExceeded):
        mesh["a"].replica.apply(Update(*large[0], large[1:]), wall_ms=0)
    assert [] == mesh["a"].replica.take_outgoing()


def test_largest_batch_may_have_an_operation_id_and_expiries() -> None:
    mesh = Mesh("ab")
    mesh.connect_all()
    keys = [EntryKey("shop", f"{{x}}{number}", "ORSet") for number in range(KEYS_PER_UPDATE_MAX)]
    others = [(key, [add(1)]) for key in keys[1:]]
    update = Update(keys[0], [add(1)], others, operation_id="x", ttl_ms=1_000)
    mesh["a"].replica.apply(update, wall_ms=mesh.wall_ms)
    mesh.drain()
    assert [(1,)] * len(keys) == [mesh.value("b", key) for key in keys]
    mesh.advance(1)
    assert [None] * len(keys) == [mesh.value("b", key) for key in keys]


def test_refused_batch_leaves_no_system_behind() -> None:
    mesh = Mesh("a")
    with pytest.raises(LimitExceeded):
        mesh["a"].replica.apply(Update(LINES._replace(key="k" * 2_000), [add(1)]), wall_ms=0)
    assert [] == mesh["a"].replica.systems()


def test_batch_with_an_invalid_ttl_leaves_no_system_behind() -> None:
    replica = Mesh("a")["a"].replica
    with pytest.raises(LimitExceeded, match="ttl"):
        replica.apply(Update(LINES, [add("milk")], [(TOTAL, [increment()])], ttl_ms=-1), wall_ms=1)
    assert [] == replica.systems()


def test_batch_cannot_bypass_an_open_snapshot() -> None:
    mesh = Mesh("a")
    snapshot = mesh["a"].replica.snapshot(TOTAL)
    with pytest.raises(SnapshotInUse):
        order(mesh, "a")
    snapshot.close()
    order(mesh, "a")


def test_batch_waits_for_its_level_with_and_without_effect() -> None:
    mesh = voting("abc")
    replica = mesh["a"].replica
    updates = [(LINES, [add("milk")]), (TOTAL, [increment(5)])]
    result = replica.apply(Update(*updates[0], updates[1:]), wall_ms=mesh.wall_ms)
    replica.acknowledge(
        "write", LINES, result.event, level=LEVEL, timeout_ns=5_000_000_000, now_ns=mesh.now_ns, others=[TOTAL]
    )
    mesh.drain()
    assert ["write"] == mesh["a"].committed
    for peer in "bc":
        mesh.disconnect("a", peer)
    mesh.update("a", TOTAL, increment(1))
    result = replica.apply(Update(LINES, [remove("x")], [(TOTAL, [])]), wall_ms=mesh.wall_ms)
    assert result.event is None
    replica.acknowledge(
        "nothing", LINES, None, level=LEVEL, timeout_ns=5_000_000_000, now_ns=mesh.now_ns, others=[TOTAL]
    )
    mesh.drain()
    mesh.advance(5)
    mesh["a"].flush()
    assert [LevelTimeout("nothing", 1, 2)] == told(mesh, "a", "nothing"), "only a has the total that it saw"


def test_repeated_batch_waits_for_voters_although_its_events_were_trimmed() -> None:
    mesh = voting("abc", options=ReplicationOptions(shards=1))
    for other in "bc":
        mesh.disconnect("a", other)
    replica, updates = mesh["a"].replica, [(STOCK, [increment()]), (LIST, [add("milk")])]
    replica.apply(Update(*updates[0], updates[1:], operation_id="order"), wall_ms=mesh.wall_ms)
    mesh["a"].sync()
    mesh.forget_all("a")
    repeated = replica.apply(Update(*updates[0], updates[1:], operation_id="order"), wall_ms=mesh.wall_ms)
    assert repeated.event is None
    replica.acknowledge(
        "write", STOCK, None, level=LEVEL, timeout_ns=LEVEL_TIMEOUT_NS, now_ns=mesh.now_ns, others=[LIST]
    )
    mesh["a"].sync()
    mesh.connect("a", "b")
    for _ in range(4):
        for name in "ab":
            mesh[name].sync()
            for message in mesh.take_sent(name):
                # Only the confirmation messages arrive, and not the updates that they refer to.
                if kind_of(message) in {messages.Kind.CONFIRM, messages.Kind.CONFIRMED}:
                    mesh.deliver(name, message)
    assert (None, None) == (mesh.value("b", STOCK), mesh.value("b", LIST))
    assert "write" not in mesh["a"].committed


@pytest.mark.slow
@pytest.mark.parametrize("ttl_ms", [None, 3_600_000])
def test_largest_batches_move_their_ids_to_the_journal(ttl_ms, monkeypatch) -> None:
    monkeypatch.setattr(operation_ids, "PRUNE_EVERY", 4)
    monkeypatch.setattr(operation_ids, "WINDOW_IDS", 4)
    monkeypatch.setattr(operation_ids, "OPERATION_IDS_PER_KEY_MAX", 8)
    mesh = Mesh("ab")
    mesh.connect_all()
    keys = [EntryKey("shop", f"{{x}}{number}", "PNCounter") for number in range(KEYS_PER_UPDATE_MAX)]
    others = [(key, [increment()]) for key in keys[1:]]
    for name in "ab":
        for number in range(16):
            update = Update(keys[0], [increment()], others, operation_id=str(number), ttl_ms=ttl_ms)
            mesh[name].replica.apply(update, wall_ms=mesh.wall_ms)
        mesh.drain()
    assert {16} == {mesh.value(name, key) for name in "ab" for key in keys}
