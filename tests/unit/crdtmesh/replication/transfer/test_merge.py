"""A shard transfer is merged in steps, and takes effect at once whatever happens between the steps."""

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication import event_writer
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import Changed, ChangesDelayed, EntryKey, ShardTaken
from crdtmesh.replication.state.entries.durable_calls import outbox_call_key
from crdtmesh.replication.state.expiry import expiry
from crdtmesh.replication.state.shards.prepared_joins import PreparedJoins
from crdtmesh.replication.update import Update
from tests.unit.crdtmesh.replication.mesh import Mesh, add, remove

KEYS = [EntryKey("shop", f"list-{number}", "ORSet") for number in range(24)]
EMPTIED, REPLACED, *EXTENDED = KEYS


def merging():
    """Returns a mesh in which "b" has computed all joins of a transfer from "a", but has not committed them."""
    mesh = Mesh("abc", options=ReplicationOptions(shards=1, step_entries=4))
    mesh.connect_all()
    for key in KEYS:
        mesh.update("a", key, add("old"))
    mesh.settle()
    mesh.disconnect("a", "b")
    mesh.disconnect("b", "c")
    mesh.update("a", EMPTIED, remove("old"))
    mesh.update("a", REPLACED, remove("old"), add("new"))
    mesh["a"].sync()
    mesh.forget_all("a")
    for key in EXTENDED:
        mesh.update("a", key, add("new"))
    mesh.drain()
    return prepared(mesh, len(KEYS))


def prepared(mesh, count):
    """Links "a" and "b", and drives them until "b" has computed `count` joins."""
    mesh.connect("a", "b")
    b, shard = mesh["b"], mesh.shard("b", REPLACED)
    b.events.clear()
    while shard.prepared is None or len(shard.prepared.stores) < count:
        mesh.advance(0.01)
        mesh["a"].sync()
        for message in mesh.take_sent("a"):
            mesh.deliver("a", message)
        b.flush()
        for group in b.unsynced:
            b.disk.apply(group.records)
            b.replica.persisted(group.seq, now_ns=mesh.now_ns)
        b.unsynced.clear()
        for message in mesh.take_sent("b"):
            mesh.deliver("b", message)
    mesh.disconnect("a", "b")
    return mesh


def test_no_value_changes_before_the_commit():
    mesh = merging()
    assert [{"old"}] * len(KEYS) == [set(mesh.value("b", key)) for key in KEYS]
    assert [] == mesh["b"].of(Changed)

    mesh["b"].sync()
    assert 1 == len(mesh["b"].of(ShardTaken))
    assert mesh.digests("a") == mesh.digests("b")
    assert sorted(KEYS) == sorted(change.key for change in mesh["b"].of(Changed))


@pytest.mark.parametrize("key", [EMPTIED, REPLACED, EXTENDED[0]], ids=["emptied", "replaced", "extended"])
def test_update_between_the_steps_survives_the_commit_and_a_restart(key):
    mesh = merging()
    mesh.update("b", key, add("meanwhile"))
    mesh["b"].sync()
    assert {*(mesh.value("a", key) or ()), "meanwhile"} == set(mesh.value("b", key))

    digests = mesh.digests("b")
    mesh.restart("b")
    assert digests == mesh.digests("b")


def removed_meanwhile():
    """Returns what "b" shows of an entry whose new element "c" removes during the merge, which changes no value."""
    mesh = merging()
    mesh.connect("b", "c")
    mesh.update("c", EXTENDED[0], remove("new"))
    mesh["c"].sync()
    for message in mesh.take_sent("c"):
        mesh.deliver("c", message)
    mesh["b"].sync()
    return set(mesh.value("b", EXTENDED[0]))


@pytest.mark.stand_in
def test_removal_of_an_element_that_is_still_to_arrive_is_respected(monkeypatch):
    assert {"old"} == removed_meanwhile()

    monkeypatch.setattr(PreparedJoins, "discard", lambda self, number: None)
    assert {"old", "new"} == removed_meanwhile()


def test_merged_node_can_repair_a_peer_from_its_index():
    mesh = merging()
    mesh["b"].sync()
    ours, theirs = mesh.shard("b", REPLACED), mesh.shard("a", REPLACED)

    def owners(shard):
        runs = [run for interval in shard.known.intervals() for run in shard.owners_within(*interval)]
        return [shard.entries.name_of(number) for _, _, number in runs]

    assert len(EXTENDED) == len(owners(ours))
    assert owners(theirs) == owners(ours)


def write(mesh, name, key, ttl_s):
    mesh[name].replica.apply(Update(key, [add(ttl_s)], ttl_ms=1_000 * ttl_s), wall_ms=mesh.wall_ms)


