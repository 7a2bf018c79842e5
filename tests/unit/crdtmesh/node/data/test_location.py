import os
from pathlib import Path

import pytest

from crdtmesh.common.entry_keys import MESH_SYSTEM
from crdtmesh.config.settings import NodeConfig
from crdtmesh.node.data.location import data_elsewhere, disk_space_warnings, goes_with_node, missed_data
from crdtmesh.persistence.directory_lock import lock
from crdtmesh.persistence.sqlite import SqliteOptions, SqliteStore
from crdtmesh.replication.outputs import EntryKey
from tests.unit.crdtmesh.replication.mesh import Mesh, increment

DISK = "23 1 8:1 / / rw - ext4 /dev/sda1 rw"
LAYER = "23 1 0:50 / / rw - overlay overlay rw,lowerdir=/var/lib"
BTRFS_LAYER = "23 1 0:50 /var/lib/docker/btrfs/subvolumes/4f / rw - btrfs /dev/sda1 rw"
VOLUME = "40 23 8:1 /var/lib/docker/volumes/mesh/_data /data rw - ext4 /dev/sda1 rw"
EMPTY_DIR = "40 23 8:1 /kubelet/pods/1/volumes/kubernetes.io~empty-dir/data /data rw - ext4 /dev/sda1 rw"
MEMORY = r"41 23 0:60 / /run/my\040data rw - tmpfs tmpfs rw"


@pytest.mark.parametrize(
    ("mounts", "directory", "expected"),
    [
        ([DISK], "/data/n1", False),
        ([LAYER], "/data/n1", True),
        ([BTRFS_LAYER], "/data/n1", True),
        ([LAYER, VOLUME], "/data/n1", False),
        ([LAYER, VOLUME], "/database", True),
        ([LAYER, EMPTY_DIR], "/data", True),
        ([DISK, MEMORY], "/run/my data/n1", True),
        ([], "/data", False),
    ],
)
def test_ephemeral_directory_is_detected(tmp_path: Path, mounts: list[str], directory: str, expected: bool) -> None:
    (tmp_path / "proc/self").mkdir(parents=True)
    (tmp_path / "proc/self/mountinfo").write_text("\n".join(mounts))
    assert expected is goes_with_node(Path(directory), root=tmp_path)


def test_renamed_host_gets_a_hint_about_its_old_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    for name, cluster in (("kitchen", "crdtmesh"), ("cellar", "other")):
        store = SqliteStore(
            SqliteOptions(directory=tmp_path / "crdtmesh" / name, node=name, cluster=cluster), lambda *_: None
        )
        store.open()
        store.close()

    told = data_elsewhere(NodeConfig())
    assert "--name kitchen" in told
    mesh = Mesh("a")
    mesh.update("a", EntryKey(MESH_SYSTEM, "offers", "PNCounter"), increment())
    assert told == missed_data(NodeConfig(), mesh["a"].replica), "the hint is repeated while there is no state"
    mesh.update("a", EntryKey("shop", "milk", "PNCounter"), increment())
    assert "" == missed_data(NodeConfig(), mesh["a"].replica), "the hint ends once the node has state"
    assert "cellar" not in told
    assert "" == data_elsewhere(NodeConfig(name="second"))

    # The directory of a running node is not mistaken for this node's earlier one.
    held = lock(tmp_path / "crdtmesh" / "kitchen")
    assert "" == data_elsewhere(NodeConfig())
    held.release()


def test_a_directory_of_another_user_beside_it_keeps_no_node_from_starting(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    (tmp_path / "crdtmesh" / "theirs").mkdir(parents=True)

    def forbidden(path: Path) -> bool:
        raise PermissionError(13, "Permission denied", str(path))

    monkeypatch.setattr(Path, "exists", forbidden)
    assert "" == data_elsewhere(NodeConfig())


def test_nearly_full_disk_is_reported_before_a_write_fails(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def with_blocks(free: int, of: int = 1 << 20) -> None:
        found = os.statvfs_result((4096, 4096, of, free, free, 0, 0, 0, 0, 255))
        monkeypatch.setattr(os, "statvfs", lambda _: found)

    with_blocks(20_000)
    assert [] == disk_space_warnings(tmp_path)
    with_blocks(3_000)
    (text,) = disk_space_warnings(tmp_path)
    assert f"the disk of {tmp_path} has 11 MiB left" in text
    with_blocks(0, of=0)
    assert [] == disk_space_warnings(tmp_path), "the file system does not report its size"
