"""Discovery by mDNS between two machines on one cable: network namespaces with a pair of linked adapters."""

import asyncio
import contextlib
import os
import shutil
import subprocess
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

PATIENCE_S = 40.0
MEMBER = str(Path(__file__).with_name("lan_member.py"))


def ip(*words: str) -> None:
    """Runs a command of iproute2."""
    subprocess.run(["ip", *words], check=True, capture_output=True)


class Cable:
    """Two simulated machines and their processes."""

    def __init__(self) -> None:
        self.machines = tuple(f"test-{os.getpid()}-{side}" for side in "ab")
        self._running: list[asyncio.subprocess.Process] = []

    def plug(self, *addresses: str) -> None:
        """Gives each machine a new adapter `eth0` with its address, and no gateway."""
        a, b = self.machines
        ip("-n", a, "link", "add", "eth0", "type", "veth", "peer", "name", "eth0", "netns", b)
        for machine, address in zip(self.machines, addresses, strict=True):
            more = ("nodad",) if ":" in address else ()
            ip("-n", machine, "address", "add", address, "dev", "eth0", *more)
            for adapter in ("lo", "eth0"):
                ip("-n", machine, "link", "set", adapter, "up")

    def unplug(self) -> None:
        """Removes both adapters."""
        ip("-n", self.machines[0], "link", "delete", "eth0")

    async def run(self, machine: int, *command: str) -> asyncio.subprocess.Process:
        """Starts Python on a machine."""
        process = await asyncio.create_subprocess_exec(
            *("ip", "netns", "exec", self.machines[machine], sys.executable, *command),
            stdout=asyncio.subprocess.PIPE,
        )
        self._running.append(process)
        return process

    async def close(self) -> None:
        """Stops all processes."""
        for process in self._running:
            if process.returncode is None:
                process.kill()
            await process.communicate()


@pytest.fixture
async def cable() -> AsyncIterator[Cable]:
    if os.geteuid() != 0 or shutil.which("ip") is None:
        pytest.skip("network namespaces need root and iproute2")
    made = Cable()
    try:
        for machine in made.machines:
            ip("netns", "add", machine)
        yield made
    except subprocess.CalledProcessError as error:
        pytest.skip(f"no network namespaces here: {error.stderr.decode().strip()}")
    finally:
        await made.close()
        for machine in made.machines:
            with contextlib.suppress(subprocess.CalledProcessError):
                ip("netns", "delete", machine)


async def says(process: asyncio.subprocess.Process, expected: str) -> None:
    """Waits until a process prints the expected line."""
    assert process.stdout is not None
    async with asyncio.timeout(PATIENCE_S):
        while (line := await process.stdout.readline()) != f"{expected}\n".encode():
            assert line, "the process has ended"


@pytest.mark.parametrize("binds", [("::", "::"), ("fd61:9::1", "fd61:9::2")], ids=["all addresses", "listed"])
async def test_machines_with_ipv6_alone_find_each_other(cable: Cable, binds: tuple[str, str]) -> None:
    cable.plug("fd61:9::1/64", "fd61:9::2/64")
    members = [await cable.run(n, MEMBER, "ab"[n], binds[n], f"fd61:9::{n + 1}") for n in (0, 1)]

    for member in members:
        await says(member, "a b")


async def test_an_adapter_that_comes_back_is_used_again(cable: Cable) -> None:
    cable.plug("10.61.9.1/24", "10.61.9.2/24")
    first = await cable.run(0, MEMBER, "a", "0.0.0.0", "10.61.9.1")
    await says(first, "started")
    cable.unplug()
    cable.plug("10.61.9.1/24", "10.61.9.2/24")
    second = await cable.run(1, MEMBER, "b", "0.0.0.0", "10.61.9.2")

    await says(first, "a b")
    await says(second, "a b")


@pytest.mark.parametrize(("version", "address"), [(4, "10.61.9.1"), (6, "fd61:9::1")])
async def test_a_machine_without_a_gateway_has_an_address(cable: Cable, version: int, address: str) -> None:
    cable.plug(f"{address}/{24 if version == 4 else 64}", "10.61.9.2/24")
    code = f"from crdtmesh.node.members.own_address import guess_address; print(guess_address({version}))"

    await says(await cable.run(0, "-c", code), address)
