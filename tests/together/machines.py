"""A machine of the shop: a node, a host and the operator's shell, with a home folder of their own."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import json
import os
import shutil
import signal
import tempfile
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from typing import Any

from crdtmesh.sdk import Client
from crdtmesh.trial.local_node import free_ports
from tests.nursery.node import Forked
from tests.together.findings import Finding, until
from tests.together.model import Release
from tests.together.nursery import Nursery

# For a process to start or to end. Only a hang takes this long, also on a loaded machine.
PROCESS_S = 120


class Machine:
    """Attributes:
    nursery: the installed version of crdtmesh.
    is_serving: whether the shop's clients send requests here.
    """

    def __init__(self, folder: Path, system: str, nursery: Nursery) -> None:
        self.name, self.folder, self.system, self.nursery = folder.name, folder, system, nursery
        self._ports = dict(zip(("GOSSIP", "LINK", "GRPC", "HTTP", "JOIN"), free_ports(5), strict=True))
        self.gossip, self.grpc, self.http = (f"127.0.0.1:{self._ports[kind]}" for kind in ("GOSSIP", "GRPC", "HTTP"))
        self.client = Client(self.grpc)
        self.is_serving = False
        self._node: Forked | None = None
        self._host: Forked | None = None
        self._control: asyncio.StreamWriter | None = None
        folder.mkdir()

    async def run(self, *words: str, **variables: str) -> Any:
        """Runs a `crdtmesh` command that must succeed, and returns its JSON output."""
        with tempfile.TemporaryFile() as errors:
            process = await self._fork(errors, "crdtmesh", *words, "--format", "json", **variables)
            out = await asyncio.wait_for(process.stdout.read(), PROCESS_S)
            if await process.wait():
                errors.seek(0)
                raise Finding(f"crdtmesh {words[0]}", f"{words} at {self.name}: {(out + errors.read()).decode()}")
        return json.loads(out)

    async def start(self, release: Release, arguments: Sequence[str]) -> None:
        """Starts the node and its host."""
        control = str(self.folder / "control")
        connected: asyncio.Future[asyncio.StreamWriter] = asyncio.Future()
        server = await asyncio.start_unix_server(lambda _, writer: connected.set_result(writer), control)
        with contextlib.closing(server), (self.folder / "node.log").open("ab") as log:
            self._node = await self._fork(log, "node", control, "--format", "json", *arguments)
            self._control = await asyncio.wait_for(connected, PROCESS_S)
        self.isolate_from([])
        if not await asyncio.wait_for(self._node.stdout.readline(), PROCESS_S):
            raise Finding("start", f"{self.name} exited: {(self.folder / 'node.log').read_text()[-800:]}")
        await self.deploy(release)
        self.is_serving = True

    async def deploy(self, release: Release) -> None:
        """Starts a host of a release, and then stops the old one."""
        old = self._host
        with (self.folder / "host.log").open("ab") as log:
            actors = f"tests.together.application:{self.system}"
            self._host = await self._fork(log, "host", actors, **variables_of(release))

        async def has_registered() -> None:
            assert (2 if old else 1) == (await self.client.status()).hosts, f"hosts at {self.name}"

        await until("host", has_registered)
        await _end(old, signal.SIGTERM)

    @contextlib.asynccontextmanager
    async def hosting(self, system: str) -> AsyncIterator[None]:
        """Runs a further host, of another system of `application`."""
        with (self.folder / "host.log").open("ab") as log:
            host = await self._fork(log, "host", f"tests.together.application:{system}")
        try:
            yield
        finally:
            await _end(host, signal.SIGTERM)

    async def stop(self) -> None:
        """Shuts the machine down in order."""
        self.is_serving = False
        await _end(self._host, signal.SIGTERM)
        code = await _end(self._node, signal.SIGTERM)
        await self.kill()
        if code:
            raise Finding("stop", f"{self.name} exited with {code}")

    async def leave(self) -> None:
        self.is_serving = False
        await self.run("leave", "--timeout", str(PROCESS_S))
        await _end(self._node, 0)
        await self.kill()

    async def kill(self) -> None:
        """Cuts the power."""
        self.is_serving = False
        await asyncio.gather(_end(self._node, signal.SIGKILL), _end(self._host, signal.SIGKILL))
        if self._control:
            self._control.close()
        self._node = self._host = self._control = None

    def erase(self, *folders: str) -> None:
        for name in folders:
            shutil.rmtree(self.folder / name)

    def isolate_from(self, others: Sequence[Machine]) -> None:
        self._control.write(json.dumps({other.name: other.gossip for other in others}).encode() + b"\n")

    def delay_syncs(self, sync_ms: int) -> None:
        (self.folder / "sync").write_text(str(sync_ms))

    async def _fork(self, log: Any, *arguments: str, **variables: str) -> Forked:
        settings = {
            **{f"{kind}_PORT": str(port) for kind, port in self._ports.items()},
            "NAME": self.name,
            "CLUSTER": self.system,
            "ENDPOINT": self.grpc,
            "DISCOVERY": "static",
            "DATA_DIR": str(self.folder / "data"),
            "IDENTITY_DIR": str(self.folder / "identity"),
        }
        variables |= {f"CRDTMESH_{name}": value for name, value in settings.items()}
        variables |= {"HOME": str(self.folder), "SYNC_MS": str(self.folder / "sync")}
        return await self.nursery.fork(*arguments, folder=str(self.folder), log=log, **variables)


def variables_of(release: Release) -> dict[str, str]:
    return {"TOGETHER_RELEASE": json.dumps(dataclasses.asdict(release))}


async def _end(process: Forked | None, number: int) -> int:
    if process is None:
        return 0
    if process.returncode is None:
        with contextlib.suppress(ProcessLookupError):
            os.kill(process.pid, number)
    try:
        return await asyncio.wait_for(process.wait(), PROCESS_S)
    except TimeoutError:
        raise Finding("stop", f"process {process.pid} does not end") from None
