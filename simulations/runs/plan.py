"""Parameters of one run. Every parameter is drawn from the seed, and most of them may be off.

A simulator that always loses 10 % of all packets never tests a lossless network. So each parameter is off in some runs,
and its range covers what the guarantees allow. One run in twenty has no faults at all.
"""

from dataclasses import dataclass, field, fields
from typing import Final

from crdtmesh.links.options import LinkOptions
from crdtmesh.replication.ended_runs.succession import LAG_STARTS
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS
from crdtmesh.testing.cluster.world.shapes import DiskShape, PathShape

BRIEF_PREFIX: Final = "brief-"
"""Names of sets whose updates do not wait for the disk."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HostilePlan:
    """Misbehaviour of a hostile peer. Probabilities are for each delivered message.

    Attributes:
        replay: probability that an old message is sent once more, to the same node.
        garbage: probability that noise or a truncated message is sent.
        mutate: probability that a message is sent with flipped bits. Peers are trusted, so such runs check only that
            nothing raises, blocks or grows without bound.
    """

    replay: float = 0.0
    garbage: float = 0.0
    mutate: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class FaultPlan:
    """How many faults of each kind the faulty phase has, and how long they last.

    Attributes:
        takeovers: number of times that a node is isolated until its peers have taken over.
        list_changes: number of nodes that join, leave or are removed from the voter list during each takeover.
        additions: number of nodes that start with an empty disk, either new or after a disk loss.
        disk_losses: share of the crashes that lose a disk.
        disk_losses_max: the most disks that are lost or damaged; None for no limit.
        has_evenings: whether machines are stopped and switched off in turn (`voters.choice`).
        all_at_once: share of the crashes that hit all nodes.
        kills: number of crashes between two closely spaced commits, such as the commits of one turn.
        lost_sends: how often a node crashes, or its disk fails, between an early send and its sync.
        vanishings: number of machines that power off without closing their connections.
        hanging_disks: how often a disk, or every disk, holds back all commits while its node keeps running.
        firewalls: how often a firewall rejects the connections of a live node.
        orderly_stops: how often a node stops in an orderly way while two other nodes have no link.
        slow_catch_ups: how often a node returns from a partition, and its data takes seconds to arrive.
    """

    partitions: int = 0
    partition_ns_max: int = 20 * SECOND_NS
    flappings: int = 0
    swizzles: int = 0
    takeovers: int = 0
    list_changes: int = 0
    additions: int = 0
    crashes: int = 0
    disk_losses: float = 0.15
    disk_losses_max: int | None = None
    has_evenings: bool = False
    all_at_once: float = 0.05
    down_ns_max: int = 15 * SECOND_NS
    kills: int = 0
    lost_sends: int = 0
    vanishings: int = 0
    firewalls: int = 0
    orderly_stops: int = 0
    slow_catch_ups: int = 0
    host_crashes: int = 0
    pauses: int = 0
    pause_ns_max: int = 8 * SECOND_NS
    stalls: int = 0
    slow_spells: int = 0
    full_disks: int = 0
    hanging_disks: int = 0
    clock_jumps: int = 0
    clock_drifts: int = 0
    clock_freezes: int = 0
    link_resets: int = 0
    joins: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkloadPlan:
    """What the clients do. Weights are relative.

    Attributes:
        clients: number of clients. Each makes one call at a time.
        think_ns_mean: mean pause between two calls of a client.
        keys: number of keys of each type. Fewer keys mean more contention.
        elements: number of set elements in addition to the fixed elements.
        stickiness: probability that a client stays with the node of its last call.
        batch: probability that a call holds several operations, which take effect together.
        levels: probability that an update asks for more than this node's disk.
        turns: probability that a call goes to an actor instead of directly to the state.
        turns_waiting: probability that the handler waits.
        turns_failing: probability that it fails, after it has changed its state.
        handler_ns_max: how long a handler may wait.
        padding: characters added to elements and values, for large states.
        overload_clients: number of extra clients that call almost without pause for `overload_ns`.
        overload_ns: how long the extra clients run.
        up_counter, read: weights of the counters that only grow, and of reading them.
        brief: weight of sets whose updates do not wait for the disk.
        expiring: weight of sets whose updates have a TTL.
        stop_ns_mean: mean interval between requests to stop an actor; 0 for never.
        mix: weights of the data types.
    """

    clients: int = 4
    think_ns_mean: int = 400 * MILLISECOND_NS
    keys: int = 2
    elements: int = 6
    stickiness: float = 0.7
    batch: float = 0.1
    levels: float = 0.0
    turns: float = 0.3
    turns_waiting: float = 0.5
    turns_failing: float = 0.0
    handler_ns_max: int = 300 * MILLISECOND_NS
    padding: int = 0
    overload_clients: int = 0
    overload_ns: int = 2 * SECOND_NS
    up_counter: float = 1.0
    read: float = 1.0
    brief: float = 0.0
    expiring: float = 0.0
    stop_ns_mean: int = 0
    mix: tuple[tuple[str, float], ...] = (("PNCounter", 1.0), ("ORSet", 2.0), ("LWWRegister", 1.0))


@dataclass(frozen=True, slots=True, kw_only=True)
class ActorPlan:
    """What the clients of actors do.

    Attributes:
        clients: number of clients. Each makes one call at a time.
        think_ns_mean: mean pause between two calls of a client.
        stickiness: probability that a client stays with the node of its last call.
        ledgers: number of actors of each kind. Fewer actors mean more contention.
        later: probability that a call is delayed.
        later_ms_max: the longest delay.
        handler_ns_max: how long a handler may wait.
        turns_waiting: probability that it waits.
        turns_failing: probability that it fails, after it has changed its state.
        timer_ms: period of the timers.
        outbox_share: probability that a call's turn requests a delayed call.
        ticking_ns: how long a cron schedule fires, every two seconds.
        follows: whether a projection consumes the actors' events.
    """

    clients: int = 3
    think_ns_mean: int = 200 * MILLISECOND_NS
    stickiness: float = 0.5
    ledgers: int = 2
    later: float = 0.2
    later_ms_max: int = 20_000
    handler_ns_max: int = 300 * MILLISECOND_NS
    turns_waiting: float = 0.5
    turns_failing: float = 0.05
    timer_ms: int = 1_000
    outbox_share: float = 0.0
    ticking_ns: int = 0
    follows: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskPlan:
    """The durable calls of a run.

    Attributes:
        think_ns_mean: mean pause between two submissions; 0 for none.
        delay_ms_max: the longest delay.
        work_ms_max: the longest time that a handler takes.
        relayed: probability that a stateless actor requests the call.
        failing: probability that its handler raises in the first attempts.
        cancelled: probability that a client cancels it.
    """

    think_ns_mean: int = 500 * MILLISECOND_NS
    delay_ms_max: int = 15_000
    work_ms_max: int = 500
    relayed: float = 0.3
    failing: float = 0.15
    cancelled: float = 0.15


@dataclass(frozen=True, slots=True, kw_only=True)
class StatePlan:
    """What the clients of the `State` service do. Weights are relative.

    Attributes:
        clients: number of clients. Each makes one call at a time.
        think_ns_mean: mean pause between two calls of a client.
        stickiness: probability that a client stays with the node of its last call.
        keys: number of keys of each kind. Fewer keys mean more contention.
        write: weight of adding to sets that only grow, mostly at a level.
        read: weight of reading those sets, mostly at a level.
        survey: weight of listing those sets, mostly at a level.
        by_actor: probability that a set is read through an action of its actor, or deleted by deleting its actor.
        drop: weight of adding to sets that are deleted now and then, and of deleting them.
        follow: weight of reading a set with the last reply's session token, usually on another node.
        batch: weight of changing several keys in one event.
        scan: weight of reading the keys of a batch together.
        once: weight of incrementing with an operation id, retried while the outcome is unknown.
        expire: weight of adding to sets that expire.
        look: weight of reading the sets that expire.
        readers: number of watch clients.
        away: probability, for each message, that a reader's connection breaks.
        away_ns_max: the longest time until it reconnects.
        slow_ns_max: how long a reader may take for an event.
        interval_ms: the interval at which watches coalesce changes.
    """

    clients: int = 1
    think_ns_mean: int = 300 * MILLISECOND_NS
    stickiness: float = 0.5
    keys: int = 2
    write: float = 1.0
    read: float = 1.0
    follow: float = 1.0
    batch: float = 1.0
    scan: float = 1.0
    once: float = 1.0
    expire: float = 1.0
    look: float = 1.0
    survey: float = 1.0
    by_actor: float = 0.3
    drop: float = 1.0
    readers: int = 1
    away: float = 0.05
    away_ns_max: int = 2 * SECOND_NS
    slow_ns_max: int = 0
    interval_ms: int = 50


@dataclass(frozen=True, slots=True, kw_only=True)
class FlowPlan:
    """Parameters of the workflow workload: actors that call other actors, and subscribers to their broadcasts.

    Attributes:
        clients: number of clients. Each runs one flow (a call and its effects) at a time.
        think_ns_mean: mean pause between two flows of a client.
        stickiness: probability that a client stays with the node of its last flow.
        effects_max: the most side effects that one turn requests.
        failing: probability that a handler fails after requesting its effects.
        rings: probability that a flow loops until the node ends it.
        subscribers: number of clients that subscribe to the topic.
        away: probability, for each message, that such a client disconnects and moves to another node.
        instances: number of template instances that subscribe, each from its first call.
    """

    clients: int = 1
    think_ns_mean: int = 2 * SECOND_NS
    stickiness: float = 0.5
    effects_max: int = 2
    failing: float = 0.1
    rings: float = 0.02
    subscribers: int = 1
    away: float = 0.1
    instances: int = 1


@dataclass(frozen=True, slots=True, kw_only=True)
class JobPlan:
    """Parameters of the job workload.

    Attributes:
        clients: number of clients. Each submits one job at a time.
        think_ns_mean: mean pause between two jobs of a client.
        stickiness: probability that a client stays with its node.
        job_ns_max: how long a job may take.
        limit: the most jobs that one host runs at a time.
        cancels: probability that a client cancels a job.
        poison: probability that a job crashes its host.
    """

    clients: int = 1
    think_ns_mean: int = 2 * SECOND_NS
    stickiness: float = 0.5
    job_ns_max: int = 15 * SECOND_NS
    limit: int = 4
    cancels: float = 0.25
    poison: float = 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class MessagePlan:
    """The workloads of `simulations.messages`.

    Attributes:
        clients: number of clients. Each publishes one message at a time.
        think_ns_mean: mean pause between two messages of a client.
        stickiness: probability that a client stays with its node.
        rejections: how often each node rejects a message that is selected for rejection.
        parts: which workloads run: "listeners", "outbox", "subscriptions", "schedules", "stock", "instances".
        backlog_max: the limit of each backlog, in runs with subscriptions.
        has_stuck_reader: one reader of the shared group never acknowledges.
        nights: how often all nodes are stopped, in runs with stock.
        never_copied: the nodes' setting `disk_never_copied`.
        has_stocktaking: whether a run with stock ends with `messages.stocktaking`.
    """

    clients: int = 1
    think_ns_mean: int = SECOND_NS
    stickiness: float = 0.5
    rejections: int = 1
    parts: tuple[str, ...] = ("listeners",)
    backlog_max: int = 200_000
    has_stuck_reader: bool = False
    nights: int = 0
    never_copied: bool = False
    has_stocktaking: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class BlackBoxPlan:
    """What black-box clients do.

    Attributes:
        promises: names of the guarantees to check. Each has its own clients.
        clients: number of clients of each kind. They do not wait for a reply before the next call.
        think_ns_mean: mean pause between the beginnings of two calls of a client.
        stickiness: probability that a call goes to the node of the last one.
        targets: number of actors and sets in use at a time. Fewer targets mean more contention.
        timeout_s_max: the longest timeout of actor calls. It exceeds most partitions, so that calls outlast them.
        later: share of the actor calls that are delayed.
        later_s_max: the longest delay.
        stride: the clients call only every Nth node. All of these read the same registers at once when the run ends.
    """

    promises: tuple[str, ...]
    clients: int = 3
    think_ns_mean: int = 500 * MILLISECOND_NS
    stickiness: float = 0.5
    targets: int = 2
    timeout_s_max: float = 30.0
    later: float = 0.1
    later_s_max: float = 5.0
    stride: int = 1


_GROUPS: Final = (
    "datagrams",
    "segments",
    "payload_loss",
    "disk",
    "replication",
    "links",
    "hostile",
    "faults",
    "workload",
    "state",
    "actors",
    "tasks",
    "flows",
    "messages",
    "jobs",
    "blackbox",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class RunPlan:
    """All parameters of one run.

    Attributes:
        seed: the seed that the parameters were drawn from.
        nodes: size of the mesh.
        faulty_ns: length of the faulty phase.
        settle_ns: the time after healing within which the mesh must recover.
        datagrams: the network behaviour for the membership protocol.
        segments: the network behaviour for links. They are TCP streams, so a lost packet only causes a delay.
        payload_loss: if set, replication messages are lost, duplicated and reordered above the links. The protocol must
            tolerate this, although links are ordered streams.
        hostless: number of nodes, the last in the list, that have no actor host and forward their calls.
        replication: options of the replicas. Chunks, checkpoints, indexes and intervals are small in many runs, so that
            code paths that are rare in production run often.
        links: options of the links. Windows and queues are small in many runs, so that senders are paused or refused.
        mailbox_max: calls that may wait for one actor.
        window_max: turns of one actor that may be in flight.
        hostile: the deliberate misbehaviour of one peer; None for none.
        non_voters: number of nodes, the last in the list, that do not vote.
        voters_max: the setting of all nodes; 0 for none.
        preferred: number of nodes, the last that may vote, with the setting `voter_preferred`.
        episodes: further episodes under `voters_max`: `night` and `join` (`voters.choice`).
        sleep: `suspend`, `guest` or `stop`, for a node that sleeps and wakes without a network (`outages.sleep`).
        fold_lag: the starts after which nodes fold a run.
        old_disk: `image`, `snapshot` or `original`, for a node that starts on an old disk (`world.old_disks`).
        stays_down: one node stays down after the heal, until all others have noticed.
        has_queue_control: an operator pauses, resumes and drops queued work (`tasks.queues`).
        has_burst: one host gets ten times the calls that it can serve, for a few seconds.
        has_concurrent: a concurrent actor gets calls, and the stateless targets of durable work are concurrent too.
        state: clients of the service `State`, and readers of watches; None for none.
        actors: actors with one activation and their clients; None for none.
        tasks: durable calls whose handlers are not idempotent; None for none.
        flows: workflows of actors, and topics; None for none.
        messages: durable messages; None for none.
        jobs: the job workload; None for none.
        blackbox: clients that observe only the mesh's replies; None for none.
    """

    seed: int
    nodes: int
    faulty_ns: int
    settle_ns: int = 90 * SECOND_NS
    datagrams: PathShape = PathShape()
    segments: PathShape = PathShape()
    payload_loss: PathShape | None = None
    hostless: int = 0
    replication: ReplicationOptions = field(default_factory=ReplicationOptions)
    links: LinkOptions = field(default_factory=LinkOptions)
    mailbox_max: int = 1024
    window_max: int = 64
    hostile: HostilePlan | None = None
    non_voters: int = 0
    voters_max: int = 0
    preferred: int = 0
    episodes: tuple[str, ...] = ()
    sleep: str = ""
    fold_lag: int = LAG_STARTS
    old_disk: str = ""
    stays_down: bool = False
    has_queue_control: bool = False
    has_burst: bool = False
    has_concurrent: bool = False
    disk: DiskShape = DiskShape()
    faults: FaultPlan = FaultPlan()
    workload: WorkloadPlan = WorkloadPlan()
    state: StatePlan | None = None
    actors: ActorPlan | None = None
    tasks: TaskPlan | None = None
    flows: FlowPlan | None = None
    messages: MessagePlan | None = None
    jobs: JobPlan | None = None
    blackbox: BlackBoxPlan | None = None

    @property
    def is_forged(self) -> bool:
        """Whether messages get flipped bits, so that any state may be false."""
        return self.hostile is not None and self.hostile.mutate > 0

    @property
    def is_fault_free(self) -> bool:
        """Whether the run has no faults, in which case the cores must report no problems."""
        wires = (self.datagrams, self.segments) == (PathShape(), PathShape()) and self.payload_loss is None
        return (
            wires
            and (self.disk, self.faults) == (DiskShape(), FaultPlan())
            and self.hostile is None
            and not (self.stays_down or self.has_burst or self.old_disk or self.sleep or self.workload.overload_clients)
        )

    def describe(self) -> str:
        """Returns one line for each group of parameters, without the parameters that are off."""
        lines = [f"seed {self.seed}: {self.nodes} nodes, {self.faulty_ns / SECOND_NS:g} s of faults"]
        if self.voters_max:
            lines[0] += f", voters_max={self.voters_max}, preferred={self.preferred}"
        for name in _GROUPS:
            part = getattr(self, name)
            if part is not None:
                values = ((item.name, getattr(part, item.name)) for item in fields(part))
                lines.append(f"  {name}: " + ", ".join(_shown(label, value) for label, value in values if value))
        return "\n".join(lines)


def _shown(label: str, value: object) -> str:
    return f"{label}={value:.4g}" if isinstance(value, int | float) else f"{label}={value}"
