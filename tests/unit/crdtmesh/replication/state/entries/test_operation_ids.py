"""Operation ids: retrying an update whose outcome is unknown does not apply it twice."""

from __future__ import annotations

from typing import NoReturn

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.errors import LimitExceeded
from crdtmesh.replication.options import SECOND_NS
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries import operation_ids
from crdtmesh.replication.state.entries.entry import Entry
from crdtmesh.replication.state.entries.operation_ids import (
    NO_JOBS_MS,
    OPERATION_ID_CHARS_MAX,
    OPERATION_ID_MS,
    OPERATION_IDS_PER_KEY_MAX,
    PRUNE_EVERY,
    IdSource,
    ids_key,
)
from crdtmesh.replication.state.expiry.expiry import GRACE_MS
from crdtmesh.replication.update import Update, UpdateResult
from tests.unit.crdtmesh.replication.mesh import LIST, STOCK, Mesh, add, increment, remove


def once(mesh: Mesh, name: str, operation_id: str, *, after_ms: int = 0) -> UpdateResult:
    """Increments the stock under an id."""
    update, node = Update(STOCK, [increment()], operation_id=operation_id), mesh[name]
    return node.replica.apply(update, ticket=operation_id, wall_ms=mesh.wall_ms + node.ahead_ms + after_ms)


def test_update_with_a_repeated_id_is_not_applied_again() -> None:
    mesh = Mesh("a")
    assert once(mesh, "a", "x").event is not None
    repeated = once(mesh, "a", "x")
    assert (None, 1) == (repeated.event, repeated.entry.value())
    once(mesh, "a", "y")
    assert 2 == mesh.value("a", STOCK)


def test_retry_waits_for_the_commit_of_the_original_update() -> None:
    mesh = Mesh("a")
    once(mesh, "a", "x")
    once(mesh, "a", "x")
    mesh["a"].flush()
    assert [] == mesh["a"].committed
    mesh["a"].sync()
    assert ["x", "x"] == mesh["a"].committed


def test_id_replicates_with_its_update_and_survives_a_restart() -> None:
    mesh = Mesh("ab")
    mesh.connect_all()
    once(mesh, "a", "x")
    mesh.drain()
    assert once(mesh, "b", "x").event is None
    mesh.restart("a")
    assert once(mesh, "a", "x").event is None
    assert [1, 1] == mesh.values(STOCK)


def test_id_comes_with_its_update_by_repair_too() -> None:
    mesh = Mesh("ab")
    once(mesh, "a", "x")
    mesh["a"].sync()
    mesh.take_sent("a")
    mesh.connect_all()
    mesh.settle()
    assert once(mesh, "b", "x").event is None


def test_id_is_kept_for_ten_minutes() -> None:
    mesh = Mesh("a")
    once(mesh, "a", "x")
    mesh.advance(OPERATION_ID_MS / 1000 - 1)
    assert once(mesh, "a", "x").event is None
    once(mesh, "a", "y")  # keeps the set of ids from being removed as a whole
    mesh.advance(1)
    assert once(mesh, "a", "x").event is not None


@pytest.mark.parametrize("retried_at", "ab")
def test_id_survives_a_forward_jump_of_all_clocks(retried_at: str) -> None:
    mesh = Mesh("ab")
    mesh.connect_all()
    mesh.advance(3 * OPERATION_ID_MS / 1000)
    once(mesh, "a", "x")
    mesh.drain()
    mesh["a"].ahead_ms = mesh["b"].ahead_ms = 6 * OPERATION_ID_MS
    mesh.advance(OPERATION_ID_MS / 1000 - 1)
    for number in range(PRUNE_EVERY):
        once(mesh, retried_at, f"{number}")
    assert once(mesh, retried_at, "x").event is None
    mesh.advance(OPERATION_ID_MS / 1000)
    once(mesh, retried_at, "y")
    mesh.advance(OPERATION_ID_MS / 1000 - 1)
    assert once(mesh, retried_at, "x").event is not None


def test_node_that_restarts_with_a_fast_clock_and_no_majority_expires_no_id() -> None:
    mesh = Mesh("abc")
    mesh.connect_all()
    mesh.enlist(*"abc")
    once(mesh, "a", "x")
    mesh.drain()
    mesh.restart("a")
    mesh["a"].ahead_ms = 6 * OPERATION_ID_MS
    mesh.advance(30)
    assert once(mesh, "a", "x").event is None


