"""The node's side of views: supervises the query process, keeps its tables current, and passes queries to it."""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import os
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

import msgpack
from google.protobuf.descriptor import Descriptor
from google.protobuf.descriptor_pool import DescriptorPool

from crdtmesh.common.call_metadata import HEADERS_METADATA
from crdtmesh.edge.views import process
from crdtmesh.edge.views.declarations import Declarations
from crdtmesh.edge.views.feed import TableFeed
from crdtmesh.edge.views.schema import CONVERSION_ERRORS, key_in
from crdtmesh.engine.engine import Engine
from crdtmesh.observability import logs
from crdtmesh.replication.hidden.kind import SEPARATOR
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import Follow
from crdtmesh.runtime.durable.projections.tracks import state_of
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.model.objects import CallTuple
from crdtmesh.runtime.state.history.view_rows import ViewTable
from crdtmesh.runtime.state.linearizable_registers import live_lineage

_LOG: Final = logging.getLogger(__name__)

# The limits of the queries that wait for the query process, and of the bytes that it has not read yet.
QUERIES_MAX: Final = 1_024
UNREAD_BYTES_MAX: Final = 16 * 1024 * 1024

# For this long after a start or a reload, a query waits for the tables instead of failing.
STARTING_S: Final = 5.0

# The pause before the query process is started again. It doubles while the process keeps ending.
_RESTART_S: Final = 0.1
_RESTART_S_MAX: Final = 10.0

# The query process is killed if it has not answered a query for this long.
_HUNG_S: Final = process.QUERY_S_MAX + 10.0

# Changes of rows are collected for this long, unless a query comes first.
_BATCH_S: Final = 0.02

_PAGE_DIGITS_MAX: Final = 9


