"""Whether a disk counts as new, after its store was moved, replaced or restored by hand."""

import base64
import secrets
import shutil

import pytest

from crdtmesh.config.settings import NodeConfig
from crdtmesh.node.cores import make_replica
from crdtmesh.node.data.backups import back_up
from crdtmesh.node.data.storage import NodeStorage
from crdtmesh.node.rights.own_rights import begin_run, has_run
from crdtmesh.node.voting.new_disk import mark_if_new
from crdtmesh.persistence.node_files import LAST_STORE, NEW_DISK


class Machine:
    def __init__(self, folder):
        self.folder = folder
        self.config = NodeConfig(name="a", data_dir=folder / "data", identity_dir=folder / "identity")
        self.store = folder / "data" / "state.sqlite3"
        self.earlier = []

    async def run(self, *, has_majority=False, is_killed_after=""):
        """Starts and stops the node's storage. Returns whether its disk counted as new."""
        storage = NodeStorage(self.config)
        await storage.open(lambda seq, error: None)
        try:
            if is_killed_after == "open":
                return None
            storage.load(make_replica(self.config))
            if is_killed_after == "load":
                return None
            is_new = mark_if_new(storage.files, has_run=has_run(storage.files))
            self.earlier = begin_run(storage.files, secrets.token_bytes(16))
            if has_majority:
                storage.files.write(NEW_DISK, None)
            return is_new
        finally:
            storage.close()


@pytest.fixture
async def machine(tmp_path):
    made = Machine(tmp_path)
    assert await made.run(has_majority=True)
    assert not await made.run()
    return made


@pytest.mark.parametrize("starts", [1, 2])
async def test_store_that_was_away_during_a_start_continues_as_it_was(machine, starts):
    first_run = machine.earlier
    away = machine.store.rename(machine.folder / "away")
    for _ in range(starts):
        assert await machine.run()
    away.replace(machine.store)
    assert not await machine.run()
    assert (first_run, 2) == (machine.earlier[:1], len(machine.earlier))
    assert not await machine.run()


async def test_store_that_returns_after_its_stand_in_had_a_majority_is_new(machine):
    away = machine.store.rename(machine.folder / "away")
    assert await machine.run(has_majority=True)
    away.replace(machine.store)
    assert await machine.run()


@pytest.mark.parametrize("is_killed_after", ["", "open", "load"])
@pytest.mark.parametrize("has_record", [False, True], ids=["first start after the upgrade", "later start"])
@pytest.mark.parametrize("adds_key", [False, True], ids=["plain", "with a new key"])
@pytest.mark.parametrize("change", ["deleted", "backup"])
async def test_store_that_went_back_is_new(machine, monkeypatch, change, adds_key, has_record, is_killed_after):
    back_up(machine.store.parent, machine.folder / "backup")
    assert not await machine.run()
    if change == "deleted":
        machine.store.unlink()
    else:
        shutil.copyfile(machine.folder / "backup", machine.store)
    if not has_record:
        machine.store.with_name(LAST_STORE).unlink()
    if adds_key:
        monkeypatch.setenv("CRDTMESH_STORAGE_KEY", base64.b64encode(b"k" * 32).decode())
    if is_killed_after:
        await machine.run(is_killed_after=is_killed_after)
    assert await machine.run(has_majority=True)
    assert not await machine.run()


async def test_new_key_alone_does_not_make_a_disk_new(machine, monkeypatch):
    monkeypatch.setenv("CRDTMESH_STORAGE_KEY", base64.b64encode(b"k" * 32).decode())
    assert not await machine.run()
    assert not await machine.run()
