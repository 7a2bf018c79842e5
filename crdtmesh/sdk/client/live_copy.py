# ruff: noqa: ASYNC109 - timeouts here are sent to the node as deadlines
"""Live copies: local, read-only copies of some entries that a watch keeps current, like Kubernetes' informers."""

from __future__ import annotations

import contextlib
import copy
import datetime as dt
from collections.abc import AsyncGenerator, Callable, ItemsView, Iterator, Mapping, ValuesView
from decimal import Decimal
from enum import Enum
from typing import TYPE_CHECKING, Any, Generic, Self, TypeVar, overload
from uuid import UUID

from crdtmesh.common.entry_keys import key_text
from crdtmesh.sdk.actors.checks import Mismatch, Purpose, check_for
from crdtmesh.sdk.actors.conversions import json_value
from crdtmesh.sdk.actors.evolution import UpcastFailed
from crdtmesh.sdk.actors.migrations import Migrations
from crdtmesh.sdk.entries.read_values import JsonState
from crdtmesh.sdk.errors import NotConnected
from crdtmesh.sdk.modes import AnyMode, OfBoth, R, Runner, method, stream
from crdtmesh.sdk.transport.connection import check_process
from crdtmesh.sdk.transport.node_stream import NodeStream
from crdtmesh.sdk.transport.times import deadline_in
from crdtmesh.wire.gen.crdtmesh.v1 import state_pb2
from crdtmesh.wire.payloads import UnreadableAnswer

if TYPE_CHECKING:
    from crdtmesh.sdk.client.live_feed import LiveFeed, ValuesByType

D = TypeVar("D")