@pytest.mark.parametrize("is_restarted", [False, True])
def test_expired_ids_are_removed_even_if_their_key_is_never_updated_again(is_restarted: bool) -> None:
    mesh = Mesh("abc")
    mesh.connect_all()
    mesh.enlist(*"abc")
    once(mesh, "a", "x")
    mesh.drain()
    mesh.advance(60)
    once(mesh, "b", "y")
    mesh.update("b", STOCK, Operation("reset"))
    mesh.drain()
    if is_restarted:
        mesh.advance(0.1)  # flush the deferred writes
        mesh.drain()
        for name in "abc":
            mesh.restart(name)
        mesh.connect_all()
    mesh.advance(OPERATION_ID_MS / 1000 - 1)
    mesh.settle()
    assert once(mesh, "c", "y").event is None, "the later id is kept for its full retention"
    mesh.advance(1 + GRACE_MS / 1000)
    mesh.settle()
    mesh.advance(20)
    mesh.settle()
    assert [None] * 3 == mesh.values(ids_key(STOCK))
    assert once(mesh, "c", "y").event is not None


def test_clock_that_is_ahead_removes_no_id_early() -> None:
    mesh = Mesh("ab")
    mesh.connect_all()
    mesh.enlist(*"ab")
    ahead = mesh["b"].replica
    ahead.tick(now_ns=mesh.now_ns, wall_ms=mesh.wall_ms + 3_600_000)
    for minute in range(1, 20):
        once(mesh, "a", f"{minute}")
        mesh.drain()
        mesh.now_ns += 60 * SECOND_NS
        ahead.tick(now_ns=mesh.now_ns, wall_ms=mesh.wall_ms + 3_600_000)
        mesh.drain()
        assert once(mesh, "a", f"{minute}").event is None


def test_clock_that_was_briefly_behind_removes_no_id_early() -> None:
    mesh = Mesh("a")
    mesh.enlist("a")
    once(mesh, "a", "w")
    replica = mesh["a"].replica
    replica.tick(now_ns=mesh.now_ns, wall_ms=mesh.wall_ms - 3 * OPERATION_ID_MS)
    once(mesh, "a", "x", after_ms=-3 * OPERATION_ID_MS)
    for _ in range(3):
        mesh.advance(30)
    assert once(mesh, "a", "x").event is None


def test_retry_on_a_removed_entry_returns_an_empty_value_and_creates_no_entry() -> None:
    mesh = Mesh("a")
    replica = mesh["a"].replica
    update = [(LIST, [add("milk")])]
    replica.apply(Update(*update[0], update[1:], operation_id="x", ttl_ms=1_000), wall_ms=mesh.wall_ms)
    mesh.advance(1)
    for _ in range(2):
        repeated = replica.apply(Update(*update[0], update[1:], operation_id="x"), wall_ms=mesh.wall_ms)
        assert (None, ()) == (repeated.event, repeated.entry.value())
        mesh.settle()
        mesh.forget_all("a")


@pytest.mark.long
@pytest.mark.slow
def test_set_of_ids_is_bounded_and_no_id_is_forgotten() -> None:
    mesh = Mesh("a")
    count = OPERATION_IDS_PER_KEY_MAX + PRUNE_EVERY
    for number in range(count + 5):
        once(mesh, "a", f"{number}", after_ms=number)
        kept = mesh.value("a", ids_key(STOCK))
        assert isinstance(kept, tuple)
        assert len(kept) <= count
    assert [] == [number for number in range(count + 5) if once(mesh, "a", f"{number}", after_ms=count).event]
    assert count + 5 == mesh.value("a", STOCK)


def test_cost_of_an_update_does_not_grow_with_the_stored_ids(monkeypatch: pytest.MonkeyPatch) -> None:
    mesh = Mesh("a")
    mesh.update("a", ids_key(STOCK), *(add((f"{number}", mesh.wall_ms + 1)) for number in range(PRUNE_EVERY + 1)))

    def read_out(_: object) -> NoReturn:
        raise AssertionError("all ids are read out")

    monkeypatch.setattr(operation_ids, "_ids", read_out)
    monkeypatch.setattr(Entry, "value", read_out)
    assert once(mesh, "a", "x").event is not None


