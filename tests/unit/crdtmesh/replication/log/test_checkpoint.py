"""Checkpoints and restarts of a replica that has systems without entries."""

from __future__ import annotations

import pytest

from crdtmesh.replication.errors import LimitExceeded
from crdtmesh.replication.options import SYSTEMS_MAX, ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.shards.untouched_entries import UNTOUCHED_MAX
from tests.unit.crdtmesh.replication.mesh import LIST, STOCK, Mesh, add, increment, remove

NOTES = EntryKey("office", "notes", "ORSet")


def checkpoint(mesh: Mesh) -> None:
    """Writes enough log rows for a checkpoint to start and finish."""
    for _ in range(4):
        mesh.update("a", STOCK, increment())
        mesh["a"].sync()


def drop_unwritten(mesh: Mesh) -> None:
    """Reads so many missing keys in turns that the entries of all earlier read-only turns are dropped."""
    for number in range(UNTOUCHED_MAX + 1):
        mesh["a"].replica.snapshot(LIST._replace(key=f"{number}")).close()


def test_system_whose_unwritten_entries_were_dropped_after_a_checkpoint_can_be_written() -> None:
    mesh = Mesh("a", options=ReplicationOptions(checkpoint_log_rows=2))
    mesh["a"].replica.snapshot(NOTES).close()
    checkpoint(mesh)
    drop_unwritten(mesh)

    mesh.update("a", NOTES, add("milk"))
    checkpoint(mesh)
    mesh.restart("a")

    assert ("milk",) == mesh.value("a", NOTES)


@pytest.mark.slow
def test_node_with_the_most_systems_and_an_emptied_system_restarts() -> None:
    mesh = Mesh("a", options=ReplicationOptions(shards=1, checkpoint_log_rows=2))
    emptied = LIST._replace(system="an emptied system with the longest name")
    for operation in (add("milk"), remove("milk")):
        mesh.update("a", emptied, operation)
    keys = [LIST._replace(system=f"system {number}") for number in range(SYSTEMS_MAX - 1)]
    for key in keys:
        mesh.update("a", key, add("milk"))
    checkpoint(mesh)

    mesh.restart("a")

    assert [("milk",)] * len(keys) == [mesh.value("a", key) for key in keys]
    with pytest.raises(LimitExceeded, match="systems with entries"):
        mesh.update("a", NOTES, add("milk"))
