"""Machines on a LAN with DHCP: each has a network namespace, a home folder and a clock. Runs only in the enclosure."""

from __future__ import annotations

import asyncio
import json
import os
import struct
import subprocess
import sys
from pathlib import Path
from typing import Any, Final

from crdtmesh.sdk.client.client import Client
from tests.hosts.enclosure import ENCLOSED

_CLOCK_SOURCE: Final = Path(__file__).parents[1] / "e2e/cluster/clock_ahead.c"
_START_TIMEOUT_S: Final = 90.0


def _ip(*lines: str, on: str = "") -> None:
    namespace = ("-netns", on) if on else ()
    subprocess.run(["ip", *namespace, "-batch", "-"], input="\n".join(lines), text=True, check=True)


class Lan:
    """A switch, and the date that all its machines see."""

    def __init__(self, folder: Path) -> None:
        assert ENCLOSED in os.environ
        self.folder = folder
        self._clock = folder / "clock"
        self._clock.write_bytes(bytes(8))
        self.clock_variables = {"LD_PRELOAD": str(folder / "clock.so"), "CLOCK_AHEAD_FILE": str(self._clock)}
        subprocess.run(["cc", "-shared", "-fPIC", "-o", folder / "clock.so", _CLOCK_SOURCE], check=True)
        subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run"], check=True)  # where `ip` lists its namespaces
        _ip("link add lan up type bridge mcast_snooping 0")

    def go_to(self, day: int) -> None:
        """Sets all clocks, also those of running nodes, to this many days from today."""
        with self._clock.open("r+b") as file:
            file.write(struct.pack("q", day * 86_400))


class Machine:
    """One machine. `command` starts its node at every boot."""

    def __init__(self, lan: Lan, name: str) -> None:
        self.name = name
        self.command: list[str] = []
        self.home = lan.folder / name
        self.home.mkdir()
        self._variables = {
            "PATH": os.environ["PATH"],
            "HOME": str(self.home),
            "CRDTMESH_NAME": name,
            **lan.clock_variables,
        }
        self._node: asyncio.subprocess.Process | None = None
        self._socket = ""
        _ip(f"netns add {name}", f"link add {name} up master lan type veth peer name eth0 netns {name}")
        _ip("link set lo up", "link set eth0 up", on=name)

    @property
    def is_on(self) -> bool:
        return self._node is not None

    def drop_address(self) -> None:
        _ip("address flush dev eth0 scope global", on=self.name)

    def get_address(self, number: int) -> None:
        self.drop_address()
        _ip(f"address add 10.7.0.{number}/24 dev eth0", "route add default via 10.7.0.1", on=self.name)

    def ip(self, *lines: str) -> None:
        _ip(*lines, on=self.name)

    def plug(self, *, is_in: bool) -> None:
        """Sets whether the switch forwards the machine's packets. The machine itself notices nothing."""
        _ip(f"link set {self.name} {'master lan' if is_in else 'nomaster'}")

    def replace_card(self) -> None:
        """Replaces the network card with one that has no address, and is the last in the kernel's list."""
        _ip(
            f"link delete {self.name}", f"link add {self.name} up master lan type veth peer name eth0 netns {self.name}"
        )
        self.ip("link set eth0 up")

    def client(self) -> Client:
        return Client(f"unix:{self._socket}", timeout=10.0)

    async def run(self, *words: str, **variables: str) -> Any:
        """Runs a command with further variables, and returns its JSON output."""
        process = await self._spawn(*words, **variables)
        output, _ = await process.communicate()
        assert process.returncode == 0, f"{self.name}: {words} failed"
        return json.loads(output)

    async def boot(self) -> None:
        """Starts the node, which must succeed at the first attempt."""
        self._node = await self._spawn(*self.command)
        assert self._node.stdout is not None
        ready = await asyncio.wait_for(self._node.stdout.readline(), _START_TIMEOUT_S)
        assert ready, f"{self.name} did not start"
        self._socket = json.loads(ready)["uds"]

    async def cut_power(self) -> None:
        if self._node is not None:
            self._node.kill()
            await self._node.communicate()
            self._node = None

    async def _spawn(self, *words: str, **variables: str) -> asyncio.subprocess.Process:
        command = "ip", "netns", "exec", self.name, sys.executable, "-m", "crdtmesh", *words, "--format", "json"
        with (self.home / "log").open("ab") as log:
            return await asyncio.create_subprocess_exec(
                *command, cwd=self.home, env=self._variables | variables, stdout=subprocess.PIPE, stderr=log
            )
