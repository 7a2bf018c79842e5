from ...crdtmesh.v1 import state_pb2 as _state_pb2
from ...crdtmesh.v1 import values_pb2 as _values_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class MembersRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class MembersResponse(_message.Message):
    __slots__ = ("members",)
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    members: _containers.RepeatedCompositeFieldContainer[Member]
    def __init__(self, members: _Optional[_Iterable[_Union[Member, _Mapping]]] = ...) -> None: ...

class Member(_message.Message):
    __slots__ = ("name", "state", "address", "incarnation", "tags", "linked", "start_id", "state_ms", "heard_at_ms", "version", "certificate_ends_s", "unlinked", "read_only", "catching_up", "absent")
    class TagsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    TAGS_FIELD_NUMBER: _ClassVar[int]
    LINKED_FIELD_NUMBER: _ClassVar[int]
    START_ID_FIELD_NUMBER: _ClassVar[int]
    STATE_MS_FIELD_NUMBER: _ClassVar[int]
    HEARD_AT_MS_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_ENDS_S_FIELD_NUMBER: _ClassVar[int]
    UNLINKED_FIELD_NUMBER: _ClassVar[int]
    READ_ONLY_FIELD_NUMBER: _ClassVar[int]
    CATCHING_UP_FIELD_NUMBER: _ClassVar[int]
    ABSENT_FIELD_NUMBER: _ClassVar[int]
    name: str
    state: str
    address: str
    incarnation: int
    tags: _containers.ScalarMap[str, str]
    linked: bool
    start_id: str
    state_ms: int
    heard_at_ms: int
    version: str
    certificate_ends_s: int
    unlinked: _containers.RepeatedScalarFieldContainer[str]
    read_only: bool
    catching_up: bool
    absent: bool
    def __init__(self, name: _Optional[str] = ..., state: _Optional[str] = ..., address: _Optional[str] = ..., incarnation: _Optional[int] = ..., tags: _Optional[_Mapping[str, str]] = ..., linked: _Optional[bool] = ..., start_id: _Optional[str] = ..., state_ms: _Optional[int] = ..., heard_at_ms: _Optional[int] = ..., version: _Optional[str] = ..., certificate_ends_s: _Optional[int] = ..., unlinked: _Optional[_Iterable[str]] = ..., read_only: _Optional[bool] = ..., catching_up: _Optional[bool] = ..., absent: _Optional[bool] = ...) -> None: ...

class StatusRequest(_message.Message):
    __slots__ = ("digests",)
    DIGESTS_FIELD_NUMBER: _ClassVar[int]
    digests: bool
    def __init__(self, digests: _Optional[bool] = ...) -> None: ...

