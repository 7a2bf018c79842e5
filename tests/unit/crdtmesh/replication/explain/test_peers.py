"""Requesting a peer's explanation of a key over the link."""

from __future__ import annotations

import random

from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication import messages
from crdtmesh.replication.explain.messages import Response, encode_response, read_response
from crdtmesh.replication.explain.peers import ASKED_MAX
from crdtmesh.replication.offload import OffloadedWork
from crdtmesh.replication.options import OFFLOAD_BYTES_MIN, ReplicationOptions
from crdtmesh.replication.outputs import EntryKey, Explanation, PeerExplained, Rejected
from tests.unit.crdtmesh.replication.mesh import LIST, STOCK, Mesh, add, remove

TIMEOUT_NS = 5_000_000_000


def ask(mesh: Mesh, key: EntryKey = LIST, peer: str = "b") -> None:
    mesh["a"].replica.explain_at(peer, key, ticket="t", timeout_ns=TIMEOUT_NS, now_ns=mesh.now_ns)


def answers(mesh: Mesh) -> list[Explanation | None]:
    mesh["a"].flush()
    return [event.explanation for event in mesh["a"].of(PeerExplained)]


def pair() -> Mesh:
    mesh = Mesh("ab")
    mesh.connect_all()
    mesh.drain()
    return mesh


def test_remote_explanation_equals_the_local_explanation_of_that_peer() -> None:
    mesh = pair()
    mesh.update("a", LIST, add("milk"), add("eggs"))
    mesh.update("b", LIST, add("bread"))
    mesh.drain()
    mesh.update("b", LIST, remove("eggs"))
    before = [mesh[name].replica.digest("shop") for name in "ab"]
    ask(mesh)
    mesh.drain()
    assert [mesh["b"].replica.explain(LIST)] == answers(mesh)
    assert before[1:] == [mesh["b"].replica.digest("shop")]


def test_key_that_the_peer_lacks_is_reported_as_not_found() -> None:
    mesh = pair()
    ask(mesh, STOCK)
    mesh.drain()
    (found,) = answers(mesh)
    assert found is not None
    assert not found.found
    assert [] == mesh["b"].replica.systems()


def test_oversized_value_is_omitted_but_its_fingerprint_is_sent() -> None:
    mesh = pair()
    for number in range(4):
        mesh.update("b", LIST, add("x" * 900_000 + str(number)))
    mesh["b"].sync()
    mesh.take_sent("b")
    ask(mesh)
    mesh.drain()
    (found,) = answers(mesh)
    assert found is not None
    assert (None, mesh["b"].replica.explain(LIST).fingerprint) == (found.value, found.fingerprint)


def test_request_to_an_unreachable_or_silent_peer_ends_without_an_explanation() -> None:
    mesh = pair()
    ask(mesh, peer="c")
    assert [None] == answers(mesh)
    ask(mesh)
    mesh.disconnect("a", "b")
    assert [None, None] == answers(mesh)
    mesh.connect("a", "b")
    ask(mesh)
    mesh["a"].flush()
    mesh.take_sent("a")
    assert mesh.now_ns + TIMEOUT_NS >= (mesh["a"].replica.next_deadline_ns() or 0)
    mesh.advance(5)
    assert [None, None, None] == answers(mesh)


def test_unsolicited_response_is_ignored() -> None:
    mesh = pair()
    mesh.update("b", LIST, add("milk"))
    mesh.drain()
    ask(mesh)
    mesh.drain()
    body = encode_response(Response(12345, mesh["b"].replica.explain(LIST)))
    message = messages.header(messages.Kind.EXPLAINED, mesh.options.shards, "shop") + body
    mesh["a"].replica.receive(message, "b", now_ns=mesh.now_ns, wall_ms=mesh.wall_ms)
    assert 1 == len(answers(mesh))


def test_requests_in_flight_are_bounded() -> None:
    mesh = pair()
    for _ in range(ASKED_MAX + 1):
        ask(mesh)
    assert [None] == answers(mesh)


def test_arbitrary_response_bytes_are_either_decoded_or_rejected() -> None:
    mesh = pair()
    mesh.update("b", LIST, add("milk"))
    mesh.drain()
    found = mesh["b"].replica.explain(LIST)
    body = encode_response(Response(7, found))
    without_system = found._replace(key=found.key._replace(system=""))
    assert (7, without_system) == messages.decode(body, ReplicaTable(), read_response)
    rng = random.Random(1)
    for _ in range(500):
        changed = bytearray(body)
        for _ in range(rng.randint(1, 4)):
            changed[rng.randrange(len(changed))] = rng.randrange(256)
        message = messages.header(messages.Kind.EXPLAINED, mesh.options.shards, "shop") + bytes(
            changed[: rng.randint(0, len(changed))]
        )
        mesh["a"].replica.receive(message, "b", now_ns=mesh.now_ns, wall_ms=mesh.wall_ms)
    mesh["a"].flush()
    assert mesh["a"].of(Rejected)


def test_large_entry_is_explained_in_a_thread_from_a_snapshot() -> None:
    mesh = Mesh("ab", options=ReplicationOptions(offload_bytes_min=OFFLOAD_BYTES_MIN))
    mesh.update("b", LIST, *(add(f"{number:05} and a text") for number in range(2_000)))
    mesh["b"].sync()
    known = mesh["b"].replica.explain(LIST)
    mesh.connect_all()
    mesh["b"].events.clear()
    ask(mesh)
    mesh["a"].sync()
    for sent in mesh.take_sent("a"):
        mesh.deliver("a", sent)
    mesh.update("b", LIST, Operation("clear"))
    mesh["b"].flush()
    [job] = mesh["b"].of(OffloadedWork)
    job.work()
    assert [] == answers(mesh)
    job.use()
    mesh["b"].sync()
    for sent in mesh.take_sent("b"):
        mesh.deliver("b", sent)

    assert [known] == answers(mesh)
