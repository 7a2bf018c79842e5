"""A node of Pekko Distributed Data. Its client runs in the same JVM, and takes commands from a pipe (`pekko_node`)."""

from __future__ import annotations

import asyncio
import json
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from benchmarks.beside_pekko.node import DURABLE, Call, Load, Node, Outcome, Sighting
from benchmarks.harness import progress
from benchmarks.peers import Missing
from benchmarks.processes import ROOT, ChildFailed, Children, Machine

VERSION: Final = "1.7.1"

_SOURCES: Final = Path(__file__).parent / "pekko_node"
_BUILD: Final = ROOT / "build" / f"pekko-{VERSION}"
_LIBRARIES: Final = _BUILD / "lib"
_PORT: Final = 7355

# A reply can have the values of all keys.
_REPLY_BYTES_MAX: Final = 64 * 1024 * 1024

# LMDB needs these internals of the JDK.
_JVM_OPTIONS: Final = ("--add-opens=java.base/sun.nio.ch=ALL-UNNAMED", "--add-opens=java.base/java.nio=ALL-UNNAMED")
_TUNED_JVM_OPTIONS: Final = ("-XX:+UseParallelGC", "-Xms1g")
_TUNED_SETTINGS: Final = {
    # The timer that sends deltas visits every key that was ever changed, which starves a node with 100,000 keys.
    "pekko.cluster.distributed-data.delta-crdt.enabled": "off",
    "pekko.cluster.distributed-data.gossip-interval": "1s",
    "pekko.cluster.distributed-data.notify-subscribers-interval": "10ms",
    "pekko.cluster.distributed-data.max-delta-elements": 10_000,
    "pekko.remote.artery.advanced.maximum-frame-size": "8MiB",
}


def install() -> None:
    """Fetches Pekko with Maven and compiles the node into `build`, if necessary. Raises `Missing` if it fails."""
    source, compiled = _SOURCES / "PekkoNode.java", _BUILD / "PekkoNode.class"
    if compiled.exists() and compiled.stat().st_mtime > source.stat().st_mtime:
        return
    progress(f"installing Pekko {VERSION} into {_BUILD.relative_to(ROOT)}")
    fetch = ["mvn", "--quiet", "--batch-mode", f"--file={_SOURCES / 'pom.xml'}", "dependency:copy-dependencies"]
    fetch += [f"-Dpekko.version={VERSION}", f"-DoutputDirectory={_LIBRARIES}"]
    for command in (fetch, ["javac", "-cp", f"{_LIBRARIES}/*", "-d", str(_BUILD), str(source)]):
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode:
            raise Missing(f"{command[0]} could not install Pekko:\n{done.stdout}{done.stderr}")


class PekkoNode:
    """See `Node`. Keys are kept in memory only, unless they start with `DURABLE`."""

    def __init__(self, children: Children, machine: Machine, *, is_tuned: bool) -> None:
        self._children = children
        self._machine = machine
        self._is_tuned = is_tuned
        self._folder = children.folder("pekko")
        self._process: asyncio.subprocess.Process | None = None

    @property
    def pid(self) -> int:
        assert self._process is not None
        return self._process.pid

    async def start(self, seed: Node | None) -> None:
        settings = self._settings((seed if isinstance(seed, PekkoNode) else self)._machine)
        path = self._folder / "node.conf"
        path.write_text("".join(f"{name} = {json.dumps(value)}\n" for name, value in settings.items()))
        options = (*_JVM_OPTIONS, *(_TUNED_JVM_OPTIONS if self._is_tuned else ()))
        command = [*self._machine.prefix, "java", *options, "-cp", f"{_BUILD}:{_LIBRARIES}/*", "PekkoNode", str(path)]
        with (self._folder / "log").open("a") as log:
            self._process = await asyncio.create_subprocess_exec(
                *command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, limit=_REPLY_BYTES_MAX
            )
        await self.members()

    def _settings(self, seed: Machine) -> dict[str, object]:
        return {
            "pekko.loglevel": "WARNING",
            "pekko.actor.provider": "cluster",
            "pekko.remote.artery.canonical.hostname": self._machine.host,
            "pekko.remote.artery.canonical.port": _PORT,
            "pekko.cluster.seed-nodes": [f"pekko://benchmarks@{seed.host}:{_PORT}"],
            "pekko.cluster.distributed-data.durable.keys": [f"{DURABLE}*"],
            "pekko.cluster.distributed-data.durable.lmdb.dir": str(self._folder / "lmdb"),
            **(_TUNED_SETTINGS if self._is_tuned else {}),
        }

    async def kill(self) -> None:
        if self._process is not None and self._process.returncode is None:
            self._process.kill()
            await self._process.wait()

    async def discard(self) -> None:
        assert self._process is not None
        self._process.terminate()
        await self._process.wait()
        self._folder = self._children.folder("pekko")

    async def members(self) -> int:
        return int(await self._ask("members"))

    async def apply(self, load: Load) -> Outcome:
        return Outcome(*await self._ask("apply", *load))

    async def read(self, keys: Sequence[str]) -> list[int]:
        return list(await self._ask("read", *keys))

    async def read_all(self, prefix: str, count: int) -> list[int]:
        return await self.read([f"{prefix}{number}" for number in range(count)])

    async def increment(self, key: str, level: str) -> Call:
        return Call(*await self._ask("increment", key, level))

    async def watch(self, key: str) -> None:
        await self._ask("watch", key)

    async def sightings(self) -> list[Sighting]:
        return [Sighting(*fields) for fields in await self._ask("sightings")]

    async def fill_set(self, key: str, size: int) -> None:
        await self._ask("fill_set", key, size)

    async def add(self, key: str, element: str) -> Call:
        return Call(*await self._ask("add", key, element))

    async def elements(self, key: str) -> set[str]:
        return set(await self._ask("elements", key))

    async def collect_garbage(self) -> None:
        await self._ask("collect_garbage")

    async def _ask(self, *words: object) -> Any:
        """Sends a command and returns its reply. Only one command may be in flight."""
        assert self._process is not None
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.write(f"{' '.join(map(str, words))}\n".encode())
        reply = await self._process.stdout.readline()
        if not reply:
            log = (self._folder / "log").read_text(errors="replace")
            raise ChildFailed(f"pekko: the node ended during {words[0]!r}\n{log[-3000:]}")
        return json.loads(reply)
