"""The page's one stream: the changes in the mesh, as server-sent events that go on where they were.

    event: node    {"node", "is_reached", "status", "members"}     each node that is asked, about once a second
    event: state   {"node", "kind", "system", "key", "type", "value"}     a snapshot, then changes; see `State.Watch`

A reader that asks for batches gets the events that came together as one message, `event: batch` with a list of [name,
content]: a browser takes a tenth of a millisecond for each message, regardless of its content.

The id of an event holds the watch tokens of all nodes, so a browser that connects again (`Last-Event-ID`) gets the
events that it missed, and no snapshot. A reader that is slow gets changes of one key joined; nothing piles up here.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, Protocol
from urllib.parse import parse_qsl, urlencode

from crdtmesh.sdk.client.cluster import members_of, status_of
from crdtmesh.sdk.client.watch import WatchEvent
from crdtmesh.sdk.entries.json_values import plain_json
from crdtmesh.sdk.errors import CallError, InvalidRequest
from crdtmesh.sdk.state import StateClient
from crdtmesh.sdk.transport.unary import Unary
from crdtmesh.ui import views

# Messages that wait for one reader: beyond these its watches wait, and join changes.
WAITING_MAX: Final = 256

# Proxies and browsers give up a stream on which nothing has come for a minute.
SILENCE_S_MAX: Final = 15.0

# A node that has not answered by then is shown as not reached.
ANSWER_TIMEOUT_S: Final = 2.0


class Watch(Protocol):
    """Follows replicated state, as `Client.watch`."""

    def __call__(self, system: str, *, token: str = "") -> AsyncGenerator[WatchEvent, None]:
        """The events, from behind a token on."""


@dataclass(frozen=True, slots=True)
class Source:
    """A node that is asked.

    Attributes:
        unary: calls a method of it.
        watch: follows its state.
    """

    unary: Unary
    watch: Watch


Queue = asyncio.Queue[tuple[str, dict[str, Any], str]]
"""Messages for one reader: name of the event, content, and the watch token of the node; empty for none."""


class Feed:
    """Makes the stream of each reader.

    Args:
        sources: the nodes that are asked, by name.
        interval_s: between two questions for a node's status.
        others: further messages that each reader gets: functions that put them into its queue until they are cancelled.
    """

    def __init__(
        self,
        sources: Mapping[str, Source],
        *,
        interval_s: float = 1.0,
        others: Sequence[Callable[[Queue], Awaitable[None]]] = (),
    ) -> None:
        self._sources = sources
        self._interval_s = interval_s
        self._others = others

    async def messages(
        self, systems: Sequence[str], last_id: str = "", *, in_batches: bool = False
    ) -> AsyncGenerator[bytes, None]:
        """The stream of one reader; close it when the reader has gone.

        Args:
            systems: whose state is followed.
            last_id: of the last event that it has; empty to begin.
            in_batches: events that came together are one message.
        """
        tokens = dict(parse_qsl(last_id))
        queue: Queue = asyncio.Queue(WAITING_MAX)
        async with contextlib.AsyncExitStack() as stack:
            for name, source in self._sources.items():
                _begin(stack, self._ask(name, source, queue))
                for system in systems:
                    _begin(stack, _follow(name, source, system, tokens.get(f"{name}/{system}", ""), queue))
            for other in self._others:
                _begin(stack, other(queue))
            yield b"retry: 1000\n\n"
            while True:
                try:
                    told = [await asyncio.wait_for(queue.get(), SILENCE_S_MAX)]
                except TimeoutError:
                    yield b": still here\n\n"
                    continue
                while in_batches and not queue.empty():
                    told.append(queue.get_nowait())
                line = b""
                for _, content, token in told:
                    if token:
                        tokens[f"{content['node']}/{content['in']}"] = token
                        line = b"id: %b\n" % urlencode(tokens).encode()
                name, data = told[0][:2] if not in_batches else ("batch", [each[:2] for each in told])
                yield b"%bevent: %b\ndata: %b\n\n" % (line, name.encode(), json.dumps(data).encode())

    async def _ask(self, name: str, source: Source, queue: Queue) -> None:
        """Tells how a node is, again and again."""
        while True:
            told: dict[str, Any] = {"node": name, "is_reached": False}
            with contextlib.suppress(CallError):
                status = await status_of(source.unary, digests=False, timeout=ANSWER_TIMEOUT_S)
                members = await members_of(source.unary, ANSWER_TIMEOUT_S)
                told |= {"is_reached": True, "status": views.status(status), "members": [*map(views.member, members)]}
            await queue.put(("node", told, ""))
            await asyncio.sleep(self._interval_s)


def _begin(stack: contextlib.AsyncExitStack, work: Awaitable[None]) -> None:
    """Does something until the stream ends."""
    task = asyncio.ensure_future(work)

    async def end() -> None:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)

    stack.push_async_callback(end)


async def _follow(name: str, source: Source, system: str, token: str, queue: Queue) -> None:
    """Tells how the state of a system changes on one node."""
    while True:
        try:
            async with contextlib.aclosing(source.watch(system, token=token)) as events:
                async for event in events:
                    token = event.token
                    told = views.event(event)
                    if event.change is not None and event.value is None:
                        # The first changes behind a token come without the whole; its reader may not have the rest.
                        entry = await StateClient(source.unary).get(system, event.key, event.type_name)
                        told["value"] = None if entry is None else plain_json(entry.value)
                    await queue.put(("state", {"node": name, "in": system, **told}, token))
        except InvalidRequest:
            if token:  # it is none of the node's: the reader gets a snapshot
                token = ""
                continue
        except CallError:
            pass  # asked again below
        await asyncio.sleep(1.0)
