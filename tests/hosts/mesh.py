"""Mesh of real nodes: starts them together, watches them, ends them."""

from __future__ import annotations

import asyncio
import contextlib
import secrets
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.errors import CallError
from tests.hosts.blackbox import APPLICATION, released
from tests.hosts.host import NO_VARIABLES, Host
from tests.hosts.shape import Weather
from tests.hosts.trust import make_identity
from tests.hosts.wire import Means, Wire
from tests.hosts.witnesses import Holding

# Allows for nine processes that import everything at once on two shared cores.
MEET_TIMEOUT_S: Final = 90.0
POLL_S: Final = 0.1
QUIET_TIMEOUT_S: Final = 5.0

CALLS: Final = "calls.jsonl"
"""File of what black-box clients asked and were told, in the folder of the mesh."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Agreement:
    """The time that a mesh took to converge, in seconds, or None on timeout.

    Attributes:
        data_s: until all nodes had identical bytes for the system, and their links were idle.
        members_s: until each node considered all nodes alive.
    """

    data_s: float | None
    members_s: float | None


class Mesh:
    """All hosts and their network.

    Args:
        size: the number of hosts.
        folder: holds all their files.
        means: how the hosts are isolated.
        seed: determines the network faults.
        has_disks: whether each host gets a small file system of its own.
        bug: the bug to plant in all nodes, or empty.
        release: the commit that the nodes run until they are upgraded. Empty for this checkout.
        application: the arguments that give a node its actors.
    """

    def __init__(
        self,
        size: int,
        folder: Path,
        *,
        means: Means,
        seed: int,
        has_disks: bool,
        bug: str = "",
        release: str = "",
        application: Sequence[str] = APPLICATION,
    ) -> None:
        self.means = means
        self.folder = folder
        self.wire = Wire(means, size, seed)
        self.hosts: list[Host] = []
        self._size = size
        self._has_disks = has_disks
        self._bug = bug
        self._release = release
        self._application = application
        self._cluster = f"hosts-{secrets.token_hex(4)}"

    async def start(self) -> float:
        """Starts all hosts, and returns the seconds until all nodes found each other.

        Raises `RuntimeError` on timeout.
        """
        started_s = time.monotonic()
        await self.wire.start()
        names = [f"h{number}" for number in range(self._size)]
        trust = await make_identity(self.folder / "identity", self._cluster, names)
        # Without `--expected-nodes`, a host that lost its disk would be a majority of one until it finds the others.
        settings = ("--expected-nodes", str(self._size), *self._application, *trust)
        release = released(self.folder / "release", self._release) if self._release else NO_VARIABLES
        for number in range(self._size):
            host = Host(
                number, self.folder, wire=self.wire, cluster=self._cluster, settings=settings, has_disk=self._has_disks,
                bug=self._bug, release=release,
            )  # fmt: skip
            self.hosts.append(host)
        await asyncio.gather(*(host.start() for host in self.hosts))
        await self.meet()
        return time.monotonic() - started_s

    async def close(self) -> None:
        """Ends everything, whatever state it is in."""
        await asyncio.gather(*(host.close() for host in self.hosts), return_exceptions=True)
        await self.wire.close()

    @property
    def clients(self) -> dict[str, Client]:
        """The clients of all nodes, by node name."""
        return {host.name: host.client for host in self.hosts}

    async def become(self, weather: Weather) -> None:
        """Applies these network conditions to the links."""
        await self.wire.become(weather)

    async def agree(self, system: str, timeout_s: float) -> Agreement:
        """Waits until all nodes have converged and know each other."""
        started_s = time.monotonic()

        async def timed(check: Callable[[], Awaitable[bool]]) -> float | None:
            return time.monotonic() - started_s if await _within(timeout_s, check) else None

        data_s, members_s = await asyncio.gather(timed(lambda: self._is_equal(system)), timed(self._all_alive))
        return Agreement(data_s=data_s, members_s=members_s)

    async def meet(self) -> None:
        """Waits until each node considers all others alive. Raises `RuntimeError` on timeout."""
        if not await _within(MEET_TIMEOUT_S, self._all_alive):
            seen = "; ".join(await asyncio.gather(*(_seen_by(host) for host in self.hosts)))
            raise RuntimeError(f"{self._size} hosts did not find each other in {MEET_TIMEOUT_S:.0f} s: {seen}")

    async def link(self) -> None:
        """Waits until each node is linked to all others, as an operator does before stopping the next node.

        Raises `RuntimeError` on timeout.
        """
        await self.meet()
        if not await _within(MEET_TIMEOUT_S, self._all_linked):
            raise RuntimeError(f"{self._size} hosts were not linked again in {MEET_TIMEOUT_S:.0f} s")

    async def outgrow(self) -> None:
        """Waits until no node reports a voter of an older version. Raises `RuntimeError` on timeout."""
        if not await _within(MEET_TIMEOUT_S, self._none_older):
            raise RuntimeError(f"a node still waits for an older one after {MEET_TIMEOUT_S:.0f} s")

    async def holdings(self, system: str) -> list[Holding]:
        """Returns each node's state of a system."""
        return list(await asyncio.gather(*(_holding(host, system) for host in self.hosts)))

    async def deaths(self, *, without: Host | None) -> int:
        """How often nodes have declared another one dead, since their starts."""
        found = [await host.client.status() for host in self.hosts if host is not without]
        return sum(status.counters.get("gossip.member.died", 0) for status in found)

    async def alarms(self) -> dict[str, int]:
        """Returns the alarms that nodes have raised since they started, by kind."""
        found: dict[str, int] = {}
        for host in self.hosts:
            for name, count in (await host.client.status()).counters.items():
                if name.startswith("replication.alarm.") and count:
                    kind = name.removeprefix("replication.")
                    found[kind] = found.get(kind, 0) + count
        return found

    async def _is_equal(self, system: str) -> bool:
        found = await asyncio.gather(*(host.client.status(digests=True) for host in self.hosts))
        digests = {item.digest for status in found for item in status.systems if item.system == system}
        have = sum(1 for status in found for item in status.systems if item.system == system)
        queued = sum(peer.queued_bytes for status in found for peer in status.peers)
        return len(digests) == 1 and have == self._size and queued == 0

    async def _all_alive(self) -> bool:
        names = {host.name for host in self.hosts}
        tables = await asyncio.gather(*(host.client.members() for host in self.hosts))
        return all({member.name for member in table if member.state == "alive"} == names for table in tables)

    async def _none_older(self) -> bool:
        found = await asyncio.gather(*(host.client.status() for host in self.hosts))
        return not any("runs an older version" in warning for status in found for warning in status.warnings)

    async def _all_linked(self) -> bool:
        found = await asyncio.gather(*(host.client.status() for host in self.hosts))
        return all(sum(peer.is_linked for peer in status.peers) >= self._size - 1 for status in found)


