"""The conditions of a run under which the guarantees of durable work are checked, and access to what nodes store."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final

from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.runtime.topics.message_blocks import Group, Message, group_of, message_in
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, Scheduler, SeedStreams
from crdtmesh.testing.cluster.world.shapes import PathShape
from simulations.clients.history import History
from simulations.flows.endpoint import Nodes
from simulations.runs.plan import FaultPlan, MessagePlan, RunPlan
from simulations.world.node import SimulatedNode
from simulations.world.trace import Trace

SAMPLE_NS: Final = 200 * MILLISECOND_NS


@dataclass
class Conditions:
    """The plan, mesh and recorders that the workloads of one run share."""

    run: RunPlan
    plan: MessagePlan
    mesh: Nodes
    scheduler: Scheduler
    streams: SeedStreams
    trace: Trace
    history: History

    def sample(self, callback: Callable[[], None]) -> None:
        """Calls a function every `SAMPLE_NS` until the run ends."""

        def again() -> None:
            callback()
            self.scheduler.after(SAMPLE_NS, again)

        self.scheduler.after(SAMPLE_NS, again)

    def is_member(self, node: SimulatedNode) -> bool:
        """Returns whether a node's voter list has most of the run's nodes. Before that it may be in its own mesh."""
        return 2 * len(node.replica.voters(MESH_SYSTEM)) > len(self.mesh.names)

    def ready(self) -> list[SimulatedNode]:
        """Returns the nodes that are running."""
        return [node for node in self.mesh.nodes.values() if node.is_ready]

    def has_lasted(self, node: str, since_ns: int) -> bool:
        """Returns whether work that a node accepted must survive the run's disk losses."""
        later = [name for name, lost_ns in self.history.wipes if lost_ns >= since_ns]
        return not later or (node not in later and len(self.history.wipes) == 1)

    @property
    def only_restarts(self) -> bool:
        """Whether the only faults are crashes of single nodes that keep their disks, so there is no partition."""
        run, faults = self.run, self.run.faults
        restarts = FaultPlan(crashes=faults.crashes, down_ns_max=faults.down_ns_max, disk_losses=0.0, all_at_once=0.0)
        paths = (run.datagrams, run.segments, run.payload_loss, run.hostile)
        return paths == (PathShape(), PathShape(), None, None) and faults in (restarts, FaultPlan())

    @property
    def is_whole(self) -> bool:
        """Whether all nodes are running."""
        return len(self.ready()) == len(self.mesh.names)


def stored_messages(node: SimulatedNode) -> Iterator[tuple[Group, Message]]:
    """Yields the durable messages that a node stores."""
    for key in node.replica.message_blocks():
        view, group = node.replica.read(key), group_of(key)
        for element in () if view is None else view.store.keys:
            if group is not None and (message := message_in(element)) is not None:
                yield group, message