class StatusResponse(_message.Message):
    __slots__ = ("name", "cluster", "version", "start_id", "uptime_s", "state", "listeners", "peers", "systems", "hosts", "calls", "calls_failed", "warnings", "counters", "security", "lags", "majority", "compiled", "storage", "work", "consumer_lags", "projection_lags", "remotes", "hints", "pauses", "local_hosts", "awaited_members", "standing", "absent")
    class CountersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    class AwaitedMembersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    START_ID_FIELD_NUMBER: _ClassVar[int]
    UPTIME_S_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    LISTENERS_FIELD_NUMBER: _ClassVar[int]
    PEERS_FIELD_NUMBER: _ClassVar[int]
    SYSTEMS_FIELD_NUMBER: _ClassVar[int]
    HOSTS_FIELD_NUMBER: _ClassVar[int]
    CALLS_FIELD_NUMBER: _ClassVar[int]
    CALLS_FAILED_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    COUNTERS_FIELD_NUMBER: _ClassVar[int]
    SECURITY_FIELD_NUMBER: _ClassVar[int]
    LAGS_FIELD_NUMBER: _ClassVar[int]
    MAJORITY_FIELD_NUMBER: _ClassVar[int]
    COMPILED_FIELD_NUMBER: _ClassVar[int]
    STORAGE_FIELD_NUMBER: _ClassVar[int]
    WORK_FIELD_NUMBER: _ClassVar[int]
    CONSUMER_LAGS_FIELD_NUMBER: _ClassVar[int]
    PROJECTION_LAGS_FIELD_NUMBER: _ClassVar[int]
    REMOTES_FIELD_NUMBER: _ClassVar[int]
    HINTS_FIELD_NUMBER: _ClassVar[int]
    PAUSES_FIELD_NUMBER: _ClassVar[int]
    LOCAL_HOSTS_FIELD_NUMBER: _ClassVar[int]
    AWAITED_MEMBERS_FIELD_NUMBER: _ClassVar[int]
    STANDING_FIELD_NUMBER: _ClassVar[int]
    ABSENT_FIELD_NUMBER: _ClassVar[int]
    name: str
    cluster: str
    version: str
    start_id: str
    uptime_s: float
    state: str
    listeners: _containers.RepeatedScalarFieldContainer[str]
    peers: _containers.RepeatedCompositeFieldContainer[PeerStatus]
    systems: _containers.RepeatedCompositeFieldContainer[SystemStatus]
    hosts: int
    calls: int
    calls_failed: int
    warnings: _containers.RepeatedScalarFieldContainer[str]
    counters: _containers.ScalarMap[str, int]
    security: SecurityStatus
    lags: _containers.RepeatedCompositeFieldContainer[PeerLag]
    majority: MajorityStatus
    compiled: bool
    storage: StorageStatus
    work: _containers.RepeatedCompositeFieldContainer[WorkStatus]
    consumer_lags: _containers.RepeatedCompositeFieldContainer[SourceLag]
    projection_lags: _containers.RepeatedCompositeFieldContainer[SourceLag]
    remotes: _containers.RepeatedCompositeFieldContainer[RemoteStatus]
    hints: _containers.RepeatedScalarFieldContainer[str]
    pauses: _containers.RepeatedCompositeFieldContainer[PauseStatus]
    local_hosts: int
    awaited_members: _containers.ScalarMap[str, str]
    standing: StandingStatus
    absent: _containers.RepeatedCompositeFieldContainer[Member]
    def __init__(self, name: _Optional[str] = ..., cluster: _Optional[str] = ..., version: _Optional[str] = ..., start_id: _Optional[str] = ..., uptime_s: _Optional[float] = ..., state: _Optional[str] = ..., listeners: _Optional[_Iterable[str]] = ..., peers: _Optional[_Iterable[_Union[PeerStatus, _Mapping]]] = ..., systems: _Optional[_Iterable[_Union[SystemStatus, _Mapping]]] = ..., hosts: _Optional[int] = ..., calls: _Optional[int] = ..., calls_failed: _Optional[int] = ..., warnings: _Optional[_Iterable[str]] = ..., counters: _Optional[_Mapping[str, int]] = ..., security: _Optional[_Union[SecurityStatus, _Mapping]] = ..., lags: _Optional[_Iterable[_Union[PeerLag, _Mapping]]] = ..., majority: _Optional[_Union[MajorityStatus, _Mapping]] = ..., compiled: _Optional[bool] = ..., storage: _Optional[_Union[StorageStatus, _Mapping]] = ..., work: _Optional[_Iterable[_Union[WorkStatus, _Mapping]]] = ..., consumer_lags: _Optional[_Iterable[_Union[SourceLag, _Mapping]]] = ..., projection_lags: _Optional[_Iterable[_Union[SourceLag, _Mapping]]] = ..., remotes: _Optional[_Iterable[_Union[RemoteStatus, _Mapping]]] = ..., hints: _Optional[_Iterable[str]] = ..., pauses: _Optional[_Iterable[_Union[PauseStatus, _Mapping]]] = ..., local_hosts: _Optional[int] = ..., awaited_members: _Optional[_Mapping[str, str]] = ..., standing: _Optional[_Union[StandingStatus, _Mapping]] = ..., absent: _Optional[_Iterable[_Union[Member, _Mapping]]] = ...) -> None: ...

