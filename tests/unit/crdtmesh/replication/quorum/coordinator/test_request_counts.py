"""How many requests a node sends while its mesh starts, and while its peers are too slow to respond."""

import pytest

from crdtmesh.replication.levels import MESH_SYSTEM, NON_VOTERS_KEY, voters_key
from crdtmesh.replication.messages import Kind
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.quorum.catch_up.targets import EARLY_REQUESTS_MAX
from crdtmesh.replication.quorum.lease.lease import LeaseState
from tests.unit.crdtmesh.replication.mesh import Mesh, add, kind_of


def write(mesh, key, name):
    mesh["a"].replica.update(key, [add(name)], ticket=None, wall_ms=mesh.wall_ms)


def take_requests(mesh, kind):
    """Returns the peers to which `a` has sent this kind of message. All its messages are dropped."""
    node = mesh["a"]
    node.sync(now_ns=mesh.now_ns)
    sent, node.sent = node.sent, []
    return [message.peer for message in sent if kind_of(message) is kind]


def with_voters(names, voters, **options):
    mesh = Mesh(names, options=ReplicationOptions(**options))
    mesh.connect_all()
    mesh.drain()
    mesh.enlist(*voters)
    return mesh


@pytest.mark.parametrize("kind", [Kind.READ, Kind.TELL])
def test_requests_grow_linearly_while_voters_join_one_by_one(kind):
    mesh = Mesh("a")
    peers = [f"p{number}" for number in range(40)]
    mesh["a"].replica.lease.hold(is_held=True, now_ns=mesh.now_ns)
    write(mesh, voters_key(MESH_SYSTEM), "a")
    count = 0
    for peer in peers:
        mesh["a"].replica.peer_up(peer, now_ns=mesh.now_ns)
        write(mesh, voters_key(MESH_SYSTEM), peer)
        count += len(take_requests(mesh, kind))
    assert 0 < count <= EARLY_REQUESTS_MAX + 2 * len(peers)


def test_unanswered_catch_up_request_is_repeated_after_growing_pauses():
    mesh = Mesh("a")
    mesh["a"].replica.peer_up("b", now_ns=mesh.now_ns)
    take_requests(mesh, Kind.TELL)
    rounds = []
    for number in range(1, 25):
        mesh["a"].replica._quorum.ask_again()
        rounds += [number for _ in take_requests(mesh, Kind.TELL)]
    assert [1, 2, 4, 8, 16, 24] == rounds


def test_lease_needs_no_catch_up_with_non_voters():
    mesh = with_voters("abcd", "abc")
    lease = mesh["a"].replica.lease
    lease.hold(is_held=True, now_ns=mesh.now_ns)
    mesh.advance(0.5)
    mesh.drain()
    assert LeaseState.CURRENT is lease.state
    assert not lease.has_caught_up_with(1, ["d"])
    round_number = lease.begin_catch_up()
    mesh.drain()
    assert lease.has_caught_up_with(round_number, "bcd")


def test_idle_non_voter_asks_nobody_for_its_events_if_nodes_are_expected():
    mesh = with_voters("abcd", "bcd", expected_nodes=3)
    write(mesh, NON_VOTERS_KEY, "a")
    for _ in range(2):
        mesh.advance(1)
        mesh.drain()
    mesh["a"].replica._quorum.ask_again()
    assert [] == take_requests(mesh, Kind.TELL)
