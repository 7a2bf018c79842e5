"""History of a run: the clients' requests and replies, with times. Checkers see only this and the final states."""

import enum
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from crdtmesh.common.durations import NEVER_MS
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.replication.outputs import EntryKey, EventRun
from crdtmesh.runtime.errors import Outcome as CallOutcome
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.sdk.client.watch import WatchEvent
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS
from gossip.outputs import MemberChange

Applied = Mapping[tuple[int, bytes], tuple[tuple[int, int], ...]]
"""Events as closed intervals of numbers, by shard and replica id."""

WRITTEN_NS: Final = 10 * SECOND_NS
"""Time, in addition to its mode's sync interval, within which a node must have synced an update.

A slow transaction takes 2 s, and a failed transaction is followed by a restart within 5 s.
"""

# More than a clock can drift during a run, so only a jump or a long freeze makes a clock wrong.
WRONG_CLOCK_MS: Final = 60_000


class Outcome(enum.StrEnum):
    """What a client knows about its call."""

    OPEN = "open"
    OK = "ok"
    FAILED = "failed"  # nothing was applied
    UNKNOWN = "unknown"


def outcome_of_failure(failure: CallFailure) -> tuple[Outcome, str]:
    """Returns the outcome and the reason that a failure gives the client."""
    outcome = Outcome.FAILED if failure.outcome is CallOutcome.NOT_APPLIED else Outcome.UNKNOWN
    return outcome, f"{failure.code.name}: {failure.message}"


class Route(enum.StrEnum):
    """How a call reaches its entry."""

    STATE = "state"  # `State.Get` and `State.Update` of the node
    ACTOR = "actor"  # an action of the actor that has this state, on a host of this node or of another
    ACTORS = "actors"  # the service `Actors`, which deletes actors
    EDGE = "edge"  # the edge's `State` servicer, with all request options


@dataclass(slots=True, kw_only=True)
class Call:
    """One call of one client.

    Attributes:
        number: position in the history.
        client: the number of the client that made the call.
        node: the node that was called.
        key: the entry, or the key prefix for a list.
        others: further entries, to which the update applies the same operations in the same event.
        operations: the requested operations, replaced by the applied operations once `ran_on` is set. A handler omits
            removals of missing items. Empty for a read.
        is_update: whether the call is an update.
        route: how the call reaches the entry.
        level: the consistency level of the update or read.
        needed: the size of that quorum, by the voter list of the node that answered.
        voters: all nodes that were on that list between the request and the reply.
        operation_id: the id that deduplicates retries; empty for none.
        attempts: how often the call was sent; more than once only with an operation id.
        is_deletion: an update that deletes the entry.
        is_list: a read of all entries whose keys have `key` as their prefix.
        after: number of the call whose session token this read sends, or None.
        brought: the session token that the read sends.
        token: the session token of the reply.
        ttl_ms: the TTL that the update sets, or None.
        timeout_ns: the client's timeout.
        invoked_ns: when the call started.
        completed_ns: when the client knew the outcome.
        outcome: the outcome as the client knows it.
        reason: the node's error message.
        ran_on: the node where the update was applied; empty until then.
        order: a sort key that is greater than that of every update applied earlier on any node.
        event: the dots that an update took; None for a no-op, a read, or a call that never reached a node.
        visible: the events that the update could see when it was computed.
        events: all events that the call produced, in order; more than one only with an operation id.
        times_applied: how many events the call produced.
        wall_ms: the node's wall clock at the time of a read, or of an update with a TTL.
        most_ms: for a read, the latest time that more than half of the wall clocks, or all voters', had reached.
        value: the result of a read or of an update at the edge; for a list, the values by key.
        at_risk_ns: for an update that did not wait for a disk, the last crash before it had to be synced.
        may_be_lost: whether such a crash left no running node with the update.
    """

    number: int
    client: int
    node: str
    key: EntryKey
    others: tuple[EntryKey, ...] = ()
    operations: tuple[Operation, ...]
    is_update: bool
    route: Route = Route.STATE
    level: str = "local"
    needed: int = 1
    voters: frozenset[str] = frozenset()
    operation_id: str = ""
    attempts: int = 1
    is_deletion: bool = False
    is_list: bool = False
    after: int | None = None
    brought: str = ""
    token: str = ""
    ttl_ms: int | None = None
    timeout_ns: int = 0
    invoked_ns: int
    completed_ns: int = 0
    outcome: Outcome = Outcome.OPEN
    reason: str = ""
    ran_on: str = ""
    order: int = 0
    event: EventRun | None = None
    visible: Applied = field(default_factory=dict)
    events: list[EventRun] = field(default_factory=list)
    times_applied: int = 0
    wall_ms: int = 0
    most_ms: int = 0
    value: PlainValue = None
    at_risk_ns: int = 0
    may_be_lost: bool = False

    @property
    def keys(self) -> tuple[EntryKey, ...]:
        """All keys that the call reads or changes."""
        return (self.key, *self.others)