class StandingStatus(_message.Message):
    __slots__ = ("name", "sources", "missing_events", "lacks_directory", "parted")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SOURCES_FIELD_NUMBER: _ClassVar[int]
    MISSING_EVENTS_FIELD_NUMBER: _ClassVar[int]
    LACKS_DIRECTORY_FIELD_NUMBER: _ClassVar[int]
    PARTED_FIELD_NUMBER: _ClassVar[int]
    name: str
    sources: _containers.RepeatedScalarFieldContainer[str]
    missing_events: int
    lacks_directory: bool
    parted: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, name: _Optional[str] = ..., sources: _Optional[_Iterable[str]] = ..., missing_events: _Optional[int] = ..., lacks_directory: _Optional[bool] = ..., parted: _Optional[_Iterable[str]] = ...) -> None: ...

class PauseStatus(_message.Message):
    __slots__ = ("system", "actor", "action", "since_ms", "parent")
    SYSTEM_FIELD_NUMBER: _ClassVar[int]
    ACTOR_FIELD_NUMBER: _ClassVar[int]
    ACTION_FIELD_NUMBER: _ClassVar[int]
    SINCE_MS_FIELD_NUMBER: _ClassVar[int]
    PARENT_FIELD_NUMBER: _ClassVar[int]
    system: str
    actor: str
    action: str
    since_ms: int
    parent: str
    def __init__(self, system: _Optional[str] = ..., actor: _Optional[str] = ..., action: _Optional[str] = ..., since_ms: _Optional[int] = ..., parent: _Optional[str] = ...) -> None: ...

class RemoteStatus(_message.Message):
    __slots__ = ("system", "connected", "route", "problem", "backlog", "oldest_s")
    SYSTEM_FIELD_NUMBER: _ClassVar[int]
    CONNECTED_FIELD_NUMBER: _ClassVar[int]
    ROUTE_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    BACKLOG_FIELD_NUMBER: _ClassVar[int]
    OLDEST_S_FIELD_NUMBER: _ClassVar[int]
    system: str
    connected: bool
    route: str
    problem: str
    backlog: int
    oldest_s: float
    def __init__(self, system: _Optional[str] = ..., connected: _Optional[bool] = ..., route: _Optional[str] = ..., problem: _Optional[str] = ..., backlog: _Optional[int] = ..., oldest_s: _Optional[float] = ...) -> None: ...

class StorageStatus(_message.Message):
    __slots__ = ("store", "keys", "rows_to_encrypt", "rows_encrypted", "unheld")
    STORE_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    ROWS_TO_ENCRYPT_FIELD_NUMBER: _ClassVar[int]
    ROWS_ENCRYPTED_FIELD_NUMBER: _ClassVar[int]
    UNHELD_FIELD_NUMBER: _ClassVar[int]
    store: str
    keys: _containers.RepeatedScalarFieldContainer[str]
    rows_to_encrypt: int
    rows_encrypted: int
    unheld: _containers.RepeatedCompositeFieldContainer[UnheldStore]
    def __init__(self, store: _Optional[str] = ..., keys: _Optional[_Iterable[str]] = ..., rows_to_encrypt: _Optional[int] = ..., rows_encrypted: _Optional[int] = ..., unheld: _Optional[_Iterable[_Union[UnheldStore, _Mapping]]] = ...) -> None: ...

class UnheldStore(_message.Message):
    __slots__ = ("node", "pool", "keys", "voter")
    NODE_FIELD_NUMBER: _ClassVar[int]
    POOL_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    VOTER_FIELD_NUMBER: _ClassVar[int]
    node: str
    pool: str
    keys: _containers.RepeatedScalarFieldContainer[str]
    voter: bool
    def __init__(self, node: _Optional[str] = ..., pool: _Optional[str] = ..., keys: _Optional[_Iterable[str]] = ..., voter: _Optional[bool] = ...) -> None: ...

class PeerLag(_message.Message):
    __slots__ = ("name", "events", "ms")
    NAME_FIELD_NUMBER: _ClassVar[int]
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    MS_FIELD_NUMBER: _ClassVar[int]
    name: str
    events: int
    ms: int
    def __init__(self, name: _Optional[str] = ..., events: _Optional[int] = ..., ms: _Optional[int] = ...) -> None: ...

