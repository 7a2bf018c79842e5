"""Real nodes on a store of a `Stand`."""

import asyncio
import secrets
import shutil

from crdtmesh.sdk import Client
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import eventually
from tests.e2e.watch import status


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
        node = LocalNode(name, self.folder, cluster=self.cluster, arguments=arguments, environment=environment)
        self.started.append(node)
        await node.start()
        return node

    def flags(self, name):
        return "--name", name, "--cluster", self.cluster, "--data-dir", str(self.folder / name)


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


async def card(node):
    async with Client(node.grpc) as client:
        return await client.register("shop", "card").get()
