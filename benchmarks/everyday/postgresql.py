"""The table and the query of `work.py` in PostgreSQL, with the index that suits the query best."""

from __future__ import annotations

import contextlib
import importlib
from collections.abc import Iterator
from dataclasses import astuple
from pathlib import Path

import psycopg
from psycopg.rows import class_row

from benchmarks.everyday.work import RESULT_ROWS, BillLine, all_lines, drive_queries
from benchmarks.load import Job, run_client
from benchmarks.measures import Sample
from benchmarks.processes import Server


@contextlib.contextmanager
def running(scratch_parent: Path) -> Iterator[Server]:
    """Runs one server with the filled table. The server's address is the URL of that database."""
    with importlib.import_module("tests.stores.servers").Postgresql(scratch_parent) as server:
        url = f"{server.new_database().text(with_password=True)}?sslmode=disable"
        with psycopg.connect(url, autocommit=True) as database:
            database.execute("CREATE TABLE lines (id text PRIMARY KEY, day int, dish text, price numeric, note text)")
            with database.cursor().copy("COPY lines FROM STDIN") as copy:
                for line in all_lines():
                    copy.write_row(astuple(line))
            database.execute("CREATE INDEX ON lines (day, price DESC, id)")
            database.execute("ANALYZE lines")
        yield Server(server.process, {"address": url})


async def client(job: Job) -> Sample:
    """Queries over one connection, on which psycopg prepares the statement."""
    connecting = psycopg.AsyncConnection.connect(job.address, autocommit=True, row_factory=class_row(BillLine))
    async with await connecting as database:

        async def dearest_of(day: int) -> list[BillLine]:
            query = "SELECT * FROM lines WHERE day = %s ORDER BY price DESC, id LIMIT %s"
            return await (await database.execute(query, (day, RESULT_ROWS))).fetchall()

        return await drive_queries(dearest_of, job)


if __name__ == "__main__":
    run_client(client)
