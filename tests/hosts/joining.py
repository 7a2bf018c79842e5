"""A new node receives many keys despite partitions and a killed sender, and no node loses keys later.

Run it manually, because it takes 15 minutes: `python -m tests.hosts --joining 400000`. Two hosts have the keys and have
trimmed their indexes, so the third host needs shard transfers. It is linked to the two hosts alternately, and
partitioned in between for longer than a link's idle timeout, so each shard transfer continues at the other host.
"""

from __future__ import annotations

import asyncio
import secrets
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

from benchmarks.scale import SYSTEM, fill
from tests.hosts.enclosure import Grounds
from tests.hosts.host import Host
from tests.hosts.shape import Weather, between
from tests.hosts.trust import make_identity
from tests.hosts.wire import Wire

HOSTS: Final = 3
CUTS: Final = 5
CUT_S: Final = 15.0
COMPLETE_TIMEOUT_S: Final = 1_200.0
# Each node audits one shard per minute, so damage that an audit spreads would show within this time.
LATER_S: Final = 600.0
# Shorter than the transfer of a shard of 25,000 keys, so that each partition interrupts the next shard.
POLL_S: Final = 0.2


class Joining:
    """The two hosts with the keys, and the new host.

    Args:
        grounds: the capabilities of this machine.
        folder: holds all files.
        keys: the number of keys.
        says: receives a progress line for each step.
    """

    def __init__(self, grounds: Grounds, folder: Path, keys: int, says: Callable[[str], None]) -> None:
        self._folder = folder
        self._keys = keys
        self._says = says
        self._wire = Wire(grounds.means, HOSTS, seed=1)
        self._cluster = f"hosts-{secrets.token_hex(4)}"
        self._hosts: list[Host] = []

    async def run(self) -> bool:
        """Runs the scenario, and returns whether all nodes had all keys in the end."""
        await self._wire.start()
        try:
            names = [f"h{number}" for number in range(HOSTS)]
            settings = await make_identity(self._folder / "identity", self._cluster, names)
            self._hosts = [
                Host(
                    number, self._folder, wire=self._wire, cluster=self._cluster, settings=settings, has_disk=False,
                    start_timeout_s=COMPLETE_TIMEOUT_S,
                )
                for number in range(HOSTS)
            ]  # fmt: skip
            old, other, new = self._hosts
            await asyncio.to_thread(
                fill, self._folder / f"disk-{old.name}" / "d", self._keys, node=old.name, cluster=self._cluster
            )
            self._says(f"{old.name} has {self._keys:,} keys")
            await old.start()
            await other.start()
            await self._complete((old, other))
            await asyncio.gather(new.start(), self._trouble())
            await self._complete(self._hosts)
            await asyncio.sleep(LATER_S)
            return await self._is_whole()
        finally:
            await asyncio.gather(*(host.close() for host in self._hosts), return_exceptions=True)
            await self._wire.close()

    async def _trouble(self) -> None:
        """The new host is linked to one of the others at a time, and partitioned in between; one of them is killed."""
        new = self._hosts[-1]
        for number in range(CUTS):
            sender, other = self._hosts[number % 2], self._hosts[1 - number % 2]
            await self._cut(new, other)
            sent = await self._sent(sender)
            async with asyncio.timeout(COMPLETE_TIMEOUT_S):
                while True:
                    if await self._sent(sender) > sent:
                        break
                    await asyncio.sleep(POLL_S)
            if number == CUTS // 2:
                await sender.kill()
                await sender.node.start()
                self._says(f"{sender.name} was killed, and is back")
            await self._cut(new, sender, other)
            self._says(
                f"{new.name} is partitioned from {sender.name}, which has handed over {await self._sent(sender)} shards"
            )
            await asyncio.sleep(CUT_S)
        await self._wire.become(Weather())

    async def _cut(self, new: Host, *others: Host) -> None:
        pairs = between(frozenset({new.number}), frozenset(host.number for host in others))
        await self._wire.become(Weather().cutting(pairs))

    async def _sent(self, host: Host) -> int:
        """Returns how many shards a host has sent.

        The new host cannot be asked, because it does not respond until it has all shards.
        """
        return (await host.client.status()).counters["replication.handover.sent"]

    async def _complete(self, hosts: list[Host] | tuple[Host, ...]) -> None:
        """Waits until these hosts have all keys, or raises `TimeoutError`."""
        began_s = time.monotonic()
        async with asyncio.timeout(COMPLETE_TIMEOUT_S):
            while True:
                if all([await self._held(host) == self._keys for host in hosts]):
                    break
                await asyncio.sleep(POLL_S)
        self._says(f"{len(hosts)} hosts have all keys after {time.monotonic() - began_s:.0f} s")

    async def _held(self, host: Host) -> int:
        status = await host.client.status()
        return sum(item.entries for item in status.systems if item.system == SYSTEM)

    async def _is_whole(self) -> bool:
        found = [await host.client.status(digests=True, timeout=COMPLETE_TIMEOUT_S) for host in self._hosts]
        held = {item.digest: item.entries for status in found for item in status.systems if item.system == SYSTEM}
        alarms = {
            f"{status.name} {name}": count
            for status in found
            for name, count in status.counters.items()
            if count and name in ("replication.audit.mismatches", "replication.audit.restored")
        }
        audits = sum(status.counters["replication.audit.compared"] for status in found)
        self._says(f"after {LATER_S:.0f} s: {held} by digest; {audits} audits, {alarms or 'no difference'}")
        return [self._keys] == list(held.values()) and not alarms


async def run(grounds: Grounds, keys: int, says: Callable[[str], None]) -> int:
    """Runs the scenario and returns the exit status."""
    with tempfile.TemporaryDirectory(prefix="hosts-joining-") as folder:
        is_well = await Joining(grounds, Path(folder), keys, says).run()
    says("ok" if is_well else "FAILED")
    return 0 if is_well else 1
