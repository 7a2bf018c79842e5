"""Large messages from peers are decoded and joined in a thread, with the same result and without blocking others."""

from __future__ import annotations

import pytest

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.maps.map_lww import LWW_MAP
from crdtmesh.persistence.errors import CorruptRecord
from crdtmesh.replication import offloaded_messages
from crdtmesh.replication.anti_entropy import missing_parts
from crdtmesh.replication.anti_entropy.read_repair import entry_messages, owners_of
from crdtmesh.replication.log.checkpoint import ENTRY_KIND
from crdtmesh.replication.messages import Kind
from crdtmesh.replication.offload import OffloadedWork
from crdtmesh.replication.offloaded_messages import OffloadedMessage
from crdtmesh.replication.options import OFFLOAD_BYTES_MIN, ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.shards.shard import Shard
from tests.unit.crdtmesh.replication.mesh import LIST, STOCK, Mesh, add, increment, remove

DOCUMENT = EntryKey("shop", "letter", "JsonDocument")
APART = ReplicationOptions(offload_bytes_min=OFFLOAD_BYTES_MIN)
LONG = (Operation("set", (["l"], tuple(range(6_000)))),)


def come(mesh: Mesh) -> list[OffloadedMessage]:
    """Returns the large messages that b has offloaded for decoding."""
    mesh["b"].flush()
    came = [event for event in mesh["b"].of(OffloadedWork) if isinstance(event, OffloadedMessage)]
    mesh["b"].events.clear()
    return came


def work_out(mesh: Mesh, name: str) -> None:
    """Runs a node's offloaded work, and returns the results to the node."""
    jobs = [event for event in mesh[name].of(OffloadedWork) if not isinstance(event, OffloadedMessage)]
    mesh[name].events.clear()
    for job in jobs:
        job.work()
        job.use()


def give_back(mesh: Mesh, message: OffloadedMessage) -> None:
    """Runs the offloaded work of a large message, and returns the result to b."""
    message.work()
    mesh["b"].replica.worked(message, now_ns=mesh.now_ns, wall_ms=mesh.wall_ms)


def read(mesh: Mesh, *messages: OffloadedMessage) -> None:
    """Decodes and joins large messages until b offloads no more of them."""
    given = [*messages]
    while given:
        give_back(mesh, given.pop(0))
        given += come(mesh)


@pytest.mark.slow
def test_other_messages_of_a_peer_are_handled_while_a_large_message_is_decoded() -> None:
    mesh = Mesh("ab", options=APART)
    mesh.connect_all()
    mesh.drain()
    mesh.update("a", DOCUMENT, *LONG)
    mesh.drain()
    [message] = come(mesh)
    mesh.update("a", LIST, add("milk"))
    mesh.drain()
    mesh.update("a", DOCUMENT, Operation("set", (["l", 0], "first")))
    mesh.drain()

    assert ("milk",) == mesh.value("b", LIST)
    assert mesh.value("b", DOCUMENT) is None  # a later change of the same entry waits for it
    read(mesh, message)
    assert {"l": ("first", *range(1, 6_000))} == mesh.value("b", DOCUMENT)
    assert mesh.agree()


def test_compressed_push_is_handled_on_the_loop() -> None:
    mesh = Mesh("ab", options=ReplicationOptions(offload_bytes_min=1))
    mesh.connect_all()
    mesh.drain()
    for _ in range(3):
        mesh.update("a", STOCK, increment(1))
        mesh.drain()
        read(mesh, *come(mesh))

    assert 3 == mesh.value("b", STOCK)


@pytest.mark.slow
def test_large_messages_for_one_entry_are_applied_in_order() -> None:
    mesh = Mesh("ab", options=APART)
    mesh.connect_all()
    mesh.drain()
    for length in (6_000, 7_000, 8_000):
        mesh.update("a", DOCUMENT, Operation("set", (["l"], tuple(range(length)))))
        mesh.drain()
    seen = []
    for message in come(mesh):
        read(mesh, message)
        seen.append(mesh.value("b", DOCUMENT))

    assert [{"l": tuple(range(length))} for length in (6_000, 7_000, 8_000)] == seen