def test_id_that_is_a_substring_of_another_id_is_not_a_duplicate() -> None:
    mesh = Mesh("a")
    once(mesh, "a", "order-70")
    once(mesh, "a", "\u00a8order-7")
    assert once(mesh, "a", "order-7").event is not None
    assert once(mesh, "a", "order-70").event is None


def test_ids_are_in_the_shard_of_their_key_and_hidden_from_listings() -> None:
    mesh = Mesh("a")
    for number in range(50):
        key = EntryKey("shop", f"key-{number}", "ORSet")
        assert mesh["a"].replica.shard_of(key) == mesh["a"].replica.shard_of(ids_key(key))
    mesh["a"].replica.apply(Update(LIST, [add(1)], operation_id="x"), wall_ms=0)
    assert [LIST] == [view.key for view in mesh["a"].replica.entries("shop")]


@pytest.mark.parametrize("operation_id", ["x" * (OPERATION_ID_CHARS_MAX + 1)])
def test_id_that_is_too_long_is_refused(operation_id: str) -> None:
    mesh = Mesh("a")
    with pytest.raises(LimitExceeded):
        once(mesh, "a", operation_id)
    assert mesh.value("a", STOCK) is None


@pytest.mark.slow
def test_ids_merged_from_many_nodes_block_no_update_and_are_pruned() -> None:
    mesh = Mesh("a")
    until_ms = mesh.wall_ms + OPERATION_ID_MS
    for part in range(3):
        mesh.update("a", ids_key(STOCK), *(add((f"{part}.{number}", until_ms)) for number in range(2_000)))
    for number in range(50):
        once(mesh, "a", f"{number}")
    kept = mesh.value("a", ids_key(STOCK))
    assert isinstance(kept, tuple)
    assert len(kept) <= OPERATION_IDS_PER_KEY_MAX + PRUNE_EVERY
    for part in range(3):
        once(mesh, "a", f"{part}.0")
    assert 50 == mesh.value("a", STOCK)


def test_update_without_effect_leaves_no_entry_behind() -> None:
    mesh = Mesh("a")
    mesh["a"].replica.apply(Update(LIST, [remove("milk")], operation_id="x"), wall_ms=mesh.wall_ms)
    mesh["a"].sync()
    assert LIST[1:] not in [tuple(name) for name, _ in mesh.shard("a", LIST).entries.names()]


@pytest.mark.slow
def test_long_job_keeps_its_latest_ids_in_bounded_room_and_displaces_no_hold(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, limit in (
        ("OPERATION_IDS_PER_KEY_MAX", 32),
        ("JOB_HOLDS_MAX", 32),
        ("HOLDS_MAX", 48),
        ("PRUNE_EVERY", 4),
    ):
        monkeypatch.setattr(operation_ids, name, limit)
    mesh = Mesh("a")
    replica = mesh["a"].replica
    replica.hold_ids(lambda: 1, lambda _: True)

    def apply(name: str, owner: bytes, source: IdSource, after_ms: int) -> None:
        update = Update(STOCK, [increment()], operation_id=name, id_source=source, owner=owner)
        replica.apply(update, wall_ms=mesh.wall_ms + after_ms)

    apply("piano", b"call----", IdSource.NESTED, 0)
    apply("harp", b"job-1---", IdSource.JOB, 0)
    for row in range(1, 301):
        apply(f"row {row}", b"job-2---", IdSource.JOB, 10 * row)

    ids = replica.read(ids_key(STOCK))
    assert len(ids.value()) <= 2 * (32 + 2 + 2 * 4)
    assert all(operation_ids.is_repeated(ids, f"row {row}", wall_ms=0) for row in range(269, 301))
    for name, owner in (("piano", b"call----"), ("harp", b"job-1---")):
        assert operation_ids.is_repeated(ids, name, wall_ms=0)
        assert operation_ids.held_since_ms(ids, name, owner, NO_JOBS_MS) < NO_JOBS_MS


@pytest.mark.slow
def test_latest_ids_are_kept_if_the_clock_stands_still() -> None:
    mesh = Mesh("a")
    ids = [f"{number:04}" for number in reversed(range(OPERATION_IDS_PER_KEY_MAX + 2 * PRUNE_EVERY))]
    for each in ids:
        once(mesh, "a", each)
    assert once(mesh, "a", ids[-1]).event is None
    assert all(once(mesh, "a", each).event is None for each in ids[-OPERATION_IDS_PER_KEY_MAX:])
