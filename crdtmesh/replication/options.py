"""Options of a replica, and the limits on everything that a peer or a caller may make it hold."""

from dataclasses import dataclass
from typing import Final

SECOND_NS: Final = 1_000_000_000

# A key is a name that people write: parent, name and a separator of 256 bytes each, with room.
KEY_BYTES_MAX: Final = 1024

# A cell beside an entry (`operation_ids`, `expiry`) has the entry's key and a little more as name.
NAME_BYTES_MAX: Final = KEY_BYTES_MAX + 64

# The name of a system is counted by one byte on the wire.
SYSTEM_BYTES_MAX: Final = 255

# A system is a namespace that an operator configures; each costs its shards (about 2 kB each, when they are used). The
# digests of 256 systems, 80 bytes each, are one frame.
SYSTEMS_MAX: Final = 256
"""Systems with entries."""

# A system whose last entry was removed keeps its contexts: made anew it would number its events from 1 again, and peers
# would drop them. So names that were typed wrong cost their shards, and are not in the way of others.
SYSTEMS_KNOWN_MAX: Final = 4096
"""Systems with and without entries."""

# More shards: repair, audit and a bootstrap work on smaller pieces, and each costs a vector of its own. 16 keep a shard
# of a million keys at 62,500. The number travels in one byte.
SHARDS_DEFAULT: Final = 16
SHARDS_MAX: Final = 256

# Replica ids of one shard are bounded by `crdts.core.dots.REPLICA_CAPACITY_MAX`, the capacity of its table.

# Buckets of the fingerprints of a shard: at a million keys in 16 shards one holds 15 entries, so a differing entry has
# the fallback send 15; the sums of all, 64 KiB, are less than a hundredth of the entries.
BUCKETS: Final = 4096

# Entries at about 420 B each: 4.2 GB, more than any node we run.
ENTRIES_PER_SHARD_MAX: Final = 10_000_000

# One entry travels whole in a repair: at 4 MiB it takes 17 parts. Above 256 KiB it no longer fits one part and is worth
# a warning, because each repair then ships all of it.
ENTRY_BYTES_SOFT: Final = 256 * 1024
ENTRY_BYTES_MAX: Final = 4 * 1024 * 1024

# A Yjs document is kept in pieces and repaired by those that a peer lacks, so it may be larger: as large as a new node
# gets it whole, in one message, with room for what others write meanwhile.
DOCUMENT_BYTES_MAX: Final = 64 * 1024 * 1024

# The most that an editor puts into a document at once. Pictures are below 8 MiB, and the link takes so much of pushes.
DOCUMENT_UPDATE_BYTES_MAX: Final = 8 * 1024 * 1024 - 64 * 1024

# One event is at most one entry large; its dots are bounded by the operations that a turn may list.
OPERATIONS_PER_UPDATE_MAX: Final = 4096
KEYS_PER_UPDATE_MAX: Final = 64

# Each of them may have its expiry beside it, and the first the ids of its operations.
KEYS_PER_EVENT_MAX: Final = 2 * KEYS_PER_UPDATE_MAX + 1

# The entries that turns leave beside a state come with one entry, its expiry and the ids of its operations. More of
# them take further events, which follow at once and are on disk together with the first one.
COMPANIONS_PER_EVENT_MAX: Final = KEYS_PER_EVENT_MAX // 2

# Coalesced pushes stop growing here: half of a typical socket buffer, and 300 to 500 small events.
PUSH_FRAME_BYTES: Final = 32 * 1024

# From here on it takes more than some milliseconds to read or write an entry, a request or a message, so a thread does
# it: see `offload`. A frame of many small events stays below.
OFFLOAD_BYTES_MIN: Final = PUSH_FRAME_BYTES + 8 * 1024

# The most bytes that a peer link takes as one payload.
PAYLOAD_BYTES_MAX: Final = 256 * 1024

# A repair brings entries that belong together in one message, up to this size: one entry at its hard limit, its context
# and the vector beside it. A larger message would hold up everything else, and comes with its whole shard instead, in
# chunks that are applied in one step.
REPAIR_BYTES_MAX: Final = 6 * 1024 * 1024

# A message above PAYLOAD_BYTES_MAX is cut into parts and put together again. The largest holds one entry that 23 nodes
# which were apart have each brought to its hard limit, or a document of DOCUMENT_BYTES_MAX. Two assemblies per peer,
# for as long as it sends. Nodes of the first release take 64 MiB.
MESSAGE_BYTES_MAX: Final = 96 * 1024 * 1024

# Link-up peers. Full replication pushes to each; above about 30 it is cheaper to pass updates on (`push_interval_ns`).
PEERS_MAX: Final = 256

