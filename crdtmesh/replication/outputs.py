"""Outputs of a replica: records and messages for its driver, its events, and the key that names an entry."""

from collections.abc import Hashable
from typing import Any, Literal, NamedTuple, TypeAlias

from crdtmesh.crdts.core.base import Touched
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.persistence.base import Record
from crdtmesh.replication.agreement.ballots import Ballot
from crdtmesh.replication.offload import OffloadedWork


class EntryKey(NamedTuple):
    """Identity of an entry: two types under one name are two entries, and are never merged.

    Attributes:
        system: namespace; picks the shard.
        key: name within the system, at most 1,024 bytes as UTF-8.
        type_name: a registered data type, such as "ORSet".
    """

    system: str
    key: str
    type_name: str


# --- outgoing


class SendTo(NamedTuple):
    """A payload for a peer. A repair travels behind pushes; both may be lost, repeated and reordered without harm."""

    peer: str
    payload: bytes
    is_repair: bool = False


class Persist(NamedTuple):
    """A group of records for the store; answer with `persisted(seq)` or `persist_failed(seq, reason)`."""

    seq: int
    records: list[Record]


Outgoing = SendTo | Persist


# --- events


class Committed(NamedTuple):
    """All that this ticket could have seen is on disk: the reply may go out."""

    ticket: Hashable


class CommitFailed(NamedTuple):
    """An event that this ticket waited for will never be on disk; whether it survives is unknown."""

    ticket: Hashable
    reason: str


class LevelTimeout(NamedTuple):
    """The time is over and a level was not reached. An update stays and keeps spreading: its outcome is unknown.

    Attributes:
        acks: voters that were counted, this node among them if it counts.
        needed: how many the level asks for.
        is_overtaken: the time is not over, but so many voters have promised a higher ballot that the level can't be
            reached. Whether the write counts is shown by a later one.
    """

    ticket: Hashable
    acks: int
    needed: int
    is_overtaken: bool = False


class ReadAt(NamedTuple):
    """An entry, joined from as many voters as its level asks for; all of them have this state on disk now.

    Attributes:
        found: whether there is any state.
        view: a copy of the entry, an `EntryView`; None if there is no state.
        version: the entry's version in this run that the copy shows; 0 if there is no state.
        ballot: that a majority has promised, without a `view` then; None where none was needed.
        key: of the entry that was read; None for other answers.
    """

    ticket: Hashable
    found: bool
    view: Any
    version: int
    ballot: Ballot | None = None
    key: "EntryKey | None" = None


TicketEvent: TypeAlias = Committed | CommitFailed | LevelTimeout | ReadAt
"""The outcome of a ticket."""


Intervals = tuple[tuple[int, int], ...]


class Writer(NamedTuple):
    """The dots of one replica id, as far as they are known here.

    Attributes:
        replica_id: 16 bytes; one run of one node.
        live: numbers of its dots in the store part; the first intervals.
        live_count: how many there are.
        last: number of the last event of it that is known to have touched the entry, removals included; 0 if none is.
        applied: E of the shard: numbers whose events are applied; the first intervals.
        known: C of the shard: numbers that the entries speak for; the first intervals.
        low: L of the shard: up to this number the index has forgotten which entry a dot belongs to.
    """

    replica_id: bytes
    live: Intervals
    live_count: int
    last: int
    applied: Intervals
    known: Intervals
    low: int


class Explanation(NamedTuple):
    """One entry, as this replica has it.

    Attributes:
        found: whether it has state.
        version: grows with every change in this run; 0 if there is no entry.
        size_bytes: of the store part, canonically encoded.
        fingerprint: of the same; equal on nodes that hold the same.
        writers: those of the entry first, the one with the highest dots first.
        own_replica_id: of this run of this node.
    """

    key: EntryKey
    shard: int
    found: bool
    version: int
    value: PlainValue
    size_bytes: int
    fingerprint: bytes
    writers: tuple[Writer, ...]
    own_replica_id: bytes


class PeerExplained(NamedTuple):
    """A peer's explanation of an entry, for `Replica.explain_at`; None when it did not answer in time."""

    ticket: Hashable
    explanation: Explanation | None


class Changed(NamedTuple):
    """An entry's state changed in memory. Show it to others only behind a `barrier`.

    Attributes:
        touched: canonical bytes of the elements that became different, or WHOLE.
        local: an `update` of this replica did it.
        version: grows with every change of the entry in this run.
        is_expired: the clock did it: readers see no entry any more, because it has expired.
    """

    key: EntryKey
    touched: Touched
    local: bool
    version: int
    is_expired: bool = False


class CaughtUp(NamedTuple):
    """All events of a system that a peer had at the first comparison in this run are applied here."""

    system: str


class ShardTaken(NamedTuple):
    """A peer has handed over a whole shard, and it is applied here.

    Attributes:
        system, shard: which.
        shards: how many the system has; one comes after the other.
        peer: that had it.
        entries: how many came with it.
        took_ns: since it was offered.
    """

    system: str
    shard: int
    shards: int
    peer: str
    entries: int
    took_ns: int


class Reconciled(NamedTuple):
    """All events of all systems that a peer had, when it was asked after the start, are applied here."""


AlarmKind = Literal[
    "identity_doubled",  # an event of our own replica id that we did not issue
    "event_forged",  # one event's dots with two contents
    "clock_drift",  # a peer's stamp is further ahead than drift_max_ms
    "entry_large",  # an entry passed the soft size limit
    "entry_refused",  # a peer's entry is above the hard size limit
    "audit_mismatch",  # two replicas applied the same events and hold different entries; each gets what it has lost
    "entry_restored",  # a part of an entry was missing here though no event removed it; a peer had it
]


class Alarm(NamedTuple):
    """Something that an operator should see."""

    kind: AlarmKind
    detail: str


class RightsWanted(NamedTuple):
    """An update of a bounded counter was refused, since this replica may not take that much; others may have rights."""

    key: EntryKey


class ReplicaIdNeeded(NamedTuple):
    """Updates are refused until `renew_replica_id` was called with 16 fresh random bytes."""


class Rejected(NamedTuple):
    """A peer's payload was not understood, or broke a limit; nothing changed. `reason` is from a closed set."""

    peer: str
    reason: str
    detail: str


class ReadOnly(NamedTuple):
    """A commit failed; from here on nothing is applied and nothing acknowledged. Reload, or stop."""

    reason: str


Event = (
    Committed
    | CommitFailed
    | LevelTimeout
    | ReadAt
    | PeerExplained
    | Changed
    | CaughtUp
    | ShardTaken
    | Reconciled
    | Alarm
    | ReplicaIdNeeded
    | RightsWanted
    | Rejected
    | OffloadedWork
    | ReadOnly
)


class EventRun(NamedTuple):
    """The dots of one event: numbers `first` to `last` of one replica id, in one shard of the entry's system."""

    replica_id: bytes
    first: int
    last: int
    shard: int
