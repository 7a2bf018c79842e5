"""State requests without an actor: the SDK's shared stream against one gRPC call per request.

The node is `crdtmesh up` with production defaults and data on disk. Requests rotate over 256 entries. `update`
increments a counter and returns its value once that is on disk, and `read` reads it. `swap` writes a linearizable
register whose only voter is this node.

`ttl` has a different baseline: it sets a register with and without a `ttl`, both through the SDK.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator
from typing import Final

import grpc

from benchmarks.harness import Options, Side, compare_sides
from benchmarks.load import Job, drive, payload, run_client, verify
from benchmarks.measures import Line, Sample
from benchmarks.nodes import start_node
from benchmarks.processes import Children
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.sdk import Client
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import state_pb2, state_pb2_grpc

CASES: Final = ("update", "read", "swap", "ttl")
IN_FLIGHT: Final = (1, 64)

_SYSTEM: Final = "states"
_UNARY: Final = "unary"
_TTL_S: Final = 600.0

Call = Callable[[int], Awaitable[None]]


def run(children: Children, options: Options) -> Iterator[Line]:
    """Runs all cases, each against its baseline."""
    node = start_node(children, "states")
    for case in filter(options.wants, CASES):
        base, how = ("without a ttl", "without") if case == "ttl" else ("unary gRPC calls", _UNARY)
        sides = [
            Side(command=("benchmarks.states",), servers=(node,), address=str(node.ready["grpc"]), case=name)
            for name in (f"{case} {how}", case)
        ]
        for concurrency in IN_FLIGHT:
            yield from compare_sides(
                children,
                options,
                bench="states",
                case=case,
                bases={base: sides[0]},
                subject=("crdtmesh", sides[1]),
                concurrency=concurrency,
            )


async def client(job: Job) -> Sample:
    """Runs `job.case`, and verifies from the final counts that each increment was applied once."""
    case, _, how = job.case.partition(" ")
    if case == "ttl":
        return await _set_registers(job, None if how else _TTL_S)
    names = [f"{case}-{number:04}" for number in range(job.actors)]
    async with Client(job.address) as mesh, grpc.aio.insecure_channel(job.address) as channel:
        before = [await mesh.counter(_SYSTEM, name).get() for name in names]
        calls = [0] * len(names)
        call = _unary(case, names, state_pb2_grpc.StateStub(channel)) if how else _by_sdk(case, names, mesh)

        async def counted(number: int) -> None:
            await call(number % len(names))
            calls[number % len(names)] += case == "update"

        sample = await drive(counted, job)
        after = [await mesh.counter(_SYSTEM, name).get() for name in names]
        verify([count + made for count, made in zip(before, calls, strict=True)], after)
        return sample


async def _set_registers(job: Job, ttl_s: float | None) -> Sample:
    """Checks the value that each write returns, and in the end that an entry expires only if it was given a ttl."""
    names = [f"{'lasting' if ttl_s is None else 'expiring'}-{number:04}" for number in range(job.actors)]
    async with Client(job.address) as mesh:

        async def call(number: int) -> None:
            value = payload(number)
            verify(value, await mesh.register(_SYSTEM, names[number % len(names)], ttl=ttl_s).set(value))

        sample = await drive(call, job)
        entry = await mesh.state.get(_SYSTEM, names[0])
        verify(ttl_s is not None, entry is not None and entry.expires_at is not None)
        return sample


def _by_sdk(case: str, names: list[str], mesh: Client) -> Call:
    async def update(at: int) -> None:
        await mesh.counter(_SYSTEM, names[at]).increment()

    async def read(at: int) -> None:
        await mesh.counter(_SYSTEM, names[at]).get()

    async def swap(at: int) -> None:
        await mesh.state.swap(_SYSTEM, names[at], "taken")

    return {"update": update, "read": read, "swap": swap}[case]


def _unary(case: str, names: list[str], stub: state_pb2_grpc.StateStub) -> Call:
    counters = [state_pb2.StateKey(system=_SYSTEM, key=name, type="PNCounter") for name in names]
    registers = [state_pb2.StateKey(system=_SYSTEM, key=name) for name in names]
    one = values.mutations_from_operations([Operation("increment", (1,))])
    taken = values.data_from_plain("taken")

    async def update(at: int) -> None:
        await stub.Update(state_pb2.UpdateStateRequest(key=counters[at], mutations=one, without_token=True))

    async def read(at: int) -> None:
        await stub.Get(state_pb2.GetStateRequest(key=counters[at], without_token=True))

    async def swap(at: int) -> None:
        await stub.Swap(state_pb2.SwapRequest(key=registers[at], value=taken, without_token=True))

    return {"update": update, "read": read, "swap": swap}[case]


if __name__ == "__main__":
    run_client(client)
