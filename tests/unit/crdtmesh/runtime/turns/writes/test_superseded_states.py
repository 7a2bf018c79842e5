"""Eviction of superseded opaque states: the latest states that fit into the entry are retained."""

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.turns.writes.superseded_states import save_superseded
from tests.unit.crdtmesh.replication.mesh import Mesh

KEY = EntryKey("shop", "till", "LWWMap")
LARGE = bytes(2_000_000)


def put(name: str) -> Operation:
    return Operation("put", (name, ["type.example/shop.Till", LARGE, {}]))


def kept(mesh: Mesh) -> list[str]:
    value = mesh.value("a", KEY)
    assert isinstance(value, dict)
    return sorted(value)


def test_full_entry_evicts_revisions_first_and_then_the_oldest_siblings() -> None:
    mesh = Mesh("a")
    replica = mesh["a"].replica
    for name in ("0001-a", "revision 1", "0002-b"):
        save_superseded(replica, KEY, [put(name)], wall_ms=mesh.wall_ms)
    assert ["0001-a", "0002-b"] == kept(mesh)
    save_superseded(replica, KEY, [put("0003-c")], wall_ms=mesh.wall_ms)
    assert ["0002-b", "0003-c"] == kept(mesh)


def test_last_state_is_retained_if_several_together_exceed_the_entry_size() -> None:
    mesh = Mesh("a")
    save_superseded(mesh["a"].replica, KEY, [put("0001-a"), put("0002-b"), put("0003-c")], wall_ms=mesh.wall_ms)
    assert ["0002-b", "0003-c"] == kept(mesh)