class Views:
    """Answers the SQL views that users' `.proto` files declare for the actors of one system."""

    def __init__(self, engine: Engine, system: str) -> None:
        self._engine = engine
        self._system = system
        self._declared = Declarations()
        self._start: Any = ()
        self._response_urls: dict[tuple[str, str], str] = {}
        self._feeds: dict[str, TableFeed] = {}
        self._child: asyncio.subprocess.Process | None = None
        self._is_loaded = False
        self._waits_until_s = 0.0
        self._problems: list[tuple[str, str]] = []
        self._held: list[tuple[int, CallTuple]] = []
        # By turn: the type URL of the response, and when the query was sent.
        self._sent: dict[int, tuple[str, float]] = {}
        self._has_changes = asyncio.Event()
        self._redeclared = asyncio.Event()

    def declare(self, declared: Declarations, pool: DescriptorPool, files: Sequence[bytes]) -> None:
        """Replaces the views. The query process is started again with the new tables."""
        if not (declared.views or self._declared.views):
            return
        tables = {
            ActorAddress(self._system, table.actor): ViewTable(
                frozenset(view.action for view in declared.views if view.actor == table.actor),
                table.key_field,
                _key_reader(pool.FindMessageTypeByName(table.state_type), table.key_field),
            )
            for table in declared.tables
        }
        calls = self._engine.runtime.views
        calls.declare(tables)
        calls.on_query, calls.on_change = self._query, self._changed
        self._response_urls = {
            (view.actor, view.action): f"type.googleapis.com/{pool.FindMethodByName(view.method).output_type.full_name}"
            for view in declared.views
        }
        self._declared, self._start = declared, (files, declared.tables, declared.views)
        self._is_loaded, self._waits_until_s = False, time.monotonic() + STARTING_S
        self._redeclared.set()

    @property
    def warnings(self) -> list[str]:
        """Warnings for an operator."""
        actors = [ActorAddress(self._system, table.actor) for table in self._declared.tables]
        found = [warning for actor in actors for warning in self._missing_rows(actor)]
        for name, problem in self._problems:
            actor = ActorAddress(self._system, name)
            found.append(
                f"the table of {actor} does not fit its contract: {problem}; store these rows again, or correct the "
                f"projection and run crdtmesh actors rebuild {actor}"
            )
        reason = self._unavailable() if actors and time.monotonic() > self._waits_until_s else ""
        return [*found, f"views are unavailable: {reason}"] if reason else found

    def _missing_rows(self, actor: ActorAddress) -> list[str]:
        """Returns which rows a projection's table lacks, and what adds them."""
        runtime = self._engine.runtime
        is_empty = not live_lineage(self._engine.replica.written(state_of(actor))).places
        found = [
            f"the table of {actor} lacks the rows of {count:,} state{'s' * (count != 1)} of {follow.source!r:.128} "
            f"that no event records, as after crdtmesh import spawn; {_row_remedy(follow)}"
            for follow, count in runtime.projections.meter.unrecorded(actor).items()
            if follow.routes or is_empty  # with @follows, a state without events may need no row
        ]
        if not found and runtime.views.is_partial(actor):  # a rebuild cannot add the row of a state without events
            found.append(
                f"the table of {actor} lacks rows of earlier events, so views are incomplete; "
                f"fill it with crdtmesh actors rebuild {actor}"
            )
        return found

    async def run(self) -> None:
        """Keeps a query process running while there are views, until cancelled."""
        pause_s = _RESTART_S
        while True:
            self._redeclared.clear()
            if not self._declared.views:
                self._release_held()
                await self._redeclared.wait()
                continue
            started_s = time.monotonic()
            try:
                reason = await self._serve()
            except OSError as error:
                reason = str(error)
            if not self._redeclared.is_set():
                logs.event(_LOG, logging.ERROR, "views.process_ended", reason=reason)
                self._waits_until_s = 0.0
                self._release_held()
                pause_s = _RESTART_S if time.monotonic() > started_s + 60 else min(2 * pause_s, _RESTART_S_MAX)
                await asyncio.sleep(pause_s)

    async def _serve(self) -> str:
        """Runs one query process until it ends or the views change. Returns why it ended."""
        start = self._start
        child = self._child = await asyncio.create_subprocess_exec(
            *(sys.executable, "-P", "-m", process.__name__),
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            env={**os.environ, "PYTHONPATH": os.pathsep.join(each or os.curdir for each in sys.path)},
            start_new_session=True,  # Ctrl-C is for the node, which still answers queries while it drains
        )
        self._send(start)
        actors = [ActorAddress(self._system, table.actor) for table in start[1]]
        self._feeds = {actor.name: TableFeed(self._engine.replica, actor) for actor in actors}
        work = (self._read(child), self._write(child), self._supervise(), self._redeclared.wait())
        tasks = [asyncio.ensure_future(each) for each in work]
        try:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            self._child, self._is_loaded, self._feeds = None, False, {}
            self._problems = []
            for task in tasks:
                task.cancel()
            with contextlib.suppress(ProcessLookupError):
                child.kill()
            assert child.stdin is not None
            child.stdin.close()
            for number in self._sent:
                self._engine.woken().views.fail(
                    number, ErrorCode.NO_HOST, "views are unavailable: the query process ended"
                )
            self._sent = {}
            results = await asyncio.gather(*tasks, return_exceptions=True)
            await child.communicate()
        errors = [
            repr(each) for each in results if isinstance(each, Exception) and not isinstance(each, ConnectionError)
        ]
        return "; ".join((f"exit status {child.returncode}", *errors))

    def _send(self, message: Any) -> None:
        assert self._child is not None
        assert self._child.stdin is not None
        if not self._child.stdin.is_closing():
            self._child.stdin.write(msgpack.packb(message, unicode_errors="replace"))

    async def _read(self, child: asyncio.subprocess.Process) -> None:
        assert child.stdout is not None
        messages = msgpack.Unpacker()
        while data := await child.stdout.read(256 * 1024):
            messages.feed(data)
            for number, code, content in messages:
                if number == process.PROBLEMS:
                    self._problems = content
                    continue
                if not number:
                    self._is_loaded = not self._redeclared.is_set()
                    self._release_held()
                    continue
                type_url, _ = self._sent.pop(number)
                if code:
                    self._engine.woken().views.fail(number, ErrorCode[code], content)
                else:
                    self._engine.woken().views.answer(number, type_url, content)

    async def _write(self, child: asyncio.subprocess.Process) -> None:
        assert child.stdin is not None
        is_first = True
        while True:
            self._has_changes.clear()
            while self._send_changes():
                await child.stdin.drain()
                await asyncio.sleep(0)
            if is_first:
                is_first = False
                self._send((process.LOADED,))
            await self._has_changes.wait()
            await asyncio.sleep(_BATCH_S)

    async def _supervise(self) -> None:
        """Releases queries that waited for the tables to load, and raises if the query process hangs."""
        while True:
            await asyncio.sleep(0.1 if time.monotonic() < self._waits_until_s + 1 else 1.0)
            self._release_held()
            if self._sent and next(iter(self._sent.values()))[1] + _HUNG_S < time.monotonic():
                raise TimeoutError(f"no answer to a query for {_HUNG_S:g} s")

    def _changed(self, key: EntryKey) -> None:
        feed = self._feeds.get(key.key.partition(SEPARATOR)[0])
        if feed is not None and key.system == self._system:
            feed.changed(key)
            self._has_changes.set()

    def _send_changes(self) -> bool:
        """Sends some changes of each table. Returns True if more are left."""
        for actor, feed in self._feeds.items():
            if feed.has_changes:
                is_cleared, rows = feed.take()
                if is_cleared or rows:
                    self._send((process.ROWS, actor, is_cleared, rows))
        return any(feed.has_changes for feed in self._feeds.values())

    def _unavailable(self) -> str:
        return self._engine.runtime.views.unavailable() or ("" if self._is_loaded else "the query process is starting")

    def _release_held(self) -> None:
        held, self._held = self._held, []
        for number, call in held:
            self._engine.woken()
            self._query(number, call)

    def _query(self, number: int, call: CallTuple) -> None:
        _, actor, action, type_url, payload, _, extra = call
        fail, reason = self._engine.runtime.views.fail, self._unavailable()
        stdin = None if self._child is None else self._child.stdin
        is_full = stdin is not None and stdin.transport.get_write_buffer_size() > UNREAD_BYTES_MAX
        if is_full or len(self._sent) + len(self._held) >= QUERIES_MAX:
            fail(number, ErrorCode.MAILBOX_FULL, "too many queries are waiting for this node's views; call later")
        elif (actor.name, action) not in self._response_urls:
            fail(number, ErrorCode.UNKNOWN_ACTION, f"the view {action} of {actor} is no longer declared")
        elif reason and time.monotonic() < self._waits_until_s:
            self._held.append((number, call))
        elif reason:
            fail(number, ErrorCode.NO_HOST, f"views are unavailable: {reason}")
        elif isinstance(page := _page_of({} if extra is None else extra.metadata), str):
            fail(number, ErrorCode.INVALID_REQUEST, page)
        else:
            self._send_changes()
            self._sent[number] = self._response_urls[actor.name, action], time.monotonic()
            self._send((process.QUERY, number, actor.name, action, type_url, payload, *page))


