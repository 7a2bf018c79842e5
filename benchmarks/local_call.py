"""A call through a node to an actor on its host, against a bare unary echo and the two-hop skeleton.

The subject is `crdtmesh up` with production defaults and data on disk, its own host, and the SDK's client over one
batched stream. `echo` is a stateless action. `counter_durable` increments a PN-counter and replies once that is on this
node's disk. `opaque_durable` replaces an opaque state, which a majority (here this node) must have on disk, and
`event_durable` does the same by emitting an event. `state_read` reads a counter, which the node answers without the
host. Calls rotate over 256 actors, except in `..._one_actor`, where one actor runs them serially. `unary_invoke` is the
echo with Spawn's own messages and one unary call each.
"""

from __future__ import annotations

import asyncio
import functools
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Final

import grpc
from google.protobuf.any_pb2 import Any as AnyMessage

from benchmarks.actors import COUNTERS, ECHOES, JOURNALS, NOTES, SYSTEM_NAME
from benchmarks.floors import base_side
from benchmarks.harness import Options, Side, compare_sides
from benchmarks.load import ACTORS, Job, drive, payload, run_client, verify
from benchmarks.measures import Line, Sample
from benchmarks.nodes import start_node
from benchmarks.processes import Children
from crdtmesh.sdk.errors import NoHost, UnknownActor
from crdtmesh.wire.gen.crdtmesh.v1.actors_pb2_grpc import ActorsStub
from crdtmesh.wire.gen.spawn.actors.actor_pb2 import Actor, ActorId, ActorSystem
from crdtmesh.wire.gen.spawn.actors.protocol_pb2 import InvocationRequest
from crdtmesh.wire.payloads import decode, encode

if TYPE_CHECKING:
    from crdtmesh.sdk import Client

CASES: Final = (
    "echo",
    "counter_durable",
    "opaque_durable",
    "event_durable",
    "state_read",
    "echo_one_actor",
    "counter_durable_one_actor",
    "unary_invoke",
)

SPREAD: Final = (1, 64, 256)
ONE_ACTOR: Final = (64,)
UNARY: Final = (1, 64)

UNARY_ECHO: Final = "bare unary echo"
TWO_HOP: Final = "two-hop skeleton"

COMMAND: Final = ("benchmarks.local_call", "client")
# Time from a ready node to its host's registration. The host is a Python process that has to import gRPC.
_HOST_TIMEOUT_S: Final = 20.0


def run(children: Children, options: Options) -> Iterator[Line]:
    """Runs all cases against one node. The unary echo is a baseline for all, the skeleton only for streamed cases."""
    bases = {UNARY_ECHO: base_side(children, "unary_echo", "serve"), TWO_HOP: base_side(children, "two_hop", "node")}
    node = start_node(children, "local", actors="benchmarks.actors:system")
    for case in CASES:
        if not options.wants(case):
            continue
        is_one_actor, is_unary = case.endswith("_one_actor"), case == "unary_invoke"
        side = Side(
            command=COMMAND, servers=(node,), address=str(node.ready["grpc"]), case=case.removesuffix("_one_actor")
        )
        for concurrency in ONE_ACTOR if is_one_actor else UNARY if is_unary else SPREAD:
            yield from compare_sides(
                children,
                options,
                bench="local_call",
                case=case,
                bases={UNARY_ECHO: bases[UNARY_ECHO]} if is_unary else bases,
                subject=("crdtmesh, unary" if is_unary else "crdtmesh", side),
                concurrency=concurrency,
                actors=1 if is_one_actor else ACTORS,
            )


async def client(job: Job) -> Sample:
    """Runs the case `job.case`, and returns its sample."""
    from crdtmesh.sdk import Client  # only the client's process needs it

    async with Client(job.address) as mesh:
        await host_ready(functools.partial(mesh.invoke, SYSTEM_NAME, ECHOES[0], "echo", "ready"))
        if job.case != "unary_invoke":
            cases = {
                "echo": _echoes,
                "counter_durable": _increments,
                "opaque_durable": _replacements,
                "event_durable": _events,
                "state_read": _reads,
            }
            return await cases[job.case](job, mesh)
    return await _unary_invokes(job)


