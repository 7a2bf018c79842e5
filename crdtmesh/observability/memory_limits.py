"""Finds how much memory this process may use, from its control groups (cgroups) and the size of the machine.

Containers and systemd units with `MemoryMax=` are cgroups. A limit also applies to all groups below it, so the smallest
limit among the ancestors is used. Both cgroup v2 (`memory.max`, `memory.high`) and v1 (`memory.limit_in_bytes`) are
read.
"""

import contextlib
import os
import re
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import Final, NamedTuple

# `memory.high` counts as a limit, because a group above it is throttled until it frees memory.
_FILES: Final = {"cgroup2": ("memory.max", "memory.high"), "cgroup": ("memory.limit_in_bytes",)}

_ESCAPE: Final = re.compile(r"\\([0-7]{3})")


class _Mount(NamedTuple):
    """A mounted cgroup hierarchy.

    Attributes:
        kind: the file system type, `cgroup2` or `cgroup`.
        root: the group that is mounted at `path`; in a container, often the container's own group.
    """

    kind: str
    root: PurePosixPath
    path: Path


def memory_bytes(root: Path = Path("/")) -> int:
    """Returns the memory that this process may use in bytes, or 0 if that is unknown.

    Args:
        root: the directory that contains `proc` and the cgroup mounts.
    """
    found = [*_group_limits(root)]
    with contextlib.suppress(OSError, ValueError):
        found.append(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"))
    return min(found, default=0)


def _group_limits(root: Path) -> Iterator[int]:
    for mount in _mounts(root):
        group = _group_of(root, mount.kind)
        if group is None:
            continue
        # If the group is outside the mounted subtree, this is a container that sees its own group as the root.
        below = group.relative_to(mount.root) if group.is_relative_to(mount.root) else PurePosixPath()
        for folder in (below, *below.parents):
            for name in _FILES[mount.kind]:
                # No limit: the value is "max", or the root has no such file.
                with contextlib.suppress(OSError, ValueError):
                    yield int((mount.path / folder / name).read_text(encoding="ascii"))


def _group_of(root: Path, kind: str) -> PurePosixPath | None:
    """The group of this process that limits its memory."""
    for line in _lines(root / "proc/self/cgroup"):
        _, controllers, path = line.split(":", 2)
        if "memory" in controllers.split(",") if kind == "cgroup" else not controllers:
            return PurePosixPath(path)
    return None


def _mounts(root: Path) -> Iterator[_Mount]:
    for line in _lines(root / "proc/self/mountinfo"):
        place, _, system = line.partition(" - ")
        kind, _, options = system.split(" ", 2)
        if kind == "cgroup2" or (kind == "cgroup" and "memory" in options.split(" ")[-1].split(",")):
            shown, path = (_ESCAPE.sub(lambda code: chr(int(code[1], 8)), part) for part in place.split(" ")[3:5])
            yield _Mount(kind, PurePosixPath(shown), root / path.lstrip("/"))


def _lines(path: Path) -> list[str]:
    try:
        return path.read_text(errors="replace").splitlines()
    except OSError:
        return []
