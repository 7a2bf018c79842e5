"""A shard transfer recovers from a lost, late or declined message without waiting for its timeout."""

import pytest

from crdtmesh.replication.messages import Kind
from crdtmesh.replication.offload import OffloadedWork
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.transfer.sender import OutgoingTransfer
from tests.unit.crdtmesh.replication.mesh import STOCK, Mesh, add, increment, kind_of
from tests.unit.crdtmesh.replication.transfer.sender_helpers import KEYS, until

OTHER = EntryKey("till", "stock", "PNCounter")


def trimmed(names="ab"):
    """Returns unlinked nodes. Node "a" can send its two shards only by transfer, and the first has several chunks."""
    mesh = Mesh(names, options=ReplicationOptions(shards=1, repair_chunk_bytes=1))
    for key in KEYS[:6]:
        mesh.update("a", key, add("milk"))
    mesh.update("a", OTHER, increment())
    mesh["a"].sync()
    mesh.forget_all("a")
    return mesh


def run_for(mesh, seconds):
    for _ in range(10 * seconds):
        mesh.drain()
        mesh.advance(0.1)


def is_complete(mesh, name):
    return all(("milk",) == mesh.value(name, key) for key in KEYS[:6]) and 1 == mesh.value(name, OTHER)


@pytest.mark.parametrize(
    ("kind", "skipped"), [("OFFER", 0), ("WANT", 0), ("STAGE", 0), ("STAGE", 2), ("STAGE", 6), ("ACK", 6)]
)
def test_transfer_continues_after_a_lost_message(kind, skipped):
    mesh = trimmed()
    mesh.connect("a", "b")
    for _ in range(skipped):
        message = until(mesh, Kind[kind])
        mesh.deliver("b" if message.peer == "a" else "a", message)
    until(mesh, Kind[kind])
    run_for(mesh, 3)
    assert is_complete(mesh, "b")
    assert not mesh.rejections("b")


@pytest.mark.stand_in
def test_lost_large_chunk_is_sent_again_after_the_time_for_decoding_it(monkeypatch):
    mesh = trimmed()
    with monkeypatch.context() as first_chunk:
        first_chunk.setattr(OutgoingTransfer, "_has_large_entry", lambda *_: True)
        mesh.connect("a", "b")
        run_for(mesh, 1)
    [encoding] = mesh["a"].of(OffloadedWork)
    encoding.work()
    encoding.use()
    until(mesh, Kind.STAGE)
    run_for(mesh, 3)
    assert not is_complete(mesh, "b")
    run_for(mesh, 4)
    assert is_complete(mesh, "b")


def test_chunks_are_not_sent_twice_over_a_slow_link():
    mesh = trimmed()
    mesh.connect("a", "b")
    in_flight, chunks = [until(mesh, Kind.STAGE)], []
    while not is_complete(mesh, "b"):
        mesh.advance(0.5)
        mesh["a"].sync()
        in_flight += mesh.take_sent("a")
        if mesh.now_ns // 500_000_000 % 6:
            continue
        for at, message in enumerate(in_flight):  # one chunk arrives every 3 s, with the messages around it
            if kind_of(message) is Kind.STAGE and at:
                break
            chunks += [message.payload] if kind_of(message) is Kind.STAGE else []
            mesh.deliver("a", message)
        else:
            at = len(in_flight)
        del in_flight[:at]
        mesh["b"].sync()
        for message in mesh.take_sent("b"):
            mesh.deliver("b", message)
        assert mesh.now_ns < 100_000_000_000
    assert len(chunks) == len(set(chunks))


def test_duplicate_of_a_completed_offer_does_not_block_other_senders():
    mesh = trimmed("abc")
    mesh.update("c", STOCK, increment())
    mesh["c"].sync()
    mesh.forget_all("c")
    mesh.connect("a", "b")
    offer = until(mesh, Kind.OFFER)
    mesh.deliver("a", offer)
    mesh.drain()
    mesh.deliver("a", offer)
    mesh.connect("b", "c")
    run_for(mesh, 3)
    assert 1 == mesh.value("b", STOCK)


def test_late_offer_does_not_replace_a_newer_offer_of_its_sender():
    mesh = trimmed()
    mesh.connect("a", "b")
    old = until(mesh, Kind.OFFER)
    transfer = mesh["a"].replica._transfer
    transfer.outgoing.restart(mesh.shard("a", KEYS[0]))
    transfer.advance()
    mesh.deliver("a", until(mesh, Kind.OFFER))
    mesh.deliver("a", old)
    mesh.drain()
    assert is_complete(mesh, "b")


def test_sender_does_not_wait_for_an_offer_that_came_during_another_transfer():
    mesh = trimmed("abc")
    mesh.update("c", STOCK, increment())
    mesh["c"].sync()
    mesh.forget_all("c")
    mesh.connect("b", "c")
    chunk = until(mesh, Kind.STAGE)
    mesh.connect("a", "b")
    mesh.drain()
    mesh.deliver("c", chunk)
    run_for(mesh, 4)
    assert is_complete(mesh, "b")
