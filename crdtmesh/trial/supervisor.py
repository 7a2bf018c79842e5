"""The supervisor of a trial cluster: starts the nodes and their clients, serves the web UI, and handles its buttons.

It queries every node directly, so the web UI shows both sides of a partition and survives the loss of any node.
"""

import asyncio
import contextlib
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from pathlib import Path
from typing import Any, Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.errors import MeshError, StartError
from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.errors import CallError
from crdtmesh.sdk.handles.streams import Record
from crdtmesh.trial.application import ACTORS, BILLING, NOTE, SYSTEM
from crdtmesh.trial.cluster import Cluster
from crdtmesh.trial.editors import Editors, calculating
from crdtmesh.trial.load import Load
from crdtmesh.ui.api import MeshApi
from crdtmesh.ui.feed import Feed, Queue
from crdtmesh.ui.server import serving, source_of

# Refresh interval of the numbers in the web UI. Injected faults are shown immediately.
INTERVAL_S: Final = 0.5

FIRST_NOTE: Final = "Type here, on both sides of a partition.\n"
TREES: Final[list[dict[str, Any]]] = [
    {"id": key, "variety": variety, "planted": 2012 + key, "height": 7.5 - key / 2, "is_pruned": key % 4 == 0}
    for key, variety in enumerate(("Topaz", "Gala", "Boskoop") * 4, 1)
]
READINGS: Final = [Record({"moisture": 31.5 - step}, f"plot-{1 + step % 2}") for step in range(6)]
_MEET_TIMEOUT_S: Final = 60.0


class BadRequest(ValueError):
    """A button's request names an unknown node or is otherwise invalid. Nothing was done."""


