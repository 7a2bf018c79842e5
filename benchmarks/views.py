"""SQL views of a projection: the cost of an indexed query, and how soon a write shows in a view.

`grpc` and `http` ask a view for the ten rows with one value of an indexed column, out of 100,000 rows. Their baseline
calls an action of a stateless actor by the same route, which returns a constant of the same size. `fresh` writes to a
source on one of three idle nodes, and stops the clock when the view shows the write on all of them.
"""

from __future__ import annotations

import asyncio
import functools
import random
import time
from collections.abc import Iterator, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass
from typing import Any, Final

import grpc
from aiohttp import ClientSession
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.json_format import ParseDict
from google.protobuf.message_factory import GetMessages

from benchmarks.harness import Options, Side, compare_sides, progress
from benchmarks.load import Job, drive, run_client, run_loop, verify
from benchmarks.local_call import host_ready
from benchmarks.measures import Line, Sample, percentile
from benchmarks.nodes import start_node
from benchmarks.processes import ChildFailed, Children, Server
from crdtmesh.sdk import Client, Context, System, action, follows

CASES: Final = ("grpc", "http", "fresh")
SYSTEM_NAME: Final = "benchmarks"
ROWS: Final = 100_000
WRITES: Final = 50

_PAGE: Final = 10
_FILLERS: Final = 64
_SEEN_TIMEOUT_S: Final = 60.0

CONTRACT: Final = """
syntax = "proto3";
package benchmarks;
import "google/api/annotations.proto";
import "spawn/actors/extensions.proto";
message Item {
  string sku = 1 [(spawn.actors.actor_id) = true];
  fixed32 shelf = 2 [(spawn.actors.searchable) = true];
}
message Items { repeated Item items = 1; }
service Stock {
  option (spawn.actors.actor) = { kind: PROJECTION, stateful: true, state_type: ".benchmarks.Item" };
  rpc OnShelf(Item) returns (Items) {
    option (spawn.actors.view) = { query: "SELECT * FROM stock WHERE shelf = :shelf", map_to: "items" };
    option (google.api.http) = { get: "/view" };
  }
}
service Plain {
  rpc OnShelf(Item) returns (Items) { option (google.api.http) = { get: "/action" }; }
}
"""

system = System(SYSTEM_NAME)


@dataclass
class Item:
    """One row."""

    sku: str = ""
    shelf: int = 0


@system.actor("Source", state=Item, history="1d")
class Source:
    """The source actor. Each of its calls becomes an event that the projection consumes."""

    @action
    def put(self, ctx: Context[Item], item: Item) -> None:
        """Stores an item."""
        ctx.state = item


@system.actor("Stock", state=Item)
class Stock:
    """The projection."""

    @follows("Source", from_start=True)
    def note(self, ctx: Context[Item], event: Item) -> None:
        """Sets the state to the item, which makes the item a row of the view."""
        ctx.state = event


@system.actor("Plain")
class Plain:
    """The baseline."""

    @action(name="OnShelf")
    def on_shelf(self, ctx: Context, request: Any) -> Any:
        """Returns ten items without looking at the request."""
        del ctx, request
        return _constant()


@functools.cache
def _constant() -> Any:
    """Returns the response for shelf 1. Its class leaves the items unparsed, and needs no generated code."""
    field = {"name": "items", "number": 1, "type": "TYPE_BYTES", "label": "LABEL_REPEATED"}
    file = {"name": "items.proto", "package": "benchmarks", "message_type": [{"name": "Items", "field": [field]}]}
    return GetMessages([ParseDict(file, FileDescriptorProto())])["benchmarks.Items"].FromString(_response(1))


def _items(shelf: int) -> list[Item]:
    return [Item(f"{shelf:07}-{number}", shelf) for number in range(_PAGE)]


def _request(shelf: int) -> bytes:
    return b"\x15" + shelf.to_bytes(4, "little")


def _response(shelf: int) -> bytes:
    """Returns the serialized `Items` of a shelf: field 1 of 16 bytes, with a key of 9 bytes and the shelf."""
    return b"".join(b"\x0a\x10\x0a\x09" + item.sku.encode() + _request(shelf) for item in _items(shelf))


