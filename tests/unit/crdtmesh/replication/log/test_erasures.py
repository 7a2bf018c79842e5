"""A deleted entry leaves the disk soon, so that a backup lacks it."""

import pytest

from crdtmesh.common.durations import NEVER_MS
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.agreement.registers import GONE_MS, UNTIL_TAG
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.update import Update
from tests.unit.crdtmesh.replication.mesh import LIST, Mesh, add, connected, remove

OTHER = EntryKey("shop", "other", "ORSet")
CLEAR = Operation("clear")


def run(mesh, seconds):
    mesh.drain()
    for _ in range(seconds):
        mesh.advance(1)
        mesh.drain()


def holders(mesh, text):
    """Returns the nodes whose disk has a text."""
    rows = {name: [*node.disk.log, *node.disk.state.values()] for name, node in mesh.nodes.items()}
    return [name for name in rows if any(text.encode() in row for row in rows[name])]


@pytest.mark.parametrize("rules", [(), (("*", NEVER_MS),)])
def test_deleted_entry_leaves_every_disk_within_five_seconds(rules):
    mesh = connected("ab", ReplicationOptions(durability_rules=rules))
    mesh.update("a", LIST, add("tel-1234"))
    mesh.update("a", OTHER, add("tel-9876"))
    mesh.drain()
    mesh.update("a", LIST, CLEAR)
    run(mesh, 5)
    assert [] == holders(mesh, "tel-1234")
    assert ["a", "b"] == holders(mesh, "tel-9876")


def test_register_that_is_marked_as_deleted_leaves_the_disk_while_its_removal_waits_for_a_voter():
    mesh = connected("ab")
    mesh.enlist("a", "b")
    mesh.disconnect("a", "b")
    key = EntryKey("shop", "ann", "LWWRegister")
    for data, tags in ((b"tel-1234", {}), (b"", {UNTIL_TAG: GONE_MS})):
        write = Update(key, [Operation("set", (["url", data, tags],))], is_linearizable=True, inside=(key,))
        mesh["a"].replica.apply(write, wall_ms=mesh.wall_ms)
    run(mesh, 5)
    assert mesh["a"].replica.written(key) is not None
    assert [] == holders(mesh, "tel-1234")


def test_next_deletion_waits_for_a_minute_after_the_last_checkpoint():
    mesh = Mesh("a")
    mesh.update("a", LIST, add("first"))
    mesh.update("a", LIST, CLEAR)
    run(mesh, 5)
    mesh.update("a", OTHER, add("tel-1234"))
    mesh.drain()
    mesh.update("a", OTHER, CLEAR)
    run(mesh, 58)
    assert ["a"] == holders(mesh, "tel-1234")
    run(mesh, 1)
    assert [] == holders(mesh, "tel-1234")


def test_deletion_in_the_write_that_begins_a_checkpoint_gets_another_checkpoint():
    mesh = Mesh("a")
    mesh.update("a", LIST, add("first"))
    mesh.update("a", LIST, CLEAR)
    run(mesh, 3)
    mesh.advance(1)
    mesh.update("a", OTHER, add("tel-1234"))
    mesh.update("a", OTHER, CLEAR)
    run(mesh, 61)
    assert [] == mesh["a"].disk.log


def test_node_that_crashes_before_the_checkpoint_makes_it_after_its_start():
    mesh = Mesh("a")
    mesh.update("a", LIST, add("tel-1234"))
    mesh.drain()
    mesh.update("a", LIST, CLEAR)
    mesh.drain()
    mesh.restart("a")
    run(mesh, 5)
    assert [] == holders(mesh, "tel-1234")


def test_removal_of_an_element_or_of_an_internal_entry_starts_no_checkpoint():
    mesh, internal = Mesh("a"), EntryKey("_mesh", "x\x1fy", "ORSet")
    mesh.update("a", LIST, add("milk"), add("tea"))
    mesh.update("a", internal, add("milk"))
    mesh.drain()
    mesh.update("a", LIST, remove("milk"))
    mesh.update("a", internal, CLEAR)
    run(mesh, 10)
    assert ["a"] == holders(mesh, "milk")