def test_queued_large_message_needs_one_turn_in_the_thread_after_its_predecessor() -> None:
    mesh = Mesh("ab", options=ReplicationOptions(offload_bytes_min=1_000))
    mesh.connect_all()
    mesh.update("a", STOCK, increment(1))  # so that b knows the system
    mesh.drain()
    for length in range(600, 605):
        mesh.update("a", DOCUMENT, Operation("set", (["l"], tuple(range(length)))))
        mesh.drain()
    first, *queued = come(mesh)
    for message in queued:
        read(mesh, message)
    turns, given = 0, [first]
    while given:
        turns += mesh.value("b", DOCUMENT) is not None
        give_back(mesh, given.pop())
        given += come(mesh)

    assert {"l": tuple(range(604))} == mesh.value("b", DOCUMENT)
    assert 4 == len(queued) == turns


@pytest.mark.slow
def test_large_message_that_hits_a_corrupt_row_does_not_affect_later_messages() -> None:
    mesh = Mesh("ab", options=ReplicationOptions(offload_bytes_min=OFFLOAD_BYTES_MIN, checkpoint_log_rows=1))
    mesh.connect_all()
    mesh.update("a", DOCUMENT, Operation("set", (["by"], "a")))
    mesh.settle()
    disk = mesh["b"].disk
    disk.state.update({key: data[:-1] for key, data in disk.state.items() if key.startswith(ENTRY_KIND)})
    mesh.restart("b")
    mesh.connect_all()
    mesh.drain()
    mesh.update("a", DOCUMENT, *LONG)
    mesh.drain()
    [message] = come(mesh)
    with pytest.raises(CorruptRecord):
        read(mesh, message)
    mesh.update("a", LIST, add("milk"))
    mesh.drain()

    assert ("milk",) == mesh.value("b", LIST)


def test_events_that_are_being_decoded_are_not_sent_again() -> None:
    mesh = Mesh("ab", options=APART)
    mesh.connect_all()
    mesh.drain()
    mesh.update("a", DOCUMENT, *LONG)
    mesh.drain()
    [message] = come(mesh)
    for _ in range(4):
        mesh.advance()
        assert [] == [sent for _, sent in mesh.drain() if len(sent.payload) > 10_000]
    read(mesh, message)
    assert mesh.agree()


@pytest.mark.slow
def test_request_for_events_is_served_while_a_large_message_is_decoded() -> None:
    mesh = Mesh("ab", options=APART)
    mesh.connect_all()
    mesh.drain()
    mesh.update("b", LIST, add("milk"))
    mesh["b"].sync()
    mesh.take_sent("b")
    mesh.update("a", DOCUMENT._replace(key="{list}"), *LONG)
    mesh.drain()
    assert come(mesh)

    shard = mesh.shard("a", LIST)
    request = mesh["a"].replica._exchange._repairer._request(shard)
    mesh["a"].replica._kernel.send_body("b", Kind.REPAIR, request, shard.system)
    mesh.drain()

    assert ("milk",) == mesh.value("a", LIST)


@pytest.mark.slow
def test_copies_of_a_read_repair_are_dropped_once_the_first_is_applied() -> None:
    mesh = Mesh("ab", options=APART)
    mesh.connect_all()
    mesh.update("a", LIST, add("milk"))
    mesh.drain()
    mesh.update("a", DOCUMENT, *LONG)
    mesh["a"].sync()
    mesh.take_sent("a")
    shard = mesh.shard("a", DOCUMENT)
    numbers = owners_of(shard, shard.applied)
    [repair], _ = entry_messages(shard, CausalContext(shard.table), numbers, options=APART, clock=0)
    for _ in range(20):
        mesh["a"].replica._kernel.send("b", repair)
    mesh.drain()
    first, *copies = come(mesh)
    assert 19 == len(copies)
    for copy in copies:
        read(mesh, copy)
    while mesh.value("b", DOCUMENT) is None:
        give_back(mesh, first)
        offloaded = come(mesh)

    assert [] == offloaded
    assert not mesh["b"].replica._exchange._offloaded_messages.is_reading(mesh.shard("b", DOCUMENT))
    assert mesh.agree()


