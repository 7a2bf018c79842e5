"""Two clusters of one name stay apart if both have single-writer state."""

from types import SimpleNamespace

import pytest

from crdtmesh.node.voting.join_record import JoinRecord
from crdtmesh.node.voting.origins import Origins
from crdtmesh.replication.quorum.mesh_use import SEEDED, UNDECIDED, USED


def origins_of(use=UNDECIDED, origin="", join=None):
    bootstrap = SimpleNamespace(use=SimpleNamespace(level=use), origin=origin)
    bootstrap.adopt_origin = lambda origin, peer, wall_ms: setattr(bootstrap, "origin", origin)
    engine = SimpleNamespace(replica=SimpleNamespace(bootstrap=bootstrap), wake=lambda: None)
    return Origins(engine, join or JoinRecord())


@pytest.mark.parametrize(
    ("own", "theirs", "is_refused"),
    [(USED, USED, True), (USED, SEEDED, True), (SEEDED, USED, True), (SEEDED, SEEDED, False), (USED, UNDECIDED, False)],
)
def test_other_origin_is_refused_only_if_both_have_decided_and_one_is_used(own, theirs, is_refused):
    origins = origins_of(own, "a")
    assert is_refused == origins.refuses("peer", origins_of(theirs, "b").capabilities())
    assert ["peer"] * is_refused == origins.apart(["peer"])
    assert [] == origins.apart([]), "the warning ends when the peer is gone"
    for hello in (origins_of(theirs, "a").capabilities(), [], ["origin="], ["origin=x"]):
        assert not origins.refuses("peer", hello)


def test_cluster_that_has_decided_less_takes_the_other_origin():
    origins = origins_of(UNDECIDED, "z")
    origins.accepted("peer", origins_of(USED, "a").capabilities())
    assert origins_of(UNDECIDED, "a").capabilities() == origins.capabilities()


def test_node_with_a_partial_transfer_refuses_the_other_cluster_also_after_a_restart():
    join, first, second = JoinRecord(), origins_of(USED, "a").capabilities(), origins_of(USED, "b").capabilities()
    origins_of(join=join).accepted("one", first)
    restarted = origins_of(join=join)
    assert restarted.refuses("two", second)
    assert not restarted.refuses("one", first)
