"""A node knows that its disk is new after each way in which its store can lose the writes of earlier runs."""

import pytest

from crdtmesh.config.settings import NodeConfig
from crdtmesh.node.data.backups import back_up, restore_database
from crdtmesh.node.data.storage import NodeStorage
from crdtmesh.node.data.store_access import sql_options
from crdtmesh.node.rights.own_rights import begin_run, has_run
from crdtmesh.persistence.store_files import DATABASE_NAME
from tests.unit.crdtmesh.node.data.storage_helpers import opened


async def run(config, replica_id):
    """Starts and stops a node's storage. Returns whether it found an earlier run on this disk."""
    storage = await opened(config)
    try:
        found = has_run(storage.files)
        begin_run(storage.files, replica_id)
        return found
    finally:
        storage.close()


async def end_before_loading(config):
    storage = NodeStorage(config)
    await storage.open(lambda seq, error: None)
    storage.close()


@pytest.mark.parametrize("is_interrupted", [False, True], ids=["whole start", "interrupted start"])
@pytest.mark.parametrize("loss", [None, "deleted file", "restored into a database", "database set back"])
async def test_earlier_runs_count_only_while_the_store_has_their_writes(loss, is_interrupted, database, tmp_path):
    in_folder = NodeConfig(name="a", data_dir=tmp_path / "a")
    in_database = NodeConfig(name="a", data_dir=tmp_path / "a", store=database.url.text(with_password=True))
    config = in_database if loss == "database set back" else in_folder
    assert not await run(config, b"1")
    if config is in_database:
        set_back = database.server.save(database.url)
    else:
        back_up(config.data_path, tmp_path / "backup")
    assert await run(config, b"2")

    match loss:
        case "deleted file":
            (config.data_path / DATABASE_NAME).unlink()
        case "restored into a database":
            config = in_database
            restore_database(tmp_path / "backup", sql_options(config, config.database, None), config.data_path)
        case "database set back":
            set_back()
    if is_interrupted:
        await end_before_loading(config)

    assert (loss is None) == await run(config, b"3")
    assert await run(config, b"4")
