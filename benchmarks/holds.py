"""The longest stall of a node's loop per request, for entries at the size limits of their types.

Each case is a data type. An entry is filled by updates with the maximum number of operations, and is then requested in
every way, for some types also through an actor. A line reports the longest stall, in CPU time, of the requested node
and of its peer if that takes part. `join` starts a new node that receives all the data.
"""

from __future__ import annotations

import asyncio
import functools
import os
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import aclosing
from pathlib import Path
from typing import Any, Final

from benchmarks.beating_node import FIGURE, VARIABLE
from benchmarks.harness import Options, progress
from benchmarks.load import run_loop
from benchmarks.long_actors import ACTORS, SYSTEM
from benchmarks.measures import Line
from benchmarks.nodes import start_node
from benchmarks.processes import Children
from crdtmesh.replication.options import OPERATIONS_PER_UPDATE_MAX
from crdtmesh.sdk import Client, Operation
from crdtmesh.sdk.state import EntryUpdate

_TIMEOUT_S: Final = 120.0

# Time after a request for its row, its push and any follow-up work to finish.
_REST_S: Final = 1.5

# About 3.5 MiB in a map, including each element's text and key.
_ELEMENTS: Final = 28_000
_NUMBERS: Final = tuple(range(100_000))
_TEXT: Final = "a text of some length, as people write them when they have something to tell"

# Below the limit of an update.
_PASTED_BYTES: Final = 7 * 1024 * 1024


def _typed(*texts: str) -> list[Operation]:
    """Returns the updates that a Yjs editor sends when these texts are typed in order."""
    from pycrdt import Doc, Text  # an optional dependency that only this case needs

    document: Doc[Any] = Doc()
    updates: list[bytes] = []
    document.observe(lambda event: updates.append(event.update))
    shared = document.get("text", type=Text)
    for text in texts:
        shared.insert(0, text)
    return [Operation("merge", (update,)) for update in updates]


MADE: Final[dict[str, Callable[[str], Operation]]] = {
    "ORSet": lambda text: Operation("add", (text,)),
    "RWSet": lambda text: Operation("add", (text,)),
    "GSet": lambda text: Operation("add", (text,)),
    "TwoPhaseSet": lambda text: Operation("add", (text,)),
    "LWWMap": lambda text: Operation("put", (text[:5], text)),
    "ORMap": lambda text: Operation("update", (text[:5], "LWWRegister", "set", text)),
    "RWMap": lambda text: Operation("update", (text[:5], "LWWRegister", "set", text)),
    "UWMap": lambda text: Operation("update", (text[:5], "LWWRegister", "set", text)),
    "ORMultiMap": lambda text: Operation("add_binding", (text[:5], text)),
    "PNCounterMap": lambda text: Operation("increment", (text, 1)),
    "JsonDocument": lambda text: Operation("set", ([text[:5]], text)),
    "LWWRegister": lambda text: Operation("set", ((text, *_NUMBERS),)),
    "MVRegister": lambda text: Operation("set", ((text, *_NUMBERS),)),
    "FWWRegister": lambda text: Operation("set", ((text, *_NUMBERS),)),
    "Text": lambda text: Operation("insert", (0, text)),
    "YDocument": lambda text: _typed(text)[0],
}
"""The operation by which an entry of each type gets a text."""

