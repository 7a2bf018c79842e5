"""Reloads users' `.proto` files when they change. If the new files are invalid, the old ones stay in use."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final, Protocol

from crdtmesh.edge.contracts.proto_files import files_in, read_protos
from crdtmesh.edge.contracts.transcoding import Transcoding
from crdtmesh.errors import ConfigError
from crdtmesh.observability import logs

_LOG: Final = logging.getLogger(__name__)

# The polling interval. Checking a hundred files takes a millisecond, in a thread.
INTERVAL_S: Final = 2.0
# How long files must be unchanged before they are read. A file that is being saved is briefly empty, and an empty file
# is valid but has no services.
SETTLED_S: Final = 0.2

FilesState = tuple[tuple[str, int, int, int], ...]


class Reloadable(Protocol):
    """The part of `services.Contracts` that reloading needs."""

    fault: str
    names: list[str]

    def adopt(self, transcoding: Transcoding) -> None:
        """Serves the services of these files in place of the earlier ones."""


def state_of(path: Path) -> FilesState:
    """Returns a value that changes whenever a file is saved, added or removed."""
    found = []
    for file in [path / name for name in files_in(path)] if path.is_dir() else [path]:
        with contextlib.suppress(OSError):  # the file was just removed
            stat = file.stat()
            found.append((str(file), stat.st_mtime_ns, stat.st_size, stat.st_ino))
    return tuple(found)


async def watch(contracts: Reloadable, path: Path, seen: FilesState, changed: Callable[[], Awaitable[None]]) -> None:
    """Polls the files and reloads the contracts after each change, until it is cancelled.

    Args:
        seen: the state of the files when they were last read.
        changed: called after each successful reload.
    """
    while True:
        await asyncio.sleep(INTERVAL_S)
        try:
            now = await settled(lambda: state_of(path), seen)
            if now == seen:
                continue
            transcoding = await asyncio.to_thread(lambda: Transcoding(read_protos(path)))
        except OSError:  # for example, too many open files; the next poll tries again
            continue
        except ConfigError as error:
            seen = now
            contracts.fault = str(error)
            logs.event(_LOG, logging.ERROR, "contract.not_reloaded", reason=contracts.fault)
            continue
        seen = now
        contracts.adopt(transcoding)
        await changed()
        logs.event(_LOG, logging.INFO, "contract.reloaded", services=len(contracts.names))


async def settled(state: Callable[[], FilesState], seen: FilesState) -> FilesState:
    """Returns the state of the files once it has stopped changing."""
    now = await asyncio.to_thread(state)
    while now != seen:
        seen = now
        await asyncio.sleep(SETTLED_S)
        now = await asyncio.to_thread(state)
    return now
