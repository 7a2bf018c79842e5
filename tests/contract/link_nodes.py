"""Nodes that have nothing but links, over real TCP on loopback."""

from __future__ import annotations

import asyncio
import datetime as dt
import random
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from crdtmesh.common.silence import Silence
from crdtmesh.identity.authority import Authority, new_request
from crdtmesh.identity.names import Name, Role
from crdtmesh.links.errors import CloseReason
from crdtmesh.links.frames import Channel, FrameEncoder
from crdtmesh.links.manager import LinkManager
from crdtmesh.links.options import LinkIdentity, LinkOptions, PeerAddress
from crdtmesh.links.security import LinkSecurity
from crdtmesh.links.session import LinkSession
from crdtmesh.links.tls import TlsLinks

PATIENCE_S = 20.0
NOBODY = 1  # a port on loopback where nothing listens
NOW = dt.datetime.now(dt.UTC)


class Office:
    """A certificate authority and the files of the nodes that it signed."""

    def __init__(self, folder: Path, *, cluster: str = "c") -> None:
        folder.mkdir(exist_ok=True)
        self.folder = folder
        self.cluster = cluster
        self.authority = Authority.new(cluster, now=NOW)
        self.trusted = folder / "authority.pem"
        self.trusted.write_bytes(self.authority.certificate)

    def file(
        self, name: str, *, role: Role = "node", cluster: str = "", now: dt.datetime = NOW, days: int = 10
    ) -> Path:
        request = new_request(name)
        holder = Name(cluster or self.cluster, role, name)
        path = self.folder / f"{name}.pem"
        path.write_bytes(request.bundle(self.authority.sign(request.signing_request, holder, now=now, days=days)))
        return path

    def security(self, name: str) -> TlsLinks:
        return TlsLinks(Name(self.cluster, "node", name), authority=self.trusted, certificate=self.file(name))


class Node:
    """A link manager and the callbacks that it made."""

    def __init__(
        self,
        name: str,
        *,
        start: int = 0,
        cluster: str = "c",
        security: LinkSecurity | None = None,
        is_probing: bool = False,
        **options: Any,
    ) -> None:
        self.name = name
        self.identity = LinkIdentity(cluster=cluster, node=name, start_id=f"{name}-{start}".encode())
        self.ups: list[tuple[str, bytes]] = []
        self.downs: list[tuple[str, CloseReason]] = []
        self.messages: list[tuple[str, Channel, bytes]] = []
        self.silences: list[Silence | None] = []
        self.fails_on: bytes | None = None
        self._changed = asyncio.Event()
        self.manager = LinkManager(
            LinkOptions(**{"dial_delay_s": 0.05, "backoff_min_s": 0.01, "backoff_max_s": 0.1, **options}),
            self.identity,
            rng=random.Random(name),
            on_up=self._up,
            on_down=self._down,
            on_message=self._message,
            on_silence=lambda _, silence: self.silences.append(silence),
            is_probing=(lambda _: True) if is_probing else None,
            security=security,
        )
        self.address = PeerAddress("", 0, b"")

    def _up(self, peer: str, start_id: bytes) -> None:
        self.ups.append((peer, start_id))
        self._changed.set()

    def _down(self, peer: str, reason: CloseReason) -> None:
        self.downs.append((peer, reason))
        self._changed.set()

    def _message(self, peer: str, channel: Channel, payload: bytes) -> None:
        if payload == self.fails_on:
            raise RuntimeError("a bug above the links")
        self.messages.append((peer, channel, payload))
        self._changed.set()

    async def open(self) -> Node:
        host, port = await self.manager.start("127.0.0.1", 0)
        self.address = PeerAddress(host, port, self.identity.start_id)
        return self

    def knows(self, *nodes: Node) -> None:
        self.manager.set_peers({node.name: node.address for node in nodes})

    async def until(self, condition: Callable[[], bool]) -> None:
        """Waits for a condition that a callback of this node changes."""
        async with asyncio.timeout(PATIENCE_S):
            while not condition():
                self._changed.clear()
                await self._changed.wait()

    async def linked(self, times: int = 1) -> None:
        await self.until(lambda: len(self.ups) >= times and bool(self.manager.links()))

    def payloads(self, channel: Channel) -> list[bytes]:
        return [payload for _, of, payload in self.messages if of is channel]

    def rejected(self, reason: CloseReason) -> int:
        return self.manager.counters.closed[reason]


async def eventually(condition: Callable[[], bool]) -> None:
    """Polls for a condition that no callback signals."""
    async with asyncio.timeout(PATIENCE_S):
        while not condition():  # noqa: ASYNC110 - counters of sockets change without an event
            await asyncio.sleep(0.005)


@asynccontextmanager
async def running(*nodes: Node) -> AsyncIterator[None]:
    for node in nodes:
        await node.open()
    try:
        yield
    finally:
        for node in nodes:
            await node.manager.aclose()
            assert not node.manager._connections
            assert not node.manager._pending
            assert not node.manager._waiting


def hostile_streams() -> list[bytes]:
    stranger = LinkIdentity(cluster="c", node="b", start_id=b"b-0")
    hello = LinkSession(LinkOptions(), stranger, dials=True, now_ns=0).take_outgoing()
    return [
        b"GET / HTTP/1.1\r\nHost: x\r\n\r\n",
        b"\xff" * 100_000,
        b"\x00\x00\x00\x04\x93\x05\x00\x90",
        hello + b"\xff" * 1000,
        hello + hello,
        random.Random(1).randbytes(50_000),
        FrameEncoder().ping(1),
    ]
