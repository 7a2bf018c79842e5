"""No payload from a peer makes a replica raise, and a rejected payload changes nothing."""

from __future__ import annotations

from collections.abc import Sequence

from hypothesis import example, given
from hypothesis import strategies as st

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.agreement.ballots import Ballot
from crdtmesh.replication.messages import Kind
from crdtmesh.replication.options import SECOND_NS, ReplicationOptions
from crdtmesh.replication.outputs import Rejected, SendTo
from crdtmesh.replication.push.fragments import WHOLE, Assembler, split
from tests.unit.crdtmesh.replication.ended_runs.aged import aged, compact
from tests.unit.crdtmesh.replication.mesh import LIST, PRICE, STOCK, Mesh, add, increment, remove


def recorded() -> tuple[Mesh, list[bytes]]:
    """Returns two diverged replicas, and one payload of each kind for `b`."""
    mesh = Mesh("ab")
    mesh.connect_all()
    mesh.drain()
    payloads: list[bytes] = []
    mesh.update("a", LIST, add("milk"), add("eggs"), remove("milk"))
    mesh.update("a", STOCK, increment(300))
    mesh.update("a", PRICE, Operation("set", (1.5,)))
    mesh["a"].sync()
    payloads += [message.payload for message in mesh.take_sent("a")]
    mesh.update("b", LIST, add("milk"))
    mesh["b"].sync()
    mesh["b"].sent.clear()
    mesh.disconnect("a", "b")
    mesh.connect("a", "b")
    for source in "aba":
        mesh[source].sync()
        for message in mesh.take_sent(source):
            payloads.append(message.payload)
            if source == "b" or len(payloads) < 3:
                mesh.deliver(source, message)
    return mesh, payloads


def recorded_of_levels() -> list[bytes]:
    """Returns at least one payload of each kind of quorum request and response."""
    mesh = Mesh("ab")
    mesh.update("a", LIST, add("milk"))
    mesh.connect_all()
    payloads = record(mesh)
    mesh.enlist("a", "b")
    mesh.acknowledge("a", STOCK, increment(), level="all", ticket="write")
    mesh["a"].sync()
    mesh.take_sent("a")  # lost, so that it is asked for urgently
    mesh.advance(1)
    payloads += record(mesh)
    mesh.read_at("b", LIST, level="all", ticket="read")
    return payloads + record(mesh)


def recorded_of_ballots() -> list[bytes]:
    """Returns payloads for granted and refused promises, a write confirmed under a ballot, and a lost disk."""
    mesh = Mesh("abc")
    mesh.connect_all()
    mesh.drain()
    mesh.enlist("a", "b", "c")
    mesh.prepare("a", PRICE, ticket="first")
    payloads = record(mesh)
    ballot = mesh.ballot("a", "first")
    assert ballot is not None
    mesh.write_under("a", PRICE, ballot, Operation("set", (1,)), ticket="write")
    payloads += record(mesh)
    for name in "bc":  # one of them has promised nothing, and requests a ballot that is too low
        mesh.prepare(name, PRICE, ticket="low", ballot=Ballot(1, bytes(16)))
        payloads += record(mesh)
    mesh.restart("c", keep_disk=False)  # it then learns what the others have promised
    for name in "ab":
        mesh.connect(name, "c")
    payloads += record(mesh)
    mesh.advance(1)
    return payloads + record(mesh)


def record(mesh: Mesh) -> list[bytes]:
    """Delivers messages until the mesh is quiet, and returns their payloads."""
    payloads = []
    is_moving = True
    while is_moving:
        is_moving = False
        for name in mesh.nodes:
            mesh[name].sync()
            for message in mesh.take_sent(name):
                is_moving = True
                payloads.append(message.payload)
                mesh.deliver(name, message)
    return payloads


def half_handed_over() -> tuple[Mesh, list[bytes]]:
    """Returns a mesh in which a shard transfer from `a` to `b` lacks only its last chunk, and the payloads so far."""
    mesh = Mesh("ab", options=ReplicationOptions(audit_interval_ns=SECOND_NS))
    mesh.update("a", LIST, add("milk"), add("eggs"), remove("milk"))
    mesh.update("b", LIST, add("milk"))
    mesh["a"].sync()
    mesh["b"].sync()
    mesh.forget_all("a")
    mesh.connect_all()
    payloads: list[bytes] = []
    while True:
        for name in "ab":
            mesh[name].sync()
            for message in mesh.take_sent(name):
                payloads.append(message.payload)
                if message.payload[1] == Kind.STAGE and len(payloads) > 1 and payloads[-2][1] == Kind.STAGE:
                    return mesh, payloads
                mesh.deliver(name, message)
        mesh.advance(0.1)


def recorded_of_shards() -> list[bytes]:
    """Returns one payload of each kind used by shard transfers and audits, and the transfer's log row."""
    mesh, payloads = half_handed_over()
    mesh.deliver("a", SendTo("b", payloads[-1]))
    payloads += record(mesh)
    rows = [WHOLE + row for row in mesh["b"].disk.log if row[0] == Kind.TAKEOVER]
    mesh.advance(2)
    return [*payloads, *rows, *record(mesh)]