class MajorityStatus(_message.Message):
    __slots__ = ("list", "voters", "missing", "may_be_away", "votes", "expected_nodes", "is_lost", "voters_max")
    LIST_FIELD_NUMBER: _ClassVar[int]
    VOTERS_FIELD_NUMBER: _ClassVar[int]
    MISSING_FIELD_NUMBER: _ClassVar[int]
    MAY_BE_AWAY_FIELD_NUMBER: _ClassVar[int]
    VOTES_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_NODES_FIELD_NUMBER: _ClassVar[int]
    IS_LOST_FIELD_NUMBER: _ClassVar[int]
    VOTERS_MAX_FIELD_NUMBER: _ClassVar[int]
    list: str
    voters: _containers.RepeatedScalarFieldContainer[str]
    missing: _containers.RepeatedScalarFieldContainer[str]
    may_be_away: int
    votes: bool
    expected_nodes: int
    is_lost: bool
    voters_max: int
    def __init__(self, list: _Optional[str] = ..., voters: _Optional[_Iterable[str]] = ..., missing: _Optional[_Iterable[str]] = ..., may_be_away: _Optional[int] = ..., votes: _Optional[bool] = ..., expected_nodes: _Optional[int] = ..., is_lost: _Optional[bool] = ..., voters_max: _Optional[int] = ...) -> None: ...

class SecurityStatus(_message.Message):
    __slots__ = ("links_encrypted", "gossip_encrypted", "certificate", "certificate_ends_s")
    LINKS_ENCRYPTED_FIELD_NUMBER: _ClassVar[int]
    GOSSIP_ENCRYPTED_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_ENDS_S_FIELD_NUMBER: _ClassVar[int]
    links_encrypted: bool
    gossip_encrypted: bool
    certificate: str
    certificate_ends_s: int
    def __init__(self, links_encrypted: _Optional[bool] = ..., gossip_encrypted: _Optional[bool] = ..., certificate: _Optional[str] = ..., certificate_ends_s: _Optional[int] = ...) -> None: ...

class PeerStatus(_message.Message):
    __slots__ = ("name", "linked", "awaits_repair", "queued_bytes", "unsteady")
    NAME_FIELD_NUMBER: _ClassVar[int]
    LINKED_FIELD_NUMBER: _ClassVar[int]
    AWAITS_REPAIR_FIELD_NUMBER: _ClassVar[int]
    QUEUED_BYTES_FIELD_NUMBER: _ClassVar[int]
    UNSTEADY_FIELD_NUMBER: _ClassVar[int]
    name: str
    linked: bool
    awaits_repair: bool
    queued_bytes: int
    unsteady: bool
    def __init__(self, name: _Optional[str] = ..., linked: _Optional[bool] = ..., awaits_repair: _Optional[bool] = ..., queued_bytes: _Optional[int] = ..., unsteady: _Optional[bool] = ...) -> None: ...

class SystemStatus(_message.Message):
    __slots__ = ("system", "entries", "events", "digest", "voters")
    SYSTEM_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    VOTERS_FIELD_NUMBER: _ClassVar[int]
    system: str
    entries: int
    events: int
    digest: str
    voters: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, system: _Optional[str] = ..., entries: _Optional[int] = ..., events: _Optional[int] = ..., digest: _Optional[str] = ..., voters: _Optional[_Iterable[str]] = ...) -> None: ...

class SyncRequest(_message.Message):
    __slots__ = ("wait_ms", "token")
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    wait_ms: int
    token: str
    def __init__(self, wait_ms: _Optional[int] = ..., token: _Optional[str] = ...) -> None: ...

class SyncResponse(_message.Message):
    __slots__ = ("complete", "done", "missing", "problem", "token")
    COMPLETE_FIELD_NUMBER: _ClassVar[int]
    DONE_FIELD_NUMBER: _ClassVar[int]
    MISSING_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    complete: bool
    done: _containers.RepeatedScalarFieldContainer[str]
    missing: _containers.RepeatedCompositeFieldContainer[Member]
    problem: str
    token: str
    def __init__(self, complete: _Optional[bool] = ..., done: _Optional[_Iterable[str]] = ..., missing: _Optional[_Iterable[_Union[Member, _Mapping]]] = ..., problem: _Optional[str] = ..., token: _Optional[str] = ...) -> None: ...

