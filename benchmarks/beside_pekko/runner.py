"""Runs the rounds of one setting on as few clusters as possible, and stores each result at once."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Mapping
from pathlib import Path

from benchmarks.beside_pekko import rounds
from benchmarks.beside_pekko.cluster import Cluster, running
from benchmarks.beside_pekko.rounds import Round, Series
from benchmarks.beside_pekko.rows import ROWS, Figures, Row, Sizes
from benchmarks.beside_pekko.settings import Setting
from benchmarks.harness import progress


class Runner:
    """Measures one setting.

    Args:
        scratch: where data directories are created.
        path: the file of the results.
    """

    def __init__(self, setting: Setting, sizes: Sizes, *, scratch: Path, path: Path) -> None:
        self._setting = setting
        self._sizes = sizes
        self._scratch = scratch
        self._path = path
        self._cluster: Cluster | None = None
        self._is_durable = True
        self._cleanup = contextlib.AsyncExitStack()

    async def run(self, due: Mapping[Series, range]) -> None:
        """Runs the rounds with these numbers. A series ends with its first round that reaches the limit."""
        async with self._cleanup:
            for series, numbers in due.items():
                await self._run_series(series, numbers)

    async def _run_series(self, series: Series, numbers: range) -> None:
        row = ROWS[series.row]
        label = f"{series.setting} {series.row}"
        is_too_slow = self._setting.is_pekko and not await self._warm(row, label)
        for number in numbers:
            figures = None if is_too_slow else await self._round(row, self._sizes, f"{label}, round {number}")
            rounds.store(self._path, Round(series, number, figures))
            if figures is None:
                return

    async def _warm(self, row: Row, label: str) -> bool:
        """Runs the uncounted rounds, with partitions that end once the writes are done. False if one hit the limit."""
        sizes = self._sizes._replace(partition_s=0)
        for _ in range(row.warm_up_rounds):
            if await self._round(row, sizes, f"{label}, warm-up") is None:
                return False
        return True

    async def _round(self, row: Row, sizes: Sizes, label: str) -> Figures | None:
        """Returns the figures of a round, or None if it reached the limit."""
        start_s = time.monotonic()
        cluster = await self._cluster_for(row)
        try:
            async with asyncio.timeout(rounds.LIMIT_S) as limit:
                figures = await row.measure(cluster, sizes)
                await cluster.settled()
        except TimeoutError:
            if not limit.expired():
                raise
            progress(f"{label}: not done within {rounds.LIMIT_S:.0f} s")
            await self._stop_cluster()  # it may be partitioned, or have writes that the ledger lacks
            return None
        figures = {name: float(f"{value:.4g}") for name, value in figures.items()}
        progress(f"{label}, in {time.monotonic() - start_s:.0f} s: {figures}")
        return figures

    async def _cluster_for(self, row: Row) -> Cluster:
        is_durable = row.is_durable or self._setting.is_pekko
        if self._cluster is None or is_durable != self._is_durable:
            await self._stop_cluster()
            starting = running(self._setting, self._scratch, is_durable=is_durable)
            async with asyncio.timeout(rounds.LIMIT_S):
                self._cluster = await self._cleanup.enter_async_context(starting)
            self._is_durable = is_durable
        return self._cluster

    async def _stop_cluster(self) -> None:
        self._cluster = None
        await self._cleanup.aclose()