def run(children: Children, options: Options) -> Iterator[Line]:
    """Runs the query cases on one node, and `fresh` on three nodes."""
    protos = children.folder("views")
    (protos / "stock.proto").write_text(CONTRACT, encoding="utf-8")
    arguments = ("--protos", str(protos), "--system", SYSTEM_NAME)
    start = functools.partial(start_node, children, actors="benchmarks.views:system", arguments=arguments)
    if routes := [route for route in ("grpc", "http") if options.wants(route)]:
        node = start("views")
        run_loop(_fill(str(node.ready["grpc"])))
        for route in routes:
            side = functools.partial(
                Side, command=("benchmarks.views", "client"), servers=(node,), address=str(node.ready[route])
            )
            bases, subject = {"actor call": side(case=f"{route} action")}, ("view", side(case=f"{route} view"))
            yield from compare_sides(children, options, bench="views", case=route, bases=bases, subject=subject)
        children.stop_all()
    if options.wants("fresh"):
        first = start("fresh-1")
        nodes = [first, *(start(f"fresh-{number}", join=[str(first.ready["gossip"])]) for number in (2, 3))]
        times_ms = sorted(run_loop(_freshness(nodes)))
        yield Line(
            bench="views",
            case="fresh",
            subject="three nodes",
            base=None,
            concurrency=1,
            ratio=None,
            base_rate=None,
            subject_rate=None,
            server_cpu=None,
            p50_ms=percentile(times_ms, 0.5),
            p99_ms=percentile(times_ms, 0.99),
        )


async def _fill(address: str) -> None:
    """Calls the projection's action directly, which is quicker than a source and leaves the same rows."""
    shelves = iter(range(1, ROWS // _PAGE + 1))
    async with Client(address, timeout=60) as mesh:
        note = functools.partial(mesh.invoke, SYSTEM_NAME, "Stock", "note")
        await host_ready(functools.partial(mesh.invoke, SYSTEM_NAME, "Stock", "OnShelf"))

        async def fill() -> None:
            for shelf in shelves:
                for item in _items(shelf):
                    await note(item)
                if not shelf % 1_000:
                    progress(f"views: {shelf * _PAGE:,} of {ROWS:,} rows")

        await asyncio.gather(*(fill() for _ in range(_FILLERS)))


async def _freshness(nodes: Sequence[Server]) -> list[float]:
    """Returns the time of each write in milliseconds. The first write is not counted, because it starts the actors."""
    times_ms = []
    async with AsyncExitStack() as stack:
        mesh = await stack.enter_async_context(Client(str(nodes[0].ready["grpc"]), timeout=30))
        channels = [await stack.enter_async_context(grpc.aio.insecure_channel(node.ready["grpc"])) for node in nodes]
        await asyncio.sleep(3)  # wait until the nodes agree on which node runs each actor
        for shelf in range(1, WRITES + 2):
            await asyncio.sleep(random.uniform(0.1, 0.4))
            began_s = time.perf_counter()
            await mesh.invoke(SYSTEM_NAME, "Source", "put", _items(shelf)[0])
            await asyncio.gather(*(_seen(channel, shelf) for channel in channels))
            times_ms.append(1e3 * (time.perf_counter() - began_s))
    return times_ms[1:]


async def _seen(channel: grpc.aio.Channel, shelf: int) -> None:
    until_s = time.monotonic() + _SEEN_TIMEOUT_S
    while not (found := await channel.unary_unary("/benchmarks.Stock/OnShelf")(_request(shelf))):
        if time.monotonic() > until_s:
            raise ChildFailed(f"a write did not show in a view within {_SEEN_TIMEOUT_S:.0f} s")
        await asyncio.sleep(0.005)
    verify(_response(shelf)[: len(found)], found)


async def client(job: Job) -> Sample:
    """Calls the view or the action by one route, and checks each result."""
    route, target = job.case.split()

    def shelf_of(number: int) -> int:
        return number * 7_919 % (ROWS // _PAGE) + 1 if target == "view" else 1

    if route == "grpc":
        async with grpc.aio.insecure_channel(job.address) as channel:
            method = channel.unary_unary(f"/benchmarks.{'Stock' if target == 'view' else 'Plain'}/OnShelf")

            async def by_grpc(number: int) -> None:
                verify(_response(shelf_of(number)), await method(_request(shelf_of(number))))

            return await drive(by_grpc, job)
    async with ClientSession(f"http://{job.address}") as session:

        async def by_http(number: int) -> None:
            async with session.get(f"/{target}?shelf={shelf_of(number)}") as response:
                verify({"items": [vars(item) for item in _items(shelf_of(number))]}, await response.json())

        return await drive(by_http, job)


if __name__ == "__main__":
    run_client(client)
