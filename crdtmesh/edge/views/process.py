"""The query process of a node: `python -m crdtmesh.edge.views.process`. It ends when its standard input is closed.

Messages are msgpack arrays on standard input and output:

    in    [files, tables, views]                                       once, at the start
    in    [ROWS, actor, is cleared, rows]                              see `Database.change`
    in    [QUERY, number, actor, action, type URL, bytes, page, size]
    in    [LOADED]                                                     answered with number 0
    out   [number, name of the error code or "", response or message]
    out   [PROBLEMS, "", problems]                                     when `Database.problems` has changed

A query first runs in this process. If it takes longer than QUICK_S, it starts again in a forked process, which has a
copy-on-write snapshot of the tables. A slow query therefore delays neither other queries nor changes of rows, and it
can be killed at its time limit whatever it is doing.
"""

from __future__ import annotations

import os
import selectors
import signal
import time
from collections import deque
from typing import Any, Final, NamedTuple

import msgpack

from crdtmesh.edge.views.database import Database, OutOfTime, QueryFailed
from crdtmesh.edge.views.schema import TableSpec, ViewSpec

ROWS: Final = 0
QUERY: Final = 1
LOADED: Final = 2
PROBLEMS: Final = -1

QUERY_S_MAX: Final = 5.0
"""The time limit of a query, including its wait for a free process."""

QUICK_S: Final = 0.02

# Slow queries that run at the same time, and the memory that each may use for sorting and grouping.
SLOW_MAX: Final = 4
_SLOW_BYTES: Final = 256 * 1024 * 1024

# For this long after a view was slow, its queries get only a tenth of QUICK_S, because many of them would add up.
_SUSPECT_S: Final = 1.0

_READ_BYTES: Final = 256 * 1024
_TOO_LONG: Final = f"the query did not finish within {QUERY_S_MAX:g} s"


class _Query(NamedTuple):
    number: int
    view: tuple[str, str]
    request: tuple[str, bytes]
    page: tuple[int, int]
    deadline_s: float


class _Fork(NamedTuple):
    query: _Query
    pid: int
    output: bytearray


class Server:
    """Serves one node over two file descriptors."""

    def __init__(self, source: int, sink: int) -> None:
        self._source, self._sink = source, sink
        self._messages = msgpack.Unpacker(use_list=False, max_buffer_size=0)
        self._selector = selectors.DefaultSelector()
        self._database: Database | None = None
        self._waiting: deque[_Query] = deque()
        self._problems: list[tuple[str, str]] = []
        self._forks: dict[int, _Fork] = {}
        self._slow_until_s: dict[tuple[str, str], float] = {}

    def run(self) -> None:
        """Returns when the node has gone."""
        self._selector.register(self._source, selectors.EVENT_READ)
        while True:
            timeout_s = max(0.0, self._waiting[0].deadline_s - time.monotonic()) if self._waiting else None
            for ready, _ in self._selector.select(timeout_s):
                data = os.read(ready.fd, _READ_BYTES)
                if ready.fd != self._source:
                    self._read_fork(ready.fd, data)
                elif not data:
                    return
                else:
                    self._messages.feed(data)
                    for message in self._messages:
                        self._take(message)
            self._start_waiting()

    def _take(self, message: Any) -> None:
        if self._database is None:
            files, tables, views = message
            self._database = Database(files, [TableSpec(*each) for each in tables], [ViewSpec(*each) for each in views])
        elif message[0] == ROWS:
            self._database.change(message[1], message[3], is_cleared=message[2])
            if (problems := self._database.problems()) != self._problems:
                self._problems = problems
                self._send(self._sink, _packed(PROBLEMS, "", problems))
        elif message[0] == LOADED:
            self._send(self._sink, _packed(0, "", b""))
        else:
            now_s = time.monotonic()
            query = _Query(message[1], message[2:4], message[4:6], message[6:8], now_s + QUERY_S_MAX)
            quick_s = QUICK_S / 10 if now_s < self._slow_until_s.get(query.view, 0.0) else QUICK_S
            try:
                self._send(self._sink, self._answer(query, now_s + quick_s))
            except OutOfTime:
                self._slow_until_s[query.view] = now_s + _SUSPECT_S
                self._waiting.append(query)

    def _answer(self, query: _Query, deadline_s: float) -> bytes:
        assert self._database is not None
        try:
            return _packed(query.number, "", self._database.query(query.view, query.request, query.page, deadline_s))
        except QueryFailed as failure:
            return _packed(query.number, failure.code, str(failure))

    def _start_waiting(self) -> None:
        while self._waiting:
            if self._waiting[0].deadline_s <= time.monotonic():
                self._send(self._sink, _packed(self._waiting.popleft().number, "TIMEOUT", _TOO_LONG))
            elif len(self._forks) < SLOW_MAX:
                self._fork(self._waiting.popleft())
            else:
                return

    def _fork(self, query: _Query) -> None:
        assert self._database is not None
        source, sink = os.pipe()
        try:
            pid = os.fork()
        except OSError as error:
            os.close(source)
            os.close(sink)
            self._send(self._sink, _packed(query.number, "LIMIT_REACHED", f"no process for a slow query: {error}"))
            return
        if pid:
            os.close(sink)
            self._forks[source] = _Fork(query, pid, bytearray())
            self._selector.register(source, selectors.EVENT_READ)
            return
        try:
            for descriptor in (self._source, self._sink, source):  # the node must notice if the parent dies
                os.close(descriptor)
            signal.setitimer(signal.ITIMER_REAL, max(query.deadline_s - time.monotonic(), 0.001))
            os.nice(10)
            self._database.limit_memory(_SLOW_BYTES)
            self._send(sink, self._answer(query, float("inf")))
            os._exit(0)
        finally:
            os._exit(1)

    def _read_fork(self, descriptor: int, data: bytes) -> None:
        fork = self._forks[descriptor]
        fork.output.extend(data)
        if data:
            return
        self._selector.unregister(descriptor)
        os.close(descriptor)
        del self._forks[descriptor]
        status = os.waitstatus_to_exitcode(os.waitpid(fork.pid, 0)[1])
        if status == -signal.SIGALRM:
            self._send(self._sink, _packed(fork.query.number, "TIMEOUT", _TOO_LONG))
        elif status:
            self._send(
                self._sink, _packed(fork.query.number, "HANDLER_ERROR", f"the query's process ended with {status}")
            )
        else:
            self._send(self._sink, bytes(fork.output))

    @staticmethod
    def _send(descriptor: int, data: bytes) -> None:
        rest = memoryview(data)
        while rest:
            rest = rest[os.write(descriptor, rest) :]


def _packed(number: int, code: str, content: bytes | str | list[tuple[str, str]]) -> bytes:
    return bytes(msgpack.packb((number, code, content), unicode_errors="replace"))


if __name__ == "__main__":
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    Server(0, 1).run()
