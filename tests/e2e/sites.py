"""Meshes with separate CAs, and a TCP relay between them that a test can cut."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
from pathlib import Path

from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import crdtmesh
from tests.e2e.conftest import Nodes


class Site(Nodes):
    """One mesh, which hosts a system of `site_actors`. Its endpoints use TLS, so tests connect to `local(node)`."""

    def __init__(self, folder: Path, system: str) -> None:
        super().__init__(folder / system)
        self.system = system
        self.identity = self.folder / "identity"
        self.credentials = self.identity / "remote"

    async def admin(self, *arguments: str) -> dict:
        options = ("--identity-dir", str(self.identity), "--cluster", self.cluster, "--format", "json")
        return (await crdtmesh(*arguments, *options)).json()

    async def add(self, name: str, *arguments: str) -> LocalNode:
        await self.admin("certs", "issue", name)
        security = ("--identity-dir", str(self.identity), "--api-bind", "0.0.0.0", "--join-port", "0")
        actors = ("--actors", f"tests.e2e.site_actors:{self.system}")
        return await self.start(name, *security, *actors, *arguments, join=next(iter(self.started), None))

    async def admit(self, caller: Site, system: str, token_name: str) -> None:
        """Gives another mesh this mesh's CA and a new token, as its credentials for a system."""
        issued = await self.admin("tokens", "issue", token_name, "--role", "client")
        caller.credentials.mkdir(exist_ok=True)
        shutil.copyfile(self.identity / "authority.pem", caller.credentials / f"{system}.pem")
        (caller.credentials / f"{system}.token").write_text(issued["token"] + "\r\n", encoding="utf-8-sig")


def local(node: LocalNode) -> str:
    return f"unix:{node.socket}"


class Line:
    """Relays connections to the gRPC ports of nodes."""

    def __init__(self) -> None:
        self.is_cut = False
        self._servers: list[asyncio.Server] = []
        self._writers: list[asyncio.StreamWriter] = []

    async def to(self, site: Site, index: int) -> str:
        """Returns an address of one of a site's nodes, which may be started later."""

        async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            self._writers.append(writer)
            with contextlib.closing(writer), contextlib.suppress(OSError):
                if not self.is_cut and index < len(site.started):
                    port = int(site.started[index].grpc.rpartition(":")[2])
                    replies, requests = await asyncio.open_connection("127.0.0.1", port)
                    await asyncio.gather(_copy(reader, requests), _copy(replies, writer))

        self._servers.append(await asyncio.start_server(relay, "127.0.0.1", 0))
        return f"tls:127.0.0.1:{self._servers[-1].sockets[0].getsockname()[1]}"

    def cut(self) -> None:
        self.is_cut = True
        while self._writers:
            self._writers.pop().transport.abort()

    def close(self) -> None:
        self.cut()
        for server in self._servers:
            server.close()


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(OSError):
        while data := await reader.read(65_536):
            writer.write(data)
            await writer.drain()
