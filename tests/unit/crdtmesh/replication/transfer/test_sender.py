"""A peer that lacks trimmed events gets a shard transfer. Also tests when the index trims, and what that frees."""

from __future__ import annotations

from itertools import count

import pytest

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication import messages
from crdtmesh.replication.anti_entropy.read_repair import entry_messages
from crdtmesh.replication.levels import voters_key
from crdtmesh.replication.options import SECOND_NS, ReplicationOptions
from crdtmesh.replication.outputs import Changed, EntryKey
from crdtmesh.replication.state.shards.fingerprints import bucket_of
from crdtmesh.replication.transfer.messages import read_stage
from crdtmesh.replication.transfer.sender import OutgoingTransfer
from tests.unit.crdtmesh.replication.mesh import LIST, STOCK, Mesh, add, increment, kind_of, remove
from tests.unit.crdtmesh.replication.transfer.sender_helpers import KEYS, step, until

ONE_SHARD = ReplicationOptions(shards=1)


def test_peer_that_lacks_trimmed_events_gets_a_shard_transfer() -> None:
    mesh = Mesh("ab")
    mesh.update("a", LIST, add("milk"), add("eggs"))
    mesh.update("a", LIST, remove("milk"))
    mesh["a"].sync()
    mesh.forget_all("a")
    mesh.connect_all()
    mesh.settle()
    assert [("eggs",)] * 2 == mesh.values(LIST)
    assert mesh.shard("a", LIST).applied == mesh.shard("a", LIST).low
    assert len(mesh.shard("a", LIST).applied) == len(mesh.shard("b", LIST).applied)
    assert 1 == mesh["a"].replica.counters()["handover.sent"]
    assert 1 == mesh["b"].replica.counters()["handover.taken"]


def test_only_buckets_that_differ_are_sent() -> None:
    mesh = Mesh("ab", options=ONE_SHARD)
    mesh.connect_all()
    for key in KEYS:
        mesh.update("a", key, add("an element of some length"))
    mesh.drain()
    mesh.disconnect("a", "b")
    for key in KEYS[:3]:
        mesh.update("a", key, add("another"))
    mesh["a"].sync()
    mesh.take_sent("a")
    mesh.forget_all("a")
    mesh["b"].events.clear()
    mesh.connect_all()
    sizes = 0
    for _ in range(10):
        for name in "ab":
            mesh[name].sync()
            for message in mesh.take_sent(name):
                sizes += len(message.payload) if kind_of(message) is messages.Kind.STAGE else 0
                mesh.deliver(name, message)
    mesh["b"].flush()
    assert {key.key for key in KEYS[:3]} == {change.key.key for change in mesh["b"].of(Changed)}
    assert mesh.agree()
    # Only 3 of 4,096 buckets are sent, so they rarely contain another key.
    assert 500 > sizes


def test_entry_that_was_deleted_and_trimmed_is_deleted_at_the_peer() -> None:
    mesh = Mesh("ab")
    mesh.connect_all()
    mesh.update("a", LIST, add("milk"))
    mesh.drain()
    mesh.disconnect("a", "b")
    mesh.update("a", LIST, remove("milk"))
    mesh["a"].sync()
    mesh.forget_all("a")
    assert 0 == len(mesh.shard("a", LIST).entries)
    mesh.connect_all()
    mesh.settle()
    assert [None, None] == mesh.values(LIST)


def test_deleted_key_can_be_used_again_at_once_and_its_old_content_stays_away() -> None:
    mesh = Mesh("abc")
    mesh.connect_all()
    mesh.update("a", LIST, add("milk"))
    mesh.drain()
    mesh.disconnect("a", "c")
    mesh.disconnect("b", "c")
    mesh.update("a", LIST, Operation("clear"))
    mesh["a"].sync()
    mesh.forget_all("a")
    mesh.update("a", LIST, add("eggs"))
    mesh.update("c", LIST, add("flour"))
    mesh.connect_all()
    mesh.settle()
    assert [("eggs", "flour")] * 3 == mesh.values(LIST)


def test_dropped_entry_loses_its_row_and_later_frees_its_number() -> None:
    mesh = Mesh("a", options=ReplicationOptions(shards=1, checkpoint_log_rows=1))
    mesh.update("a", LIST, add("milk"))
    mesh.update("a", STOCK, increment())
    mesh["a"].sync()
    mesh["a"].sync()
    rows = len(mesh["a"].disk.state)
    mesh.update("a", LIST, Operation("clear"))
    mesh["a"].sync()
    mesh.forget_all("a")
    mesh.update("a", STOCK, increment())
    mesh["a"].sync()
    assert rows - 1 >= len(mesh["a"].disk.state)
    mesh.update("a", KEYS[0], add(1))
    entry = mesh.shard("a", KEYS[0]).entries.find(KEYS[0][1:])
    assert entry is not None
    assert 0 == entry.number
    mesh["a"].sync()
    mesh.restart("a")
    assert [None, 2, (1,)] == [mesh.value("a", key) for key in (LIST, STOCK, KEYS[0])]


