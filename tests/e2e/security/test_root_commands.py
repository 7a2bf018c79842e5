"""Commands that root runs leave the node's files to the node's user."""

import os
import stat
import threading
from pathlib import Path

import pytest
from click.testing import CliRunner

from crdtmesh.cli.main import cli
from crdtmesh.common import file_owners
from crdtmesh.identity.files import locked, write_secret
from crdtmesh.trial.local_node import LocalNode

pytestmark = [pytest.mark.e2e, pytest.mark.skipif(not file_owners.is_root(), reason="needs root")]

NODE = (4_001, 4_002)
ROOT = (0, 0)


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    """A working directory of the node's user, with an empty identity folder."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("CRDTMESH_IDENTITY_DIR", "identity")
    Path("identity").mkdir()
    for path in (".", "identity"):
        os.chown(path, *NODE)
    yield
    file_owners.set_node_folders()


def run(line):
    result = CliRunner().invoke(cli, line.split())
    assert 0 == result.exit_code, result.output


def owner(path):
    found = os.lstat(path)
    return found.st_uid, found.st_gid


def test_replaced_file_keeps_its_owner_group_and_mode_and_no_lock_of_root_stays():
    run("keys generate --storage storage.key")
    assert ROOT == owner("storage.key")  # it is outside the node's folders
    os.chown("storage.key", 4_003, 4_004)
    Path("storage.key").chmod(0o400)

    run("keys rotate --storage storage.key")

    assert (4_003, 4_004) == owner("storage.key")
    assert 0o400 == stat.S_IMODE(Path("storage.key").stat().st_mode)
    assert ["identity", "storage.key"] == sorted(path.name for path in Path().iterdir())


def test_everything_new_in_the_identity_folder_belongs_to_its_owner():
    for line in ("certs init", "certs issue home", "tokens issue app --role client", "keys rotate add"):
        run(line)
    run("keys generate --storage identity/storage.key")

    owners = {str(path.relative_to("identity")): owner(path) for path in Path("identity").rglob("*")}
    assert {"nodes", "nodes/home.pem", "issued.jsonl", ".tokens.json.lock", "storage.key"} <= owners.keys()
    assert {NODE} == set(owners.values())


def test_existing_file_that_is_only_appended_to_keeps_its_owner():
    run("certs init")
    Path("identity/issued.jsonl").touch(0o600)

    run("certs issue home")

    assert ROOT == owner("identity/issued.jsonl")


def test_file_that_a_link_leads_out_of_the_identity_folder_stays_roots():
    run("certs init")
    Path("elsewhere").mkdir()
    Path("identity/nodes").symlink_to("../elsewhere")

    run("certs issue home")

    assert (ROOT, ROOT) == (owner("elsewhere"), owner("elsewhere/home.pem"))


def test_secret_that_was_read_through_a_link_is_not_given_away():
    run("keys generate --storage roots.key")
    Path("identity/gossip.keys").symlink_to("../roots.key")
    os.lchown("identity/gossip.keys", *NODE)

    run("keys rotate add")

    assert (ROOT, ROOT) == (owner("roots.key"), owner("identity/gossip.keys"))


def test_lock_excludes_others_although_root_deletes_its_file():
    path = Path("count")
    write_secret(path, b"0")

    def count():
        for _ in range(50):
            with locked(path):
                path.write_text(str(int(path.read_text()) + 1))

    threads = [threading.Thread(target=count) for _ in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()

    assert "200" == path.read_text()


async def test_store_that_root_restores_belongs_to_the_owner_of_the_data_directory(tmp_path):
    node = LocalNode("home", tmp_path, cluster="unit", arguments=("--discovery", "none"))
    await node.start()
    assert 0 == await node.stop()
    Path("restored").mkdir()
    os.chown("restored", *NODE)

    run(f"backup home.backup --data-dir {tmp_path / node.name}")
    run("restore home.backup --data-dir restored --name home --cluster unit")

    assert ROOT == owner("home.backup")
    assert {NODE} == {owner(path) for path in Path("restored").iterdir()}
