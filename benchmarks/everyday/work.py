"""The client of the benchmark. `Job.case` names one of the functions in `WORK`, each of which checks its results."""

from __future__ import annotations

import asyncio
import random
import uuid
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from decimal import Decimal
from functools import partial
from typing import Final

from benchmarks.everyday.actors import SYSTEM_NAME
from benchmarks.load import Job, drive, payload, run_client, verify
from benchmarks.measures import Sample
from benchmarks.nodes import host_ready
from crdtmesh.sdk import Awaited, Client, Operation, Table

ROWS: Final = 20_000
DAYS: Final = 100
RESULT_ROWS: Final = 20

BACKLOG_MAX: Final = 256
"""A durable call is acknowledged before it runs. A bounded backlog makes the rate that of the finished calls too."""

_POLL_S: Final = 0.02
# A prime, so that consecutive operations use rows that are far apart.
_STRIDE: Final = 7_919


@dataclass
class BillLine:
    """A row."""

    id: str
    day: int
    dish: str
    price: Decimal
    note: str = ""


def _line(number: int, prefix: str = "") -> BillLine:
    price = Decimal(random.Random(number).randrange(100, 10_000)) / 100
    return BillLine(f"{prefix}{number:07}", number % DAYS, f"dish {number % 61}", price)


def all_lines() -> list[BillLine]:
    """Returns the rows of the filled table."""
    return [*map(_line, range(ROWS))]


async def _calls(mesh: Client, job: Job, *, parent: str, has_id: bool) -> Sample:
    add = partial(mesh.invoke, SYSTEM_NAME, job.case, "add", parent=parent)
    expected = await add(0)

    async def call(_number: int) -> None:
        nonlocal expected
        await add(1, operation_id=uuid.uuid4().hex if has_id else "")
        expected += 1

    sample = await drive(call, job)
    verify(expected, await add(0))
    return sample


async def _durable_calls(mesh: Client, job: Job) -> Sample:
    balance = partial(mesh.invoke, SYSTEM_NAME, job.case, "add", 0, parent="ledger")
    sent = done = await balance()
    polling = asyncio.Lock()

    async def await_backlog(size: int) -> None:
        nonlocal done
        async with polling:
            while sent - done > size:
                await asyncio.sleep(_POLL_S)
                done = await balance()

    async def call(_number: int) -> None:
        nonlocal sent
        await mesh.send(SYSTEM_NAME, job.case, "add", 1, parent="ledger", delay=0)
        sent += 1
        await await_backlog(BACKLOG_MAX)

    sample = await drive(call, job)
    await await_backlog(0)
    verify(sent, await balance())
    return sample


async def _echoes(mesh: Client, job: Job, *, is_job: bool) -> Sample:
    async def call(number: int) -> None:
        request = SYSTEM_NAME, "printer", "echo", payload(number).decode()
        verify(request[-1], await ((await mesh.submit(*request)).result() if is_job else mesh.invoke(*request)))

    return await drive(call, job)


async def _register_writes(mesh: Client, job: Job) -> Sample:
    prefix = uuid.uuid4().hex[:8]

    async def call(number: int) -> None:
        line = _line(number, prefix)
        value = {**vars(line), "price": str(line.price)}
        await mesh.state.update(SYSTEM_NAME, line.id, "LWWRegister", Operation("set", (value,)))

    sample = await drive(call, job)
    verify(True, await mesh.state.get(SYSTEM_NAME, _line(0, prefix).id) is not None)
    return sample


async def _insertions(mesh: Client, job: Job) -> Sample:
    lines, prefix = _table(mesh), uuid.uuid4().hex[:8]
    expected = await lines.count()

    async def call(number: int) -> None:
        nonlocal expected
        await lines.insert(_line(number, prefix))
        expected += 1

    sample = await drive(call, job)
    verify(expected, await lines.count())
    return sample


async def _edits(mesh: Client, job: Job) -> Sample:
    lines, notes = await _filled_table(mesh), dict[str, str]()

    async def call(number: int) -> None:
        key, note = f"{number * _STRIDE % ROWS:07}", f"table {number}"
        await lines.update(key, note=note)
        notes[key] = note

    sample = await drive(call, job)
    verify(notes, {line.id: line.note async for line in lines.where() if line.id in notes})
    return sample


async def _reads(mesh: Client, job: Job) -> Sample:
    lines, rows = await _filled_table(mesh), all_lines()

    async def call(number: int) -> None:
        row = rows[number * _STRIDE % ROWS]
        verify(row, await lines.get(row.id))

    return await drive(call, job)


async def _queries(mesh: Client, job: Job) -> Sample:
    lines = await _filled_table(mesh)
    return await drive_queries(lambda day: lines.select(("day", "=", day), order="-price", limit=RESULT_ROWS), job)


async def drive_queries(dearest_of: Callable[[int], Awaitable[list[BillLine]]], job: Job) -> Sample:
    """Measures and checks a query that returns the dearest lines of a day."""
    rows = all_lines()
    dearest = [sorted(rows[day::DAYS], key=lambda line: -line.price)[:RESULT_ROWS] for day in range(DAYS)]

    async def call(number: int) -> None:
        verify(dearest[number % DAYS], await dearest_of(number % DAYS))

    await call(0)  # builds crdtmesh's index
    return await drive(call, job)


def _table(mesh: Client) -> Table[Awaited, BillLine]:
    return mesh.table(SYSTEM_NAME, "lines", of=BillLine, key="id")


async def _filled_table(mesh: Client) -> Table[Awaited, BillLine]:
    lines = _table(mesh)
    if not await lines.count():
        await lines.insert_many(all_lines())
    return lines


WORK: Final[dict[str, Callable[[Client, Job], Awaitable[Sample]]]] = {
    "plain_call": partial(_calls, parent="ledger", has_id=False),
    "named_call": partial(_calls, parent="ledger", has_id=True),
    "plain_shared_call": partial(_calls, parent="likes", has_id=False),
    "named_shared_call": partial(_calls, parent="likes", has_id=True),
    "durable_call": _durable_calls,
    "stateless_call": partial(_echoes, is_job=False),
    "job": partial(_echoes, is_job=True),
    "register_write": _register_writes,
    "row_insertion": _insertions,
    "row_edit": _edits,
    "row_read": _reads,
    "query": _queries,
}


async def client(job: Job) -> Sample:
    """Runs the work of `job.case`."""
    async with Client(job.address, timeout=60) as mesh:
        await host_ready(partial(mesh.invoke, SYSTEM_NAME, "printer", "echo", ""))
        return await WORK[job.case](mesh, job)


if __name__ == "__main__":
    run_client(client)
