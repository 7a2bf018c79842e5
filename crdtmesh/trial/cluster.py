"""Trial cluster: starts nodes on this machine, and partitions, kills, pauses, slows and heals them.

All fault state is kept here. A node is only told which peers it can't reach.
"""

import asyncio
import contextlib
import itertools
import json
import os
import secrets
import signal
import socket
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final, Literal

from crdtmesh.errors import StartError
from crdtmesh.trial.local_node import LocalNode

NAMES: Final = ("north", "south", "west", "east", "hill", "lake", "mill", "port", "vale")
"""The node names, which also limit the cluster size. Nine nodes show how a mesh works, and fit on two cores."""

PRESENT: Final = "TRIAL_NODES"
"""The environment variable that lists all node names for a node and its actor host."""

Condition = Literal["starting", "running", "slow", "paused", "down"]

# A slow node runs for a tenth of the time, in slices that are shorter than any timeout between peers.
_SLOW_RUNS_S: Final = 0.02
_SLOW_RESTS_S: Final = 0.18


class TrialNode(LocalNode):
    """A node of the trial cluster, with the control socket on which it receives its table of unreachable peers."""

    _condition: Condition = "starting"
    _control: socket.socket | None = None
    _slowness: asyncio.Task[None] | None = None

    @property
    def condition(self) -> Condition:
        """The condition that was last set, or "down" if the process has exited for any other reason."""
        has_ended = self._process is None or self._process.returncode is not None
        return "down" if has_ended and self._condition != "starting" else self._condition

    @condition.setter
    def condition(self, condition: Condition) -> None:
        self._condition = condition

    @property
    def is_up(self) -> bool:
        """Whether the node can respond to requests."""
        return self.condition in ("running", "slow")

    async def start_cut(self, table: dict[str, str]) -> None:
        """Starts the node with this table of unreachable peers.

        Raises:
            StartError: as for `start`.
        """
        self.condition = "starting"
        ours, theirs = socket.socketpair()
        with theirs:
            if self._control is not None:  # left over from a process that exited by itself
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
        """Sends the node its table of unreachable peers, which maps names to gossip addresses."""
        if self._control is not None:
            with contextlib.suppress(OSError):  # the node is down, and gets the table when it starts
                self._control.sendall(json.dumps(table).encode() + b"\n")

    async def end(self, *, kindly: bool) -> None:
        """Stops the node gracefully if `kindly` is set, and otherwise kills it."""
        await self.run_at("running")
        self.condition = "down"
        control, self._control = self._control, None  # the node may be restarted before it has exited
        await (self.stop() if kindly else self.kill())
        if control is not None:
            control.close()

    async def run_at(self, condition: Literal["running", "slow", "paused"]) -> None:
        """Resumes, slows or pauses the node. Does nothing while it is starting or down."""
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
        with contextlib.suppress(StartError):  # the node has exited meanwhile
            try:
                while True:
                    self.signal(signal.SIGSTOP)
                    await asyncio.sleep(_SLOW_RESTS_S)
                    self.signal(signal.SIGCONT)
                    await asyncio.sleep(_SLOW_RUNS_S)
            finally:
                self.signal(signal.SIGCONT)


class Cluster:
    """The nodes of a trial cluster, and the partitions between pairs of them."""

    def __init__(self, folder: Path, size: int, *, arguments: Sequence[str] = ()) -> None:
        cluster = f"trial-{secrets.token_hex(4)}"
        names = NAMES[:size]
        # Without this, the nodes would read ./crdtmesh.toml, which may name a real cluster's database or sockets.
        environment = {PRESENT: " ".join(names), "CRDTMESH_CONFIG": os.devnull}
        self.nodes = {name: TrialNode(name, folder, cluster=cluster, environment=environment) for name in names}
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
        """Starts a node that is down, with its existing data and the current partitions.

        Raises:
            StartError: the node did not start.
        """
        await self.nodes[name].start_cut(self._table(name))

    async def resume(self, name: str) -> None:
        """Returns a slowed, paused or killed node to full speed.

        Raises:
            StartError: the node was down, and did not start.
        """
        if self.nodes[name].condition == "down":
            await self.start_node(name)
        else:
            await self.nodes[name].run_at("running")

    def set_cable(self, one: str, other: str, *, is_cut: bool) -> None:
        """Partitions two nodes from each other, or reconnects them."""
        self._change({frozenset((one, other))}, is_cut=is_cut)

    def set_cables_of(self, name: str, *, is_cut: bool) -> None:
        """Partitions a node from all other nodes, or reconnects it."""
        self._change({frozenset((name, other)) for other in self.nodes if other != name}, is_cut=is_cut)

    async def heal(self) -> None:
        """Heals all partitions, returns every node to full speed, and starts the nodes that are down."""
        self._change(set(self.cuts), is_cut=False)
        await asyncio.gather(*map(self.resume, self.nodes))

    def _change(self, cables: Iterable[frozenset[str]], *, is_cut: bool) -> None:
        self.cuts = self.cuts.union(cables) if is_cut else self.cuts.difference(cables)
        for name, node in self.nodes.items():
            node.tell(self._table(name))

    def _table(self, name: str) -> dict[str, str]:
        return {other: node.gossip for other, node in self.nodes.items() if frozenset((name, other)) in self.cuts}
