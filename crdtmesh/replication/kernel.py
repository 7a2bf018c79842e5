"""Kernel of a replica: the time, the timers, and the way out for the outputs of all parts.

Each part is given this object, and by name the other parts that it calls. Calls in the other direction go by tables:
the part to call for a timer (`Replica`), a message (`Receiver`), a ticket (`takers`), and before a group is closed
(`due`). So no part is changed after it was made.
"""

from collections.abc import Callable, Hashable
from typing import Any, Final

from crdtmesh.crdts.core.clock import LOGICAL_BITS
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.persistence.base import Record
from crdtmesh.replication import messages
from crdtmesh.replication.errors import ReplicaIdLost, StorageFailed
from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.replication.log.commit_barrier import CommitBarrier, OwnCopy
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import (
    Alarm,
    AlarmKind,
    Changed,
    CommitFailed,
    Committed,
    Event,
    LevelTimeout,
    Persist,
    ReadAt,
    ReadOnly,
    Rejected,
    ReplicaIdNeeded,
)
from crdtmesh.replication.push.outbox import Outbox
from crdtmesh.replication.state.expiry import NEVER_DUE_MS
from crdtmesh.replication.state.shard import Shard
from crdtmesh.replication.state.systems import Systems
from crdtmesh.replication.task_kinds import BY_VOTER_LISTS, NEVER_NS, FlushStep, MaintenanceTask, TimerKey, Timers

_MILLISECOND_NS: Final = 1_000_000

Answer = Committed | CommitFailed | LevelTimeout | ReadAt
"""The end of a wait, with its ticket."""