# Per peer, the bytes of pushes that a flush may hand over before the driver took the earlier ones.
OUTGOING_BYTES_PER_PEER_MAX: Final = 8 * 1024 * 1024

# Chunks of one shard that are put by until it is whole, and for how long when its sender went away: a shard of 62,500
# entries is 7.5 MB.
STAGED_BYTES_MAX: Final = 1024 * 1024 * 1024
STAGED_KEPT_NS: Final = 600 * SECOND_NS

# Records of updates that may wait for the disk are written at the latest when they are so large together: the bytes
# that an idle disk takes in some 10 ms.
POSTPONED_BYTES_MAX: Final = 1024 * 1024

# Events that peers push are written with all that come until so long after the last turn, unless something waits for
# them: a stream of updates shares commits. A single one that comes after a pause is written at once.
PUSHES_GATHERED_MS: Final = 20

# The value that nodes take for `pushes_gathered_ns`. With an update every 1 to 2 ms a peer spends about half as much on
# each as on one alone, since it is woken less often; and no screen shows more than 60 pictures a second.
PUSHES_GATHERED_NS: Final = 10_000_000

# Ten years: beyond that it is no expiry.
TTL_MS_MAX: Final = 10 * 366 * 86_400_000

# Recent frames kept to tell a resent event from a doubled identity: 1,024 frames of at most 32 KiB, 4 MiB at most.
RECENT_FRAMES_MAX: Final = 1024
RECENT_BYTES_MAX: Final = 4 * 1024 * 1024

# The last changes of all entries, which `Replica.changes` tells: some 10,000 small ones.
CHANGES_BYTES_MAX: Final = 8 * 1024 * 1024