class Supervisor:
    """One trial cluster with its clients."""

    def __init__(self, folder: Path, size: int, rng: random.Random) -> None:
        self.cluster = Cluster(folder, size, arguments=("--system", SYSTEM, "--actors", ACTORS))
        self.clients = {name: Client(node.grpc, timeout=3.0) for name, node in self.cluster.nodes.items()}
        self.load = Load(self.clients, rng)
        self._changed = asyncio.Event()
        self._tasks: set[asyncio.Task[None]] = set()

    @contextlib.asynccontextmanager
    async def running(self, port: int) -> AsyncIterator[str]:
        """Runs the nodes, the clients and the web UI during the block. Yields the web UI's address.

        Raises:
            StartError: a node did not start, or the port can't be bound.
        """
        sources = {name: source_of(client) for name, client in self.clients.items()}
        api = MeshApi(sources, Feed(sources, interval_s=INTERVAL_S, others=(self._tell,)), trial=self._buttons())
        editors, ready = Editors(self.cluster.nodes), asyncio.Event()
        async with contextlib.AsyncExitStack() as stack:
            address = await stack.enter_async_context(serving(api, port, sockets=editors.serve, ready=ready))
            await stack.enter_async_context(self.started())
            await self._prepare()
            await stack.enter_async_context(calculating(next(iter(self.cluster.nodes.values()))))
            ready.set()
            yield address

    @contextlib.asynccontextmanager
    async def started(self) -> AsyncIterator[None]:
        """Runs the nodes and the clients during the block, which starts once all nodes are linked.

        Raises:
            StartError: a node did not start, or they did not find each other.
        """
        async with contextlib.AsyncExitStack() as stack:
            stack.push_async_callback(self.cluster.stop)
            await self.cluster.start()
            for client in self.clients.values():
                await stack.enter_async_context(client)
            stack.push_async_callback(self.load.switch, is_on=False)
            await self._meet()
            yield

    async def _meet(self) -> None:
        try:
            async with asyncio.timeout(_MEET_TIMEOUT_S):
                for client in self.clients.values():
                    while sum(peer.is_linked for peer in (await client.status()).peers) < len(self.clients) - 1:  # noqa: ASYNC110
                        await asyncio.sleep(0.05)
        except TimeoutError:
            raise StartError(
                f"the nodes did not find each other within {_MEET_TIMEOUT_S:.0f} s; --keep has logs"
            ) from None

    async def _prepare(self) -> None:
        """Writes some example entries."""
        first = next(iter(self.clients.values()))
        with contextlib.suppress(CallError):  # the note needs the text library; the web UI reports if it is missing
            # Only one node creates the text, because only one of two independently created texts is shown.
            await first.state.update(SYSTEM, NOTE, "Text", Operation("set", (FIRST_NOTE,)))
        await first.state.update(SYSTEM, "shopping", "ORSet", [Operation("add", (item,)) for item in ("bread", "milk")])
        await first.state.update(SYSTEM, "colour", "MVRegister", Operation("set", ("green",)))
        # A write of rows waits if this node is still fetching the state of the mesh that it has joined.
        await first.table(SYSTEM, "trees", timeout=_MEET_TIMEOUT_S).insert_many(TREES)
        await first.stream(SYSTEM, "soil").append_many(READINGS)

    # --- updates for the web UI

    async def _tell(self, queue: Queue) -> None:
        while True:
            changed = self._changed
            await asyncio.gather(*(self.load.check(name) for name, node in self.cluster.nodes.items() if node.is_up))
            await queue.put(("trial", self.view(), ""))
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(changed.wait(), INTERVAL_S)

    def view(self) -> dict[str, Any]:
        """Returns the nodes' conditions and endpoints, the partitions and the state of the load."""
        load, outcomes = self.load, self.load.ledger.outcomes
        return {
            "nodes": {name: node.condition for name, node in self.cluster.nodes.items()},
            "endpoints": {name: node.grpc for name, node in self.cluster.nodes.items()},
            "cuts": sorted(sorted(cable) for cable in self.cluster.cuts),
            "load": {
                "is_on": load.is_on,
                **outcomes,
                "lost": load.lost,
            },
        }

    def _tell_at_once(self) -> None:
        """Sends an update to the web UI without waiting for the interval."""
        self._changed.set()
        self._changed = asyncio.Event()

    # --- buttons

    def _buttons(self) -> dict[str, Callable[[Mapping[str, Any]], Awaitable[object]]]:
        names = ("cut", "plug", "heal", "kill", "start", "pause", "slow", "load")
        return {**{name: self._button(name) for name in names}, "job": self._submit_job}

    async def _submit_job(self, fields: Mapping[str, Any]) -> object:
        await self.clients[self._node(fields, "node")].submit(SYSTEM, BILLING, "issue")
        return self.view()

    def _button(self, name: str) -> Callable[[Mapping[str, Any]], Awaitable[object]]:
        async def press(fields: Mapping[str, Any]) -> object:
            self._press(name, fields)
            await asyncio.sleep(0)  # let the task start, so that the view shows its effect
            self._tell_at_once()
            return self.view()

        return press

    def _press(self, name: str, fields: Mapping[str, Any]) -> None:
        cluster = self.cluster
        if name == "heal":
            self._begin(cluster.heal())
            return
        if name == "load":
            self._begin(self.load.switch(is_on=fields.get("is_on") is True))
            return
        node = self._node(fields, "node")
        if name in ("cut", "plug"):
            if "peer" in fields:
                peer = self._node(fields, "peer")
                if peer == node:
                    raise BadRequest(f"peer: another node than {node} expected")
                cluster.set_cable(node, peer, is_cut=name == "cut")
            else:
                cluster.set_cables_of(node, is_cut=name == "cut")
        elif name == "kill":
            self._begin(cluster.nodes[node].end(kindly=False))
        elif name == "start":
            self._begin(cluster.resume(node))
        else:
            self._begin(cluster.nodes[node].run_at("paused" if name == "pause" else "slow"))

    def _node(self, fields: Mapping[str, Any], field: str) -> str:
        name = fields.get(field)
        if not isinstance(name, str) or name not in self.cluster.nodes:
            raise BadRequest(f"{field}: one of {', '.join(self.cluster.nodes)} expected, got {name!r:.64}")
        return name

    def _begin(self, work: Awaitable[None]) -> None:
        """Runs a button's work in the background, and updates the web UI when it ends."""

        async def do() -> None:
            with contextlib.suppress(MeshError):  # a node that does not start is shown as down; its log says why
                await work
            self._tell_at_once()

        task = asyncio.create_task(do())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
