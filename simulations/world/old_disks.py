"""Starts one node of a run on an old copy of its disk: a snapshot, or an image from before it met the others.

Unlike a backup, such a copy names the node's earlier runs, so the node claims and folds them. After a snapshot has
stood in for some starts, the original disk may return with updates that it had not sent.
"""

import random
from collections import Counter
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final, Protocol

from crdtmesh.testing.cluster.world.network import Network, Path
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS, Scheduler
from crdtmesh.testing.cluster.world.storage import SimulatedDisk
from simulations.runs.plan import RunPlan
from simulations.world.partitions import around

# The range of the time between two steps. It is usually enough for a node to link, and to have its claim confirmed.
PAUSE_S: Final = (0.5, 2.5)


class DiskTarget(Protocol):
    """The mesh as this module sees it."""

    scheduler: Scheduler
    network: Network
    counts: Counter[str]

    @property
    def names(self) -> Sequence[str]:
        """Names of all nodes, up or down."""
        ...

    def copy_disk(self, name: str) -> SimulatedDisk | None:
        """Returns a copy of a node's disk, or None if the disk is damaged."""
        ...

    def start_on(self, name: str, disk: SimulatedDisk | None) -> None:
        """Kills a node, and starts it on a copy of this disk. With None it keeps its disk."""
        ...


class OldDisks:
    """Carries out `RunPlan.old_disk`. The end of the faulty phase ends it too.

    Attributes:
        name: the node that gets the old disk; empty for none.
    """

    def __init__(self, plan: RunPlan, target: DiskTarget, rng: random.Random) -> None:
        self._plan = plan
        self._target = target
        self._rng = rng
        self._cut: list[Path] = []
        self.name = rng.choice(target.names) if plan.old_disk else ""
        if plan.old_disk:
            steps = self._image() if plan.old_disk == "image" else self._snapshot()
            target.scheduler.after(0, partial(self._advance, steps))
            target.scheduler.at(plan.faulty_ns, self._plug_in)

    def _advance(self, steps: Iterator[bool]) -> None:
        scheduler = self._target.scheduler
        if scheduler.now_ns < self._plan.faulty_ns and next(steps, False):
            scheduler.after(int(self._rng.uniform(*PAUSE_S) * SECOND_NS), partial(self._advance, steps))

    def _image(self) -> Iterator[bool]:
        self._unplug()
        yield True
        yield from self._restarts()
        image = self._target.copy_disk(self.name)
        self._plug_in()
        yield True
        yield from self._restarts()
        self._unplug()
        self._put_back(image, "image_started")
        yield True
        self._plug_in()

    def _snapshot(self) -> Iterator[bool]:
        yield True
        yield from self._restarts()
        snapshot = self._target.copy_disk(self.name)
        if self._rng.random() < 0.7:
            self._unplug()
        yield True
        original = self._target.copy_disk(self.name)
        self._put_back(snapshot, "snapshot_started")
        self._plug_in()
        yield True
        yield from self._restarts()
        if self._plan.old_disk == "original":
            self._put_back(original, "original_returned")

    def _restarts(self) -> Iterator[bool]:
        """Restarts the node so often that the lag is crossed in about half of the cases."""
        for _ in range(self._rng.randint(0, self._plan.fold_lag + 1)):
            self._target.start_on(self.name, None)
            yield True

    def _put_back(self, disk: SimulatedDisk | None, fault: str) -> None:
        if disk is not None:
            self._target.counts[fault] += 1
            self._target.start_on(self.name, disk)

    def _unplug(self) -> None:
        self._cut = around(self.name, self._target.names)
        self._target.network.cut(self._cut)

    def _plug_in(self) -> None:
        self._target.network.heal(self._cut)
        self._cut = []
