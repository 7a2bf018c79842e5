"""Closed-loop clients: each waits for a think time, makes one call, and waits for its reply."""

import random
from collections.abc import Sequence
from typing import Protocol

from crdtmesh.testing.cluster.world.scheduler import Scheduler


class ThinkSettings(Protocol):
    """The parameters of closed-loop clients: their think time, and how often they stay at their node."""

    @property
    def think_ns_mean(self) -> int:
        """Mean time between a reply and the next call."""

    @property
    def stickiness(self) -> float:
        """Probability that a call goes to the same node as the previous call."""


class Mesh(Protocol):
    """The nodes that a client can call."""

    @property
    def names(self) -> Sequence[str]:
        """Names of all nodes, up or down."""


class ThinkingClient:
    """Base class of closed-loop clients. Subclasses implement `_call`.

    Args:
        settings: think time and stickiness.
        mesh: the nodes to call.
        rng: the random stream that chooses the client's calls and their timing.
        scheduler: provides virtual time.
    """

    def __init__(self, settings: ThinkSettings, mesh: Mesh, *, rng: random.Random, scheduler: Scheduler) -> None:
        self._settings = settings
        self._mesh = mesh
        self._rng = rng
        self._scheduler = scheduler
        self._node = rng.choice(mesh.names)
        self._is_stopped = False

    def start(self) -> None:
        """Starts making calls."""
        self._think()

    def stop(self) -> None:
        """Stops starting new calls."""
        self._is_stopped = True

    def _think(self, _answered: object = None) -> None:
        self._scheduler.after(int(self._rng.expovariate(1 / self._settings.think_ns_mean)), self._next_call)

    def _next_call(self) -> None:
        if self._is_stopped:
            return
        names = self._mesh.names
        if self._rng.random() >= self._settings.stickiness or self._node not in names:
            self._node = self._rng.choice(names)
        self._call()

    def _call(self) -> None:
        """Makes one call to `_node`, and must arrange for `_think` to run after the reply."""
        raise NotImplementedError