def test_version_of_a_recreated_entry_continues_from_the_dropped_entry() -> None:
    mesh = Mesh("a")
    for number in range(3):
        mesh.update("a", LIST, add(number))
    version = mesh.update("a", LIST, Operation("clear")).entry.version
    mesh["a"].sync()
    mesh.forget_all("a")
    assert version < mesh.update("a", LIST, add("milk")).entry.version


def test_interrupted_transfer_changes_nothing_and_resumes() -> None:
    """Chunks that came before the link broke are not asked for again."""
    options = ReplicationOptions(shards=1, repair_chunk_bytes=2_000, repair_chunks_in_flight=1)
    mesh = Mesh("ab", options=options)
    for key in KEYS:
        mesh.update("a", key, add("an element of some length"))
    mesh["a"].sync()
    mesh.forget_all("a")
    mesh.connect_all()
    for _ in range(3):
        message = until(mesh, messages.Kind.STAGE)
        mesh.deliver("a", message)
    assert [] == list(mesh["b"].replica.entries("shop"))
    assert 0 == len(mesh.shard("b", KEYS[0]).applied)
    mesh.disconnect("a", "b")
    mesh.connect("a", "b")
    message = until(mesh, messages.Kind.WANT)
    wanted = (len(message.payload) - 20) // 2
    assert 100 < wanted < 180
    mesh.deliver("b", message)
    mesh.settle()
    assert 200 == len(list(mesh["b"].replica.entries("shop")))


def keys_of_buckets(buckets: int, each: int) -> list[EntryKey]:
    """Returns `each` keys for each of the first buckets."""
    names = (f"{{one}}-{number}" for number in count())
    found: dict[int, list[str]] = {bucket: [] for bucket in range(buckets)}
    while any(len(keys) < each for keys in found.values()):
        name = next(names)
        found.get(bucket_of((name, "ORSet")), []).append(name)
    return [EntryKey("shop", key, "ORSet") for keys in found.values() for key in keys[:each]]


@pytest.mark.slow
@pytest.mark.parametrize("each", [4, 12])
def test_bucket_shares_no_chunk_with_a_part_of_another(each: int) -> None:
    """This lets any receiver, also of an earlier release, keep or drop whole buckets only."""
    mesh = Mesh("a", options=ONE_SHARD)
    keys = keys_of_buckets(6, each)
    for key in keys:
        mesh.update("a", key, add("an element of some length " * 8))
    shard = mesh.shard("a", keys[0])
    options = ReplicationOptions(repair_chunk_bytes=2_000)
    handover = OutgoingTransfer(shard, CausalContext(shard.table), 1, options=options, wants_return=False)
    assert handover.offer()
    handover.want(tuple(range(6)))
    stages = []
    while not handover.is_done:
        handover.stage(0)
        stages.append(messages.decode(handover.staged(None), shard.table, read_stage))
    chunks = [stage.buckets for stage in stages if stage.buckets]
    assert len(keys) == sum(len(stage.entries) for stage in stages)
    assert list(range(6)) == sorted({bucket for buckets in chunks for bucket in buckets})
    parted = {bucket for buckets in chunks for bucket in buckets if sum(bucket in each for each in chunks) > 1}
    assert (each == 12) == bool(parted)
    assert all(len(buckets) == 1 for buckets in chunks if parted.intersection(buckets))


@pytest.mark.parametrize("chunks", range(1, 9))
def test_transfer_that_resumes_from_another_peer_loses_nothing(chunks: int) -> None:
    options = ReplicationOptions(shards=1, repair_chunk_bytes=2_000, repair_chunks_in_flight=1)
    mesh = Mesh("abc", options=options)
    mesh.connect("a", "b")
    keys = keys_of_buckets(8, 5)
    for key in keys:
        mesh.update("a", key, add("an element of some length " * 10))
    mesh.drain()
    mesh.forget_all("a")
    mesh.forget_all("b")
    mesh.connect("a", "c")
    for _ in range(chunks):
        mesh.deliver("a", until(mesh, messages.Kind.STAGE))
    mesh.disconnect("a", "c")
    mesh.connect("b", "c")
    mesh.settle()
    assert len(keys) == len(list(mesh["c"].replica.entries("shop")))


