"""The conditions of a run under which the guarantees of durable work are checked, and access to what nodes store."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final

from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.runtime.messaging.message_blocks import Group, Message, group_of, message_in
from simulations.clients.history import History
from simulations.flows.endpoint import Nodes
from simulations.runs.plan import FaultPlan, MessagePlan, PathShape, RunPlan
from simulations.world.node import SimulatedNode
from simulations.world.scheduler import MILLISECOND_NS, Scheduler, SeedStreams
from simulations.world.trace import Trace

SAMPLE_NS: Final = 200 * MILLISECOND_NS


@dataclass
class Conditions:
    """What the workloads of one run share.

    Attributes:
        formed_ns: when all nodes first knew each other as voters; None until then. Before that, a node may have
            bootstrapped a mesh of its own, whose state does not last.
    """

    run: RunPlan
    plan: MessagePlan
    mesh: Nodes
    scheduler: Scheduler
    streams: SeedStreams
    trace: Trace
    history: History
    formed_ns: int | None = None

    def __post_init__(self) -> None:
        """Starts to watch for the mesh to form."""
        self.sample(self._note_formed)

    def sample(self, look: Callable[[], None]) -> None:
        """Calls a function every `SAMPLE_NS` until the run ends."""

        def again() -> None:
            look()
            self.scheduler.after(SAMPLE_NS, again)

        self.scheduler.after(SAMPLE_NS, again)

    def _note_formed(self) -> None:
        if self.formed_ns is None and self.ready():
            names = sorted(self.mesh.names)
            if all(node.replica.voters(MESH_SYSTEM) == names for node in self.ready()):
                self.formed_ns = self.scheduler.now_ns

    def ready(self) -> list[SimulatedNode]:
        """Returns the nodes that are running."""
        return [node for node in self.mesh.nodes.values() if node.is_ready]

    def covers(self, at_ns: int) -> bool:
        """Returns whether work that began at this time must last: the mesh had formed, and no disk was lost since."""
        is_formed = self.formed_ns is not None and self.formed_ns <= at_ns
        return is_formed and all(lost_ns < at_ns for _, lost_ns in self.history.wipes)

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
    """Yields the durable messages in a node's blocks."""
    for key in node.replica.message_blocks():
        view, group = node.replica.read(key), group_of(key)
        for element in () if view is None else view.store.keys:
            if group is not None and (message := message_in(element)) is not None:
                yield group, message
