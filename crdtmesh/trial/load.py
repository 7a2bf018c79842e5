"""Load of a trial cluster: calls actors at every node, and checks that no acknowledged update is lost.

Each node has its own till, at which only its own clients sell. The till's count, read from that node, must therefore
always be at least the number of sales acknowledged before the read. This also holds during a partition, and for a
killed node once it has restarted with its disk. The entries that all nodes change (a shared till, the orders and a
price) are checked after the nodes have converged.
"""

import asyncio
import random
from collections import Counter
from collections.abc import Mapping
from typing import Final

from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.errors import CallError
from crdtmesh.trial.application import ORDERS, PRICE, SYSTEM, TILL, TILL_OF_ALL
from crdtmesh.trial.ledger import Ledger, Outcome

# Together a few hundred calls per second: enough to be visible, while leaving CPU time for a browser.
WORKERS: Final = 2
PAUSE_S: Final = 0.02
CALL_TIMEOUT_S: Final = 3.0

# Open orders per node, above which the oldest order is removed.
ORDERS_RETAINED: Final = 50


class Load:
    """Clients that call continuously while the load is on.

    Args:
        clients: one client for each node, by node name.
        rng: chooses the calls.

    Attributes:
        ledger: the calls and their outcomes.
        calls: the number of calls, by node.
    """

    def __init__(self, clients: Mapping[str, Client], rng: random.Random) -> None:
        self.ledger = Ledger()
        self.calls: Counter[str] = Counter()
        self._clients = clients
        self._rng = rng
        self._workers: list[asyncio.Task[None]] = []
        self._open: dict[str, list[str]] = {name: [] for name in clients}
        self._made = 0
        self._lost: dict[str, int] = {}

    @property
    def is_on(self) -> bool:
        """Whether the load is running."""
        return bool(self._workers)

    @property
    def lost(self) -> int:
        """The number of acknowledged sales that were missing from their own node's till at its last check."""
        return sum(self._lost.values())

    async def switch(self, *, is_on: bool) -> None:
        """Starts the load, or stops it and waits for the calls in flight."""
        if is_on == self.is_on:
            return
        if is_on:
            self._workers = [asyncio.create_task(self._work(name)) for name in self._clients for _ in range(WORKERS)]
            return
        workers, self._workers = self._workers, []
        await asyncio.gather(*workers)

    async def check(self, name: str) -> None:
        """Compares a node's till with its clients' acknowledged sales. Does nothing if the node does not respond."""
        till = f"{TILL}{name}"
        promised = self.ledger.acknowledged(till)
        try:
            entry = await self._clients[name].state.get(SYSTEM, till, "GCounter", timeout=CALL_TIMEOUT_S)
        except CallError:
            return
        sold = entry.value if entry is not None and isinstance(entry.value, int) else 0
        self._lost[name] = max(0, promised - sold)

    async def lost_at(self, name: str) -> list[str]:
        """Checks a node's state with `Ledger.lost`. The load must be off, and the nodes must have converged.

        Raises:
            CallError: the node did not answer.
        """
        found = {entry.key: entry.value async for entry in self._clients[name].state.list(SYSTEM)}
        counters = {
            key: value for key, value in found.items() if key.startswith(TILL_OF_ALL) and isinstance(value, int)
        }
        orders, price = found.get(ORDERS), found.get(PRICE)
        return self.ledger.lost(
            counters,
            map(str, orders) if isinstance(orders, list | tuple) else (),
            price if isinstance(price, int) else None,
        )

    async def _work(self, name: str) -> None:
        me = asyncio.current_task()
        while me in self._workers:
            await self._one_call(name)
            await asyncio.sleep(PAUSE_S)

    async def _one_call(self, name: str) -> None:
        ledger, mine, draw = self.ledger, self._open[name], self._rng.random()
        self._made += 1
        if draw < 0.7:
            till = f"{TILL}{name}" if draw < 0.5 else TILL_OF_ALL
            ledger.counted(till, 1, await self._invoke(name, till, "sell"))
        elif draw < 0.8:
            price = self._made
            ledger.priced(price, await self._invoke(name, PRICE, "change", price))
        elif len(mine) > ORDERS_RETAINED:
            order = mine.pop(0)
            ledger.removed(order, await self._invoke(name, ORDERS, "remove", order))
        else:
            order = f"{name}-{self._made}"
            outcome = await self._invoke(name, ORDERS, "add", order)
            ledger.added(order, outcome)
            if outcome == "acknowledged":
                mine.append(order)

    async def _invoke(self, name: str, actor: str, action: str, argument: int | str | None = None) -> Outcome:
        """Makes a call, and returns its outcome."""
        self.calls[name] += 1
        try:
            await self._clients[name].invoke(SYSTEM, actor, action, argument, timeout=CALL_TIMEOUT_S)
        except CallError as error:
            return "unknown" if error.outcome == "unknown" else "refused"
        return "acknowledged"
