"""Interface of a workload: its clients, the actors that they call, and the guarantees that it checks.

A run can have several workloads, such as single-activation actors, workflows and black-box clients. All methods do
nothing by default.
"""

import random
from collections.abc import Mapping

from crdtmesh.sdk.actors.system import System
from crdtmesh.testing.cluster.world.clocks import MachineClock
from simulations.world.node import SimulatedNode


class Workload:
    """The hooks through which the cluster and the run drive a workload."""

    def declare(self, system: System, node: str, *, rng: random.Random, clock: MachineClock) -> None:
        """Declares the workload's actors on a node's host."""

    def opened(self, node: SimulatedNode) -> None:
        """Called when a node's engine has started."""

    def lost(self, node: SimulatedNode) -> None:
        """Called when a node's process has died."""

    def start(self) -> None:
        """Starts the clients."""

    def stop(self) -> None:
        """Called when the faults end. The clients start no new work."""

    def close(self) -> None:
        """Kills the workload's own processes."""

    def pending_problems(self) -> list[str]:
        """Returns the reasons why the mesh has not recovered yet. Called only while all nodes are running."""
        return []

    def awaited_voters(self) -> set[str]:
        """Returns the voters that have left permanently, and that an operator must remove before work can go on."""
        return set()

    def unfinished(self) -> list[str]:
        """Returns the work that is still outstanding after the mesh has been healthy for a while."""
        return []

    def verdict(self, *, was_fault_free: bool) -> list[str]:
        """Returns a message for each violated guarantee."""
        del was_fault_free
        return []

    def epilogue(self) -> list[str]:
        """Runs further steps on the recovered mesh after all checkers have passed. Returns the violated guarantees."""
        return []

    def counted(self) -> Mapping[str, int]:
        """Returns event counts for the report."""
        return {}
