"""Scales a simulated StatefulSet up and down under load. The pods are processes that use the real start script."""

from __future__ import annotations

import asyncio
import contextlib
import random
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from aiohttp import ClientError, ClientSession

from crdtmesh.sdk import Client
from tests.e2e.cli import eventually
from tests.e2e.deployment.pods_helpers import pass_on
from tests.e2e.machine import SCRIPT, Machine

START = Path(__file__).parents[3] / "deploy" / "container" / "start"
VOTERS = 3
MOST = 5


class Pods:
    """Starts and stops pods as Kubernetes would."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._machines: list[Machine] = []
        self._processes: dict[int, asyncio.subprocess.Process] = {}
        self._ending: set[int] = set()

    @property
    def addresses(self) -> list[str]:
        """The address of each pod."""
        return [f"127.0.0.1:{self._machines[number].environment['CRDTMESH_GRPC_PORT']}" for number in self._processes]

    @contextlib.asynccontextmanager
    async def service(self) -> AsyncIterator[str]:
        """Simulates a Service: each connection is routed to one of the pods that will remain."""
        connections: set[asyncio.Task[None]] = set()

        def connect(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            connections.add(asyncio.create_task(self._lead(reader, writer)))

        server = await asyncio.start_server(connect, "127.0.0.1")
        yield f"crdtmesh.localhost:{server.sockets[0].getsockname()[1]}"
        server.close()
        for connection in connections:  # gRPC keeps a closed client's connection until it is garbage-collected
            connection.cancel()
        await asyncio.gather(*connections, return_exceptions=True)

    async def _lead(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        number = random.choice([number for number in self._processes if number not in self._ending])
        port = self._machines[number].environment["CRDTMESH_GRPC_PORT"]
        try:
            back, there = await asyncio.open_connection("127.0.0.1", int(port))
        except OSError:
            writer.close()
        else:
            await asyncio.gather(pass_on(reader, there), pass_on(back, writer))

    async def scale(self, count: int) -> None:
        """Starts pods or stops the last pods, in parallel."""
        for number in range(len(self._processes), count):
            await self._begin(number)
        await asyncio.gather(*map(self._end, range(count, len(self._processes))))

        assert await eventually(self._are_ready, timeout_s=60)

    async def _begin(self, number: int) -> None:
        if number == len(self._machines):
            self._machines.append(Machine.make(self._folder / f"crdtmesh-{number}", cluster=self._folder.name))
        pod = self._machines[number]
        first = self._machines[:VOTERS]
        pod.environment.update(
            PATH=f"{SCRIPT.parent}:{pod.environment['PATH']}",
            POD_VOTERS=str(VOTERS),
            CRDTMESH_EXPECTED_NODES=str(VOTERS),
            CRDTMESH_BIND="127.0.0.1",
            CRDTMESH_INSECURE="true",
            CRDTMESH_DISCOVERY="none",
            CRDTMESH_JOIN=",".join(f"127.0.0.1:{each.environment['CRDTMESH_GOSSIP_PORT']}" for each in first),
        )
        self._processes[number] = await pod.start(f"{START} up")

    async def _end(self, number: int) -> None:
        # `preStop`, then SIGTERM.
        process, pod = self._processes[number], self._machines[number]
        self._ending.add(number)
        hook = await pod.start(f"{START} leave")
        await hook.communicate()
        with contextlib.suppress(ProcessLookupError):
            process.terminate()
        await process.communicate()
        del self._processes[number]
        self._ending.remove(number)

    async def _are_ready(self) -> bool:
        async with ClientSession() as session:
            for number in self._processes:
                port = self._machines[number].environment["CRDTMESH_HTTP_PORT"]
                try:
                    async with session.get(f"http://127.0.0.1:{port}/health/ready") as answer:
                        if answer.status != 200:
                            return False
                except ClientError:
                    return False
        return True

    async def kill(self) -> None:
        """Kills all pods."""
        for process in self._processes.values():
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.communicate()


@pytest.fixture
async def pods(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Pods]:
    folder = tmp_path_factory.mktemp("pods")  # short, because the path of a socket has at most 107 bytes
    print(f"logs in {folder}")
    made = Pods(folder)
    try:
        yield made
    finally:
        await made.kill()


async def test_scaling_pods_loses_no_write(pods: Pods) -> None:
    await pods.scale(VOTERS)
    is_over = asyncio.Event()
    done = 0

    async def order(client: Client) -> None:
        nonlocal done
        while not is_over.is_set():
            await client.counter("shop", "orders").increment()
            done += 1
            await asyncio.sleep(0.01)

    async with contextlib.AsyncExitStack() as stack, asyncio.TaskGroup() as orders:
        for count in (MOST, VOTERS):
            if count == VOTERS:  # two clients use a pod that will be removed, and two use the Service
                name = await stack.enter_async_context(pods.service())
                for _ in range(2):
                    orders.create_task(order(await stack.enter_async_context(Client(name))))
                for number in range(VOTERS, MOST):
                    addresses = pods.addresses[number:] + pods.addresses[:number]
                    orders.create_task(order(await stack.enter_async_context(Client(*addresses))))
            else:
                orders.create_task(order(await stack.enter_async_context(Client(*pods.addresses))))
            await pods.scale(count)
        is_over.set()

    for address in pods.addresses:
        async with Client(address) as client:

            async def is_there(client: Client = client) -> bool:
                return done == await client.counter("shop", "orders").get()

            assert await eventually(is_there)