@dataclass(frozen=True, slots=True)
class Conclusion:
    """A change in one node's membership table.

    Attributes:
        node: the observing node.
        member: the member that changed.
        change: the kind of change.
        incarnation: the member's incarnation after the change.
        before: its incarnation before the change; None if the member was unknown.
    """

    node: str
    member: str
    change: MemberChange
    incarnation: int
    before: int | None


@dataclass(frozen=True, slots=True)
class ProbeAnswer:
    """An acknowledged probe, with its duration by the probing node's clock and its end time."""

    node: str
    member: str
    took_ns: int
    ended_ns: int


@dataclass(slots=True)
class WatchRecord:
    """The events that one watch received, across all its connections.

    Attributes:
        reader: the number of the watching client.
        prefix: the key prefix that is watched.
        type_name: the data type that is watched; empty for all types.
        steps: (node, event) in order.
        is_over: a node ended the watch or refused to resume it, so it need not match the final state.
    """

    reader: int
    prefix: str
    type_name: str
    steps: list[tuple[str, WatchEvent]] = field(default_factory=list)
    is_over: bool = False


@dataclass(slots=True, kw_only=True)
class StopRecord:
    """A request to stop an actor.

    Attributes:
        node: the node that received the request.
        actor: the actor's name.
        invoked_ns, completed_ns: when the request began and ended.
        outcome: the outcome of the request.
    """

    node: str
    actor: str
    invoked_ns: int
    completed_ns: int = 0
    outcome: Outcome = Outcome.OPEN


@dataclass(frozen=True, slots=True)
class Restored:
    """The events that a node had applied right after starting from a backup, and when that backup began."""

    node: str
    begun_ns: int
    applied: Applied