class RemoveMemberRequest(_message.Message):
    __slots__ = ("name", "force")
    NAME_FIELD_NUMBER: _ClassVar[int]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    name: str
    force: bool
    def __init__(self, name: _Optional[str] = ..., force: _Optional[bool] = ...) -> None: ...

class RemoveMemberResponse(_message.Message):
    __slots__ = ("systems",)
    SYSTEMS_FIELD_NUMBER: _ClassVar[int]
    systems: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, systems: _Optional[_Iterable[str]] = ...) -> None: ...

class ReclaimRequest(_message.Message):
    __slots__ = ("dry_run", "skip")
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    SKIP_FIELD_NUMBER: _ClassVar[int]
    dry_run: bool
    skip: int
    def __init__(self, dry_run: _Optional[bool] = ..., skip: _Optional[int] = ...) -> None: ...

class ReclaimResponse(_message.Message):
    __slots__ = ("counters", "remaining", "undecided", "awaited")
    COUNTERS_FIELD_NUMBER: _ClassVar[int]
    REMAINING_FIELD_NUMBER: _ClassVar[int]
    UNDECIDED_FIELD_NUMBER: _ClassVar[int]
    AWAITED_FIELD_NUMBER: _ClassVar[int]
    counters: _containers.RepeatedCompositeFieldContainer[StrandedCounter]
    remaining: int
    undecided: int
    awaited: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, counters: _Optional[_Iterable[_Union[StrandedCounter, _Mapping]]] = ..., remaining: _Optional[int] = ..., undecided: _Optional[int] = ..., awaited: _Optional[_Iterable[str]] = ...) -> None: ...

class StrandedCounter(_message.Message):
    __slots__ = ("system", "key", "amount", "nodes")
    SYSTEM_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    AMOUNT_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    system: str
    key: str
    amount: int
    nodes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, system: _Optional[str] = ..., key: _Optional[str] = ..., amount: _Optional[int] = ..., nodes: _Optional[_Iterable[str]] = ...) -> None: ...

class RevokeRequest(_message.Message):
    __slots__ = ("records", "gossip_key")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    GOSSIP_KEY_FIELD_NUMBER: _ClassVar[int]
    records: str
    gossip_key: bytes
    def __init__(self, records: _Optional[str] = ..., gossip_key: _Optional[bytes] = ...) -> None: ...

class RevokeResponse(_message.Message):
    __slots__ = ("records", "lacks_key", "unconfirmed", "unable")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    LACKS_KEY_FIELD_NUMBER: _ClassVar[int]
    UNCONFIRMED_FIELD_NUMBER: _ClassVar[int]
    UNABLE_FIELD_NUMBER: _ClassVar[int]
    records: str
    lacks_key: bool
    unconfirmed: _containers.RepeatedScalarFieldContainer[str]
    unable: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, records: _Optional[str] = ..., lacks_key: _Optional[bool] = ..., unconfirmed: _Optional[_Iterable[str]] = ..., unable: _Optional[_Iterable[str]] = ...) -> None: ...

class LeaveRequest(_message.Message):
    __slots__ = ("force",)
    FORCE_FIELD_NUMBER: _ClassVar[int]
    force: bool
    def __init__(self, force: _Optional[bool] = ...) -> None: ...

class LeaveResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ExplainRequest(_message.Message):
    __slots__ = ("key", "peer")
    KEY_FIELD_NUMBER: _ClassVar[int]
    PEER_FIELD_NUMBER: _ClassVar[int]
    key: _state_pb2.StateKey
    peer: str
    def __init__(self, key: _Optional[_Union[_state_pb2.StateKey, _Mapping]] = ..., peer: _Optional[str] = ...) -> None: ...