def merging_expiry_times(first_ttl_s):
    """Like `merging`, for a transfer that extends the ttl of every key."""
    mesh = Mesh("ab", options=ReplicationOptions(shards=1, step_entries=4))
    mesh.connect_all()
    for key in KEYS:
        write(mesh, "a", key, first_ttl_s)
    mesh.settle()
    mesh.disconnect("a", "b")
    for key in KEYS:
        write(mesh, "a", key, 9_000)
    mesh["a"].sync()
    mesh.forget_all("a")
    mesh.advance(1.5)
    return prepared(mesh, 2 * len(KEYS))


@pytest.mark.stand_in
def test_commit_schedules_expiry_times_without_decoding_them(monkeypatch):
    mesh = merging_expiry_times(600)
    assert mesh["b"].replica.expires_ms(REPLACED) < mesh["a"].replica.expires_ms(REPLACED)
    monkeypatch.setattr(event_writer, "ANNOUNCED_PER_STEP", 4)
    monkeypatch.setattr(expiry, "latest_ms", pytest.fail)
    mesh["b"].sync()
    assert [*map(mesh["a"].replica.expires_ms, KEYS)] == [*map(mesh["b"].replica.expires_ms, KEYS)]


def test_ttl_that_is_extended_between_the_steps_wins_over_the_transferred_one():
    mesh = merging_expiry_times(600)
    write(mesh, "b", REPLACED, 20_000)
    extended_ms = mesh["b"].replica.expires_ms(REPLACED)
    mesh["b"].sync()
    assert 1 == len(mesh["b"].of(ShardTaken))
    assert extended_ms == mesh["b"].replica.expires_ms(REPLACED)


@pytest.mark.stand_in
def test_expired_entries_whose_ttl_was_extended_show_at_once_and_are_announced_in_steps(monkeypatch):
    mesh = merging_expiry_times(1)
    assert not any(map(mesh["b"].replica.read, KEYS))
    monkeypatch.setattr(event_writer, "ANNOUNCED_PER_STEP", 4)
    mesh["b"].events.clear()
    mesh["b"].sync()
    assert all(map(mesh["b"].replica.read, KEYS))
    assert 4 == len(mesh["b"].of(Changed))


@pytest.mark.stand_in
@pytest.mark.parametrize("first_ttl_s", [600, 1], ids=["visible", "expired"])
def test_commit_leaves_the_schedule_to_later_steps(first_ttl_s, monkeypatch):
    mesh, scheduled = merging_expiry_times(first_ttl_s), []
    monkeypatch.setattr(event_writer, "ANNOUNCED_PER_STEP", 4)
    monkeypatch.setattr(expiry.Expiry, "on_changed", pytest.fail)
    monkeypatch.setattr(expiry.Expiry, "_set_time", lambda self, key, expires_ms: scheduled.append(key))
    mesh["b"].sync()
    assert 4 == len(scheduled)
    for _ in KEYS:
        mesh.advance(0.001)
    assert sorted(KEYS) == sorted(scheduled)


@pytest.mark.stand_in
def test_entry_does_not_expire_at_its_old_time_while_the_new_one_awaits_its_step(monkeypatch):
    mesh = merging_expiry_times(600)
    monkeypatch.setattr(event_writer, "ANNOUNCED_PER_STEP", 4)
    mesh["b"].sync()
    mesh["b"].replica.tick(now_ns=mesh.now_ns, wall_ms=mesh.wall_ms + 601_000)
    assert all(map(mesh["b"].replica.read, KEYS))


@pytest.mark.stand_in
@pytest.mark.parametrize(("count", "announced"), [(4, 4), (5, 0)])
def test_outbox_calls_are_reported_together_if_they_exceed_a_step(count, announced, monkeypatch):
    monkeypatch.setattr(event_writer, "ANNOUNCED_PER_STEP", 4)
    mesh = Mesh("ab", options=ReplicationOptions(shards=1, step_entries=4))
    calls = [outbox_call_key(REPLACED, str(number)) for number in range(count)]
    companions = [(call, [Operation("set", ("call",))]) for call in calls]
    mesh["a"].replica.apply(Update(REPLACED, [add("new")], companions=companions), wall_ms=mesh.wall_ms)
    mesh["a"].sync()
    mesh.forget_all("a")
    mesh.connect("a", "b")
    mesh.settle()
    (delayed,) = mesh["b"].of(ChangesDelayed)
    assert calls[announced:] == sorted(delayed.calls)
    assert calls[:announced] == sorted(change.key for change in mesh["b"].of(Changed) if change.key in calls)