def _row_remedy(follow: Follow) -> str:
    if not follow.routes:
        return "call an action that emits an event on each of these actors"
    actions = " or ".join(action for action, _ in follow.routes)
    # The project's own SDKs send no state if it is unchanged, but a call with an operation id is always recorded.
    return (
        f"call {actions:.128} on each of these actors, or add an action that changes nothing to the subjects and call "
        "that with an operation id"
    )


def _page_of(metadata: Mapping[str, str]) -> tuple[int, int] | str:
    """Returns the number and the size of the requested page, or an error message.

    Both values are in Spawn's metadata, or in the headers of a call by gRPC or HTTP.
    """
    headers = metadata.get(HEADERS_METADATA, "")
    if '"page' in headers:
        with contextlib.suppress(ValueError, AttributeError, RecursionError):
            metadata = {name.replace("-", "_"): str(text) for name, text in json.loads(headers).items()}
    numbers = []
    for name, default in (("page", 1), ("page_size", 0)):
        text = metadata.get(name, "").strip()
        if text and not (text.isascii() and text.isdecimal() and len(text) <= _PAGE_DIGITS_MAX and int(text)):
            return f"{name} must be a whole number from 1, got {text!r:.64}"
        numbers.append(int(text) if text else default)
    return numbers[0], numbers[1]


def _key_reader(kind: Descriptor, key_field: str) -> Callable[[str, bytes], bytes]:
    def key_of(type_url: str, data: bytes) -> bytes:
        try:
            key = key_in(kind, key_field, type_url, data)
        except CONVERSION_ERRORS:
            return b""  # the query process reports such a state
        return bytes(msgpack.packb(key))

    return key_of