class LiveCopy(OfBoth[AnyMode], Mapping[str, R], Generic[R, AnyMode]):
    """A read-only mapping from keys, or from the names of instances, to their values; see `Client.live`.

    Reads make no request, and any thread may make them. Do not modify a value, because other readers share it.

    While no node is reachable, reads return the last known values. While the node refuses the watch, for example with
    `LimitReached`, reads raise that error. In both cases the copy recovers by itself.
    """

    def __init__(
        self,
        nodes: NodeStream,
        run: Runner | None,
        request: state_pb2.WatchStateRequest,
        *,
        parent: str,
        of: type[R],
        timeout_s: float,
    ) -> None:
        self._nodes = nodes
        self._run = run
        self._request = request
        self._parent = parent
        self._convert = None if of is Any else _converter(of)
        self._timeout_s = timeout_s
        self._feed: LiveFeed | None = None

    @property
    def is_connected(self) -> bool:
        """Whether the copy has loaded a node's entries and is receiving their changes."""
        return self._feed is not None and self._feed.is_connected and self._nodes.address is not None

    @overload
    def get(self, name: str, /, *, parent: str = "") -> R | None: ...
    @overload
    def get(self, name: str, /, default: R | D, *, parent: str = "") -> R | D: ...
    def get(self, name: str, /, default: Any = None, *, parent: str = "") -> Any:
        """Returns the value of a key or an instance, or `default` if it has none.

        Args:
            parent: the instance's template, if the copy was opened without one.

        Raises:
            UnreadableAnswer: the value does not fit the class in `of`.
            ValueError: the key has entries of several data types.
        """
        feed = self._usable()
        if parent and parent != self._parent:
            name = feed.key_of(name, parent)
        types = feed.entries.get(name)
        if types is not None:
            return self._value(name, types)
        if not isinstance(name, str):
            raise TypeError(f"expected a name as a str, got {name!r:.64}")
        return default

    def sql(self, query: str, /, *parameters: Any, **named: Any) -> list[dict[str, Any]]:
        """Runs a SQLite query in the calling thread, and returns each row as a dict.

        The tables are those of `crdtmesh sql`, without `events` and `calls`: one for each template and named actor,
        with `name` and a column for each stored field, and `entries` for the rest. Lists and objects are JSON text.

        Args:
            parameters: the values for `?`. Dates, UUIDs and decimals become text, as in stored fields.
            named: the values for `:name`.

        Raises:
            sqlite3.Error: the query is invalid, or would write.
        """
        if parameters and named:
            raise TypeError("expected parameters by position or by name, got both")
        by_name = {name: _sql_parameter(value) for name, value in named.items()}
        return self._usable().tables.query(query, by_name or list(map(_sql_parameter, parameters)))

    @method
    async def sync(self, *, timeout: float | None = None) -> None:
        """Waits until the copy shows the writes that were acknowledged before this call (read-your-writes).

        That includes the writes of other clients and nodes, except those that are only on a node which is unreachable
        or stays silent for two seconds. It needs no majority.

        Raises:
            CallTimeout: the copy did not catch up within `timeout` seconds, or within the client's timeout if None.
            InvalidRequest: the node is older than version 0.3.0.
        """
        await self._usable().sync(deadline_in(self._timeout_s if timeout is None else timeout))

    @stream
    async def changes(self) -> AsyncGenerator[None, None]:
        """Yields at once, and again whenever entries or `is_connected` have changed, until the copy is closed.

        Changes that arrive while the caller is busy are coalesced.
        """
        feed = self._usable()
        seen = -1

        def has_changed() -> bool:
            return feed.version != seen

        while True:
            try:
                await feed.until(has_changed)
            except NotConnected:
                if self._feed is not feed:
                    return
                raise
            seen = feed.version
            yield

    def items(self) -> ItemsView[str, R]:
        """Returns the names and values of this moment, in no particular order."""
        return self._values().items()

    def values(self) -> ValuesView[R]:
        """Returns the values of this moment, in no particular order."""
        return self._values().values()

    def __getitem__(self, name: str) -> R:
        return self._value(name, self._usable().entries[name])

    def __contains__(self, name: object) -> bool:
        return name in self._usable().entries

    def __iter__(self) -> Iterator[str]:
        return iter(self._entries())

    def __len__(self) -> int:
        return len(self._usable().entries)

    def __repr__(self) -> str:
        size = "closed" if self._feed is None else f"{len(self._feed.entries)} entries"
        return f"<LiveCopy of {self._request.system}, prefix {key_text(self._request.prefix)}: {size}>"

    async def __aenter__(self) -> Self:
        if self._run is not None:
            raise TypeError("the blocking client needs `with client.live(...)`, without `async`")
        await self._open()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._close()

    def __enter__(self) -> Self:
        if self._run is None:
            raise TypeError("the asyncio client needs `async with client.live(...)`")
        self._run(self._open())
        return self

    def __exit__(self, *_: object) -> None:
        assert self._run is not None
        with contextlib.suppress(NotConnected):  # the client was closed first, which has ended the watch
            self._run(self._close())
        self._feed = None

    async def _open(self) -> None:
        # Imported late, so that other programs do not load SQLite.
        from crdtmesh.sdk.client.live_feed import LiveFeed

        if self._feed is not None:
            raise RuntimeError("this live copy is already open")
        feed = LiveFeed(self._nodes, self._request, self._parent, self._timeout_s)
        try:
            await feed.loaded()
        except BaseException:
            await feed.close()
            raise
        self._feed = feed

    async def _close(self) -> None:
        feed, self._feed = self._feed, None
        if feed is not None:
            await feed.close()

    def _usable(self) -> LiveFeed:
        feed = self._feed
        if feed is None:
            raise NotConnected("the live copy is not open; read it inside its `with` block", outcome="not_applied")
        check_process()  # a forked process inherits the entries, but not the watch
        feed.check()
        return feed

    def _entries(self) -> dict[str, ValuesByType]:
        feed = self._usable()
        with feed.lock:
            return dict(feed.entries)

    def _values(self) -> dict[str, R]:
        return {name: self._value(name, types) for name, types in self._entries().items()}

    def _value(self, name: str, types: ValuesByType) -> R:
        if len(types) > 1:
            names = ", ".join(sorted(types))
            raise ValueError(f"{key_text(name)} has several types ({names}); select one with live(type_name=...)")
        value: R
        (value,) = types.values()
        if self._convert is not None:
            if not hasattr(types, "converted"):
                try:
                    types.converted = self._convert(value)
                except (Mismatch, UpcastFailed) as error:
                    raise UnreadableAnswer(f"the value of {key_text(name)}: {error}") from None
            value = types.converted
        return value


def _converter(kind: type[R]) -> Callable[[Any], R]:
    """Returns a function that converts a value to `kind`, after the `@evolves` migrations that it has not passed."""
    check = check_for(kind, Purpose.STATE)
    migrations = Migrations(kind, getattr(kind, "__name__", ""))

    def convert(value: Any) -> Any:
        if isinstance(value, JsonState):
            type_url, value = value.type_url, dict(value)
            if migrations.are_pending(type_url):
                value = migrations.apply(type_url, copy.deepcopy(value))
            return check(value)
        return check(_with_lists(value))

    return convert


def _with_lists(value: Any) -> Any:
    """Replaces the tuples in a CRDT's value by lists, because checks expect the values of a JSON parser."""
    if isinstance(value, dict):
        return {key: _with_lists(item) for key, item in value.items()}
    return list(map(_with_lists, value)) if isinstance(value, tuple) else value


def _sql_parameter(value: Any) -> Any:
    """Formats a parameter like a stored field. SQLite would put a space into a datetime, which sorts before "T"."""
    is_converted = isinstance(value, dt.date | dt.time | Decimal | UUID | Enum)
    return json_value(value) if is_converted else value