async def _seen_by(host: Host) -> str:
    """Returns a node's view of the members, or the reason why it does not respond."""
    try:
        table = await host.client.members()
    except CallError as error:
        return f"{host.name} {error.code} {error}"
    return f"{host.name} sees {', '.join(f'{member.name} {member.state}' for member in table)}"


async def _holding(host: Host, system: str) -> Holding:
    async def nothing_waits() -> bool:
        return not any(peer.queued_bytes for peer in (await host.client.status()).peers)

    # Anti-entropy runs all the time, so poll: a message in flight at one instant is not a stuck message.
    is_quiet = await _within(QUIET_TIMEOUT_S, nothing_waits)
    status = await host.client.status(digests=True)
    digest = next((item.digest for item in status.systems if item.system == system), "")
    values = {
        EntryKey(entry.system, entry.key, entry.type_name): entry.value
        async for entry in host.client.state.list(system)
    }
    queued = 0 if is_quiet else sum(peer.queued_bytes for peer in status.peers)
    return Holding(host.name, digest, values, queued)


async def _within(timeout_s: float, check: Callable[[], Awaitable[bool]]) -> bool:
    """Repeats a check until it holds. A node that does not respond counts as a failed check."""
    give_up_s = time.monotonic() + timeout_s
    while True:
        with contextlib.suppress(CallError):
            if await check():
                return True
        if time.monotonic() > give_up_s:
            return False
        await asyncio.sleep(POLL_S)


def logs_of(hosts: Sequence[Host]) -> list[Path]:
    """Returns the nodes' log files."""
    return [host.node.log_path for host in hosts if host.node.log_path.exists()]