def recorded_of_explaining() -> list[bytes]:
    """Returns the request and the response that explain a key at a peer."""
    mesh, _ = recorded()
    mesh["a"].replica.explain_at("b", LIST, ticket="t", timeout_ns=SECOND_NS, now_ns=mesh.now_ns)
    return record(mesh)


def recorded_of_bases() -> list[bytes]:
    """Returns the payloads with which a new node gets the shared bases of an old mesh."""
    mesh = compact(aged())
    mesh.connect_all()
    return record(mesh)


RECORDED = [
    *recorded_of_bases(),
    *recorded()[1],
    *recorded_of_levels(),
    *recorded_of_ballots(),
    *recorded_of_shards(),
    *recorded_of_explaining(),
]
# A delta against vectors that were never sent, with an unknown replica id.
VECTORS_OF_CHANGES = bytes.fromhex(
    "00130f0473686f709b02c410f5b165224a58b791df6af1d8303e61cdc404edeab218011b010000000200"
)
CHUNKS = [payload for payload in RECORDED if payload[1] == Kind.STAGE]


@st.composite
def damaged(draw: st.DrawFn, payloads: Sequence[bytes] = RECORDED) -> bytes:
    """A real payload with some bytes changed, cut or inserted; or random ones."""
    payload = bytearray(draw(st.sampled_from(payloads)))
    for _ in range(draw(st.integers(1, 4))):
        at = draw(st.integers(0, len(payload)))
        kind = draw(st.sampled_from(["change", "cut", "insert"]))
        if kind == "change" and at < len(payload):
            payload[at] = draw(st.integers(0, 255))
        elif kind == "cut":
            del payload[at:]
        else:
            payload[at:at] = draw(st.binary(max_size=4))
    return bytes(payload)


# A repair for a shard that does not exist, from an unknown replica id.
@example(
    b'\x00\x14\x0f\x04shop\xdc\x00\x15\x02\xc4\x10\x00\x00\xf5\xb1e"JX\xb7\x91\xdfj\xf1\xd80>a\xcd\x01'
    b"\x00\x00\x00\x00\x00\x00\x00\x01\xa5stock\xa9PNCounter\x00\xff\x00\x00\x01\x00\x01\x00"
)
# Stale vectors of a system that does not exist. The refused message must not create the system.
@example(
    b'\x00\x13\x0f\x04\x00hop\x9b\x02\xc4\x10\xf5\xb1e"JX\xb7\x91\xdfj\xf1\xd80>a\xcd'
    b"\xc4\x04\xed\xea\xb2\x18\x01\x1b\x01\x00\x00\x00\x02\x00"
)
@given(st.one_of(damaged(), st.binary(max_size=200), st.binary(max_size=200).map(lambda body: WHOLE + body)))
@example(VECTORS_OF_CHANGES)
def test_refused_payload_changes_nothing_and_none_raises(payload: bytes) -> None:
    mesh, _ = recorded()
    replica = mesh["b"].replica
    mesh["b"].sync()
    mesh["b"].events.clear()
    before = replica.summary(), mesh.digests("b")
    mesh.deliver("a", SendTo("b", payload))
    mesh["b"].flush()
    if mesh["b"].of(Rejected):
        after_refusal = replica.summary()
        if {"stale_repair", "stale_vectors"} & set(mesh.rejections("b")):
            # The message was parsed before it was rejected for a missing base, so its replica ids are now known.
            after_refusal = [
                each._replace(replica_ids=before[0][at].replica_ids) for at, each in enumerate(after_refusal)
            ]
        assert before == (after_refusal, mesh.digests("b"))
        assert [] == mesh["b"].unsynced
    # Input that was accepted as valid is on disk in a form that loads again.
    mesh["b"].replica.settle()
    mesh["b"].sync()
    after = mesh.digests("b")
    mesh.rng.seed("a replica id that no payload names")
    mesh.restart("b")
    assert after == {system: mesh["b"].replica.digest(system).hex() for system in after}


@given(damaged(CHUNKS))
def test_damaged_chunk_of_a_shard_never_raises_and_what_is_taken_over_loads_again(payload: bytes) -> None:
    mesh, _ = half_handed_over()
    mesh.deliver("a", SendTo("b", payload))
    mesh["b"].sync()
    after = mesh.digests("b")
    mesh.restart("b")
    assert after == {system: mesh["b"].replica.digest(system).hex() for system in after}


def test_fuzz_samples_cover_every_repair_and_push_message() -> None:
    assert {kind.value for kind in Kind} == {payload[1] for payload in RECORDED}


@given(st.binary(min_size=1, max_size=600_000), st.randoms(use_true_random=False))
def test_message_comes_back_from_its_parts_in_any_order(message: bytes, random: object) -> None:
    payloads = split(message, 7)
    assert hasattr(random, "shuffle")
    random.shuffle(payloads)
    assembler = Assembler()
    assert message == [assembler.receive(payload) for payload in payloads][-1]
