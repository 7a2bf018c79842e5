"""Executes one cell: clients work, faults come and go, the mesh converges, and the checkers judge."""

from __future__ import annotations

import asyncio
import contextlib
import random
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from typing import Any, Final

from simulations.checks.history import unexpected_alarms
from simulations.clients.history import Call, Outcome
from tests.hosts.blackbox import Callers, Crowd
from tests.hosts.clients import Clients, count
from tests.hosts.host import Host
from tests.hosts.languages import Languages
from tests.hosts.matrix import Cell
from tests.hosts.mesh import CALLS, Agreement, Mesh
from tests.hosts.shape import Weather
from tests.hosts.witnesses import judge, not_held_up

# Enough clients that some keep working while others wait for a dead node.
CLIENTS: Final = 6

# Time without faults at the start, so that there is data to lose.
CALM_S: Final = 1.0

# Far beyond what a healthy mesh takes on a loaded machine; a cell that needs longer has failed.
AGREE_TIMEOUT_S: Final = 60.0

# A few commits long, so that some calls of the burst are acknowledged and some are in flight at the fault.
BURST_LEAD_S: Final = 0.02

# How long clients continue after all nodes are upgraded, because the voters then switch to the new protocol.
AFTERWARDS_S: Final = 10.0

# When the host fault starts, as a fraction of the cell's fault duration.
FAULT_AT: Final = 0.2


@dataclass(frozen=True, slots=True, kw_only=True)
class Verdict:
    """The result of one cell.

    Attributes:
        cell: the cell's name.
        seed: the seed of all random draws.
        means: how hosts were isolated.
        victim: the host that the host fault hit, or empty.
        befell: what actually happened to that host.
        network: frame counts by outcome.
        calls: the number of updates and reads.
        asked: the number of calls by black-box clients.
        acknowledged, failed, unknown: updates by the outcome that clients saw.
        lost: acknowledged updates that are missing.
        deaths: how often a node other than the victim declared another node dead during the faults.
        false_deaths: the same count if all hosts stayed up and reachable, so that each is a mistake. Otherwise None.
        converged_s: time from the end of the faults until all nodes had identical bytes, or None on timeout.
        members_s: the same, until each node considered all others alive.
        restart_s: how long the victim took to restart, or None if it was not restarted.
        broken: the violated guarantees.
    """

    cell: str
    seed: int
    means: str
    victim: str = ""
    befell: str = ""
    network: Mapping[str, int] = field(default_factory=dict)
    calls: int = 0
    asked: int = 0
    acknowledged: int = 0
    failed: int = 0
    unknown: int = 0
    lost: int = 0
    deaths: int = 0
    false_deaths: int | None = None
    converged_s: float | None = None
    members_s: float | None = None
    restart_s: float | None = None
    broken: tuple[str, ...] = ()

    def to_json(self) -> dict[str, Any]:
        """Converts the result to one JSON line of the report."""
        return asdict(self)


