"""An in-memory SQLite database whose long statements leave the event loop."""

import asyncio
import sqlite3
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

_PAGE_BYTES: Final = 4_096

# A query runs on the loop for this many instructions, about a millisecond. It then starts again in a thread.
_INSTRUCTIONS_MAX: Final = 30_000
# Preparing a statement is not counted in instructions, and takes time for each parameter.
_PARAMETERS_ON_LOOP_MAX: Final = 256
# SQLite frees its pages one by one, so a larger database is closed in a thread.
_FREED_ON_LOOP_BYTES_MAX: Final = 4 * 1024 * 1024


class _Connection(sqlite3.Connection):
    """Closes itself with its last reference, which the thread of a cancelled query may hold."""

    def __del__(self) -> None:
        self.close()


class Database:
    """A database for one user at a time. A write beyond `bytes_max` raises `sqlite3.OperationalError`, and ruins it.

    Attributes:
        has_long_cells: one instruction may take long, so all queries run in a thread.
    """

    def __init__(self, bytes_max: int) -> None:
        self.has_long_cells = False
        self._running: asyncio.Future[Any] | None = None
        self._connection = sqlite3.connect(
            ":memory:", check_same_thread=False, factory=_Connection, cached_statements=16, autocommit=True
        )
        # A sort must not spill into a file, because the node's store may be encrypted.
        self._connection.executescript(
            f"PRAGMA page_size = {_PAGE_BYTES}; PRAGMA max_page_count = {bytes_max // _PAGE_BYTES};"
            "PRAGMA temp_store = MEMORY; PRAGMA journal_mode = OFF"
        )

    def size_bytes(self) -> int:
        """Returns the size of its pages."""
        return _PAGE_BYTES * int(self._connection.execute("PRAGMA page_count").fetchone()[0])

    def write(self, statement: str, rows: Iterable[Sequence[Any]]) -> None:
        """Runs a statement for each of a few rows, on the loop."""
        self._connection.execute("BEGIN")
        self._connection.executemany(statement, rows)
        self._connection.execute("COMMIT")

    async def define(self, script: str, *, is_quick: bool) -> None:
        """Runs statements that create tables or indexes."""
        connection = self._connection
        if is_quick:
            connection.executescript(script)
        else:
            await self._in_thread(lambda: connection.executescript(script).close())

    async def first_row(self, statement: str, parameters: Sequence[Any]) -> Any:
        """Returns the first row of a query, or None. With more rows, a thread would wait for the GIL after each."""
        connection = self._connection
        if not self.has_long_cells and len(parameters) <= _PARAMETERS_ON_LOOP_MAX:
            # SQLite counts over all runs of a statement, so a short one is sometimes interrupted too.
            connection.set_progress_handler(lambda: True, _INSTRUCTIONS_MAX)
            try:
                return connection.execute(statement, parameters).fetchone()
            except sqlite3.OperationalError as error:
                if error.sqlite_errorcode != sqlite3.SQLITE_INTERRUPT:
                    raise
            finally:
                connection.set_progress_handler(None, 0)
        return await self._in_thread(lambda: connection.execute(statement, parameters).fetchone())

    async def until_idle(self) -> None:
        """Waits for the thread of a cancelled user, which would otherwise block the loop on SQLite's mutex."""
        if self._running is not None:
            await asyncio.wait([self._running])
            self._running = None

    def close(self, size_bytes: int) -> None:
        """Frees the memory, of which the caller knows the size."""
        if size_bytes <= _FREED_ON_LOOP_BYTES_MAX and self._running is None:
            self._connection.close()
        elif self._running is None or self._running.done():  # or else that thread closes it
            asyncio.get_running_loop().run_in_executor(None, self._connection.close)

    async def _in_thread(self, work: Callable[[], Any]) -> Any:
        running = self._running = asyncio.get_running_loop().run_in_executor(None, work)
        await self.until_idle()
        return running.result()
