"""Place of a data directory: whether it outlives the node's container or machine, and which others lie beside it.

State on a `tmpfs`, in a container's own layer or in a pod's `emptyDir` goes with the node. A node there that is stopped
never comes back with its data, so it has to leave the voter lists; any other one keeps its place.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import Final

from crdtmesh.common.entry_keys import MESH_SYSTEM
from crdtmesh.config.settings import NodeConfig
from crdtmesh.node.warnings.table import Condition
from crdtmesh.persistence.directory_lock import lock
from crdtmesh.persistence.errors import StorageError
from crdtmesh.persistence.store_files import DATABASE_NAME, read_meta
from crdtmesh.replication.replica import Replica

# As much as the largest document, which comes in one piece.
FREE_BYTES_MIN: Final = 64 << 20

_IN_MEMORY: Final = frozenset({"tmpfs", "ramfs"})
_LAYERS: Final = frozenset({"overlay", "aufs", "fuse.fuse-overlayfs"})

# Names of a container's own layer on file systems that have snapshots, and of an `emptyDir` on any.
_LAYER_ROOT: Final = re.compile(r"/(docker|containers|containerd)/")
_EMPTY_DIR: Final = "/kubernetes.io~empty-dir/"

_ESCAPE: Final = re.compile(r"\\([0-7]{3})")


def missed_data(config: NodeConfig, replica: Replica) -> str:
    """The hint of `data_elsewhere` for a node without state; empty for one that has any.

    At each start until there is state: a host that was renamed is often started several times before the log is read.
    """
    has_state = any(shard.entries for shard in replica.summary() if shard.system != MESH_SYSTEM)
    return "" if has_state else data_elsewhere(config)


def free_bytes_at(directory: Path) -> int | None:
    """Free bytes for the user on the disk of a directory; None where the file system does not say."""
    try:
        found = os.statvfs(directory)
    except OSError:
        return None
    return found.f_bavail * found.f_frsize if found.f_blocks else None


def disk_space_warnings(directory: Path) -> list[str]:
    """A warning if the disk is about to be full, while the node still takes updates."""
    room = free_bytes_at(directory)
    if room is None or room >= FREE_BYTES_MIN:
        return []
    return [Condition.DISK_NEARLY_FULL.says(directory=directory, mib=room >> 20)]


def goes_with_node(directory: Path, *, root: Path = Path("/")) -> bool:
    """Whether a directory vanishes with the container or the machine; False where the system does not tell.

    Args:
        directory: absolute, without symbolic links.
        root: under which `proc` is looked for.
    """
    found = (PurePosixPath("/"), "", "")
    for place, shown, kind in _mounts(root):
        # The later one of two at the same place hides the other.
        if directory.is_relative_to(place) and len(place.parts) >= len(found[0].parts):
            found = place, shown, kind
    place, shown, kind = found
    if kind in _IN_MEMORY or _EMPTY_DIR in f"{shown}/":
        return True
    return place == PurePosixPath("/") and (kind in _LAYERS or _LAYER_ROOT.search(shown) is not None)


def _mounts(root: Path) -> Iterator[tuple[PurePosixPath, str, str]]:
    """Each mount: its place, the folder of the file system that is shown there, and the file system's kind."""
    try:
        lines = (root / "proc/self/mountinfo").read_text(encoding="utf-8", errors="replace").splitlines()
    except OSError:
        return
    for line in lines:
        before, _, after = line.partition(" - ")
        shown, place = (_ESCAPE.sub(lambda code: chr(int(code[1], 8)), part) for part in before.split(" ")[3:5])
        yield PurePosixPath(place), shown, after.split(" ", 1)[0]


def data_elsewhere(config: NodeConfig) -> str:
    """A hint at the directory that a node with an empty one may have meant; empty when there is none.

    The default directory has the node's name, and the default name is the host's: on a host that was renamed, or in a
    container that was made anew, the state is in a directory beside it.
    """
    if config.data_dir is not None or config.name != NodeConfig().name:
        return ""
    found = sorted(filter(None, (_resting_node(path, config) for path in config.data_path.parent.glob("*"))))
    if not found:
        return ""
    names = " or ".join(f"--name {name}" for name, _ in found[:3])
    paths = ", ".join(str(path) for _, path in found[:3])
    return f"if this host was renamed, start the node with {names}: its state is in {paths}"


def _resting_node(directory: Path, config: NodeConfig) -> tuple[str, Path] | None:
    """The node of this cluster whose directory it is, unless that node runs."""
    try:
        if directory == config.data_path or not (directory / DATABASE_NAME).exists():
            return None
        held = lock(directory)
        try:
            meta = read_meta(directory / DATABASE_NAME)
        finally:
            held.release()
    except (StorageError, OSError):  # of another user, perhaps
        return None
    return (meta.node, directory) if meta.cluster == config.cluster else None
