"""Controller of the process that carries the traffic between hosts.

There are two such processes: the switch between network namespaces, and proxies on loopback where namespaces are not
allowed.
"""

from __future__ import annotations

import asyncio
import json
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final, Literal

from tests.hosts.proxies import GOSSIP_PORT, LINK_PORT, inner_address, outer_address
from tests.hosts.shape import Weather
from tests.hosts.switch import address_of

Means = Literal["namespaces", "proxies"]

# The process responds within one loop iteration, but a loaded machine may delay it for seconds.
ANSWER_TIMEOUT_S: Final = 20.0


class Wire:
    """The network between the hosts.

    Args:
        means: how hosts are isolated.
        hosts: the number of hosts.
        seed: determines the network faults.
    """

    def __init__(self, means: Means, hosts: int, seed: int) -> None:
        self.means = means
        self._hosts = hosts
        self._seed = seed
        self._process: asyncio.subprocess.Process | None = None
        self._namespaces: list[int] = []
        self._lock = asyncio.Lock()

    async def start(self) -> None:
        """Starts the process."""
        module = {"namespaces": "tests.hosts.switch", "proxies": "tests.hosts.proxies"}[self.means]
        self._process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", module, str(self._hosts), str(self._seed)),
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
        )
        self._namespaces = (await self._answer())["namespaces"]

    async def close(self) -> None:
        """Stops the process, which removes its devices and sockets."""
        process, self._process = self._process, None
        if process is None:
            return
        assert process.stdin is not None
        process.stdin.close()
        try:
            await asyncio.wait_for(process.wait(), ANSWER_TIMEOUT_S)
        except TimeoutError:
            process.kill()
            await process.wait()

    async def become(self, weather: Weather) -> None:
        """Applies these network conditions to the links."""
        await self._order({"weather": weather.to_json()})

    async def counts(self) -> Mapping[str, int]:
        """Returns the number of frames since the start, by outcome."""
        return await self._order({})

    async def capture(self, path: Path | None) -> int:
        """Switches the capture to another file, or turns it off. Returns the number of frames in the previous file."""
        frames = (await self._order({"capture": str(path) if path else ""}))["frames"]
        assert isinstance(frames, int)
        return frames

    def launcher(self, number: int) -> tuple[str, ...]:
        """Returns the prefix that runs a command on a host."""
        if self.means == "proxies":
            return ()
        assert self._process is not None
        return ("nsenter", f"--net=/proc/{self._process.pid}/fd/{self._namespaces[number]}", "--")

    def arguments(self, number: int) -> tuple[str, ...]:
        """Returns the arguments that set a node's address and how it discovers the other nodes."""
        if self.means == "namespaces":
            return ("--bind", address_of(number), "--discovery", "mdns")
        # Proxies carry no multicast, and their ports have to be known beforehand.
        joins = [("--join", f"{outer_address(other)}:{GOSSIP_PORT}") for other in range(self._hosts) if other != number]
        return (
            *("--bind", inner_address(number), "--advertise", outer_address(number), "--discovery", "static"),
            *("--gossip-port", str(GOSSIP_PORT), "--link-port", str(LINK_PORT), "--api-bind", inner_address(number)),
            *(argument for join in joins for argument in join),
        )

    async def _order(self, order: Mapping[str, Any]) -> dict[str, Any]:
        async with self._lock:
            assert self._process is not None
            assert self._process.stdin is not None
            self._process.stdin.write(json.dumps(order).encode() + b"\n")
            return await self._answer()

    async def _answer(self) -> dict[str, Any]:
        assert self._process is not None
        assert self._process.stdout is not None
        line = await asyncio.wait_for(self._process.stdout.readline(), ANSWER_TIMEOUT_S)
        if not line:
            raise RuntimeError(f"the process that joins the hosts by {self.means} has ended")
        answer: dict[str, Any] = json.loads(line)
        return answer
