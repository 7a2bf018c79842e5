"""The CPU time and memory of rehearsals, on backups of three real, encrypted nodes.

- `small`: 1,000 members, of whom 200 renew within three days.
- `large`: also 5,000 members who renew in the four days after those, and 44,000 counters.

Each rehearsal runs in a new process, for its peak memory. A wrong result is an error.
"""

import asyncio
import contextlib
import json
import resource
import subprocess
import sys
import time
from collections.abc import Iterator
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Final

from benchmarks import club
from benchmarks.harness import Options
from benchmarks.measures import Line
from benchmarks.processes import Children
from benchmarks.simulated_cluster import figure_line
from crdtmesh.sdk import Client, EntryUpdate, HandlerError, Operation
from crdtmesh.testing import SimulatedCluster, simulated
from crdtmesh.trial.local_node import LocalNode

CASES: Final = ("small", "large")

_RENEWALS: Final = 200
_KEY: Final = "storage.key"


def run(children: Children, options: Options) -> Iterator[Line]:
    """Yields the figures of each backup."""
    for case in filter(options.wants, CASES):
        folder = children.folder(case)
        asyncio.run(_make_backup(folder, is_large=case == "large"))
        for name, figure in json.loads(_python(__name__, str(folder))).items():
            yield figure_line(f"{case}/{name}", figure, "MB" if name == "peak_memory" else "CPU s", bench="rehearsal")


def _python(*arguments: str) -> str:
    return subprocess.check_output([sys.executable, "-m", *arguments], text=True)


async def _make_backup(folder: Path, *, is_large: bool) -> None:
    _python("crdtmesh.cli", "keys", "generate", "--storage", str(folder / _KEY))
    key = ("--storage-key-file", str(folder / _KEY))
    nodes = [LocalNode(name, folder, cluster="club") for name in "abc"]
    for node in nodes:
        peers = [f"--join={other.gossip}" for other in nodes if other is not node]
        joining = ("--discovery", "static", *peers, "--expected-nodes", "3")
        node.arguments = (*key, *joining, "--actors", "benchmarks.club:first")
    try:
        await asyncio.gather(*(node.start() for node in nodes))
        async with Client(nodes[0].grpc, timeout=120) as client:
            await club.enrol(client, range(_RENEWALS), lambda number: 3_600 + 1_250 * number)
            await club.add_dead_letter(client)
            await club.enrol(client, range(_RENEWALS, 1_000), lambda _: 0)
            if is_large:
                await club.enrol(client, range(1_000, 6_000), lambda number: 3 * club.DAY_S + 55 * number)
                await _add_counters(client)
        _python("crdtmesh.cli", "backup", str(folder / "backup"), "--data-dir", str(folder / "a"), *key)
    finally:
        await asyncio.gather(*(node.kill() for node in nodes))


async def _add_counters(client: Client) -> None:
    increment = [Operation("increment", (1,))]
    for group in range(880):
        updates = [EntryUpdate(f"{{{group}}}/{number}", "PNCounter", increment) for number in range(50)]
        await client.state.update_together("club", updates)


class _Rehearsals:
    def __init__(self) -> None:
        self.figures: dict[str, float] = {}
        self.started: list[datetime] = []
        self._since_s = time.process_time()

    async def three_days(self, cluster: SimulatedCluster) -> None:
        club.bank = cluster.outside(club.Bank())
        await cluster.recover()
        self.figures["start"] = self._lap_s()
        assert len(cluster.names) == len("abc")
        self.started.append(cluster.now)

        await cluster.advance("3d")
        self.figures["three_days"] = self._lap_s()
        assert len(club.bank.charges) == _RENEWALS

        client = cluster.client()
        await client.retry_calls("refund")
        with contextlib.suppress(HandlerError):
            await client.job("refund").result()
        club.bank.rates["CHF"] = 1
        assert await client.retry_calls("refund") == [True]
        assert await client.job("refund").result()
        self.figures["two_retries"] = self._lap_s()

    async def at_once(self, cluster: SimulatedCluster) -> None:
        club.bank = cluster.outside(club.Bank())
        self._lap_s()
        await cluster.recover()
        await cluster.settle()
        self.figures["at_once"] = self._lap_s()
        assert len(club.bank.charges) == _RENEWALS

    def _lap_s(self) -> float:
        began_s = self._since_s
        self._since_s = time.process_time()
        return self._since_s - began_s


def _measure(folder: Path) -> dict[str, float]:
    rehearsed = partial(
        simulated, club.first, backup=folder / "backup", storage_key_file=folder / _KEY, allow_network=True
    )
    rehearsals = _Rehearsals()
    rehearsed()(rehearsals.three_days)()
    rehearsals.figures["peak_memory"] = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1_024
    rehearsed(now=rehearsals.started[0] + timedelta(days=3))(rehearsals.at_once)()
    return rehearsals.figures


if __name__ == "__main__":
    print(json.dumps(_measure(Path(sys.argv[1]))))