def test_transfer_starts_again_at_once_if_its_sender_receives_the_shard() -> None:
    # If "b" only stopped sending, "c" would wait for it, and ignore all other offers until the transfer timed out.
    mesh = Mesh("abc", options=ReplicationOptions(shards=1, repair_chunk_bytes=1))
    mesh.update("a", STOCK, increment())
    for key in KEYS[:20]:
        mesh.update("b", key, add("milk"))
    for name in "ab":
        mesh[name].sync()
        mesh.forget_all(name)
    mesh.connect("b", "c")
    until(mesh, messages.Kind.STAGE)
    mesh.take_sent("b")
    mesh.connect("a", "b")
    mesh.drain()
    assert 1 == mesh.value("c", STOCK)
    assert all(("milk",) == mesh.value("c", key) for key in KEYS[:20])


def test_late_update_does_not_restore_removed_elements() -> None:
    """The sender knows the old event and its removal.

    The event reaches the receiver after the entries were compared.
    """
    mesh = Mesh("abc", options=ONE_SHARD)
    mesh.connect("a", "c")
    mesh.drain()
    mesh.update("c", LIST, add("milk"))
    mesh["c"].sync()
    (old,) = mesh.take_sent("c")
    mesh.deliver("c", old)
    mesh.update("a", LIST, remove("milk"))
    mesh.update("a", STOCK, increment())
    mesh["a"].sync()
    mesh.take_sent("a")
    mesh.forget_all("a")
    mesh.disconnect("a", "c")
    mesh.connect("a", "b")
    chunk = until(mesh, messages.Kind.STAGE)
    # The comparison found no list at `a` or `b`. Now the original push with the add arrives.
    mesh["b"].replica.peer_up("c", now_ns=mesh.now_ns)
    mesh["b"].replica.receive(old.payload, "c", now_ns=mesh.now_ns, wall_ms=mesh.wall_ms)
    assert ("milk",) == mesh.value("b", LIST)
    mesh.deliver("a", chunk)
    mesh.deliver("a", until(mesh, messages.Kind.STAGE))
    assert 1 == mesh.value("b", STOCK)
    assert mesh.value("b", LIST) is None


def test_update_during_a_transfer_is_included_in_it() -> None:
    options = ReplicationOptions(shards=1, repair_chunk_bytes=2_000, repair_chunks_in_flight=1)
    mesh = Mesh("ab", options=options)
    for key in KEYS:
        mesh.update("a", key, add("an element of some length"))
    mesh["a"].sync()
    mesh.forget_all("a")
    mesh.connect_all()
    mesh.deliver("a", until(mesh, messages.Kind.STAGE))
    for key in KEYS:
        mesh.update("a", key, add("another"))
    for _ in range(60):
        mesh["a"].sync()
        for message in mesh.take_sent("a"):
            if kind_of(message) is not messages.Kind.PUSH:
                mesh.deliver("a", message)
        step(mesh, lost=frozenset({messages.Kind.PUSH}))
    assert 1 == mesh["b"].replica._transfer.stagings.count
    assert 400 == len(mesh.shard("b", KEYS[0]).applied)
    assert mesh.agree()


def test_single_entries_are_not_sent_to_a_peer_behind_the_trim_point() -> None:
    mesh = Mesh("a")
    mesh.update("a", LIST, add("milk"))
    mesh["a"].sync()
    mesh.forget_all("a")
    mesh.update("a", LIST, add("eggs"))
    shard = mesh.shard("a", LIST)
    nothing = CausalContext(shard.table)
    assert [] == entry_messages(shard, nothing, [0], options=mesh.options, clock=0)[0]
    assert 1 == len(entry_messages(shard, shard.low, [0], options=mesh.options, clock=0)[0])


# --- when the index is trimmed


@pytest.mark.slow
def test_index_trims_events_that_all_members_have_reported_as_applied() -> None:
    mesh = Mesh("abc", options=ReplicationOptions(shards=1, trim_runs_min=1))
    mesh.connect_all()
    for key in KEYS:
        mesh.update("a", key, add(1))
    mesh.drain()
    assert 200 == len(mesh.shard("a", KEYS[0]).index)
    for _ in range(60):
        mesh.advance(1)
        mesh.drain()
    assert [0] * 3 == [len(mesh.shard(name, KEYS[0]).index) for name in "abc"]
    assert 0 == mesh["a"].replica._exchange.trimmer.forced


def test_unreachable_member_prevents_trimming() -> None:
    mesh = Mesh("abc", options=ReplicationOptions(shards=1, trim_runs_min=1))
    mesh.connect_all()
    mesh.drain()
    mesh.disconnect("a", "c")
    mesh.disconnect("b", "c")
    for key in KEYS:
        mesh.update("a", key, add(1))
    for _ in range(60):
        mesh.advance(1)
        mesh.drain()
    assert 200 == len(mesh.shard("a", KEYS[0]).index)


