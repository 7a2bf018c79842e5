"""Peer cache: addresses of the last run's peers, contacted after a restart when no node of the join list answers.

The cache is one of the node's small files, rewritten whole a second after the members changed. Its addresses are
candidates like those of discovery: a stale one costs ever fewer attempts, and none is trusted. `leave` deletes it.
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import json
import logging
import threading
from collections.abc import Callable, Iterable
from typing import Final

import gossip
from crdtmesh.config.settings import split_address
from crdtmesh.errors import ConfigError
from crdtmesh.observability import logs
from crdtmesh.persistence.node_files import PEERS, NodeFiles

_LOG: Final = logging.getLogger(__name__)

# One peer that answers is enough, and of so many one will; the first of a larger mesh by name, so that changes among
# the others need no write. An address and its name take some 100 bytes.
PEERS_MAX: Final = 64

# Members that come together are written together.
WRITE_DELAY_S: Final = 1.0


class RememberedPeers:
    """A `gossip.Discovery` that offers the peers of the last run, and remembers those of this one."""

    def __init__(self, files: NodeFiles) -> None:
        self._files = files
        self._written: dict[str, str] = {}
        self._wanted: dict[str, str] = {}
        self._task: asyncio.Task[None] | None = None
        self._is_forgotten = False
        # A write that was begun ends in its thread, also if its task is cancelled; it must not come after the removal.
        self._lock = threading.Lock()

    async def start(self, announcement: gossip.Announcement, on_candidate: Callable[[gossip.Endpoint], None]) -> None:
        """Offers the peers in the file, once."""
        self._written = await asyncio.to_thread(self._read)
        for address in self._written.values():
            with contextlib.suppress(ConfigError, ValueError):
                host, port = split_address("address", address)
                endpoint = gossip.Endpoint(str(ipaddress.ip_address(host)), port)
                if endpoint != announcement.endpoint:
                    on_candidate(endpoint)

    async def close(self) -> None:
        """Writes nothing more."""
        if self._task is not None:
            self._task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await self._task
            self._task = None

    def note(self, peers: Iterable[tuple[str, str]]) -> None:
        """Has peers remembered, as names with addresses; the last ones stay when there are none any more."""
        wanted = dict(sorted(peers)[:PEERS_MAX])
        if wanted and not self._is_forgotten:
            self._wanted = wanted
            if wanted != self._written and (self._task is None or self._task.done()):
                self._task = asyncio.get_running_loop().create_task(self._write_soon(), name="remembered peers")

    async def forget(self) -> None:
        """This node leaves for good: no peer is remembered."""
        self._is_forgotten = True
        await self.close()
        await asyncio.to_thread(self._remove)

    async def _write_soon(self) -> None:
        while self._wanted != self._written:
            await asyncio.sleep(WRITE_DELAY_S)
            peers = self._wanted
            try:
                await asyncio.to_thread(self._write, peers)
            except OSError as error:
                # It is a convenience: the join list is there, and peers look for this node too.
                logs.event(_LOG, logging.WARNING, "peers.not_written", reason=str(error.strerror))
            self._written = peers

    def _write(self, peers: dict[str, str]) -> None:
        with self._lock:
            if not self._is_forgotten:
                self._files.write(PEERS, json.dumps({"peers": peers}).encode())

    def _remove(self) -> None:
        with self._lock, contextlib.suppress(OSError):
            self._files.write(PEERS, None)

    def _read(self) -> dict[str, str]:
        try:
            data = self._files.read(PEERS)
            peers = ({} if data is None else json.loads(data)["peers"]).items()
        except (OSError, ValueError, KeyError, TypeError, AttributeError, RecursionError) as error:
            logs.event(_LOG, logging.WARNING, "peers.unreadable", path=self._files.where(PEERS), reason=str(error))
            return {}
        return {name: address for name, address in list(peers)[:PEERS_MAX] if isinstance(address, str)}
