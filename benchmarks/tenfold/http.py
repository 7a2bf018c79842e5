"""The features of the JSON API, and the metrics."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator
from functools import partial
from typing import Any

import aiohttp

from benchmarks.load import verify
from benchmarks.tenfold import python
from benchmarks.tenfold.actors import SYSTEM
from benchmarks.tenfold.meter import Run, in_lanes


class _Api:
    def __init__(self, session: aiohttp.ClientSession) -> None:
        self._session = session

    async def ask(self, method: str, path: str, body: object = None, **query: str) -> Any:
        async with self._session.request(method, f"/mesh/v1/{path}", json=body, params=query) as response:
            return await response.json()

    async def has_metrics(self) -> bool:
        async with self._session.get("/metrics") as response:
            return "crdtmesh_" in await response.text()

    async def first_page(self, **query: str) -> int:
        """Returns the length of a page of one row."""
        return len((await self.ask("GET", "kept-calls", limit="1", **query))["calls"])

    async def paged(self, **query: str) -> int:
        """Returns the number of rows of all pages."""
        total, token = 0, ""
        while True:
            page = await self.ask("GET", "kept-calls", limit="20", page_token=token, **query)
            total += len(page["calls"])
            if not (token := page.get("next_page_token")):
                return total


@contextlib.asynccontextmanager
async def _api(run: Run) -> AsyncIterator[_Api]:
    address = str(run.node.ready["http"]).removeprefix("http://")
    async with aiohttp.ClientSession(f"http://{address}", raise_for_status=True) as session:
        yield _Api(session)


async def keys(run: Run) -> None:
    """Entries and calls."""
    names, increment = run.names(), {"type": "PNCounter", "operations": [{"name": "increment", "arguments": [1]}]}
    async with _api(run) as api:
        await run.each("update", names, lambda name: api.ask("POST", f"state/{SYSTEM}/{name}", increment))
        entries = await run.each("get", names, lambda name: api.ask("GET", f"state/{SYSTEM}/{name}"))
        verify({1}, {entry["value"] for entry in entries})
        async with run.row("list"):
            pages = [await api.ask("GET", f"state/{SYSTEM}", prefix=run.tag, limit="20")]
            while after := pages[-1].get("next"):
                pages.append(await api.ask("GET", f"state/{SYSTEM}", prefix=run.tag, limit="20", after=after))
        verify(run.size, sum(len(page["entries"]) for page in pages))
        await run.probe("metrics", api.has_metrics, True)
        replies = await run.each("call", names, partial(api.ask, "POST", f"actors/{SYSTEM}/desk/echo"))
        verify(set(names), {reply["answer"] for reply in replies})


async def delayed_calls(run: Run) -> None:
    """Lists of calls, whole and filtered."""
    names = run.names()
    await in_lanes(names, partial(python.send_delayed, run))
    async with _api(run) as api:
        await _lists(run, api, run.size)
        async with run.row("pages of a phase"):
            verify(run.size, await api.paged(phase="waiting"))
        page = partial(api.first_page, page_token="")
        await run.probe("page of one instance", partial(page, actor=f"{SYSTEM}/{names[0]}", parent="parcel"), 1)
        await run.probe("page of running calls", partial(page, phase="running"), 0)
    await in_lanes(names, partial(run.client.cancel_call, SYSTEM))


async def messages(run: Run) -> None:
    """Lists of durable messages."""
    await run.client.create_subscription(SYSTEM, run.tag, run.tag)
    await in_lanes(run.names(), partial(run.client.publish, SYSTEM, run.tag, keep=True))
    async with _api(run) as api:
        await _lists(run, api, run.size)
    await run.client.unsubscribe(SYSTEM, run.tag, run.tag)


async def schedules(run: Run) -> None:
    """Lists of cron schedules and timers."""
    names = run.names()
    await python.spawn(run, "van", names)
    async with _api(run) as api:
        await _lists(run, api, 2 * run.size)
    await python.delete(run, "van", names)


async def _lists(run: Run, api: _Api, rows: int) -> None:
    await run.probe("metrics", api.has_metrics, True)
    await run.probe("page of another kind", partial(api.first_page, page_token="", kind="job"), 0)
    await run.probe("the next due", api.first_page, 1)
    async with run.row("pages"):
        verify(rows, await api.paged())
