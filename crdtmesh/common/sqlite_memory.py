"""A private SQLite database in memory, for an index that would take several times the space as Python objects."""

import sqlite3


class MemoryDatabase(sqlite3.Connection):
    """An empty database without transactions. It has no file, so its owner need not close it."""

    def __init__(self) -> None:
        # Its owner uses it on one thread at a time, but the garbage collector may close it on another.
        super().__init__(":memory:", autocommit=True, check_same_thread=False)
        self.execute("pragma journal_mode = off")

    def __del__(self) -> None:
        self.close()