@dataclass(slots=True)
class Trial:
    """Runs one cell on a healthy mesh.

    Attributes:
        crowd: the black-box clients.
    """

    mesh: Mesh
    cell: Cell
    seed: int
    crowd: Crowd
    _befell: str = ""
    _had_effect: bool = True
    _restart_s: float | None = None
    _languages: Languages | None = None

    async def run(self) -> Verdict:
        """Runs the cell. If no guarantee was broken, the mesh is healthy again afterwards."""
        rng = random.Random(f"{self.seed}:{self.cell.name}")
        victim = None if self.cell.process == "none" else rng.choice(self.mesh.hosts)
        if victim and self.cell.process == "diskfull":
            # A node that has run for a while reuses its write-ahead log, and would need no new disk space.
            await victim.restart()
            await self.mesh.meet()
        before = Counter(await self.mesh.wire.counts())
        deaths_before = await self.mesh.deaths(without=victim)
        clients = Clients(self.cell.name, self.mesh.clients, f"{self.seed}:{self.cell.name}")
        crowd_clients = {host.name: host.client_of_crowd for host in self.mesh.hosts}
        callers = Callers(self.cell.name, crowd_clients, self.seed, self.crowd)
        callers.record.losses = clients.history.wipes
        self._languages = Languages(self.cell.size) if self.cell.host_fault.has_sdks else None
        clients.start(CLIENTS)
        asked = asyncio.create_task(callers.work())
        try:
            await asyncio.sleep(CALM_S)
            await asyncio.gather(self._storm(rng), self._strike(victim, clients, callers))
            callers.stop()
            await clients.finish()
            told = []
            if self._languages:
                told = await self._languages.judge(self.mesh.hosts)
                self._befell += f", with {self._languages.turns} turns in Go and TypeScript"
        except BaseException:
            asked.cancel()
            callers.write(self.mesh.folder / CALLS)
            raise
        finally:
            clients.cancel()
            if self._languages:
                await self._languages.close()
        happened = Counter(await self.mesh.wire.counts()) - before
        # After a blackout, all counters restart at zero.
        deaths = max(0, await self.mesh.deaths(without=victim) - deaths_before)
        await self._mend(victim)
        agreement = await self.mesh.agree(self.cell.name, AGREE_TIMEOUT_S)
        async with asyncio.timeout(AGREE_TIMEOUT_S):
            broken = await asked
        verdict = await self._verdict(clients, victim, (happened, deaths), agreement)
        verdict = replace(verdict, asked=len(callers.record.requests), broken=(*verdict.broken, *broken, *told))
        if verdict.broken:
            callers.write(self.mesh.folder / CALLS)
        return verdict

    async def _storm(self, rng: random.Random) -> None:
        """Injects the network fault, which lasts until `_mend`."""
        network_fault = self.cell.network_fault
        whole = Weather(everywhere=network_fault.shape)
        ends_s = time.monotonic() + self.cell.seconds
        while (left_s := ends_s - time.monotonic()) > 0:
            cut_s, whole_s = network_fault.turn_s or (left_s, 0.0)
            links = network_fault.cut(self.cell.size, rng).links if network_fault.cut else {}
            await self.mesh.become(Weather(everywhere=network_fault.shape, links=links))
            await asyncio.sleep(min(cut_s, left_s))
            if left_s > cut_s:
                await self.mesh.become(whole)
                await asyncio.sleep(min(whole_s, left_s - cut_s))

    async def _strike(self, victim: Host | None, clients: Clients, callers: Callers) -> None:
        """Injects the host fault. A killed host restarts while the network fault is still active."""
        if victim is None:
            return
        await asyncio.sleep(FAULT_AT * self.cell.seconds)
        clients.burst(victim.name)
        await asyncio.sleep(BURST_LEAD_S)
        lasts_s = self.cell.seconds * (1 - FAULT_AT) - 1.0
        if self.cell.process in {"kill", "wipe"}:
            await victim.kill()
            self._befell = "SIGKILL"
            if self.cell.process == "wipe":
                victim.wipe_disk()
                clients.lost_disk(victim.name)
                self._befell += ", and its disk was lost"
            await asyncio.sleep(lasts_s / 2)
            await self._start(victim)
        elif self.cell.process == "blackout":
            await asyncio.gather(*(host.kill() for host in self.mesh.hosts))
            self._befell = "SIGKILL, as all others"
            await asyncio.gather(*(self._start(host) for host in self.mesh.hosts))
        elif self.cell.host_fault.is_rolling:
            await self._roll(clients)
        elif self.cell.process == "pause":
            victim.pause()
            self._befell = f"SIGSTOP for {lasts_s:.0f} s"
            await asyncio.sleep(lasts_s)
            victim.resume()
        elif self.cell.process == "diskfull":
            self._befell = victim.fill_disk()
        else:
            await victim.break_syncs()
            self._befell = "EIO"

    async def _roll(self, clients: Clients) -> None:
        """Restarts or upgrades the nodes one by one, each after the previous node is linked again."""
        fault = self.cell.host_fault
        for host in self.mesh.hosts:
            await self._replace(host, clients, host.update if fault.is_update else host.restart)
            if self._languages:
                await self._languages.join(host)
        self._befell = "restarted, as all others"
        if fault.is_update:
            await self.mesh.outgrow()
            self._befell = "updated from the previous release, as all others"
        if self._languages:
            for host in self._languages.hosts:
                await self._replace(host, clients, host.restart)
        await asyncio.sleep(AFTERWARDS_S)

    async def _replace(self, host: Host, clients: Clients, replace_node: Callable[[], Awaitable[None]]) -> None:
        clients.burst(host.name)
        await asyncio.sleep(BURST_LEAD_S)
        await replace_node()
        await self.mesh.link()

    async def _mend(self, victim: Host | None) -> None:
        await self.mesh.become(Weather())
        if victim is None:
            return
        if self.cell.process == "diskfull":
            state = await _state(victim)
            self._befell += f", state {state}"
            self._had_effect = state == "read_only"
            victim.free_disk()
        elif self.cell.process == "syncerror":
            failed = await victim.mend_syncs()
            self._befell = f"{failed} syncs failed with EIO, state {await _state(victim)}"
            self._had_effect = failed > 0
        else:
            return
        await victim.node.stop()
        await self._start(victim)

    async def _start(self, host: Host) -> None:
        started_s = time.monotonic()
        await host.node.start()
        self._restart_s = time.monotonic() - started_s

    async def _verdict(
        self, clients: Clients, victim: Host | None, seen: tuple[Mapping[str, int], int], agreement: Agreement
    ) -> Verdict:
        happened, deaths = seen
        history = clients.history
        judgement = judge(history, await self.mesh.holdings(self.cell.name))
        unharmed = [host.name for host in self.mesh.hosts if host is not victim and not self.cell.host_fault.hits_all]
        broken = [*judgement.broken, *not_held_up(history, unharmed), *unexpected_alarms(await self.mesh.alarms())]
        if agreement.members_s is None:
            broken.append(f"membership: not all nodes were alive for all nodes within {AGREE_TIMEOUT_S:.0f} s")
        broken += without_effect(self.cell, happened, self._had_effect)
        if self.cell.network_fault.is_bearable:
            broken += not_borne(history.calls, deaths)
        return Verdict(
            cell=self.cell.name,
            seed=self.seed,
            means=self.mesh.means,
            victim=victim.name if victim else "",
            befell=self._befell,
            network=dict(sorted(happened.items())),
            calls=len(history.calls),
            acknowledged=count(history.calls, Outcome.OK),
            failed=count(history.calls, Outcome.FAILED),
            unknown=count(history.calls, Outcome.UNKNOWN),
            lost=judgement.lost,
            deaths=deaths,
            false_deaths=deaths if self.cell.is_connected else None,
            converged_s=_rounded(agreement.data_s),
            members_s=_rounded(agreement.members_s),
            restart_s=_rounded(self._restart_s),
            broken=tuple(broken),
        )


def without_effect(cell: Cell, happened: Mapping[str, int], had_effect: bool) -> list[str]:
    """Returns the requested faults that did not occur, because a cell without them proves nothing."""
    found = [f"faults: no frame was {kind}" for kind in cell.network_fault.shows if not happened.get(kind)]
    return found if had_effect else [*found, f"faults: {cell.process} had no effect on the node"]


def not_borne(calls: Sequence[Call], deaths: int) -> list[str]:
    """Checks that slow links alone caused no false deaths, and delayed quorum writes only rarely."""
    asked = [call for call in calls if call.level == "majority"]
    silent = sum(call.outcome is not Outcome.OK for call in asked)
    found = [f"membership: {deaths} times a node was taken for dead that could be reached"] if deaths else []
    return (
        [*found, f"progress: {silent} of {len(asked)} calls at majority failed"] if silent > len(asked) / 50 else found
    )


async def _state(host: Host) -> str:
    with contextlib.suppress(Exception):
        return (await host.client.status()).state
    return "not answering"


def _rounded(seconds: float | None) -> float | None:
    return None if seconds is None else round(seconds, 2)
