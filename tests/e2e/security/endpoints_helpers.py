"""What `test_endpoints` shares with other tests."""

from __future__ import annotations

import asyncio
import os
import ssl
import sys
from pathlib import Path
from typing import Any

from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import Ran, crdtmesh
from tests.e2e.conftest import Nodes


class Guarded:
    """A node with TLS on its endpoints, and clients with various credentials."""

    def __init__(self, nodes: Nodes) -> None:
        self.nodes = nodes
        self.folder = nodes.folder / "identity"
        self.node: LocalNode

    async def admin(self, *arguments: str) -> Ran:
        ran = await crdtmesh(
            *arguments, "--identity-dir", str(self.folder), "--cluster", self.nodes.cluster, "--format", "json"
        )
        assert 0 == ran.code, ran.err
        return ran

    async def start(self, *arguments: str) -> None:
        await self.admin("certs", "init")
        await self.admin("certs", "issue", "a")
        self.node = await self.nodes.start(
            "a", "--identity-dir", str(self.folder), "--api-bind", "0.0.0.0", *arguments, actors=True
        )

    @property
    def endpoint(self) -> str:
        return f"tls:127.0.0.1:{self.node.grpc.rpartition(':')[2]}"

    async def client(self, *arguments: str, token: str = "", certificate: Path | None = None) -> Ran:
        """Runs a command that trusts the certificate authority and presents the given credentials."""
        environment = {key: value for key, value in os.environ.items() if not key.startswith("CRDTMESH_")}
        environment |= {"CRDTMESH_ENDPOINT": self.endpoint, "CRDTMESH_AUTHORITY": str(self.folder / "authority.pem")}
        if token:
            environment["CRDTMESH_TOKEN"] = token
        if certificate is not None:
            environment["CRDTMESH_CLIENT_CERTIFICATE"] = str(certificate)
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", "crdtmesh.cli", *arguments, "--format", "json"),
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
            env=environment,
        )
        out, err = await asyncio.wait_for(process.communicate(), 30)
        assert process.returncode is not None
        return Ran(process.returncode, out.decode(), err.decode())

    async def http(self, path: str, **options: Any) -> str:
        """Sends an HTTP request and returns the status line."""
        reader, writer = await self.request(path, **options)
        line = (await reader.readline()).decode().strip()
        writer.close()
        return line

    async def request(
        self,
        path: str,
        *,
        method: str = "GET",
        header: str = "",
        token: str = "",
        plain: bool = False,
        certificate: Path | None = None,
        body: bytes = b"",
    ) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Sends an HTTP request and returns its connection."""
        context = ssl.create_default_context(cafile=str(self.folder / "authority.pem"))
        if certificate is not None:
            context.load_cert_chain(certificate)
        port = int(self.node.http.rpartition(":")[2])
        reader, writer = await asyncio.open_connection(
            "127.0.0.1",
            port,
            ssl=None if plain else context,
            server_hostname=None if plain else "node.crdtmesh.internal",
        )
        header += f"Authorization: Bearer {token}\r\n" if token else ""
        header += f"Content-Type: application/octet-stream\r\nContent-Length: {len(body)}\r\n" if body else ""
        writer.write(f"{method} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\n{header}Connection: close\r\n\r\n".encode())
        writer.write(body)
        return reader, writer
