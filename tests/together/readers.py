"""The ways to read the shop. Each reader compares what it sees with `states`, which the model has confirmed."""

from __future__ import annotations

import asyncio
import contextlib
import json
import sqlite3
from decimal import Decimal
from typing import Any

import aiohttp

from crdtmesh.sdk import Client
from tests.together.application import account_class
from tests.together.model import ACCOUNTS, LEDGERS, Release
from tests.together.world import World

States = dict[str, Any]
LARGE = 10


def compare(expected: States, found: States) -> None:
    for name, state in expected.items():
        assert state == found.get(name), f"{name}: expected {_short(state)}, got {_short(found.get(name))}"


def _short(state: Any) -> Any:
    if isinstance(state, dict):
        return {key: _short(value) for key, value in state.items()}
    return f"{len(state)} ids up to {state[-2:]}" if isinstance(state, list) else state


async def call_all(world: World, client: Client, action: str) -> States:
    parents = dict.fromkeys((*LEDGERS, "takings"), "") | dict.fromkeys(ACCOUNTS, world.callers.template)
    calls = (client.invoke("shop", name, action, parent=parent) for name, parent in parents.items())
    return dict(zip(parents, await asyncio.gather(*calls), strict=True))


class Readers:
    """The readers of one step. The watch and the live copy are opened before the event, and must survive it."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._client = Client(*(machine.grpc for machine in world.random.sample(world.machines, len(world.machines))))
        self._watched: States = {}
        self._watching = asyncio.create_task(self._watch())
        self._copies: dict[Release, Any] = {}
        self._stack = contextlib.AsyncExitStack()

    async def close(self) -> None:
        self._watching.cancel()
        await asyncio.gather(self._watching, return_exceptions=True)
        await self._stack.aclose()
        await self._client.close()

    async def live_copy(self) -> Any:
        """Returns a live copy with the class of the running release."""
        release = self._world.model.release
        if release not in self._copies:
            copy = self._client.live("shop", parent=release.template, of=account_class(release))
            self._copies[release] = await self._stack.enter_async_context(copy)
        return self._copies[release]

    async def _watch(self) -> None:
        async for event in self._client.watch("shop", patience=3_600):
            if event.kind == "snapshot":
                self._watched.clear()
            elif event.kind != "complete":
                self._watched[event.key] = event.value

    def _declared(self, state: dict) -> dict:
        """Leaves out the stored fields that the release lacks, which a reader may show."""
        declared = self._world.model.account("", [])
        return {key: value for key, value in state.items() if key in declared}

    def _compare_stored(self, states: States, stored: States) -> None:
        """These readers show a state as it is stored, so only the fields that all releases have are compared."""
        found = {}
        for key, value in stored.items():
            if (name := key.rpartition("\x1f")[2]) in states:
                found[name] = value.get("value", value)["ids"] if isinstance(value, dict) else value
        expected = {name: state["ids"] if isinstance(state, dict) else state for name, state in states.items()}
        compare({name: value for name, value in expected.items() if value}, found)

    def _compare_rows(self, states: States, rows: list[dict], outdated: int = 0) -> None:
        """`outdated` rows may lack the newer fields, because the reader says that they await migration."""
        found = {row["name"]: self._declared(row) for row in rows}
        for row in found.values():  # a mirror has a decimal as a number
            row.update(ids=json.loads(row["ids"]), total=f"{Decimal(str(row['total'])):.2f}")
        points = self._world.model.release.points
        for name in [name for name, row in found.items() if not row.get(points)][:outdated]:
            found[name] = states[name] | {key: found[name][key] for key in ("ids", "total")}
        compare({name: states[name] for name in ACCOUNTS}, found)

    def _any_machine(self) -> Any:
        return self._world.random.choice(self._world.machines)

    async def get(self, states: States) -> None:
        found = await call_all(self._world, self._any_machine().client, "get")
        compare(states, found | {name: self._declared(found[name]) for name in ACCOUNTS})

    async def state_list(self, states: States) -> None:
        for machine in self._world.machines:
            entries = machine.client.state.list("shop", page_size=1_000)
            self._compare_stored(states, {entry.key: entry.value async for entry in entries})

    async def watch(self, states: States) -> None:
        assert not self._watching.done(), f"the watch ended: {self._watching.exception()!r}"
        self._compare_stored(states, self._watched)

    async def web_api(self, states: States) -> None:
        url = f"http://{self._any_machine().http}/mesh/v1/state/shop?limit=1000"
        async with aiohttp.ClientSession(raise_for_status=True) as http, http.get(url) as response:
            entries = (await response.json())["entries"]
        self._compare_stored(states, {entry["key"]: entry["value"] for entry in entries})

    async def live(self, states: States) -> None:
        copy = await self.live_copy()
        found = {name: {**vars(account), "total": str(account.total)} for name, account in copy.items()}
        compare({name: states[name] for name in ACCOUNTS}, found)

    async def live_sql(self, states: States) -> None:
        self._compare_rows(states, (await self.live_copy()).sql(f"SELECT * FROM {self._world.callers.template}"))

    async def sql(self, states: States) -> None:
        found = await self._any_machine().run("sql", "shop/", f"SELECT * FROM {self._world.callers.template}")
        self._compare_rows(states, found["rows"], found.get("awaiting_migration", 0))

    async def sql_filter(self, states: States) -> None:
        query = f"SELECT name FROM account0 WHERE total > {LARGE} ORDER BY total, name"  # by the template's first name
        found = [row["name"] for row in (await self.live_copy()).sql(query)]
        totals = {name: Decimal(states[name]["total"]) for name in ACCOUNTS}
        expected = sorted((name for name in ACCOUNTS if totals[name] > LARGE), key=totals.get)
        assert expected == found, f"got {found} for the totals {totals}"

    async def mirror(self, states: States) -> None:
        file = self._world.folder / "mirror.sqlite"
        report = await self._any_machine().run("mirror", "shop/", str(file))
        with contextlib.closing(sqlite3.connect(file)) as database:
            database.row_factory = sqlite3.Row
            rows = [dict(row) for row in database.execute(f"SELECT * FROM {self._world.callers.template}")]
            self._compare_rows(states, rows, report.get("awaiting_migration", 0))
            for name in LEDGERS:
                stored = [each for row in database.execute(f"SELECT * FROM {name}") for each in json.loads(row["ids"])]
                compare({name: states[name]["ids"]}, {name: stored})


READERS = ("get", "state_list", "watch", "web_api", "live", "live_sql", "sql", "sql_filter", "mirror")
