"""crdtmesh with production defaults: each node has one host."""

from __future__ import annotations

import functools

from benchmarks.actors import ECHOES, SYSTEM_NAME
from benchmarks.load import Job, drive, payload, run_client, verify
from benchmarks.measures import Sample
from benchmarks.nodes import host_ready, start_cluster
from benchmarks.processes import Children, Server
from benchmarks.queues.round_trips import Received, drive_messages
from crdtmesh.sdk import Client


def start(children: Children, nodes: int, _in_flight: int) -> tuple[list[Server], str]:
    """Starts the nodes, and returns them with the address of the first."""
    servers = start_cluster(children, nodes, actors="benchmarks.actors:system")
    return servers, str(servers[0].ready["grpc"])


async def client(job: Job) -> Sample:
    """Runs jobs or passes messages, as `job.case` says."""
    async with Client(job.address) as mesh:
        await host_ready(functools.partial(mesh.invoke, SYSTEM_NAME, ECHOES[0], "echo", ""))
        return await (_jobs(mesh, job) if job.case == "jobs" else _messages(mesh, job))


async def _jobs(mesh: Client, job: Job) -> Sample:
    async def call(number: int) -> None:
        text = payload(number).decode()
        submitted = await mesh.submit(SYSTEM_NAME, ECHOES[0], "echo", text)
        verify(text, await submitted.result())

    return await drive(call, job)


async def _messages(mesh: Client, job: Job) -> Sample:
    async def consume(received: Received) -> None:
        async for message in mesh.subscribe(SYSTEM_NAME, "work", name="consumer"):
            await message.accept()
            received(message.value)

    return await drive_messages(functools.partial(mesh.publish, SYSTEM_NAME, "work", keep=True), consume, job)


if __name__ == "__main__":
    run_client(client)
