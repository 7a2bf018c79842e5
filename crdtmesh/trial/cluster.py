"""Trial cluster: starts nodes on this machine, and pulls, kills, pauses, slows and heals them.

All state of the faults is here; a node is told no more than whom it can't reach.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import secrets
import signal
import socket
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final, Literal

from crdtmesh.errors import StartError
from crdtmesh.trial.local_node import LocalNode

NAMES: Final = ("north", "south", "west", "east", "hill", "lake", "mill", "port", "vale")
"""Of the nodes, as many as there are. Nine show how a mesh works, and fit two cores."""

NODES_MIN: Final = 3

PRESENT: Final = "TRIAL_NODES"
"""The variable in which a node and its actor host find the names of all."""

Condition = Literal["starting", "running", "slow", "paused", "down"]

# A slow node runs for a tenth of the time, in turns that are shorter than anybody's patience with a peer.
_SLOW_RUNS_S: Final = 0.02
_SLOW_RESTS_S: Final = 0.18


class TrialNode(LocalNode):
    """One node, with the other end of the socket over which it hears whom it can't reach."""

    _condition: Condition = "starting"
    _control: socket.socket | None = None
    _slowness: asyncio.Task[None] | None = None

    @property
    def condition(self) -> Condition:
        """As it was left; down, too, when somebody else has killed it, or the machine had no memory for it."""
        has_ended = self._process is None or self._process.returncode is not None
        return "down" if has_ended and self._condition != "starting" else self._condition

    @condition.setter
    def condition(self, condition: Condition) -> None:
        self._condition = condition

    @property
    def is_up(self) -> bool:
        """Whether it can be asked."""
        return self.condition in ("running", "slow")

    async def start_cut(self, table: dict[str, str]) -> None:
        """Starts it with some cables pulled.

        Raises:
            StartError: as `start`.
        """
        self.condition = "starting"
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        with theirs:
            if self._control is not None:  # of a node that nobody here has ended
                self._control.close()
            self._control = ours
            self.tell(table)
            self._program = ("crdtmesh.cli.node.trial_node", str(theirs.fileno()))
            self._inherited = (theirs.fileno(),)
            try:
                await self.start()
            except BaseException:
                self.condition = "down"
                raise
        self.condition = "running"

    def tell(self, table: dict[str, str]) -> None:
        """Sends it the table of whom it can't reach: names, and gossip addresses."""
        if self._control is not None:
            with contextlib.suppress(OSError):  # it is down, and gets the table when it starts
                self._control.send(json.dumps(table).encode())

    async def end(self, *, kindly: bool) -> None:
        """Stops it, or kills it."""
        await self.run_at("running")
        self.condition = "down"
        control, self._control = self._control, None  # it may be started again before it has ended
        await (self.stop() if kindly else self.kill())
        if control is not None:
            control.close()

    async def run_at(self, condition: Literal["running", "slow", "paused"]) -> None:
        """Has it run, run slowly, or stand still; does nothing when it is down."""
        if self.condition in ("starting", "down"):
            return
        if self._slowness is not None:
            self._slowness.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await self._slowness
            self._slowness = None
        self.condition = condition
        self.signal(signal.SIGSTOP if condition == "paused" else signal.SIGCONT)
        if condition == "slow":
            self._slowness = asyncio.create_task(self._slow())

    async def _slow(self) -> None:
        with contextlib.suppress(StartError):  # it has ended meanwhile
            try:
                while True:
                    self.signal(signal.SIGSTOP)
                    await asyncio.sleep(_SLOW_RESTS_S)
                    self.signal(signal.SIGCONT)
                    await asyncio.sleep(_SLOW_RUNS_S)
            finally:
                self.signal(signal.SIGCONT)


class Cluster:
    """The nodes, and the cables between each two of them."""

    def __init__(self, folder: Path, size: int, *, arguments: Sequence[str] = ()) -> None:
        cluster = f"trial-{secrets.token_hex(4)}"
        names = NAMES[:size]
        told = {PRESENT: " ".join(names)}
        self.nodes = {name: TrialNode(name, folder, cluster=cluster, environment=told) for name in names}
        for name, node in self.nodes.items():
            others = [("--join", other.gossip) for other in self.nodes.values() if other.name != name]
            node.arguments = ("--discovery", "none", *itertools.chain(*others), *arguments)
        self.cuts: set[frozenset[str]] = set()

    async def start(self) -> None:
        """Starts all nodes.

        Raises:
            StartError: one of them did not start.
        """
        await asyncio.gather(*map(self.start_node, self.nodes))

    async def stop(self) -> None:
        """Stops all nodes that run."""
        await asyncio.gather(*(node.end(kindly=True) for node in self.nodes.values()))

    async def start_node(self, name: str) -> None:
        """Starts a node that is down, with the data on its disk and with its cables as they are.

        Raises:
            StartError: it did not start.
        """
        await self.nodes[name].start_cut(self._table(name))

    async def resume(self, name: str) -> None:
        """Has a node run at its full speed, also one that was slowed, paused or killed.

        Raises:
            StartError: it was down, and did not start.
        """
        if self.nodes[name].condition == "down":
            await self.start_node(name)
        else:
            await self.nodes[name].run_at("running")

    def set_cable(self, one: str, other: str, *, is_cut: bool) -> None:
        """Pulls the cable between two nodes, or plugs it in."""
        self._change({frozenset((one, other))}, is_cut=is_cut)

    def set_cables_of(self, name: str, *, is_cut: bool) -> None:
        """Pulls all cables of a node, or plugs them in."""
        self._change({frozenset((name, other)) for other in self.nodes if other != name}, is_cut=is_cut)

    async def heal(self) -> None:
        """Plugs in all cables, and has every node run at its full speed; those that are down start."""
        self._change(set(self.cuts), is_cut=False)
        await asyncio.gather(*map(self.resume, self.nodes))

    def _change(self, cables: Iterable[frozenset[str]], *, is_cut: bool) -> None:
        self.cuts = self.cuts.union(cables) if is_cut else self.cuts.difference(cables)
        for name, node in self.nodes.items():
            node.tell(self._table(name))

    def _table(self, name: str) -> dict[str, str]:
        return {other: node.gossip for other, node in self.nodes.items() if frozenset((name, other)) in self.cuts}