class ExplainResponse(_message.Message):
    __slots__ = ("key", "shard", "found", "version", "value", "size_bytes", "fingerprint", "writers", "node", "peer", "writes")
    KEY_FIELD_NUMBER: _ClassVar[int]
    SHARD_FIELD_NUMBER: _ClassVar[int]
    FOUND_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    FINGERPRINT_FIELD_NUMBER: _ClassVar[int]
    WRITERS_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    PEER_FIELD_NUMBER: _ClassVar[int]
    WRITES_FIELD_NUMBER: _ClassVar[int]
    key: _state_pb2.StateKey
    shard: int
    found: bool
    version: int
    value: _values_pb2.Value
    size_bytes: int
    fingerprint: str
    writers: _containers.RepeatedCompositeFieldContainer[EntryWriter]
    node: str
    peer: ExplainResponse
    writes: _containers.RepeatedCompositeFieldContainer[EntryWrite]
    def __init__(self, key: _Optional[_Union[_state_pb2.StateKey, _Mapping]] = ..., shard: _Optional[int] = ..., found: _Optional[bool] = ..., version: _Optional[int] = ..., value: _Optional[_Union[_values_pb2.Value, _Mapping]] = ..., size_bytes: _Optional[int] = ..., fingerprint: _Optional[str] = ..., writers: _Optional[_Iterable[_Union[EntryWriter, _Mapping]]] = ..., node: _Optional[str] = ..., peer: _Optional[_Union[ExplainResponse, _Mapping]] = ..., writes: _Optional[_Iterable[_Union[EntryWrite, _Mapping]]] = ...) -> None: ...

class EntryWrite(_message.Message):
    __slots__ = ("part", "node", "at_ms", "value", "is_read")
    PART_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    AT_MS_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    IS_READ_FIELD_NUMBER: _ClassVar[int]
    part: str
    node: str
    at_ms: int
    value: _values_pb2.Data
    is_read: bool
    def __init__(self, part: _Optional[str] = ..., node: _Optional[str] = ..., at_ms: _Optional[int] = ..., value: _Optional[_Union[_values_pb2.Data, _Mapping]] = ..., is_read: _Optional[bool] = ...) -> None: ...

class EntryWriter(_message.Message):
    __slots__ = ("replica_id", "node", "live", "live_count", "last", "applied", "known", "low")
    REPLICA_ID_FIELD_NUMBER: _ClassVar[int]
    NODE_FIELD_NUMBER: _ClassVar[int]
    LIVE_FIELD_NUMBER: _ClassVar[int]
    LIVE_COUNT_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    APPLIED_FIELD_NUMBER: _ClassVar[int]
    KNOWN_FIELD_NUMBER: _ClassVar[int]
    LOW_FIELD_NUMBER: _ClassVar[int]
    replica_id: str
    node: str
    live: _containers.RepeatedCompositeFieldContainer[DotInterval]
    live_count: int
    last: int
    applied: _containers.RepeatedCompositeFieldContainer[DotInterval]
    known: _containers.RepeatedCompositeFieldContainer[DotInterval]
    low: int
    def __init__(self, replica_id: _Optional[str] = ..., node: _Optional[str] = ..., live: _Optional[_Iterable[_Union[DotInterval, _Mapping]]] = ..., live_count: _Optional[int] = ..., last: _Optional[int] = ..., applied: _Optional[_Iterable[_Union[DotInterval, _Mapping]]] = ..., known: _Optional[_Iterable[_Union[DotInterval, _Mapping]]] = ..., low: _Optional[int] = ...) -> None: ...

class DotInterval(_message.Message):
    __slots__ = ("first", "last")
    FIRST_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    first: int
    last: int
    def __init__(self, first: _Optional[int] = ..., last: _Optional[int] = ...) -> None: ...

class ChangesRequest(_message.Message):
    __slots__ = ("key", "limit")
    KEY_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    key: _state_pb2.StateKey
    limit: int
    def __init__(self, key: _Optional[_Union[_state_pb2.StateKey, _Mapping]] = ..., limit: _Optional[int] = ...) -> None: ...