@dataclass(slots=True)
class History:
    """Everything recorded in one run.

    Attributes:
        calls: all calls, in order of their start.
        compactions: the rewrites of documents that nodes made by themselves, recorded like calls.
        wipes: (node, time) of each disk loss, which voids the guarantee for updates that only that disk held.
        still_lost: (node, time) of each lost disk whose node had not caught up when another disk was lost.
        has_second_mesh: most nodes lost their disks, and formed a new mesh because they could not reach the others.
            When the meshes met, the later write of each single-writer state replaced the earlier write.
        stalled_spans: (node, from, to) of each time that a process was stopped, slowed down, or waited for its disk.
        host_crashes_ns: when each actor host ended, by a fault or for a release.
        identities: how many replica ids were made.
        updates: how often an update was applied.
        conclusions: the membership changes of all nodes, in order.
        answers: the acknowledged probes.
        runs: for each node, the (start, end) times of its processes. The end is None while a process runs.
        ended_ns: when the final states were taken.
        clocks_erred: a wall clock was wrong for a while.
        clocks_jumped: a wall clock jumped backwards or far ahead.
        starts_under_wrong_clock: (node, time) of each start while that machine's wall clock was far off.
        watches: all watches, in order of their start.
        stops: the requests to stop an actor, in order of their start.
        restored: one record for each start of a node from a backup.
    """

    calls: list[Call] = field(default_factory=list)
    compactions: list[Call] = field(default_factory=list)
    wipes: list[tuple[str, int]] = field(default_factory=list)
    still_lost: list[tuple[str, int]] = field(default_factory=list)
    has_second_mesh: bool = False
    stalled_spans: list[tuple[str, int, int]] = field(default_factory=list)
    host_crashes_ns: list[int] = field(default_factory=list)
    identities: int = 0
    updates: int = 0
    ended_ns: int = 0
    clocks_erred: bool = False
    clocks_jumped: bool = False
    starts_under_wrong_clock: list[tuple[str, int]] = field(default_factory=list)
    watches: list[WatchRecord] = field(default_factory=list)
    stops: list[StopRecord] = field(default_factory=list)
    restored: list[Restored] = field(default_factory=list)
    conclusions: list[Conclusion] = field(default_factory=list)
    answers: list[ProbeAnswer] = field(default_factory=list)
    runs: dict[str, list[tuple[int, int | None]]] = field(default_factory=dict)

    def started(self, node: str, now_ns: int, *, clock_error_ms: int = 0) -> None:
        """Records that a node's process has started, and how far its wall clock was from the true time."""
        self.runs.setdefault(node, []).append((now_ns, None))
        if abs(clock_error_ms) > WRONG_CLOCK_MS:
            self.starts_under_wrong_clock.append((node, now_ns))

    def started_under_wrong_clock(self, node: str, at_ns: int) -> bool:
        """Returns whether the node's process that was running at this time had started under a wrong clock."""
        started_ns = max(start_ns for start_ns, _ in self.runs[node] if start_ns <= at_ns)
        return (node, started_ns) in self.starts_under_wrong_clock

    def ended(self, node: str, now_ns: int) -> None:
        """Records that a node's process has ended."""
        self.runs[node][-1] = self.runs[node][-1][0], now_ns

    def promised(self, call: Call) -> bool:
        """Whether this update is guaranteed to survive.

        That is so if it was acknowledged and, since the call started, either

        - the node that applied it has not lost its disk (every level syncs there before replying), or
        - fewer nodes have lost their disks than its level required, so a confirming node remains.

        A disk counts as lost if it is replaced, found damaged or restored from a backup, or if its node left
        permanently. Crashes, partitions, wrong clocks and slow disks lose nothing at any level.

        An update that does not wait for the disk (modes `interval` and `none`) may be lost if all nodes that have it
        crash before any has written it; see `Call.may_be_lost`.
        """
        if call.outcome is not Outcome.OK or call.may_be_lost:
            return False
        lost = {node for node, lost_ns in self.wipes if call.invoked_ns <= lost_ns}
        return (call.ran_on or call.node) not in lost or len(lost) < call.needed

    def may_repeat(self, call: Call) -> bool:
        """Whether a call may have been applied twice despite its operation id.

        That is possible if its node lost its disk and the id with it, or if a clock jump expired the id.
        """
        return self.clocks_jumped or self.wipes_between(call.node, call.invoked_ns, self.ended_ns)

    def crashed(self, holders: Sequence[Applied], durability: Callable[[EntryKey], int], *, now_ns: int) -> None:
        """Marks the updates that a crash may have lost: no running node has them, and their sync was not yet due.

        Args:
            holders: the applied set of each node that is still running.
            durability: returns the sync interval of an entry's durability mode, in milliseconds.
            now_ns: the time of the crash.
        """
        for call in self.calls:
            if call.event is None or call.may_be_lost or not (interval_ms := durability(call.key)):
                continue
            since_ns = max(call.at_risk_ns, call.completed_ns or now_ns)
            written_ns = since_ns + interval_ms * MILLISECOND_NS + WRITTEN_NS + self.all_stalled_ns(since_ns, now_ns)
            if interval_ms == NEVER_MS or now_ns <= written_ns:
                call.at_risk_ns = now_ns
                call.may_be_lost = not any(holds(applied, call.event) for applied in holders)

    def all_stalled_ns(self, start_ns: int, end_ns: int) -> int:
        """Returns the sum of all nodes' stall times in an interval. Overlapping stalls each count."""
        return sum(max(0, min(end_ns, last) - max(start_ns, first)) for _, first, last in self.stalled_spans)

    def stalled_ns(self, node: str, start_ns: int, end_ns: int) -> int:
        """Returns a node's stall time in an interval. Overlapping stalls each count."""
        return sum(
            max(0, min(end_ns, last) - max(start_ns, first)) for name, first, last in self.stalled_spans if name == node
        )

    def wipes_between(self, node: str, start_ns: int, end_ns: int) -> bool:
        """Whether a node lost its disk between two instants."""
        return any(name == node and start_ns <= lost_ns <= end_ns for name, lost_ns in self.wipes)


@dataclass(frozen=True, slots=True)
class FinalState:
    """The state of one node at the end of a run.

    Attributes:
        node: the node's name.
        digest: the replica's own digest of the system.
        values: the values of all entries.
        applied: the events that the node has applied.
        queued_bytes: the bytes that are queued on its links.
        undeclared: its hidden entries, in any system, whose kind is not declared.
    """

    node: str
    digest: bytes
    values: Mapping[EntryKey, PlainValue]
    applied: Applied
    queued_bytes: int = 0
    undeclared: Sequence[EntryKey] = ()


def holds(applied: Applied, event: EventRun) -> bool:
    """Whether all dots of an event are applied."""
    return any(
        first <= event.first and event.last <= last for first, last in applied.get((event.shard, event.replica_id), ())
    )


def touches(applied: Applied, event: EventRun) -> bool:
    """Whether any dot of an event is applied."""
    return any(
        first <= event.last and event.first <= last for first, last in applied.get((event.shard, event.replica_id), ())
    )


def including(applied: Applied, event: EventRun) -> Applied:
    """Returns the applied set with one more event."""
    owner = event.shard, event.replica_id
    runs = applied.get(owner, ())
    merged: list[tuple[int, int]] = []
    for first, last in sorted([*runs, (event.first, event.last)]):
        if merged and first <= merged[-1][1] + 1:
            merged[-1] = (merged[-1][0], max(last, merged[-1][1]))
        else:
            merged.append((first, last))
    return {**applied, owner: tuple(merged)}


def follows(event: EventRun | None, other: EventRun | None) -> bool:
    """Whether `event` comes after `other` in the same replica and shard."""
    if event is None or other is None:
        return False
    return (event.shard, event.replica_id) == (other.shard, other.replica_id) and event.first > other.first
