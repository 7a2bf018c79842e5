"""The decisions and the replicated table behind `voters_max`. `tests/simulation/test_voters.py` runs whole meshes."""

from typing import Any

import pytest

from crdtmesh.config.settings import NodeConfig
from crdtmesh.errors import ConfigError
from crdtmesh.node.voting.candidates import Candidate
from crdtmesh.node.voting.choice import Change, Rank, next_change
from crdtmesh.node.voting.voters import Voters
from crdtmesh.replication.levels import MESH_SYSTEM, voters_key
from tests.unit.crdtmesh.replication.mesh import Mesh, add


def ranks(ordinary: str, *, unfit: str = "", preferred: str = "") -> dict[str, Rank]:
    groups = {Rank.ORDINARY: ordinary, Rank.UNFIT: unfit, Rank.PREFERRED: preferred}
    return {name: rank for rank, names in groups.items() for name in names}


def limited_mesh(names: str, voters: str) -> tuple[Mesh, dict[str, Voters]]:
    mesh = Mesh(names)
    mesh.connect_all()
    mesh.enlist(*voters)
    lists = {name: Voters(name, mesh[name].replica, wall_ms=lambda: mesh.wall_ms) for name in names}
    lists["a"].candidates.record("a", Candidate(voters_max=len(voters)))
    lists["a"].candidates.update_limit()
    mesh.settle()
    return mesh, lists


@pytest.mark.parametrize(
    ("voters", "reachable", "is_overdue", "expected"),
    [
        pytest.param("abc", ranks("abcde"), False, None, id="at rest"),
        pytest.param("a", ranks("ab", preferred="c", unfit="d"), False, Change(["c", "b"]), id="too few voters"),
        pytest.param("abc", ranks("bcd", unfit="ae"), False, Change(["d"]), id="a voter stops"),
        pytest.param("abc", ranks("bc", unfit="ad"), False, None, id="a voter stops without a candidate"),
        pytest.param("abc", ranks("bcd"), False, None, id="a voter is absent"),
        pytest.param("abc", ranks("bcd"), True, Change(["d"]), id="a voter is overdue"),
        pytest.param("abc", ranks("abcd", preferred="e"), False, Change(["e"]), id="a preferred node arrives"),
        pytest.param("abc", ranks("d", preferred="abce"), False, None, id="all voters are preferred"),
    ],
)
def test_node_is_promoted_only_if_the_list_is_short_or_has_a_worse_voter(
    voters: str, reachable: dict[str, Rank], is_overdue: bool, expected: Change | None
) -> None:
    assert expected == next_change(voters, reachable, limit=3, is_overdue=is_overdue)


@pytest.mark.parametrize(
    ("voters", "reachable", "expected"),
    [
        pytest.param("abcd", ranks("abc", preferred="d"), "c", id="an ordinary voter"),
        pytest.param("abcd", ranks("acd"), "b", id="an absent voter"),
        pytest.param("abcd", ranks("cd", unfit="a"), "a", id="a stopping voter"),
        pytest.param("abcdefg", ranks("bcd", unfit="a"), "g", id="not a voter that the majority needs"),
    ],
)
def test_worst_voter_is_demoted_from_a_long_list(voters: str, reachable: dict[str, Rank], expected: str) -> None:
    assert expected == next_change(voters, reachable, limit=3, is_overdue=False).demoted


def test_mesh_keeps_its_value_until_no_member_is_configured_with_it() -> None:
    _, lists = limited_mesh("abc", "abc")
    table, limits = lists["a"].candidates, []
    for name, voters_max in (("b", 5), ("a", 5), ("a", 0), ("b", 0)):
        table.record(name, Candidate(voters_max=voters_max))
        table.update_limit()
        limits.append(table.limit)
    assert [3, 5, 5, 0] == limits


def test_node_without_the_setting_does_not_add_itself_to_a_limited_mesh() -> None:
    mesh, lists = limited_mesh("abcd", "abc")
    lists["d"].caught_up(MESH_SYSTEM)
    lists["d"].caught_up("shops")
    mesh.settle()
    assert ["a", "b", "c"] == mesh["a"].replica.voters("shops")
    assert mesh["a"].replica.succession.is_member("d")

    lists["d"].leave()
    mesh.settle()
    assert not mesh["a"].replica.succession.is_member("d")


def test_pushed_demotion_waits_for_the_promotion_that_preceded_it() -> None:
    mesh, lists = limited_mesh("abcd", "abc")
    mesh.disconnect("c", "d")
    lists["d"].promote()
    mesh.drain()
    lists["a"].remove("a")
    mesh.drain()
    assert ["b", "c", "d"] == mesh["b"].replica.voters(MESH_SYSTEM)
    assert ["a", "b", "c"] == mesh["c"].replica.voters(MESH_SYSTEM)

    mesh.settle()
    assert ["b", "c", "d"] == mesh["c"].replica.voters(MESH_SYSTEM)


def test_demoted_node_that_adds_itself_after_a_restart_catches_up_with_a_majority() -> None:
    # A node that has rolled back to an earlier release adds itself without a promotion.
    mesh, lists = limited_mesh("abcd", "abcd")
    lists["a"].changed(MESH_SYSTEM)
    lists["a"].remove("a")
    lists["a"].changed(MESH_SYSTEM)
    mesh.settle()
    mesh.restart("a")
    mesh.connect("a", "b")
    mesh.settle()

    mesh.update("a", voters_key(MESH_SYSTEM), add("a"))
    mesh.settle()
    assert not mesh["a"].replica.is_reconciled

    mesh.connect("a", "c")
    mesh.settle()
    assert mesh["a"].replica.is_reconciled


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({"voters_max": 0}, "voters_max: expected 1 to"),
        ({"voters_max": -3}, "voters_max: expected 1 to"),
        ({"voters_max": 3, "expected_nodes": 4}, "contradicts expected_nodes = 4"),
        ({"voter_preferred": True, "votes": False}, "never a voter"),
    ],
)
def test_contradictory_settings_are_refused_with_the_reason(settings: dict[str, Any], reason: str) -> None:
    with pytest.raises(ConfigError, match=reason):
        NodeConfig(**settings)