DIGEST_BYTES: Final = 16


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplicationOptions:
    """How a replica paces itself. Unit in each name.

    Attributes:
        shards: of each system; one number in the whole cluster, and for as long as its data lives: nodes and disks with
            another one are refused.
        pushes_gathered_ns: for so long after pushes have left the next ones wait, to leave together. Longer: less work
            for the peers of a busy node; others see its updates later.
        push_interval_ns: 0: updates go to all peers at once. Longer: they are gathered for so long, and passed on from
            neighbour to neighbour (`push.tree`): the fewest bytes, and several intervals until they are everywhere.
        push_tree: they are passed on along a tree. False: over every link, for a mesh that has few.
        repair_interval_ns: one random peer is asked this often. Longer: lost pushes heal later. Shorter: `digest`
            traffic of 80 bytes a system grows.
        repair_jitter_ns: added at random to each interval, so that nodes do not ask in step; less than the interval.
        repair_timeout_ns: a session without progress for so long is given up and counted as failed.
        repair_sessions_max: peers that this replica repairs at once; more are told "busy" by silence.
        repair_chunk_bytes: entries are gathered into one message of a repair until they are so large together; the
            rest of a payload is for names, contexts and the base.
        repair_chunks_in_flight: chunks of that size on their way to one peer before the first acknowledgement is due.
            With the default size 4 make 768 KiB, about bandwidth times delay of 100 Mbit/s over 60 ms.
        outgoing_bytes_per_peer_max: pushes to one peer waiting to be taken; above it they are dropped and the peer is
            repaired instead.
        checkpoint_log_bytes: so many bytes of log start a checkpoint: 1 MiB is about 40,000 events, which a restart
            replays in 1 to 2 s. Larger: longer restart. Smaller: hot entries are
            written more often.
        checkpoint_log_rows: likewise for rows.
        checkpoint_slice_entries: entries encoded in one flush while a checkpoint runs; bounds the pause (about 5 µs
            for a small one). Those that came as rows are not encoded, and not counted.
        checkpoint_slice_bytes: likewise in encoded bytes.
        index_runs_max: slots of the index of one shard; above it events are forgotten that some peer may still lack,
            and the peer is then sent all that differs in the shard. 20 bytes each.
        index_age_ns: events older than this are forgotten likewise.
        trim_interval_ns: how often the events that all members have applied are looked up, to be forgotten.
        trim_runs_min: a smaller index is left as it is.
        audit_interval_ns: so often one shard's entries are compared with those of a peer that has applied the same.
        drift_max_ms: a remote stamp further ahead than this does not advance the local clock.
        expected_nodes: size of the finished cluster, 0 if it is not known. Its majority is a floor that a short voter
            list does not lower: two fresh nodes that do not know each other yet are not each a majority of one.
        ttl_rules: (pattern of keys, milliseconds): each update of such an entry has it live for so long from then on;
            the first that fits. Nodes may have different ones; each has its own updates keep them.
        expiry_wait_ms_max: an expired entry is hidden, and removed when all voters have told that it is over by their
            clocks, and that nobody prolonged its life; one that is away is waited for so long. Longer: expired entries
            take memory meanwhile. Shorter: an entry that was prolonged in a longer cut is lost.
        durability_rules: (pattern of keys, milliseconds) as in `durability`: how long updates of such an entry may wait
            for the disk; the first that fits. Nodes may have different ones.
        document_bytes_max: an update made here may bring a Yjs document to this size, and no further.
        keeps_deleted: Yjs documents keep their deleted content, when this node writes them anew. All nodes alike.
        apart_bytes_min: work on entries, updates and messages of this size comes out as an `OffloadedWork`, for a
            thread. Nodes have `OFFLOAD_BYTES_MIN`, the simulator also far less. 0: all is done at once.
        read_only: refuse updates and ignore peers from the start: how a node serves the data left on its failed disk.
    """

    shards: int = SHARDS_DEFAULT
    pushes_gathered_ns: int = 0
    push_interval_ns: int = 0
    push_tree: bool = True
    repair_interval_ns: int = SECOND_NS
    repair_jitter_ns: int = SECOND_NS // 4
    repair_timeout_ns: int = 10 * SECOND_NS
    repair_sessions_max: int = 3
    repair_chunk_bytes: int = 192 * 1024
    repair_chunks_in_flight: int = 4
    outgoing_bytes_per_peer_max: int = OUTGOING_BYTES_PER_PEER_MAX
    checkpoint_log_bytes: int = 1024 * 1024
    checkpoint_log_rows: int = 5_000
    checkpoint_slice_entries: int = 256
    checkpoint_slice_bytes: int = 256 * 1024
    index_runs_max: int = 1_000_000
    index_age_ns: int = 3600 * SECOND_NS
    trim_interval_ns: int = 10 * SECOND_NS
    trim_runs_min: int = 1024
    audit_interval_ns: int = 60 * SECOND_NS
    drift_max_ms: int = 60_000
    expected_nodes: int = 0
    ttl_rules: tuple[tuple[str, int], ...] = ()
    expiry_wait_ms_max: int = 86_400_000
    durability_rules: tuple[tuple[str, int], ...] = ()
    document_bytes_max: int = DOCUMENT_BYTES_MAX
    keeps_deleted: bool = False
    apart_bytes_min: int = 0
    read_only: bool = False

    def is_long(self, size_bytes: int) -> bool:
        """Whether an entry, an update or a message of this size is worked on in a thread."""
        return 0 < self.apart_bytes_min <= size_bytes

    def __post_init__(self) -> None:
        """Refuses values that contradict each other."""
        for name in (
            "repair_interval_ns",
            "repair_timeout_ns",
            "repair_sessions_max",
            "repair_chunk_bytes",
            "repair_chunks_in_flight",
            "outgoing_bytes_per_peer_max",
            "checkpoint_log_bytes",
            "checkpoint_log_rows",
            "checkpoint_slice_entries",
            "checkpoint_slice_bytes",
            "index_runs_max",
            "index_age_ns",
            "trim_interval_ns",
            "trim_runs_min",
            "audit_interval_ns",
            "drift_max_ms",
        ):
            if getattr(self, name) < 1:
                raise ValueError(f"{name}={getattr(self, name)}: at least 1 expected")
        if not 1 <= self.shards <= SHARDS_MAX:
            raise ValueError(f"shards={self.shards}: 1 to {SHARDS_MAX} expected")
        if not 0 < self.document_bytes_max <= DOCUMENT_BYTES_MAX:
            raise ValueError(f"document_bytes_max={self.document_bytes_max}: 1 to {DOCUMENT_BYTES_MAX} expected")
        for pattern, ttl_ms in self.ttl_rules:
            if not pattern or not 0 < ttl_ms <= TTL_MS_MAX:
                raise ValueError(f"ttl_rules: {pattern!r:.64} for 1 to {TTL_MS_MAX} ms expected, {ttl_ms} found")
        if self.push_interval_ns < 0:
            raise ValueError(f"push_interval_ns={self.push_interval_ns}: 0 (at once) or more expected")
        if self.expiry_wait_ms_max < 0:
            raise ValueError(f"expiry_wait_ms_max={self.expiry_wait_ms_max}: 0 (wait for nobody) or more expected")
        if self.expected_nodes < 0:
            raise ValueError(f"expected_nodes={self.expected_nodes}: 0 (not known) or more expected")
        if not 0 <= self.repair_jitter_ns < self.repair_interval_ns:
            raise ValueError(
                f"repair_jitter_ns={self.repair_jitter_ns}: 0 or more expected, and less than "
                f"repair_interval_ns={self.repair_interval_ns}"
            )