_AT_ONCE: Final[dict[str, Callable[[], list[Operation]]]] = {
    "JsonDocument": lambda: [Operation("set", (["numbers"], _NUMBERS))],
    "LWWRegister": lambda: [Operation("set", (_NUMBERS,))],
    "MVRegister": lambda: [Operation("set", (_NUMBERS,))],
    "FWWRegister": lambda: [Operation("set", (_NUMBERS,))],
    "Text": lambda: [Operation("insert", (0, _TEXT * 200)) for _ in range(130)],
    "YDocument": lambda: _typed(*"a" * OPERATIONS_PER_UPDATE_MAX, _TEXT * (_PASTED_BYTES // len(_TEXT))),
}
"""What fills an entry whose type takes a long value."""

CASES: Final = tuple(MADE)


class _Nodes:
    """Nodes that record their longest stalls."""

    def __init__(self, children: Children) -> None:
        self._children = children
        self._files: list[Path] = []
        self._join: list[str] = []
        self.addresses: list[str] = []

    def start(self, actors: str | None = None) -> None:
        """Starts another node that joins the others, optionally with a host for these actors."""
        name = f"node-{len(self._files)}"
        # Use a memory file, because writing to a mapped file on disk blocks while it is synced.
        file = Path(f"/proc/{os.getpid()}/fd/{os.memfd_create(name)}")
        file.write_bytes(bytes(FIGURE.size))
        os.environ[VARIABLE] = str(file)
        server = start_node(self._children, name, actors=actors, join=self._join, module="benchmarks.beating_node")
        self._files.append(file)
        self._join.append(str(server.ready["gossip"]))
        self.addresses.append(str(server.ready["grpc"]))

    def take_ms(self) -> list[float]:
        """Returns each node's longest stall since the last call."""
        found = [1e3 * FIGURE.unpack(file.read_bytes())[0] for file in self._files]
        for file in self._files:
            with file.open("r+b") as opened:
                opened.write(bytes(FIGURE.size))
        return found


def run(children: Children, options: Options) -> Iterator[Line]:
    """Yields a line for each type, each kind of request and each node that takes part."""
    nodes = _Nodes(children)
    nodes.start("benchmarks.long_actors:system")
    nodes.start()
    for case in CASES:
        if options.wants(case):
            yield from run_loop(_lines(nodes, case))
    nodes.start()
    nodes.take_ms()  # ignore the stalls of startup, when the node serves no requests yet
    run_loop(asyncio.sleep(10 * _REST_S))
    yield from _told("all types", "join", nodes.take_ms())


async def _lines(nodes: _Nodes, case: str) -> list[Line]:
    make = MADE[case]
    at_once = _AT_ONCE.get(case)
    operations = at_once() if at_once else [make(f"{number:05} {_TEXT}") for number in range(_ELEMENTS)]
    some = operations[:OPERATIONS_PER_UPDATE_MAX]
    lines: list[Line] = []
    async with Client(nodes.addresses[0], timeout=_TIMEOUT_S) as client:
        update = functools.partial(client.state.update, SYSTEM, type_name=case, without_value=True)

        async def fill() -> None:
            for at in range(0, len(operations), OPERATIONS_PER_UPDATE_MAX):
                await update(case, operations=operations[at : at + OPERATIONS_PER_UPDATE_MAX])

        async def together() -> None:
            keys = (f"{{{case}}}/{number}" for number in range(2))
            await client.state.update_together(SYSTEM, [EntryUpdate(key, case, some) for key in keys])

        async def watch() -> None:
            async with aclosing(client.watch(SYSTEM, case)) as events:
                await anext(events)
                await update(case, operations=make("event"))
                await anext(events)

        async def call(count: int = 1) -> None:
            await client.invoke(SYSTEM, case, "put", {"mark": f"call {len(lines)}", "count": count})

        async def call_with_news() -> None:
            await update(case, operations=make("news"))
            await call()

        requests: dict[str, Callable[[], Awaitable[Any]]] = {
            "fill": fill,
            "change": lambda: update(case, operations=make("small")),
            "get": lambda: client.state.get(SYSTEM, case, case),
            "list": lambda: client.state.page(SYSTEM, case),
            "watch": watch,
            "with an id": lambda: update(f"{case}/id", operations=some, operation_id="1"),
            "with a ttl": lambda: update(f"{case}/ttl", operations=some, ttl=600.0),
            "together": together,
        }
        if case in ACTORS:
            requests |= {
                "first call": call,
                "call": call,
                "call with 4,096 changes": lambda: call(OPERATIONS_PER_UPDATE_MAX),
                "call after an update": call_with_news,
                "call of get": lambda: client.invoke(SYSTEM, case, "get"),
            }
        requests["delete"] = lambda: client.state.delete(SYSTEM, case, case)
        for name, request in requests.items():
            nodes.take_ms()
            await request()
            await asyncio.sleep(_REST_S)
            lines += _told(case, name, nodes.take_ms())
    return lines


def _told(case: str, request: str, holds_ms: Sequence[float]) -> list[Line]:
    progress(f"holds {case}: {request}: " + ", ".join(f"{hold:.0f} ms" for hold in holds_ms))
    return [
        Line(
            bench="holds",
            case=f"{case}, {request}",
            base=None,
            subject="crdtmesh",
            concurrency=1,
            ratio=None,
            base_rate=None,
            subject_rate=hold,
            server_cpu=None,
            p50_ms=None,
            p99_ms=None,
            unit=f"ms at {'the node that is asked' if not number else f'peer {number}'}",
        )
        for number, hold in enumerate(holds_ms)
    ]
