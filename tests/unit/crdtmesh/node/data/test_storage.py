"""A node's storage on SQLite: its keys, its small files, and the settings that it refuses."""

import base64
import platform
import time

import pytest

from crdtmesh.config.settings import NodeConfig
from crdtmesh.errors import ConfigError
from crdtmesh.identity.files import write_secret
from crdtmesh.identity.keys import encode_keys, key_id
from crdtmesh.node.data.storage import NodeStorage
from crdtmesh.node.data.store_access import DatabaseNote, storage_keys
from crdtmesh.persistence.node_files import NEW_DISK, RUNS
from tests.unit.crdtmesh.node.data.storage_helpers import opened

KEY, OTHER = b"k" * 32, b"o" * 32
DATABASE = "postgresql://mesh@127.0.0.1:1/mesh"


def config_in(folder, **settings):
    return NodeConfig(name="a", data_dir=folder / "data", identity_dir=folder / "identity", **settings)


@pytest.mark.parametrize("name", [RUNS, NEW_DISK])
async def test_small_files_move_into_a_store_that_gets_encrypted(name, tmp_path, monkeypatch):
    plain = await opened(config_in(tmp_path))
    plain.files.write(name, b"earlier runs")
    plain.close()
    assert (tmp_path / "data" / name).exists()
    monkeypatch.setenv("CRDTMESH_STORAGE_KEY", base64.b64encode(KEY).decode())
    for _ in range(2):
        encrypted = await opened(config_in(tmp_path))
        encrypted.close()
        assert b"earlier runs" == encrypted.files.read(name)
    assert [] == [path for path in (tmp_path / "data").iterdir() if b"earlier runs" in path.read_bytes()]


async def test_running_node_survives_a_broken_key_file_and_one_that_drops_the_old_key(tmp_path):
    file = tmp_path / "storage.key"
    write_secret(file, encode_keys([KEY]))
    storage = await opened(config_in(tmp_path, storage_key_file=file))
    storage.files.write(RUNS, b"runs")
    file.write_text("half a ke")
    storage.reload_keys()
    assert ["can't restart" in warning for warning in storage.warnings()] == [True]
    file.write_bytes(encode_keys([OTHER]))
    storage.reload_keys()
    deadline = time.monotonic() + 20
    while storage.view().keys != [key_id(OTHER)] and time.monotonic() < deadline:
        time.sleep(0.01)  # noqa: ASYNC251 - the store has a thread of its own
    storage.close()
    again = await opened(config_in(tmp_path, storage_key_file=file))
    again.close()
    assert ([], b"runs") == (list(storage.warnings()), again.files.read(RUNS))


def test_keys_of_the_file_come_before_those_of_spawns_variable(tmp_path, monkeypatch):
    file = tmp_path / "storage.key"
    write_secret(file, b"\xef\xbb\xbf" + base64.b64encode(OTHER) + b" \r\n")
    monkeypatch.setenv("SPAWN_STATESTORE_KEY", f'"{base64.b64encode(KEY).decode()}"\r')
    assert [OTHER, KEY] == list(storage_keys(config_in(tmp_path, storage_key_file=file)).values())


@pytest.mark.parametrize("text", ["my passphrase", base64.b64encode(bytes(16)).decode(), KEY.hex()])
def test_variable_without_a_key_of_32_bytes_is_refused_without_quoting_it(tmp_path, monkeypatch, text):
    monkeypatch.setenv("SPAWN_STATESTORE_KEY", text)
    with pytest.raises(ConfigError, match="SPAWN_STATESTORE_KEY: expected keys of 32 bytes") as refused:
        NodeStorage(config_in(tmp_path))
    assert text not in str(refused.value)


def test_node_with_a_certificate_cannot_claim_a_store(tmp_path):
    with pytest.raises(ConfigError, match="stable name"):
        NodeStorage(config_in(tmp_path, store=DATABASE, store_claim=True, certificate=tmp_path / "node.pem"))


def test_node_of_a_database_does_not_start_empty_when_the_setting_is_forgotten(tmp_path):
    (tmp_path / "data").mkdir()
    DatabaseNote(DATABASE, "a", 1, 1).write(tmp_path / "data")
    with pytest.raises(ConfigError, match=f"keeps its state in {DATABASE}"):
        NodeStorage(config_in(tmp_path))
    assert NodeStorage(config_in(tmp_path, store="sqlite")).location.endswith("state.sqlite3")


async def test_node_with_a_sqlite_store_refuses_a_database_and_names_both_remedies(tmp_path):
    (await opened(config_in(tmp_path))).close()

    with pytest.raises(ConfigError, match=r'store = "sqlite".*crdtmesh backup .* && crdtmesh restore'):
        NodeStorage(config_in(tmp_path, store=DATABASE))
    (await opened(config_in(tmp_path, store="sqlite"))).close()


@pytest.fixture
def machine(tmp_path, monkeypatch):
    """Returns the settings of a node in its default directory, on a machine with a given hostname."""
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))

    def config_on(hostname, **settings):
        monkeypatch.setattr(platform, "node", lambda: hostname)
        return NodeConfig(identity_dir=tmp_path / "identity", **settings)

    return config_on


@pytest.mark.parametrize("has_sqlite", [True, False])
async def test_renamed_machine_does_not_begin_empty_before_or_after_the_remedy(machine, has_sqlite):
    old = machine("laptop")
    (await opened(old)).close()
    if not has_sqlite:  # its store is in a database
        (old.data_path / "state.sqlite3").unlink()

    for _ in range(2):
        with pytest.raises(ConfigError, match="--name laptop to continue"):
            NodeStorage(machine("dhcp-17"))
        (await opened(machine("dhcp-17", name="laptop"))).close()


@pytest.mark.parametrize("case", ["old name was given", "new name is given", "moved aside", "running", "other cluster"])
async def test_new_node_starts_beside_a_directory_that_is_not_its_past(machine, case):
    settings = {"old name was given": {"name": "laptop"}, "other cluster": {"cluster": "lab"}}.get(case, {})
    old = await opened(machine("laptop", **settings))
    if case != "running":
        old.close()
    if case == "moved aside":
        old.config.data_path.rename(old.config.data_path.with_name("laptop.broken"))

    new = await opened(machine("till", **({"name": "till"} if case == "new name is given" else {})))
    new.close()
    if case == "running":
        old.close()

    assert "till" == new.config.data_path.name