@pytest.mark.slow
def test_shard_is_repaired_although_large_messages_arrive_continuously() -> None:
    mesh = Mesh("ab", options=APART)
    mesh.connect_all()
    mesh.drain()
    mesh.push_whole("a")
    mesh.update("a", LIST, add("milk"))
    mesh["a"].sync()
    mesh.take_sent("a")
    given: list[OffloadedMessage] = []
    for _ in range(12):
        mesh.update("a", DOCUMENT._replace(key="{list}"), *LONG)
        mesh.drain()
        given += come(mesh)
        assert given
        mesh.advance()
        mesh.drain()
        work_out(mesh, "a")
        mesh.drain()
        for _ in range(5):  # enough rounds for a push and a repair
            given += come(mesh)
            if given:
                give_back(mesh, given.pop(0))

    assert ("milk",) == mesh.value("b", LIST)


@pytest.mark.slow
@pytest.mark.parametrize("is_repaired", [False, True])
def test_large_message_is_joined_with_a_large_entry_in_a_thread(
    monkeypatch: pytest.MonkeyPatch, *, is_repaired: bool
) -> None:
    mesh = Mesh("ab", options=APART)
    key = EntryKey("shop", "prices", "LWWMap")
    for text in ("old" * 9, "new" * 9):
        if is_repaired:
            mesh.disconnect("a", "b")
        mesh.update("a", key, *(Operation("put", (f"{n}", text)) for n in range(2_000)))
        mesh.connect("a", "b")
        mesh.drain()
        mesh.advance()
        mesh.drain()
        work_out(mesh, "a")
        mesh.drain()
        given = come(mesh)
        while given:
            given[0].work()
            with monkeypatch.context() as patch:
                patch.setattr(type(LWW_MAP), "absorb", None)  # nothing is joined on the loop
                mesh["b"].replica.worked(given.pop(0), now_ns=mesh.now_ns, wall_ms=mesh.wall_ms)
            given += come(mesh)
        mesh.drain()

    assert mesh.agree()


@pytest.mark.slow
def test_large_entry_is_encoded_for_a_peer_in_a_thread_from_a_snapshot(monkeypatch: pytest.MonkeyPatch) -> None:
    mesh = Mesh("ab", options=APART)
    mesh.update("a", DOCUMENT, *LONG)
    with monkeypatch.context() as patch:
        patch.setattr(missing_parts, "_lacking", None)  # nothing is encoded on the loop
        mesh.connect("a", "b")
        mesh.drain()
    mesh.update("a", DOCUMENT, Operation("set", (["l"], "short")))
    work_out(mesh, "a")
    mesh["a"].sync()
    repair = next(sent for sent in mesh.take_sent("a") if len(sent.payload) > 10_000)
    mesh.deliver("a", repair)
    read(mesh, *come(mesh))

    assert {"l": tuple(range(6_000))} == mesh.value("b", DOCUMENT)
    for _ in range(3):
        mesh.advance()
        mesh.drain()
        work_out(mesh, "a")
    mesh.drain()
    assert {"l": "short"} == mesh.value("b", DOCUMENT)


