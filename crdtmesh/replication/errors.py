"""Errors raised by replication commands. Bad input from a peer never raises; it produces a `Rejected` event.

    MeshError
    └── ReplicationError           carries `outcome`
        ├── StorageFailed          the disk failed earlier; this replica is read-only
        ├── ReplicaIdLost          another process uses the replica id; a new id is needed
        ├── LimitExceeded          a size or a number of items is above its limit
        ├── BatchInvalid           the entries of an update cannot be changed atomically
        ├── TtlInvalid             a ttl was given for an entry that cannot be removed
        ├── TokenInvalid           the session token was not issued by this cluster
        └── SnapshotInUse          a caller broke the rule of one writer per key

Commands let `UnknownType` and `InvalidOperation` from `crdtmesh.crdts` propagate. Nothing was applied in those cases.
"""

from typing import Final, Literal

from crdtmesh.errors import MeshError

Outcome = Literal["not_applied", "unknown"]

REPR_CHARS_MAX: Final = 64


class ReplicationError(MeshError):
    """Base class of command errors. Nothing was applied unless `outcome` says otherwise."""

    outcome: Outcome = "not_applied"


class StorageFailed(ReplicationError):
    """This replica is read-only, because a commit failed or `read_only` is set. Nothing was applied."""


class ReplicaIdLost(ReplicationError):
    """Another process writes under this replica's id. Nothing was applied; retry after the id has been renewed."""


class LimitExceeded(ReplicationError):
    """A limit on a size, count or ttl would be exceeded; the message says which. Nothing was applied."""


class BatchInvalid(ReplicationError):
    """The entries of an update are in different shards, or an entry is listed twice. Nothing was applied."""


class TtlInvalid(ReplicationError):
    """A ttl was given for an entry whose type cannot be removed. Nothing was applied."""


class TokenInvalid(ReplicationError):
    """The bytes are not a session token of this cluster. Nothing was done."""


class CursorRefused(ReplicationError):
    """A stream's cursor or page token cannot be used; the message names the remedy."""


class StreamFull(ReplicationError):
    """A stream has reached its limit, and too little of it has expired. Nothing was appended."""


class SnapshotInUse(ReplicationError):
    """An update bypassed the snapshot that an actor's turn holds on its key, or a second snapshot was opened.

    This is a bug in the calling code. Nothing was applied.
    """


def shown(value: object) -> str:
    """Returns the `repr` of a value, truncated for use in an error message."""
    text = repr(value)
    return text if len(text) <= REPR_CHARS_MAX else text[: REPR_CHARS_MAX - 1] + "…"
