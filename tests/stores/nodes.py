"""Real nodes on a store of a `Stand`."""

import asyncio
import secrets
import shutil

from crdtmesh.sdk import Client
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.watch import status
from tests.nursery.node import NurseryNode


class Nodes:
    """Starts nodes of one cluster, and kills them afterwards."""

    def __init__(self, folder):
        self.folder = folder
        self.cluster = f"test-{secrets.token_hex(4)}"
        self.started = []

    async def __aenter__(self):
        return self

    async def __aexit__(self, *_):
        await asyncio.gather(*(node.kill() for node in self.started))

    async def start(self, name, *arguments, join=(), **environment):
        peers = [word for node in join for word in ("--join", node.gossip)]
        arguments = ("--discovery", "static", *peers, *arguments)
        kind = LocalNode if environment else NurseryNode
        node = kind(name, self.folder, cluster=self.cluster, arguments=arguments, environment=environment)
        self.started.append(node)
        await node.start()
        return node

    def flags(self, name):
        return "--name", name, "--cluster", self.cluster, "--data-dir", str(self.folder / name)


class Deployment:
    """Nodes with random names that claim the stores of one pool."""

    def __init__(self, nodes, stand):
        self._nodes = nodes
        self._stand = stand
        self.flags = (*store_flags(stand.url), "--store-claim")
        self.running = []

    async def scale(self, count):
        """Starts nodes one by one, or stops the oldest nodes all at once."""
        while len(self.running) < count:
            self.running.append(await self._nodes.start(f"pod-{secrets.token_hex(3)}", *self.flags, join=self.running))
        surplus = [self.running.pop(0) for _ in range(len(self.running) - count)]
        assert [0] * len(surplus) == await asyncio.gather(*(node.stop() for node in surplus))
        await voters_are(count, self.running)

    async def roll_out(self):
        count = len(self.running)
        for _ in range(count):
            await self.scale(count + 1)
            await self.scale(count)

    async def await_no_spare_store(self):
        count = "SELECT count(*) FROM crdtmesh_stores"
        await status_when(self.running[0], lambda _: self._stand.sql(count) == [(len(self.running),)])


async def run(*arguments):
    return (await crdtmesh(*map(str, arguments), "--format", "json")).json()


async def voters_are(count, nodes):
    for node in nodes:
        await status_when(node, lambda now: len(now.majority.voters) == count and not now.majority.missing)


def store_flags(url):
    return ("--store", "sqlite" if url is None else url.text(with_password=True))


async def kill_and_wipe(*nodes):
    await asyncio.gather(*(node.kill() for node in nodes))
    for node in nodes:
        shutil.rmtree(node.folder / node.name)


async def status_when(node, condition):
    """Waits for a status that meets the condition, and returns it."""
    seen = []

    async def check():
        seen.append(await status(node))
        return condition(seen[-1])

    assert await eventually(check), seen[-1:]
    return seen[-1]


async def set_card(node, text, **options):
    async with Client(node.grpc) as client:
        await client.register("shop", "card", **options).set(text)


async def card(node, **options):
    async with Client(node.grpc) as client:
        return await client.register("shop", "card", **options).get()
