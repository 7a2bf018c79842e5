# ruff: noqa: ASYNC109 - timeouts here are sent to the node as deadlines
"""Queries about the mesh and the connected node, and the dataclasses that they return.

The module is long because it has a documented record for each part of a node's status.
"""

import dataclasses
import datetime as dt
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from crdtmesh.common.durations import Duration
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.sdk.client.actor_lists import list_request
from crdtmesh.sdk.entries.json_values import plain_json
from crdtmesh.sdk.transport.messages import message_of, read
from crdtmesh.sdk.transport.unary import Unary
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2, cluster_pb2, state_pb2


@dataclass(frozen=True, slots=True, kw_only=True)
class ActionTimes:
    """The number of runs and failures of an action on this node's hosts, and their total time in seconds.

    Measured only while some client lists the actors at least every 15 seconds. The numbers are cumulative.
    """

    action: str
    calls: int
    failed: int
    seconds: float


@dataclass(frozen=True, slots=True, kw_only=True)
class ActionSchema:
    """The JSON Schemas of an action's argument and result, and the first line of its docstring.

    A schema is JSON text, or empty if the action has no argument or result.
    """

    action: str
    argument: str
    answer: str
    summary: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ActorInfo:
    """An actor that some live node hosts; `nodes` names the nodes that have a host for it.

    `lost` names the nodes that had a host when they became unreachable. `schemas` is filled only if a host on the
    queried node has reported them. `other_names` also reach the actor, because it was renamed with `was=`.
    """

    system: str
    name: str
    state_type: str
    actions: tuple[str, ...]
    nodes: tuple[str, ...]
    times: tuple[ActionTimes, ...] = ()
    schemas: tuple[ActionSchema, ...] = ()
    lost: tuple[str, ...] = ()
    other_names: tuple[str, ...] = ()
    is_template: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class OpenCall:
    """A call that has no reply yet.

    Attributes:
        system, actor, action: the target of the call; without an action, a client's direct update of the actor's state.
        phase: "waiting" for its turn, "running" in a host, "passed on" (forwarded) to another node, or "confirming"
            until its changes are on disk.
        node: the node that it was forwarded to, if any.
        caller: role and name, an actor, or `node/NAME` for a call that was forwarded; empty if there is none.
        left_ms: the time until its deadline.
    """

    system: str
    actor: str
    action: str
    phase: str
    node: str
    caller: str
    left_ms: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Member:
    """One entry of the membership table.

    Attributes:
        name: the node's name.
        state: "alive", "suspect", "dead" or "left"; "absent" for a member of the mesh that gossip does not know.
        address: `HOST:PORT` of its gossip port.
        incarnation: raised by the member to refute a suspicion.
        tags: the names and values that the member announces about itself.
        is_linked: whether a peer link to it is up; true for the queried node.
        start_id: hex; fresh each time its process starts.
        state_ms: for how long it has been in this state, as the queried node saw it.
        heard_at_ms: when the queried node last heard from the member, in milliseconds since 1970; 0 for never.
        version: its version of crdtmesh; empty if it or the queried node is too old to report it.
        certificate_ends_s: when its certificate expires, in seconds since 1970; 0 for none or unknown.
        unlinked: up to six live nodes to which it has had no link for several seconds.
        is_read_only, is_catching_up: why it does not count toward quorum at the moment.
        is_absent: it is a member of the mesh without a link to the queried node, which may lack its latest writes.
    """

    name: str
    state: str
    address: str
    incarnation: int
    tags: Mapping[str, str]
    is_linked: bool
    start_id: str
    state_ms: int = 0
    heard_at_ms: int = 0
    version: str = ""
    certificate_ends_s: int = 0
    unlinked: tuple[str, ...] = ()
    is_read_only: bool = False
    is_catching_up: bool = False
    is_absent: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerStatus:
    """A node's view of one peer.

    `awaits_repair` means that updates for the peer were dropped, and anti-entropy has not resent them yet.
    `is_unsteady` means that its link has dropped out within the last hour, which makes a failover wait longer.
    """

    name: str
    is_linked: bool
    awaits_repair: bool
    queued_bytes: int
    is_unsteady: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerLag:
    """The replication events that the queried node has applied and a peer lacks, as of the peer's last report.

    Attributes:
        name: the peer's name. While it is unreachable, the figures are lower bounds.
        events: the number of missing events.
        ms: the observed age of the oldest missing event, in milliseconds.
    """

    name: str
    events: int
    ms: int


