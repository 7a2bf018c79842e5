"""The features of the command line. The commands run in a `workers` process, so their start is not counted."""

from __future__ import annotations

import json
import tempfile
from functools import partial
from pathlib import Path

from benchmarks.load import verify
from benchmarks.tenfold import python
from benchmarks.tenfold.actors import SYSTEM
from benchmarks.tenfold.meter import Run, in_lanes


async def keys(run: Run) -> None:
    """Many small entries."""
    await in_lanes(run.names(), lambda name: run.client.counter(SYSTEM, name).increment())
    await _listing(run, "state list", "state", "list", f"{SYSTEM}/{run.tag}", "--limit", run.size)
    await _listing(run, "sql", "sql", f"{SYSTEM}/{run.tag}", "select name from entries")


async def tables(run: Run) -> None:
    """A CSV file with many rows."""
    table = f"{run.tag}trees"
    lines = [f"{name},Topaz,{number},{run.rng.random():.3f}\n" for number, name in enumerate(run.names())]
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "trees.csv")
        file.write_text("".join(("id,variety,plot,height\n", *lines)))
        async with run.row("table import"):
            report = await run.worker.ask("table", "import", f"{SYSTEM}/{table}", file, "--format", "json")
    verify(run.size, json.loads(report)["changed"])
    async with run.row("table export"):
        verify(run.size, len((await run.worker.ask("table", "export", f"{SYSTEM}/{table}")).splitlines()))
    await _listing(run, "sql", "sql", f"{SYSTEM}/", f'select * from "{table}"')


async def delayed_calls(run: Run) -> None:
    """Many calls that are not due."""
    await in_lanes(run.names(), partial(python.send_delayed, run))
    await _listing(run, "calls list", "calls", "list", "--all")
    await _listing(run, "calls list of a template", "calls", "list", "--all", "--parent", "parcel")
    async with run.row("calls drop"):
        await run.worker.ask("calls", "drop", "--all", "--phase", "delayed")
    verify([], await run.client.kept_calls())


async def histories(run: Run) -> None:
    """Many instances with one event each, and their projection."""
    names = run.names()
    async with run.row("emit and project"):
        await python.book(run, names)
    await _listing(run, "actors list", "actors", "list", SYSTEM, "--instances")
    for row, actor in (("rebuild a template", "account"), ("rebuild a projection", "ledger")):
        async with run.row(row):
            report = await run.worker.ask("actors", "rebuild", f"{SYSTEM}/{actor}", "--force", "--format", "json")
        verify(run.size, json.loads(report)["events"])
    async with run.deleting_row("delete"):
        await python.delete(run, "account", names)


async def _listing(run: Run, row: str, *command: object) -> None:
    """Measures a command that prints a line for each of the run's names."""
    async with run.row(row):
        printed = await run.worker.ask(*command)
    verify(run.size, sum(run.tag in line for line in printed.splitlines()))