class ChangesResponse(_message.Message):
    __slots__ = ("key", "changes", "revisions")
    KEY_FIELD_NUMBER: _ClassVar[int]
    CHANGES_FIELD_NUMBER: _ClassVar[int]
    REVISIONS_FIELD_NUMBER: _ClassVar[int]
    key: _state_pb2.StateKey
    changes: _containers.RepeatedCompositeFieldContainer[EntryChange]
    revisions: _containers.RepeatedCompositeFieldContainer[Revision]
    def __init__(self, key: _Optional[_Union[_state_pb2.StateKey, _Mapping]] = ..., changes: _Optional[_Iterable[_Union[EntryChange, _Mapping]]] = ..., revisions: _Optional[_Iterable[_Union[Revision, _Mapping]]] = ...) -> None: ...

class EntryChange(_message.Message):
    __slots__ = ("at_ms", "nodes", "before", "after", "is_unknown", "action", "caller")
    AT_MS_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    BEFORE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    IS_UNKNOWN_FIELD_NUMBER: _ClassVar[int]
    ACTION_FIELD_NUMBER: _ClassVar[int]
    CALLER_FIELD_NUMBER: _ClassVar[int]
    at_ms: int
    nodes: _containers.RepeatedScalarFieldContainer[str]
    before: _values_pb2.Value
    after: _values_pb2.Value
    is_unknown: bool
    action: str
    caller: str
    def __init__(self, at_ms: _Optional[int] = ..., nodes: _Optional[_Iterable[str]] = ..., before: _Optional[_Union[_values_pb2.Value, _Mapping]] = ..., after: _Optional[_Union[_values_pb2.Value, _Mapping]] = ..., is_unknown: _Optional[bool] = ..., action: _Optional[str] = ..., caller: _Optional[str] = ...) -> None: ...

class Revision(_message.Message):
    __slots__ = ("number", "value")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    number: int
    value: _values_pb2.Value
    def __init__(self, number: _Optional[int] = ..., value: _Optional[_Union[_values_pb2.Value, _Mapping]] = ...) -> None: ...

class WorkStatus(_message.Message):
    __slots__ = ("kind", "system", "actor", "action", "waiting", "delayed", "running", "dead", "oldest_s")
    KIND_FIELD_NUMBER: _ClassVar[int]
    SYSTEM_FIELD_NUMBER: _ClassVar[int]
    ACTOR_FIELD_NUMBER: _ClassVar[int]
    ACTION_FIELD_NUMBER: _ClassVar[int]
    WAITING_FIELD_NUMBER: _ClassVar[int]
    DELAYED_FIELD_NUMBER: _ClassVar[int]
    RUNNING_FIELD_NUMBER: _ClassVar[int]
    DEAD_FIELD_NUMBER: _ClassVar[int]
    OLDEST_S_FIELD_NUMBER: _ClassVar[int]
    kind: str
    system: str
    actor: str
    action: str
    waiting: int
    delayed: int
    running: int
    dead: int
    oldest_s: float
    def __init__(self, kind: _Optional[str] = ..., system: _Optional[str] = ..., actor: _Optional[str] = ..., action: _Optional[str] = ..., waiting: _Optional[int] = ..., delayed: _Optional[int] = ..., running: _Optional[int] = ..., dead: _Optional[int] = ..., oldest_s: _Optional[float] = ...) -> None: ...

class SourceLag(_message.Message):
    __slots__ = ("system", "actor", "source", "pending", "oldest_s", "problem", "lower_bound")
    SYSTEM_FIELD_NUMBER: _ClassVar[int]
    ACTOR_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    PENDING_FIELD_NUMBER: _ClassVar[int]
    OLDEST_S_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    LOWER_BOUND_FIELD_NUMBER: _ClassVar[int]
    system: str
    actor: str
    source: str
    pending: int
    oldest_s: float
    problem: str
    lower_bound: bool
    def __init__(self, system: _Optional[str] = ..., actor: _Optional[str] = ..., source: _Optional[str] = ..., pending: _Optional[int] = ..., oldest_s: _Optional[float] = ..., problem: _Optional[str] = ..., lower_bound: _Optional[bool] = ...) -> None: ...