@dataclass(frozen=True, slots=True, kw_only=True)
class SystemStatus:
    """The data that a node holds for one system.

    Attributes:
        system: its name.
        entries: the number of entries.
        events: the number of replication events applied so far.
        digest: equal on nodes with identical state; empty unless requested.
        voters: the nodes that count in majorities.
    """

    system: str
    entries: int
    events: int
    digest: str
    voters: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class SecurityStatus:
    """How the traffic between nodes is protected.

    Attributes:
        are_links_encrypted: peer links run over TLS 1.3 with certificates on both sides.
        is_gossip_encrypted: gossip is encrypted with the cluster's key.
        certificate: the name that its certificate proves; empty without one.
        certificate_ends_s: when the certificate expires, in seconds since 1970; 0 without a certificate.
    """

    are_links_encrypted: bool
    is_gossip_encrypted: bool
    certificate: str
    certificate_ends_s: int


@dataclass(frozen=True, slots=True, kw_only=True)
class StandingStatus:
    """How good a node's copy of the data is, and what the node still lacks.

    Attributes:
        name: `current`, `expecting`, `behind`, `lagging`, `offline`, `empty` or `incomplete`.
        sources: the peers that have yet to list or to send what the node has missed.
        missing_events: the most replication events that it lacks of one source.
        lacks_directory: whether they may concern instances, subscriptions, timers, pauses or jobs.
        parted: the members that may have copies of finished work, whose records are kept until they have caught up.
    """

    name: str = ""
    sources: tuple[str, ...] = ()
    missing_events: int = 0
    lacks_directory: bool = False
    parted: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class MajorityStatus:
    """The nodes that count in majorities.

    Attributes:
        list: the id of the voter list, equal on nodes that use the same list; empty while there are no voters.
        voters: names of the nodes that count.
        missing: the voters that are unreachable.
        may_be_away: how many voters may be unavailable at once, including the missing ones, without losing the
            majority.
        is_lost: too few voters can confirm writes.
        voters_max: how many voters the cluster keeps; 0 if every node votes.
    """

    list: str = ""
    voters: tuple[str, ...] = ()
    missing: tuple[str, ...] = ()
    may_be_away: int = 0
    is_lost: bool = False
    voters_max: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class UnheldStore:
    """A store in a database whose node is not running. Nobody updates or re-encrypts it.

    Attributes:
        node: the name of its node.
        pool: the pool whose nodes may claim it; empty if its node has a stable name.
        keys: ids of the keys that its rows are encrypted with; "plain" stands for rows that are not encrypted.
        is_voter: whether its node is on the voter list.
    """

    node: str
    pool: str
    keys: tuple[str, ...]
    is_voter: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class StorageStatus:
    """Where a node stores its state, and the status of its encryption.

    Attributes:
        store: the SQLite file, or the URL of the database without a password.
        keys: ids of the keys that rows are encrypted with, the current key first; "plain" stands for rows that are not
            encrypted yet. Empty without encryption, and a single id once all rows have the current key.
        rows_to_encrypt, rows_encrypted: progress of the re-encryption that is running; both are 0 otherwise.
        unheld: the cluster's stores in the same database that no running node holds; at most 100.
    """

    store: str = ""
    keys: tuple[str, ...] = ()
    rows_to_encrypt: int = 0
    rows_encrypted: int = 0
    unheld: tuple[UnheldStore, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkStatus:
    """The durable work of one kind for one action, in the whole mesh.

    Attributes:
        kind: "call", "job" or "message".
        system, actor, action: the target; instances are counted under their template. A status names at most 100
            targets, and rows with empty names sum up the others.
        waiting: items that are due and have not started.
        delayed: items that are not due yet.
        running: items that a host is running.
        dead: dead letters.
        oldest_s: how long the oldest waiting item has been due, in seconds.
    """

    kind: str
    system: str
    actor: str
    action: str
    waiting: int
    delayed: int
    running: int
    dead: int
    oldest_s: float


@dataclass(frozen=True, slots=True, kw_only=True)
class SourceLag:
    """How far a consumer group or a projection is behind one source.

    Attributes:
        system, actor: the subscriber or the projection.
        source: the group's topics, or the actor or template that the projection follows.
        pending: messages or events that it has not processed.
        oldest_s: the age of the oldest of them in seconds; 0 if it is unknown.
        problem: why it makes no progress; empty if no problem is known.
        is_lower_bound: `pending` may be too low, because the node has not counted the events of all sources yet.
    """

    system: str
    actor: str
    source: str
    pending: int
    oldest_s: float
    problem: str
    is_lower_bound: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class PauseStatus:
    """Queued work that an operator has paused.

    Attributes:
        action: empty for all actions.
        since_ms: when the pause began, in milliseconds since 1970.
        parent: the template of the instance `actor`, if the pause names one.
    """

    system: str
    actor: str
    action: str
    since_ms: int
    parent: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoteStatus:
    """An actor system in another mesh.

    Attributes:
        is_connected: whether the node can forward calls, itself or through a peer.
        route: the address that is in use, or "through" and the names of peers.
        problem: why the node has no connection of its own; empty if it has one, or needs none.
        backlog: the mesh's durable calls for the system that are due and have not ended.
        oldest_s: time for which the oldest waiting call has been due.
    """

    system: str
    is_connected: bool
    route: str
    problem: str
    backlog: int
    oldest_s: float


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeStatus:
    """A node's own state.

    Attributes:
        name, cluster, version, start_id: the node's identity.
        uptime_s: since its start, in seconds.
        state: "starting", "ready", "draining", "read_only" (the disk refused a write) or "store_unreachable" (the
            disk or the database does not answer).
        listeners: its addresses.
        peers, systems: one entry for each.
        hosts: connected actor hosts.
        calls, calls_failed: since its start.
        warnings: problems that an operator should know of.
        counters: by name.
        security: of its links and its gossip.
        lags: the replication lag of the peers that report it.
        standing: how good its copy of the data is.
        majority: the nodes that count in majorities.
        is_compiled: whether the node is a compiled build, which needs less CPU time.
        storage: its store and its encryption.
        work: the jobs, durable calls, durable messages and dead letters of the whole mesh.
        consumer_lags, projection_lags: how far consumer groups and projections are behind.
        remotes: the actor systems in other meshes.
        hints: recommendations, which do not indicate a problem.
        pauses: the queued work that an operator has paused.
        absent: the members that have no link to the node.
    """

    name: str
    cluster: str
    version: str
    start_id: str
    uptime_s: float
    state: str
    listeners: tuple[str, ...]
    peers: tuple[PeerStatus, ...]
    systems: tuple[SystemStatus, ...]
    hosts: int
    calls: int
    calls_failed: int
    warnings: tuple[str, ...]
    counters: Mapping[str, int]
    security: SecurityStatus
    lags: tuple[PeerLag, ...] = ()
    majority: MajorityStatus = MajorityStatus()
    standing: StandingStatus = StandingStatus()
    is_compiled: bool = False
    storage: StorageStatus = StorageStatus()
    work: tuple[WorkStatus, ...] = ()
    consumer_lags: tuple[SourceLag, ...] = ()
    projection_lags: tuple[SourceLag, ...] = ()
    remotes: tuple[RemoteStatus, ...] = ()
    hints: tuple[str, ...] = ()
    pauses: tuple[PauseStatus, ...] = ()
    absent: tuple[Member, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class EntryWriter:
    """What a node knows about one writer of an entry.

    A writer is a replica id, and a node has a new one after each start. A dot numbers one of its changes.

    Attributes:
        replica_id: in hex.
        node: the name of the writer's node; empty if it is not known.
        live: the replica's dots in the entry's store, as closed intervals. Each list has at most 100 intervals.
        live_count: the number of these dots.
        last: the last dot that is known to have touched the entry, including removals; 0 if there is none.
        applied: the shard's applied set: the replication events that it has applied.
        known: the shard's known set: the dots that its entries account for.
        low: the shard's trim point. Up to this dot, it no longer records which entries were touched.
    """

    replica_id: str
    node: str
    live: tuple[tuple[int, int], ...]
    live_count: int
    last: int
    applied: tuple[tuple[int, int], ...]
    known: tuple[tuple[int, int], ...]
    low: int


@dataclass(frozen=True, slots=True, kw_only=True)
class EntryWrite:
    """One stored write of a register, a map's key or a field.

    Attributes:
        part: such as `minutes` or `zones[2].name`; empty for a register.
        node: the name of the writer's node; empty if it is not known.
        at: by the writer's clock, but never earlier than a write that the writer had seen.
        value: what was written; None if `is_omitted`.
        is_read: False for a concurrent write that has lost. It is stored until the next write of that part.
        is_omitted: the value was left out, because the listed values exceed 1 MiB.
    """

    part: str
    node: str
    at: dt.datetime
    value: PlainValue
    is_read: bool
    is_omitted: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Explanation:
    """The CRDT metadata of one entry on one node.

    Attributes:
        system, key, type_name: identify the entry.
        shard: the number of its shard.
        found: whether the entry has state.
        version: grows with every change since the node started; 0 if there never was such an entry.
        value: the entry's value.
        size_bytes: the size of the entry's canonically encoded store.
        fingerprint: a hash of that encoding in hex; equal on nodes that hold the same state.
        writers: the replicas of the shard, starting with those that wrote the entry.
        node: the node that this explanation comes from.
        peer: the same entry on the named peer. Its value is omitted if it is larger than 3 MiB.
        writes: up to 1,000 writes of its last-writer-wins parts, and none in `peer`. Parts with a losing write come
            first, and then the most recent parts. Within a part, the winner comes first.
    """

    system: str
    key: str
    type_name: str
    shard: int
    found: bool
    version: int
    value: PlainValue
    size_bytes: int
    fingerprint: str
    writers: tuple[EntryWriter, ...]
    node: str = ""
    peer: Explanation | None = None
    writes: tuple[EntryWrite, ...] = ()


async def explanation_of(unary: Unary, key: tuple[str, str, str], peer: str, timeout: Duration | None) -> Explanation:
    """Returns an entry's CRDT metadata on the node, and also on `peer` if a peer is named.

    `key` is (system, entry key, type name).
    """
    system, name, type_name = key
    request = message_of(
        cluster_pb2.ExplainRequest,
        key=message_of(state_pb2.StateKey, system=system, key=name, type=type_name),
        peer=peer,
    )
    response = await unary("Cluster.Explain", request, timeout)
    found = _explanation(response)
    return dataclasses.replace(found, peer=_explanation(response.peer)) if response.HasField("peer") else found


def _explanation(response: cluster_pb2.ExplainResponse) -> Explanation:
    key, value = response.key, response.value if response.HasField("value") else None
    return read(
        Explanation,
        response,
        system=key.system,
        key=key.key,
        type_name=key.type,
        value=None if value is None else values.plain_from_value(value)[1],
        writers=tuple(
            read(
                EntryWriter,
                writer,
                live=_intervals(writer.live),
                applied=_intervals(writer.applied),
                known=_intervals(writer.known),
            )
            for writer in response.writers
        ),
        peer=None,
        writes=tuple(map(_write, response.writes)),
    )


def _write(write: cluster_pb2.EntryWrite) -> EntryWrite:
    has_value = write.HasField("value")
    return EntryWrite(
        part=write.part,
        node=write.node,
        at=dt.datetime.fromtimestamp(write.at_ms / 1000, dt.UTC),
        value=values.plain_from_data(write.value, is_read=True) if has_value else None,
        is_read=write.is_read,
        is_omitted=not has_value,
    )


def plain_write(write: EntryWrite) -> dict[str, Any]:
    """Returns a write as data that `json.dumps` accepts."""
    return {**dataclasses.asdict(write), "at": write.at.isoformat(), "value": plain_json(write.value)}


def _intervals(intervals: Iterable[cluster_pb2.DotInterval]) -> tuple[tuple[int, int], ...]:
    return tuple((interval.first, interval.last) for interval in intervals)


async def actors_of(unary: Unary, system: str, timeout: Duration | None) -> list[ActorInfo]:
    """Lists the actors that have a host."""
    response = await unary("Actors.List", list_request(system), timeout)
    return [
        read(ActorInfo, actor, system=actor.id.system, name=actor.id.name, is_template=actor.is_template)
        for actor in response.actors
    ]


async def calls_of(unary: Unary, limit: int, timeout: Duration | None) -> list[OpenCall]:
    """Asks for the calls that have no reply yet, the oldest first."""
    response = await unary("Actors.Calls", actors_pb2.ListCallsRequest(limit=limit), timeout)
    return [read(OpenCall, call, system=call.actor.system, actor=call.actor.name) for call in response.calls]


async def members_of(unary: Unary, timeout: Duration | None) -> list[Member]:
    """Asks for the membership table."""
    response = await unary("Cluster.Members", cluster_pb2.MembersRequest(), timeout)
    return [read(Member, member) for member in response.members]


async def status_of(unary: Unary, digests: bool, timeout: Duration | None) -> NodeStatus:
    """Asks the node for its status."""
    response = await unary("Cluster.Status", cluster_pb2.StatusRequest(digests=digests), timeout)
    majority = read(MajorityStatus, response.majority, is_lost=response.majority.is_lost)
    return read(NodeStatus, response, majority=majority)