async def _echoes(job: Job, mesh: Client) -> Sample:
    async def call(number: int) -> None:
        sent = payload(number).decode()
        verify(sent, await mesh.invoke(SYSTEM_NAME, ECHOES[number % job.actors], "echo", sent))

    return await drive(call, job)


async def _increments(job: Job, mesh: Client) -> Sample:
    """Increments counters. As the only writer, it checks that each actor's replies are successive counts."""
    names = COUNTERS[: job.actors]
    before = await asyncio.gather(*(mesh.invoke(SYSTEM_NAME, name, "read") for name in names))
    calls = [0] * len(names)
    sums = [0] * len(names)

    async def call(number: int) -> None:
        actor = number % job.actors
        count = await mesh.invoke(SYSTEM_NAME, names[actor], "increment", 1)
        calls[actor] += 1
        sums[actor] += count - before[actor]

    sample = await drive(call, job)
    after = await asyncio.gather(*(mesh.invoke(SYSTEM_NAME, name, "read") for name in names))
    verify([count * (count + 1) // 2 for count in calls], sums)
    verify([start + count for start, count in zip(before, calls, strict=True)], after)
    return sample


async def _replacements(job: Job, mesh: Client, names: Sequence[str] = NOTES) -> Sample:
    """Replaces texts. As the only writer, it checks that each reply is the text of the actor's previous call."""
    names = names[: job.actors]
    before = [await mesh.invoke(SYSTEM_NAME, name, "read") for name in names]
    gates = [asyncio.Lock() for _ in names]

    async def call(number: int) -> None:
        sent, actor = payload(number).decode(), number % job.actors
        # Concurrent calls of one actor could arrive in any order.
        async with gates[actor]:
            verify(before[actor], await mesh.invoke(SYSTEM_NAME, names[actor], "write", sent))
            before[actor] = sent

    return await drive(call, job)


async def _events(job: Job, mesh: Client) -> Sample:
    return await _replacements(job, mesh, JOURNALS)


async def _reads(job: Job, mesh: Client) -> Sample:
    names = COUNTERS[: job.actors]
    counts = await asyncio.gather(*(mesh.invoke(SYSTEM_NAME, name, "increment", 1) for name in names))

    async def call(number: int) -> None:
        actor = number % job.actors
        state = await mesh.invoke(SYSTEM_NAME, names[actor], "get")
        verify(counts[actor], state.data.integer)

    return await drive(call, job)


async def _unary_invokes(job: Job) -> Sample:
    system = ActorSystem(name=SYSTEM_NAME)
    actors = [Actor(id=ActorId(name=name, system=SYSTEM_NAME)) for name in ECHOES[: job.actors]]
    async with grpc.aio.insecure_channel(job.address) as channel:
        invoke = ActorsStub(channel).Invoke

        async def call(number: int) -> None:
            sent = payload(number).decode()
            type_url, content = encode(sent)
            request = InvocationRequest(
                system=system,
                actor=actors[number % job.actors],
                action_name="echo",
                value=AnyMessage(type_url=type_url, value=content),
            )
            reply = await invoke(request)
            verify(sent, decode(reply.value.type_url, reply.value.value))

        return await drive(call, job)


async def host_ready(call: Callable[[], Awaitable[object]]) -> None:
    """Waits until the node has a host. A node reports ready before its host has connected."""
    async with asyncio.timeout(_HOST_TIMEOUT_S):
        while True:
            try:
                await call()
            except (NoHost, UnknownActor):
                await asyncio.sleep(0.05)
            else:
                return


if __name__ == "__main__":
    run_client(client)
