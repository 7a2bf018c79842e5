"""Distant expiry times stay packed, and their entries still expire on time."""

import random

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.agreement.registers import REGISTER_TYPE, UNTIL_TAG
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import Changed, EntryKey, ShardTaken
from crdtmesh.replication.state.expiry.distant_times import HORIZON_MS
from crdtmesh.replication.update import Update
from tests.unit.crdtmesh.replication.mesh import LIST, Mesh, add

DAY_MS = 86_400_000
SEAT = EntryKey("shop", "seat", REGISTER_TYPE)


def write(mesh, key, ttl_ms, element="milk"):
    operation = Operation("set", (element,)) if key.type_name == REGISTER_TYPE else add(element)
    mesh["a"].replica.apply(Update(key, [operation], ttl_ms=ttl_ms), wall_ms=mesh.wall_ms)


def write_embedded(mesh, key, ttl_ms):
    value = ["", b"", {UNTIL_TAG: mesh.wall_ms + ttl_ms}]
    update = Update(key, [Operation("set", (value,))], is_linearizable=True, inside=(key,))
    mesh["a"].replica.apply(update, wall_ms=mesh.wall_ms)


def single_voter(**options):
    """Returns a node that checkpoints every write, so that a restart finds rows and no log."""
    mesh = Mesh("a", options=ReplicationOptions(checkpoint_log_rows=1, **options))
    mesh.enlist("a")
    mesh.drain()
    return mesh


def restart(mesh):
    mesh.drain()
    mesh.restart("a")


def run_until(mesh, wall_ms):
    """Ticks only when the replica asks for it, as the engine does."""
    end_ns = mesh.now_ns + (wall_ms - mesh.wall_ms) * 1_000_000
    while (due_ns := mesh["a"].replica.next_deadline_ns()) is not None and due_ns <= end_ns:
        mesh.now_ns = max(mesh.now_ns, due_ns)
        mesh.advance(0)
        mesh.drain()
    mesh.now_ns = end_ns


@pytest.mark.parametrize("is_restarted", [False, True])
@pytest.mark.parametrize(("key", "writing"), [(LIST, write), (SEAT, write), (SEAT, write_embedded)])
def test_entry_with_a_distant_time_is_not_queued_and_expires_on_time(key, writing, is_restarted):
    mesh = single_voter()
    writing(mesh, key, DAY_MS)
    expires_ms = mesh.wall_ms + DAY_MS
    if is_restarted:
        restart(mesh)
    replica = mesh["a"].replica

    assert expires_ms == replica.expires_ms(key)
    assert 0 == len(replica._expiry._queue)
    assert 1 == len(replica._expiry)
    if is_restarted:
        assert [] == [entry.key for entry in replica._systems.decoded.queue if entry.key.system == "shop"]
    run_until(mesh, expires_ms - 1)
    assert replica.read(key) is not None
    run_until(mesh, expires_ms)
    assert replica.read(key) is None
    run_until(mesh, expires_ms + 60_000)
    assert 1 == replica.counters()["expiry.removed"]
    assert 0 == len(replica._expiry)


def test_time_that_is_extended_past_the_horizon_leaves_the_queue():
    mesh = single_voter()
    write(mesh, LIST, 10_000)
    write(mesh, LIST, DAY_MS)
    assert 0 == len(mesh["a"].replica._expiry._queue)
    run_until(mesh, mesh.wall_ms + HORIZON_MS)
    assert ("milk",) == mesh.value("a", LIST)


def test_removed_distant_time_leaves_nothing():
    mesh = single_voter()
    write(mesh, LIST, DAY_MS)
    write(mesh, LIST, 0)
    assert mesh["a"].replica.expires_ms(LIST) is None
    assert {} == mesh["a"].replica._expiry._distant._blocks


