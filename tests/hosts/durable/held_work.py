"""A load that also leaves pending routes and events, dead letters, paused calls and expiring instances."""

import asyncio
import contextlib
import itertools
import time
from typing import NamedTuple

from crdtmesh.sdk import CallError
from tests.hosts.durable.load import PAUSE_S, SETTLE_S, SYSTEM, Load, listed


class Kind(NamedTuple):
    """A durable call, and the actors that must each apply it once."""

    actor: str
    action: str
    ledgers: tuple[str, ...]
    becomes_dead_letter: bool = False
    template: str = ""


KINDS = (
    Kind("desk", "pipe", ("desk", "bank")),
    Kind("desk", "forward", ("desk", "bank")),
    Kind("desk", "forward_once", ("desk", "bank"), becomes_dead_letter=True),
    Kind("desk", "forward_to_healthy", ("desk", "healthy")),
    Kind("stateless-desk", "forward", ("bank",)),
    Kind("bank", "pay", ("bank",), becomes_dead_letter=True),
    Kind("paused", "pay", ("paused",)),
    Kind("journal", "pay", ("journal", "audit")),
    Kind("rita", "pay", ("rita",), template="regular"),
)

ORDERS = tuple(f"order-{number}" for number in range(20_000))


class HeldWork(Load):
    """Sends each kind of call throughout the run, so that every mix of versions stores some."""

    def __init__(self, hosts, seed):
        super().__init__(hosts, seed)
        for ledger in sorted({ledger for kind in KINDS for ledger in kind.ledgers}):
            self.acknowledged[ledger] = set()
            self.refused[ledger] = set()
        self._doomed = set()

    async def prepare(self):
        await self._for_each_order(lambda client, name: client.invoke(SYSTEM, name, "pay", name, parent="order"))

    async def _for_each_order(self, request):
        """Returns the result of a request for each of the instances that stay idle during the upgrade."""
        left = iter(ORDERS)
        results = {}

        async def work():
            for name in left:
                results[name] = await request(self._hosts[0].client, name)

        await asyncio.gather(*(work() for _ in range(32)))
        return results

    async def run(self):
        await self._hosts[0].client.pause_calls(SYSTEM, "paused")
        await asyncio.gather(super().run(), self._send_all(), self._visit())

    async def _visit(self):
        """Creates instances that nobody uses again."""
        while not self._is_stopped:
            with contextlib.suppress(CallError):
                await self._client().invoke(SYSTEM, f"guest-{next(self._numbers)}", "pay", "once", parent="guest")
            await asyncio.sleep(1)

    async def _send_all(self):
        kinds = itertools.cycle(KINDS)
        while not self._is_stopped:
            self._tasks.add(asyncio.create_task(self._send(next(kinds))))
            await asyncio.sleep(PAUSE_S)

    async def _send(self, kind):
        task = f"{kind.actor}.{kind.action}-{next(self._numbers)}"
        try:
            await self._client().send(SYSTEM, kind.actor, kind.action, task, parent=kind.template, delay=0.1)
        except CallError as error:
            if error.outcome == "not_applied":
                self.refused[kind.ledgers[0]].add(task)
            return
        for ledger in kind.ledgers:
            self.acknowledged[ledger].add(task)
        if kind.becomes_dead_letter:
            self._doomed.add(task)

    async def judge(self):
        await asyncio.gather(*self._tasks)
        client = self._hosts[0].client
        letters = await self._dead_letters()
        broken = listed("no dead letter", self._doomed - letters.keys())
        broken += listed("ran while paused", set(await self._state("paused")))
        await client.invoke(SYSTEM, "bank", "open")
        await client.invoke(SYSTEM, "audit", "open")
        await client.retry_calls(*letters.values())
        await client.resume_calls(SYSTEM, "paused")
        broken += await super().judge()
        orders = await self._for_each_order(lambda client, name: client.invoke(SYSTEM, name, "get", parent="order"))
        broken += listed("orders: changed or lost", {name for name in ORDERS if orders[name] != {name: 1}})
        return broken + listed("guests: not expired", await self._remaining_guests())

    async def _remaining_guests(self):
        deadline = time.monotonic() + SETTLE_S
        while True:
            guests = {each.name for each in await self._hosts[0].client.instances(SYSTEM, parent="guest")}
            if not guests or time.monotonic() > deadline:
                return guests
            await asyncio.sleep(1)

    async def _dead_letters(self):
        """Waits for the expected dead letters, and returns the id of each by its task."""
        deadline = time.monotonic() + SETTLE_S
        while True:
            calls = await self._hosts[0].client.kept_calls()
            dead = [call for call in calls if call.phase == "given up"]
            letters = {call.argument: call.id for call in dead if call.argument in self._doomed}
            if self._doomed == letters.keys() or time.monotonic() > deadline:
                return letters
            await asyncio.sleep(1)

    def totals(self):
        return {**super().totals(), "dead letters": len(self._doomed)}
