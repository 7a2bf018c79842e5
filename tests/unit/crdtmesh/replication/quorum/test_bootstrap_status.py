"""Which of two meshes yields, and how nodes exchange their bootstrap status."""

import pytest

from crdtmesh.links.options import CAPABILITY_BYTES_MAX
from crdtmesh.replication.quorum.bootstrap_status import INVITED, NEW, BootstrapStatus, single_node_status, status_in

SEVERAL_VOTERS = BootstrapStatus()


def test_single_node_yields_to_a_multi_node_mesh_and_to_an_older_single_node() -> None:
    young, old = single_node_status("a", 2, "01234567"), single_node_status("b", 5, "01234567")
    assert young.yields_to(old)
    assert young.yields_to(SEVERAL_VOTERS)
    assert old.yields_to(SEVERAL_VOTERS)
    assert not old.yields_to(young)
    assert not SEVERAL_VOTERS.yields_to(old)
    assert not SEVERAL_VOTERS.yields_to(SEVERAL_VOTERS), "two meshes with several voters merge without yielding"


def test_lower_name_wins_between_single_nodes_of_equal_age() -> None:
    assert single_node_status("b", 3, "01234567").yields_to(single_node_status("a", 3, "01234567"))
    assert not single_node_status("a", 3, "01234567").yields_to(single_node_status("b", 3, "01234567"))


def test_node_does_not_yield_to_a_new_node_or_to_its_own_mesh() -> None:
    assert not single_node_status("b", 0, "01234567").yields_to(NEW)
    assert not NEW.yields_to(SEVERAL_VOTERS), "a new node has no mesh to give up"
    assert not single_node_status("a", 0, "01234567").yields_to(single_node_status("a", 4, "01234567")), (
        "a node that joins this mesh reports the same first voter"
    )


def test_node_that_lost_its_disk_yields_to_the_mesh_that_it_had_bootstrapped() -> None:
    assert single_node_status("a", 0, "89abcdef").yields_to(single_node_status("a", 4, "01234567"))


@pytest.mark.parametrize(
    "status",
    [
        NEW,
        INVITED,
        SEVERAL_VOTERS,
        single_node_status("a", 25, "01234567"),
        single_node_status("ñ" * 64, 25, "01234567"),
    ],
)
def test_status_survives_a_round_trip_through_a_hello(status: BootstrapStatus) -> None:
    said = status.capabilities()
    assert all(len(each.encode()) <= CAPABILITY_BYTES_MAX for each in said)
    assert status == status_in(("other", *said))


@pytest.mark.parametrize("said", ["mesh=", "mesh=x=a", "mesh=3", "mesh=-1=a", "mesh=99=a", "mesh=3="])
def test_unknown_status_is_treated_as_a_multi_node_mesh(said: str) -> None:
    assert SEVERAL_VOTERS == status_in((said,))
