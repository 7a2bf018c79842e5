"""Memory limits of the system: the memory that the control groups of this process, or the machine, allow it.

A systemd unit with `MemoryMax=512M` and a container are control groups. A limit binds all groups below it, so the least
one on the way up counts. Both versions are read: 2 (`memory.max`, `memory.high`) and 1 (`memory.limit_in_bytes`).
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import Final, NamedTuple

# A group above `memory.high` is slowed down until it has given memory back.
_FILES: Final = {"cgroup2": ("memory.max", "memory.high"), "cgroup": ("memory.limit_in_bytes",)}

_ESCAPE: Final = re.compile(r"\\([0-7]{3})")


class _Mount(NamedTuple):
    """A mounted hierarchy of control groups.

    Attributes:
        kind: of the file system: `cgroup2` or `cgroup`.
        root: the group that is shown at `path`; in a container often the container's own.
    """

    kind: str
    root: PurePosixPath
    path: Path


def memory_bytes(root: Path = Path("/")) -> int:
    """The memory that this process may use, in bytes; 0 where the system does not tell.

    Args:
        root: under which `proc` and the control groups are looked for.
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
        # A group outside of what is mounted here is that of a container that sees itself as the top.
        below = group.relative_to(mount.root) if group.is_relative_to(mount.root) else PurePosixPath()
        for folder in (below, *below.parents):
            for name in _FILES[mount.kind]:
                with contextlib.suppress(OSError, ValueError):  # no such limit ("max"), or none at the top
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
        return path.read_text(encoding="utf-8", errors="replace").splitlines()
    except OSError:
        return []