@pytest.mark.slow
def test_no_expired_entry_is_visible_while_the_sweep_lags_behind_a_clock_jump():
    mesh = single_voter()
    keys = [LIST._replace(key=f"cart/{number}") for number in range(600)]
    for key in keys:
        write(mesh, key, DAY_MS)
    mesh.drain()
    replica = mesh["a"].replica
    mesh["a"].ahead_ms = DAY_MS
    mesh.advance(0)
    hidden = {event.key for event in replica.take_events() if isinstance(event, Changed)}
    read, peeked, turn, written, updated, *rest = [key for key in keys if key not in hidden]

    assert len(rest) > 300
    assert replica.read(read) is None
    assert replica.peek(peeked) is None
    assert replica.snapshot(turn).value() == ()
    assert replica.written(written).is_hidden
    replica.apply(Update(updated, [add("tea")]), wall_ms=mesh.wall_ms + DAY_MS)
    assert [(updated, ("tea",))] == [(entry.key, entry.value()) for entry in replica.entries("shop")]


def test_entry_is_visible_again_after_a_clock_that_was_ahead_is_corrected():
    mesh = single_voter()
    write(mesh, LIST, DAY_MS)
    expires_ms = mesh.wall_ms + DAY_MS
    for ahead_ms, value in ((DAY_MS, None), (0, ("milk",))):
        mesh["a"].ahead_ms = ahead_ms
        mesh.advance(0)
        assert value == mesh.value("a", LIST)
    run_until(mesh, expires_ms)
    assert mesh.value("a", LIST) is None


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_times_on_both_sides_of_the_horizon_match_a_model(seed):
    rng = random.Random(seed)
    mesh = single_voter(shards=1, decoded_entries_max=8)
    keys = [key._replace(key=f"item/{number}") for number in range(10) for key in (LIST, SEAT)]
    model = {}
    for _ in range(200):
        key, ttl_ms = rng.choice(keys), rng.choice([0, 5_000, HORIZON_MS, HORIZON_MS + 1, 3 * HORIZON_MS])
        write(mesh, key, ttl_ms)
        model[key] = max(mesh.wall_ms + ttl_ms, model.get(key) or 0) if ttl_ms else None
        mesh.drain()
        if rng.random() < 0.05:
            restart(mesh)
        run_until(mesh, mesh.wall_ms + rng.randrange(HORIZON_MS // 4))
        mesh.advance(0)
        model = {key: until_ms for key, until_ms in model.items() if until_ms is None or until_ms > mesh.wall_ms}
        replica = mesh["a"].replica
        assert model == {entry.key: replica.expires_ms(entry.key) for entry in replica.entries("shop")}


@pytest.mark.slow
def test_entry_that_a_read_hid_before_the_sweep_is_visible_again_after_the_clock_is_corrected():
    mesh = single_voter()
    keys = [LIST._replace(key=f"cart/{number}") for number in range(40)]
    for key in keys:
        write(mesh, key, DAY_MS)
    mesh.drain()
    for ahead_ms, value in ((DAY_MS, None), (0, ("milk",))):
        mesh["a"].ahead_ms = ahead_ms
        mesh.advance(0)
        assert [value] * len(keys) == [mesh.value("a", key) for key in keys]


@pytest.mark.parametrize("key", [LIST, SEAT], ids=["set", "register"])
@pytest.mark.parametrize("later_ttl_ms", [0, 2 * DAY_MS])
@pytest.mark.parametrize("ttl_ms", [60_000, DAY_MS])
def test_time_that_a_shard_transfer_has_replaced_does_not_return_with_a_restart(ttl_ms, later_ttl_ms, key):
    mesh = Mesh("ab", options=ReplicationOptions(shards=1))
    mesh.connect_all()
    write(mesh, key, ttl_ms)
    mesh.drain()
    mesh.disconnect("a", "b")
    write(mesh, key, later_ttl_ms, "tea")
    mesh.drain()
    mesh.forget_all("a")
    mesh.connect_all()
    mesh.settle()
    assert mesh["b"].of(ShardTaken)

    mesh.restart("b")

    assert mesh["a"].replica.expires_ms(key) == mesh["b"].replica.expires_ms(key)
    assert len(mesh["a"].replica._expiry) == len(mesh["b"].replica._expiry)
    mesh.advance(ttl_ms / 1_000)
    assert mesh.value("b", key) is not None