@pytest.mark.slow
@pytest.mark.parametrize("is_cold", [True, False])
def test_large_entries_of_a_shard_transfer_are_encoded_and_decoded_in_a_thread(
    monkeypatch: pytest.MonkeyPatch, *, is_cold: bool
) -> None:
    mesh = Mesh("ab", options=APART)
    key = EntryKey("shop", "prices", "LWWMap")
    mesh.update("a", key, *(Operation("put", (f"{n}", "text" * 9)) for n in range(2_000)))
    mesh["a"].sync()
    mesh.forget_all("a")
    if not is_cold:
        mesh.update("a", key, Operation("put", ("0", "later")))
        mesh["a"].sync()
    mesh.connect_all()
    given: list[OffloadedMessage] = []
    for _ in range(20):
        with monkeypatch.context() as patch:
            for name in ("encode", "decode", "absorb"):
                patch.setattr(type(LWW_MAP), name, None)  # nothing of it is done on the loop
            mesh.drain()
            jobs = [
                event
                for name in "ab"
                for event in mesh[name].of(OffloadedWork)
                if not isinstance(event, OffloadedMessage)
            ]
            mesh["a"].events.clear()
            given += come(mesh)
            mesh.advance(0.1)
        for job in jobs:
            job.work()
            job.use()
        for message in given:
            message.work()
            with monkeypatch.context() as patch:
                patch.setattr(type(LWW_MAP), "absorb", None)
                mesh["b"].replica.worked(message, now_ns=mesh.now_ns, wall_ms=mesh.wall_ms)
        given = []

    assert 1 == mesh["b"].replica.counters()["handover.taken"]
    assert mesh.value("a", key) == mesh.value("b", key) is not None


def test_small_push_that_empties_a_large_entry_is_joined_in_a_thread(monkeypatch: pytest.MonkeyPatch) -> None:
    mesh = Mesh("ab", options=APART)
    mesh.connect_all()
    mesh.update("a", LIST, *(add(number) for number in range(2_000)))
    mesh.drain()
    read(mesh, *come(mesh))
    mesh.update("a", LIST, Operation("clear"))
    with monkeypatch.context() as patch:
        patch.setattr(Shard, "apply_event", None)  # nothing is joined on the loop
        mesh["a"].sync()
        for sent in mesh.take_sent("a"):
            mesh.deliver("a", sent)
    assert 2_000 == len(list(mesh.value("b", LIST)))
    read(mesh, *come(mesh))

    assert mesh.value("b", LIST) is None
    assert mesh.agree()


@pytest.mark.stand_in
def test_pushes_are_joined_on_the_loop_if_too_many_are_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    mesh = Mesh("ab", options=APART)
    mesh.connect_all()
    keys = [LIST._replace(key=f"list {number}") for number in range(3)]
    for key in keys:
        mesh.update("a", key, *(add(number) for number in range(2_000)))
        mesh.drain()
        read(mesh, *come(mesh))
    monkeypatch.setattr(offloaded_messages, "_WAITING_MAX", 2)
    for key in keys:
        mesh.update("a", key, Operation("clear"))
        mesh.drain()

    assert [False, False, True] == [mesh.value("b", key) is None for key in keys]
    read(mesh, *come(mesh))
    assert mesh.agree()


def test_large_message_is_joined_with_the_current_state_of_its_entry() -> None:
    mesh = Mesh("ab", options=APART)
    mesh.connect_all()
    mesh.update("a", LIST, add("milk"))
    mesh.drain()
    mesh.update("a", LIST, *(add(f"{number:05} {'text' * 9}") for number in range(2_000)))
    mesh.drain()
    [message] = come(mesh)
    give_back(mesh, message)
    assert [message] == come(mesh)  # it is offloaded again for the join
    message.work()
    mesh.update("b", LIST, add("bread"), remove("milk"))
    mesh["b"].replica.worked(message, now_ns=mesh.now_ns, wall_ms=mesh.wall_ms)
    read(mesh, *come(mesh))

    found = mesh.value("b", LIST)
    assert isinstance(found, tuple)
    assert 2_001 == len(found)
    assert "milk" not in found
    mesh.settle()


@pytest.mark.slow
def test_undecodable_large_message_is_rejected_and_leaves_no_replica_id() -> None:
    mesh = Mesh("ab", options=APART)
    mesh.connect_all()
    mesh.drain()
    mesh.update("a", DOCUMENT, *LONG)
    mesh["a"].sync()
    for sent in mesh.take_sent("a"):
        is_push = len(sent.payload) > 10_000
        mesh.deliver("a", sent._replace(payload=sent.payload[:-1]) if is_push else sent)
    [message] = come(mesh)
    read(mesh, message)
    mesh["b"].flush()

    assert mesh["b"].replica.systems() == []