def test_unreachable_voter_prevents_trimming_until_it_is_removed() -> None:
    mesh = Mesh("abc", options=ReplicationOptions(shards=1, trim_runs_min=1))
    mesh.connect_all()
    mesh.enlist("a", "b", "c")
    mesh.restart("a")
    mesh.connect("a", "b")
    mesh.disconnect("b", "c")
    for key in KEYS:
        mesh.update("a", key, add(1))
    for _ in range(60):
        mesh.advance(1)
        mesh.drain()
    assert 200 == len(mesh.shard("a", KEYS[0]).index)
    mesh.update("a", voters_key("_mesh"), remove("c"))
    for _ in range(60):
        mesh.advance(1)
        mesh.drain()
    assert 0 == len(mesh.shard("a", KEYS[0]).index)


def test_voter_that_never_had_a_peer_trims_all_removed_entries() -> None:
    mesh = Mesh("ab", options=ReplicationOptions(shards=1, trim_runs_min=1))
    mesh.update("a", voters_key("_mesh"), add("a"))
    for key in KEYS:
        mesh.update("a", key, add(1))
        if key != KEYS[0]:
            mesh.update("a", key, remove(1))
    mesh["a"].sync()
    mesh.advance(20)
    shard = mesh.shard("a", KEYS[0])
    assert (1, 0) == (len(shard.entries), len(shard.index))

    mesh.connect_all()
    mesh.settle()
    assert [KEYS[0].key] == [entry.key.key for entry in mesh["b"].replica.entries("shop")]


def test_index_above_its_size_limit_trims_the_oldest_events() -> None:
    options = ReplicationOptions(shards=1, trim_runs_min=1, index_runs_max=80)
    mesh = Mesh("ab", options=options)
    for key in KEYS:
        mesh.update("a", key, add(1))
        if key.key.endswith("0"):
            mesh.advance(20)
    mesh.advance(20)
    mesh["a"].sync()
    assert 40 < len(mesh.shard("a", KEYS[0]).index) <= 80
    assert 0 < mesh["a"].replica._exchange.trimmer.forced
    mesh.connect_all()
    mesh.settle()
    assert 200 == len(list(mesh["b"].replica.entries("shop")))


def test_index_trims_events_above_the_age_limit() -> None:
    options = ReplicationOptions(shards=1, trim_runs_min=1, index_age_ns=100 * SECOND_NS)
    mesh = Mesh("a", options=options)
    mesh.update("a", KEYS[0], add(1))
    mesh.advance(20)
    mesh.update("a", KEYS[1], add(1))
    mesh.advance(85)
    assert 2 == len(mesh.shard("a", KEYS[0]).index)
    mesh.advance(20)
    assert 1 == len(mesh.shard("a", KEYS[0]).index)


def test_trim_point_is_stored_with_the_index() -> None:
    mesh = Mesh("a", options=ReplicationOptions(shards=1, checkpoint_log_rows=1))
    for key in KEYS[:5]:
        mesh.update("a", key, add(1))
    mesh["a"].sync()
    mesh.forget_all("a")
    mesh.update("a", KEYS[5], add(1))
    mesh["a"].sync()
    mesh["a"].sync()
    mesh.restart("a")
    shard = mesh.shard("a", KEYS[0])
    assert (5, 6, 1) == (len(shard.low), len(shard.known), len(shard.index))


def test_duplicate_offer_is_ignored() -> None:
    mesh = Mesh("ab", options=ONE_SHARD)
    mesh.update("a", KEYS[0], add("x"))
    mesh["a"].sync()
    mesh.forget_all("a")
    mesh.connect_all()
    offer = until(mesh, messages.Kind.OFFER)
    mesh.deliver("a", offer)
    stagings = mesh["b"].replica._transfer.stagings._stagings
    before = list(stagings.values())
    mesh.deliver("a", offer)
    assert 1 == len(before)
    assert before == list(stagings.values())


@pytest.mark.slow
def test_transfer_in_preparation_schedules_the_next_tick_soon() -> None:
    mesh = Mesh("ab")
    for number in range(2_000):
        mesh.update("a", EntryKey("shop", f"{{x}}{number}", "PNCounter"), increment())
    mesh["a"].sync()
    mesh.connect_all()
    mesh.forget_all("a")
    replica = mesh["a"].replica
    shard = mesh.shard("a", EntryKey("shop", "{x}0", "PNCounter"))
    replica._transfer.outgoing.begin("b", shard, shard.applied.copy())
    replica._transfer.advance()
    assert replica._transfer.is_preparing
    due_ns = replica.next_deadline_ns()
    assert due_ns is not None
    assert due_ns - mesh.now_ns < SECOND_NS // 10
