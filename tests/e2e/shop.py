"""The three machines of the runbooks, on loopback. Each has a home folder with its own identity and settings."""

from __future__ import annotations

import asyncio
import datetime as dt
import secrets
from pathlib import Path

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.identity.authority import Authority, new_request
from crdtmesh.identity.files import IdentityFolder, write_secret
from crdtmesh.identity.keys import encode_keys
from crdtmesh.identity.names import Name
from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.errors import CallError
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import Ran, crdtmesh, eventually
from tests.e2e.conftest import Nodes
from tests.e2e.watch import status, value
from tests.nursery.node import NurseryNode

NAMES = ("office", "till", "stock")


class Shop:
    """Three nodes that have each other on their join lists. The office has the CA's key."""

    def __init__(self, nodes: Nodes, settings: str = "") -> None:
        self._folder, self._cluster = nodes.folder, nodes.cluster
        self._authority = Authority.new(nodes.cluster, now=dt.datetime.now(dt.UTC) - dt.timedelta(days=1_000))
        self.all: list[LocalNode] = [NurseryNode(name, nodes.folder, cluster=nodes.cluster) for name in NAMES]
        self.office, self.till, self.stock = self.all
        nodes.started += self.all
        keys = encode_keys([secrets.token_bytes(32)])
        for node in self.all:
            identity, file = self.identity(node), self.home(node) / "crdtmesh.toml"
            write_secret(identity.authority, self._authority.certificate)
            write_secret(identity.gossip_keys, keys)
            write_secret(identity.cluster_secret, b"ab" * 32)
            self.certify(node, age_days=0)
            file.write_text(
                f'name = "{node.name}"\ncluster = "{nodes.cluster}"\nidentity_dir = "{identity.path}"\n'
                f'discovery = "static"\njoin = {[other.gossip for other in self.all if other is not node]}\n{settings}'
            )
            node.arguments = ("--config", str(file))
        write_secret(self.identity(self.office).authority_key, self._authority.key)

    def home(self, node: LocalNode) -> Path:
        return self._folder / f"home-{node.name}"

    def identity(self, node: LocalNode) -> IdentityFolder:
        return IdentityFolder(self.home(node) / ".config/crdtmesh/crdtmesh")

    def certify(self, node: LocalNode, *, age_days: int) -> None:
        request, issued = new_request(node.name), dt.datetime.now(dt.UTC) - dt.timedelta(days=age_days)
        certificate = self._authority.sign(request.signing_request, Name(self._cluster, "node", node.name), now=issued)
        write_secret(self.identity(node).certificate(node.name), request.bundle(certificate), replaces=True)

    async def start(self) -> None:
        await asyncio.gather(*(node.start() for node in self.all))
        assert await eventually(lambda: are_the_voters(*self.all))

    async def run(self, node: LocalNode, *words: str) -> Ran:
        """Runs a command on a machine."""
        settings = () if words[:2] in (("members", "remove"), ("state", "reclaim"), ("status",)) else node.arguments
        return await crdtmesh(*words, *settings, endpoint=node.grpc)


async def are_the_voters(*nodes: LocalNode) -> bool:
    """Returns whether exactly these nodes are the voters, and each of them reaches all others."""
    names = {node.name for node in nodes}
    majorities = [(await status(node)).majority for node in nodes]
    return all(names == {*each.voters} and not each.missing for each in majorities)


async def add(node: LocalNode, item: str, level: str = "local") -> bool:
    """Adds an item to a set, and returns whether that was acknowledged."""
    async with Client(node.grpc, timeout=5.0) as client:
        try:
            await client.state.update("test", "orders", "ORSet", Operation("add", (item,)), write=level)
        except CallError:
            return False
    return True


async def items(node: LocalNode) -> set[str]:
    return {*(await value(node, "orders") or ())}


async def has(node: LocalNode, item: str) -> bool:
    return item in await items(node)


async def warns(node: LocalNode, text: str) -> bool:
    return any(text in warning for warning in (await status(node)).warnings)