class Kernel:
    """Shared state of one replica.

    Args:
        systems: all that the replica holds.
        events: the list in which events wait for the driver, in order.

    Attributes:
        now_ns, wall_ms: the time, as the driver told last.
        turn_ns: when the driver last had a turn.
        timers: of calls that wait.
        chores: of the parts that keep replicas alike.
        due: parts that have work before the open group is closed. A part enters itself, or is entered by the code that
            changes its inputs; the others are not called.
        takers: by the type of a ticket, the part to call with the result: None on success, else the reason. All other
            tickets are the driver's.
        barrier: holds tickets and messages until the events that they could tell of are on disk.
        group: the records of the group that was closed last, until the driver takes them.
        outbox: messages for peers.
        read_only_reason: why nothing is applied any more; None while all is well.
        is_tainted: memory holds events that will never be on disk; then not even reads are acknowledged.
        ahead: the latest stamp of each linked peer whose clock was too far ahead of this one's.
        is_identity_lost: another process uses our replica id; updates are refused until it is renewed.
    """

    def __init__(
        self,
        options: ReplicationOptions,
        node: str,
        systems: Systems,
        events: list[Event],
        *,
        now_ns: int,
        wall_ms: int,
    ) -> None:
        self.options: Final = options
        self.node: Final = node
        self.systems: Final = systems
        self.now_ns = self.turn_ns = now_ns
        self.wall_ms = wall_ms
        self.timers: Final[Timers[TimerKey]] = Timers()
        self.chores: Final[Timers[MaintenanceTask]] = Timers()
        self.due: Final[set[FlushStep]] = set()
        self.takers: Final[dict[type, Callable[[Any, str | None], None]]] = {}
        self.barrier: Final = CommitBarrier()
        self.group: Persist | None = None
        self.outbox: Final = Outbox(options.outgoing_bytes_per_peer_max, options.pushes_gathered_ns)
        self.events: Final = events
        self.read_only_reason: str | None = "read_only is set in the options" if options.read_only else None
        self.is_tainted = False
        self.ahead: Final[dict[str, int]] = {}
        self.is_identity_lost = False

    def next_deadline_ns(self, expiring_ms: int) -> int | None:
        """When something is due; None for never. Expiry goes by the wall clock."""
        due_ns = self.timers.due_ns
        if self.chores.due_ns < due_ns and self.outbox and self.read_only_reason is None:
            due_ns = self.chores.due_ns
        if expiring_ms != NEVER_DUE_MS:
            due_ns = min(due_ns, self.now_ns + max(0, expiring_ms - self.wall_ms) * _MILLISECOND_NS)
        return None if due_ns == NEVER_NS else due_ns

    @property
    def has_news(self) -> bool:
        """Whether outputs, or records to be written, have come since the driver took all."""
        is_written = self.barrier.is_open_awaited and not self.is_tainted
        return is_written or bool(self.events) or self.outbox.has_due(self.now_ns) or FlushStep.COORDINATOR in self.due

    # --- to the driver

    def emit(self, event: Event) -> None:
        """Gives the driver an event."""
        self.events.append(event)

    def alarm(self, kind: AlarmKind, detail: str) -> None:
        """Reports something that an operator should see."""
        self.events.append(Alarm(kind, detail))

    def reject(self, peer: str, reason: str, detail: str) -> None:
        """Reports a payload that changed nothing."""
        self.events.append(Rejected(peer, reason, detail))

    def changed(self, change: Changed) -> None:
        """Reports an entry that reads as something else than before."""
        self.events.append(change)
        if change.key.system == MESH_SYSTEM:
            self.look_again()

    def look_again(self) -> None:
        """Calls all parts that depend on the voter lists: an entry of `_mesh`, where the lists are, has changed."""
        self.due.update(BY_VOTER_LISTS)

    # --- what peers say of time, and of this replica

    def witness(self, time: int, source: str) -> None:
        """Keeps the clock ahead of a peer's stamp, unless that is too far ahead."""
        if self.systems.clock.observe(time, now_ms=self.wall_ms):
            self.ahead.pop(source, None)
            return
        if source not in self.ahead:
            self.alarm("clock_drift", f"the clock of {source} is more than {self.options.drift_max_ms} ms ahead")
        self.ahead[source] = time

    def drifting(self) -> frozenset[str]:
        """Linked peers whose latest stamp is still too far ahead; one that writes no more is caught up with."""
        bound_ms = self.wall_ms + self.options.drift_max_ms
        return frozenset(peer for peer, time in self.ahead.items() if time >> LOGICAL_BITS > bound_ms)

    def check_own_dots(self, shard: Shard, context: CausalContext, source: str) -> None:
        """Has the driver take another replica id if a peer has events of this one that were never issued here."""
        if shard.is_above(context) and not self.is_identity_lost:
            self.is_identity_lost = True
            self.alarm(
                "identity_doubled",
                f"{source} has events of our replica id {self.systems.clock.replica_id.hex()[:8]} that we never "
                "issued; is this a copied machine or data directory?",
            )
            self.emit(ReplicaIdNeeded())

    # --- to those who wait

    @property
    def is_settled(self) -> bool:
        """Whether all that can be seen is on disk."""
        return self.barrier.is_clear and not self.is_tainted

    def answer(self, answer: Answer) -> None:
        """Gives the end of a wait to the holder of its ticket, the driver or a part."""
        taker = self.takers.get(type(answer.ticket))
        if taker is None:
            self.events.append(answer)
        else:
            taker(answer.ticket, None if isinstance(answer, Committed) else type(answer).__name__)

    def answer_settled(self, read: ReadAt) -> None:
        """Answers a read of this node's own copy, once that is on disk."""
        if self.is_settled:
            self.answer(read)
        else:
            self.wait(OwnCopy(0, read))

    def wait(self, ticket: Hashable | None) -> None:
        """Gives a ticket back when every event that was readable so far is on disk; at once if it is."""
        if ticket is None:
            return
        if self.is_tainted:
            self._give_back(ticket, self.read_only_reason or "")
        elif not self.barrier.wait(ticket):
            self._give_back(ticket, None)
        elif self.barrier.is_open_awaited:
            self.due.add(FlushStep.OUTLET)

    def _give_back(self, ticket: Hashable, error: str | None) -> None:
        taker = self.takers.get(type(ticket))
        if taker is not None:
            taker(ticket, error)
        else:
            self.events.append(Committed(ticket) if error is None else CommitFailed(ticket, error))

    # --- to peers

    def send(self, peer: str, message: bytes) -> None:
        """Sends a message as soon as all events that it could tell of are on disk."""
        if not self.barrier.hold(peer, message):
            self.outbox.send(peer, message)
        elif self.barrier.is_open_awaited:
            self.due.add(FlushStep.OUTLET)

    def tell(self, peer: str, kind: messages.Kind, body: bytes, system: str = "") -> None:
        """Sends a message of a kind, about a system or about none, as `send` does."""
        self.send(peer, messages.header(kind, self.options.shards, system) + body)

    # --- to the disk

    def keep(self, record: Record) -> None:
        """Has a row written with the open group."""
        self.barrier.record(record)
        self.due.add(FlushStep.OUTLET)

    def require_writable(self) -> None:
        """Refuses an update when no event can be made now.

        Raises:
            StorageFailed, ReplicaIdLost: nothing was changed.
        """
        if self.read_only_reason is not None:
            raise StorageFailed(
                f"a disk that takes commits expected, it failed: {self.read_only_reason}; restart the node"
            )
        if self.is_identity_lost:
            raise ReplicaIdLost("the replica id is used by another process; retry when this node has taken a new one")

    def persisted(self, seq: int) -> bool:
        """Releases the tickets and messages that waited for the groups up to `seq`, which are on disk.

        Returns:
            Whether there are outputs for the driver. No ticket waits for the push of a peer, as a rule.
        """
        for group in self.barrier.persisted(seq):
            for peer, message in group.sends:
                if peer is None:
                    self.outbox.push(message)
                else:
                    self.outbox.send(peer, message)
            for ticket in group.tickets:
                self._give_back(ticket, None)
        return self.has_news

    def persist_failed(self, reason: str) -> None:
        """A commit has failed: nothing is applied or acknowledged from here on."""
        if self.is_tainted:
            return
        self.is_tainted = True
        self.read_only_reason = reason
        for group in self.barrier.abandon():
            for ticket in group.tickets:
                self._give_back(ticket, reason)
        self.events.append(ReadOnly(reason))
