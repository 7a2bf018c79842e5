"""What is put aside of large opaque states: the latest, as far as there is room."""

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.turns.superseded_states import save_superseded
from tests.unit.crdtmesh.replication.mesh import Mesh

KEY = EntryKey("shop", "till", "LWWMap")
LARGE = bytes(2_000_000)


def put(name: str) -> Operation:
    return Operation("put", (name, ["type.example/shop.Till", LARGE, {}]))


def kept(mesh: Mesh) -> list[str]:
    value = mesh.value("a", KEY)
    assert isinstance(value, dict)
    return sorted(value)


def test_losers_give_way_to_later_ones_and_revisions_before_losers() -> None:
    mesh = Mesh("a")
    replica = mesh["a"].replica
    for name in ("0001-a", "revision 1", "0002-b"):
        save_superseded(replica, KEY, [put(name)], wall_ms=mesh.wall_ms)
    assert ["0001-a", "0002-b"] == kept(mesh)
    save_superseded(replica, KEY, [put("0003-c")], wall_ms=mesh.wall_ms)
    assert ["0002-b", "0003-c"] == kept(mesh)


def test_of_what_is_larger_together_than_an_entry_the_last_is_kept() -> None:
    mesh = Mesh("a")
    save_superseded(mesh["a"].replica, KEY, [put("0001-a"), put("0002-b"), put("0003-c")], wall_ms=mesh.wall_ms)
    assert ["0002-b", "0003-c"] == kept(mesh)
