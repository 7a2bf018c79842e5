"""The mark of a new disk lasts until the node has caught up with a mesh that it will stay in."""

import asyncio
from types import SimpleNamespace

from crdtmesh.node.voting import new_disk
from crdtmesh.persistence.node_files import NodeFiles


async def test_mark_outlasts_a_mesh_of_its_own_and_goes_with_a_majority_of_others(tmp_path, monkeypatch):
    monkeypatch.setattr(new_disk, "_POLL_S", 0)
    files, lease = NodeFiles(tmp_path), SimpleNamespace(has_had_majority=True, voters={"till"})
    assert new_disk.mark_if_new(files, has_run=False)
    unmarking = asyncio.create_task(new_disk.unmark_at_majority(files, lease, "till"))

    for _ in range(3):
        await asyncio.sleep(0)
    assert new_disk.mark_if_new(files, has_run=True)

    lease.voters = {"office", "till"}
    await unmarking
    assert not new_disk.mark_if_new(files, has_run=True)
