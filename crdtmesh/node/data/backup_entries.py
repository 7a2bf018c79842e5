"""Reads single entries from a backup, for `crdtmesh state restore`."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from crdtmesh.common.entry_keys import INSTANCE_SEPARATOR, MESH_SYSTEM, SPAWNED_PREFIX, split_entry_key
from crdtmesh.config.settings import NodeConfig
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.node.cores import make_replica
from crdtmesh.node.data.store_access import storage_keys
from crdtmesh.persistence.copies import file_source
from crdtmesh.persistence.errors import StoreForeign, shown
from crdtmesh.persistence.row_codec import RowCodec
from crdtmesh.persistence.threaded import load_snapshot
from crdtmesh.replication.agreement.registers import PLACES_TAG, REGISTER_TYPE, STAMPS_TAG, current_state
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.state.opaque_state import is_state


class SavedEntry(NamedTuple):
    """An entry of a backup.

    Attributes:
        store: its CRDT state.
        expires_ms: when it expires, in milliseconds since 1970; None for never, or with `has_lifetime`.
        has_lifetime: it is the state of an instance whose expiry its template decides.
        has_ballot: it is a linearizable register, or the state of a single-writer actor.
        is_projection: it is the state of a projection, which is valid only together with its offsets.
        is_spawned: it is the state of an instance that could be called without naming its template.
    """

    key: EntryKey
    value: PlainValue
    store: Any
    expires_ms: int | None
    has_lifetime: bool
    has_ballot: bool
    is_projection: bool
    is_spawned: bool


class BackupEntries:
    """A backup that is loaded into memory, as a starting node would load it. The file is not changed.

    Args:
        cluster: the cluster that the backup must be of; None for any.

    Raises:
        StorageError: the file is missing, damaged or of another cluster, or needs a storage key or a newer version.
    """

    def __init__(self, file: Path, config: NodeConfig, *, cluster: str | None = None) -> None:
        if not file.exists():
            raise StoreForeign(f"there is no backup {file}; name another file")
        self._replica = make_replica(config)
        codec = RowCodec(storage_keys(config))
        with file_source(file) as source:
            if cluster not in (None, source.meta.cluster):
                raise StoreForeign(
                    f"{file} is of cluster {shown(source.meta.cluster)}, but the connected node is of "
                    f"{shown(str(cluster))}; name another file, or add --other-cluster"
                )
            codec.admit(source.meta.encryption, source.where)
            self._replica.load(load_snapshot(source.snapshot, codec))

    def keys(self, system: str, prefix: str) -> Iterator[EntryKey]:
        """Yields the keys with a prefix in order, except those of entries that have expired."""
        return (key for key in self._replica.keys(system, prefix) if self._replica.peek(key) is not None)

    def read(self, key: EntryKey) -> SavedEntry:
        """Returns the entry of a key that `keys` has yielded."""
        entry = self._replica.peek(key)
        assert entry is not None
        state: Any = current_state(entry.store) if key.type_name == REGISTER_TYPE else None
        tags = state[2] if is_state(state) else {}
        name, parent = split_entry_key(key.key)
        spawned = f"{SPAWNED_PREFIX}{key.system}{INSTANCE_SEPARATOR}{name}"
        template = self._replica.peek(EntryKey(MESH_SYSTEM, spawned, "FWWRegister"))
        lifetime = self._replica.lifetimes.of(key)
        has_lifetime = lifetime is not None and not lifetime.is_exempt
        return SavedEntry(
            key=key,
            value=entry.value(),
            store=entry.store,
            expires_ms=None if has_lifetime else self._replica.expires_ms(key),
            has_lifetime=has_lifetime,
            has_ballot=STAMPS_TAG in tags,
            is_projection=PLACES_TAG in tags,
            is_spawned=template is not None and template.value() == parent,
        )
