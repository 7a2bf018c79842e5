"""Runs the Go and TypeScript SDKs against real nodes. Each program is both an actor host and a client.

The programs come from the SDK conformance suite, and each connects to its own node. All of them write to one opaque
actor and increment one counter. Their replies are checked like those of the other black-box clients.
"""

from __future__ import annotations

import asyncio
import os
import shutil
import tempfile
import time
from pathlib import Path
from typing import Any, Final

from simulations.blackbox.promises import broken
from simulations.blackbox.record import Kind, Record, Request
from simulations.clients.history import Outcome
from tests.hosts.host import Host
from tests.sdks.driver import Program, count
from tests.sdks.programs import build_go, copy_typescript, install_package

PROGRAMS: Final = "TESTS_HOSTS_PROGRAMS"
"""Set once the programs are built: the folder that they are in."""

SYSTEM: Final = "conformance"
COUNTER: Final = "grow"
NOTES: Final = "notes"

WRITERS: Final = 3
THINK_S: Final = 0.2
TIMEOUT_S: Final = 3.0
ATTEMPTS_MAX: Final = 20
AGREE_TIMEOUT_S: Final = 60.0


def build() -> None:
    """Builds the programs if Go and npm are installed. Runs before entering the sandbox, which has no network."""
    if PROGRAMS in os.environ or not (shutil.which("go") and shutil.which("npm")):
        return
    folder = Path(tempfile.mkdtemp(prefix="hosts-sdks-"))
    install_package(folder)
    build_go(folder)
    copy_typescript(folder)
    os.environ[PROGRAMS] = str(folder)


def remove() -> None:
    """Removes what was built."""
    if PROGRAMS in os.environ:
        shutil.rmtree(os.environ.pop(PROGRAMS))


class Languages:
    """The SDK programs of one cell, and the replies that their clients received."""

    def __init__(self, nodes: int) -> None:
        self.record = Record(nodes=nodes)
        self.hosts: list[Host] = []
        self._programs: list[Program] = []
        self._is_over = asyncio.Event()
        self._counts: list[asyncio.Task[int]] = []
        self._writers: list[asyncio.Task[None]] = []

    async def join(self, host: Host) -> None:
        """Starts the next program and its clients at a node, if any program is left."""
        folder = Path(os.environ[PROGRAMS])
        commands = [[str(folder / "program")], ["node", str(folder / "program.js")]]
        if len(self.hosts) == len(commands):
            return
        program = await Program.start(commands[len(self.hosts)], f"unix:{host.node.socket}")
        self.hosts.append(host)
        self._programs.append(program)
        self._counts.append(asyncio.create_task(count(program, COUNTER, self._is_over, host.name, THINK_S)))
        for number in range(WRITERS):
            self._writers.append(asyncio.create_task(self._write(program, host.name, number)))

    async def judge(self, hosts: list[Host]) -> list[str]:
        """Stops the clients, compares their replies with the state of all nodes, and returns the broken guarantees."""
        self._is_over.set()
        expected = sum(await asyncio.gather(*self._counts))
        await asyncio.gather(*self._writers)
        failures = []
        for host in hosts:
            found = await self._counted(host, expected)
            if found != expected:
                failures.append(f"turns: {expected} were acknowledged, and {host.name} has counted {found}")
            shown = await host.client.invoke(SYSTEM, NOTES, "write", f"read at {host.name}", timeout=AGREE_TIMEOUT_S)
            self.record.finals.setdefault(NOTES, {})[host.name] = tuple(shown)
        return [*failures, *broken(self.record, ("acknowledged_once", "one_order"))]

    @property
    def turns(self) -> int:
        """Returns the number of acknowledged calls to both actors."""
        written = sum(request.outcome is Outcome.OK for request in self.record.requests)
        return written + sum(task.result() for task in self._counts)

    async def close(self) -> None:
        """Ends the programs."""
        for task in (*self._counts, *self._writers):
            task.cancel()
        await asyncio.gather(*(program.kill() for program in self._programs))

    async def _write(self, program: Program, node: str, number: int) -> None:
        """Runs one client that writes lines, and retries each under its operation id until the outcome is known."""
        done = 0
        while not self._is_over.is_set():
            done += 1
            element = f"{node}.{number}.{done}"
            request = Request(
                number=len(self.record.requests),
                kind=Kind.ADD,
                node=node,
                target=NOTES,
                element=element,
                operation_id=element,
                began_ns=time.monotonic_ns(),
            )
            self.record.requests.append(request)
            await self._until_known(program, request)
            request.ended_ns = time.monotonic_ns()
            await asyncio.sleep(THINK_S)

    async def _until_known(self, program: Program, request: Request) -> None:
        call = {"do": "call", "actor": NOTES, "action": "write", "argument": request.element, "timeout": TIMEOUT_S}
        for _ in range(ATTEMPTS_MAX):
            found: dict[str, Any] = await program.ask({**call, "operation_id": request.operation_id})
            if "gives" in found:
                # A deduplicated call does not return the original result.
                request.answer = found["gives"] and len(found["gives"])
                request.outcome = Outcome.OK
                return
            request.reason = f"{found['fails']['code']}: {found['fails']['message']}"
            # A `not_applied` outcome says nothing about earlier attempts.
            is_sure = found["fails"]["outcome"] == "not_applied" and request.outcome is not Outcome.UNKNOWN
            request.outcome = Outcome.FAILED if is_sure else Outcome.UNKNOWN
            await asyncio.sleep(THINK_S)

    @staticmethod
    async def _counted(host: Host, expected: int) -> Any:
        """Waits until a node's counter is high enough or time is up, and returns its value."""
        give_up_s = time.monotonic() + AGREE_TIMEOUT_S
        while True:
            entry = await host.client.state.get(SYSTEM, COUNTER)
            if (entry is not None and entry.value == expected) or time.monotonic() > give_up_s:
                return entry and entry.value
            await asyncio.sleep(THINK_S)
