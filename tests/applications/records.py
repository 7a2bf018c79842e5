"""A table and a stream that clients use at every node during an application's faults, with their own ledger."""

import asyncio
import contextlib
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from datetime import UTC, datetime

from crdtmesh.sdk import CallError, Client

_SYSTEM = "records"
_SHARED = "shared"
_ROUNDS = 10
_TRIM_ROUND = 3
_PAUSE_S = 2
# A follower waits ten seconds at a gap.
_QUIET_S = 12


class Records:
    """Each node edits its own field of one row and appends, while a follower moves from node to node.

    Attributes:
        errors: the failed requests, which need a fault as their cause.
    """

    def __init__(self, nodes: Sequence[str], client: Callable[[str], Client]) -> None:
        self._nodes, self._client = nodes, client
        self._row = {"id": _SHARED, **dict.fromkeys(nodes, -1)}
        self._edited = dict.fromkeys(nodes, -1)
        self._attempted: set[str] = set()
        self._appended: list[str] = []
        self._before_trim: set[str] = set()
        self._followed: list[str] = []
        self._missing, self._cursor = 0, ""
        self.errors: list[str] = []

    async def use(self) -> None:
        await asyncio.gather(self._follow_and_trim(), *map(self._write, self._nodes))

    @contextlib.contextmanager
    def _may_fail(self) -> Iterator[None]:
        try:
            yield
        except (CallError, TimeoutError) as error:
            self.errors.append(repr(error))

    async def _write(self, node: str) -> None:
        table, stream = self._client(node).table(_SYSTEM, "rows"), self._client(node).stream(_SYSTEM, "log")
        for number in range(_ROUNDS):
            with self._may_fail():
                await table.insert(self._row, if_exists="keep")  # a repeated import
                await table.update(_SHARED, **{node: number})
                self._edited[node] = number
                await table.insert(self._row, if_exists="keep")
            name = f"{node}/{number}"
            self._attempted.add(name)
            with self._may_fail():
                await stream.append(name, operation_id=name)
                self._appended.append(name)
                await stream.append(name, operation_id=name)  # a retry
            await asyncio.sleep(_PAUSE_S)

    async def _follow_and_trim(self) -> None:
        for number in range(_ROUNDS):
            client = self._client(self._nodes[number % len(self._nodes)])
            with self._may_fail():
                if number == _TRIM_ROUND:
                    try:
                        await client.stream(_SYSTEM, "log").trim(before=datetime.max.replace(tzinfo=UTC))
                    finally:
                        self._before_trim = set(self._attempted)
                async with asyncio.timeout(_PAUSE_S):
                    await self._follow(client, batches=1)
            await asyncio.sleep(_PAUSE_S)

    async def _follow(self, client: Client, *, batches: int) -> None:
        async with contextlib.aclosing(client.stream(_SYSTEM, "log").follow(self._cursor)) as following:
            for _ in range(batches):
                batch = await anext(following)
                self._followed += [record.value for record in batch.records]
                self._missing += batch.missing
                self._cursor = batch.cursor

    async def row_problems(self) -> list[str]:
        """guides/tables.md, "Writing": no write undoes an edit."""
        found = []
        for node in self._nodes:
            await self._client(node).sync(timeout=60)
            row = await self._client(node).table(_SYSTEM, "rows").get(_SHARED) or self._row
            if row.keys() != self._row.keys() or any(row[each] < number for each, number in self._edited.items()):
                found.append(f"has the row {row} at {node}, after the edits {self._edited}")
        return found

    async def stream_problems(self) -> list[str]:
        """guides/record-streams.md, "Following": each record is delivered once, or counted once."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_QUIET_S):
                await self._follow(self._client(self._nodes[0]), batches=len(self._attempted))
        followed, found = Counter(self._followed), []
        if repeated := [name for name, count in followed.items() if count > 1]:
            found.append(f"has delivered {repeated} again")
        if lost := set(self._appended) - followed.keys() - self._before_trim:
            found.append(f"has not delivered {sorted(lost)}")
        if not len(self._appended) <= len(followed) + self._missing <= len(self._attempted):
            found.append(f"has delivered {len(followed)} and counted {self._missing} of {len(self._appended)} records")
        return found
