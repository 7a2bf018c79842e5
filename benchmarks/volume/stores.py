"""Writes instances directly into the store of a stopped node, which takes a hundredth of the time of real calls.

The rows are those that real calls leave. They belong to one earlier run, whose events all nodes have applied.
"""

import contextlib
import sqlite3
import time
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from msgpack import ExtType

from crdtmesh.common.entry_keys import INSTANCE_SEPARATOR, MESH_SYSTEM, SPAWNED_PREFIX
from crdtmesh.crdts.core.codec import FORMAT, Reader, Writer
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import DOT_BITS, ReplicaTable
from crdtmesh.crdts.core.scalars import Scalar, pack_flat, pack_scalar
from crdtmesh.crdts.core.writer import ONE_DOT
from crdtmesh.persistence.base import StateRecord, StoreWrite
from crdtmesh.persistence.row_codec import checksum_of
from crdtmesh.persistence.store_files import DATABASE_NAME
from crdtmesh.replication.agreement.ballots import Ballot
from crdtmesh.replication.agreement.promises import PROMISES_MAX, Promises
from crdtmesh.replication.log.checkpoint import ENTRY_KIND, SHARD_KIND
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.keyspace import shard_number
from crdtmesh.runtime.address import ActorAddress, state_key
from crdtmesh.runtime.definition import OPAQUE_TYPE
from crdtmesh.wire import payloads

_RUN: Final = bytes(range(16))
_SHARDS: Final = 16
_FIRST_NUMBER: Final = 1_024  # above the entries that the node has made itself
_LIST: Final = 1
_MAP: Final = 2
_WRITTEN_MS: Final = int(time.time() - 365 * 86_400) * 1_000
_BALLOT: Final = Ballot(_WRITTEN_MS, _RUN)


class Written(NamedTuple):
    """An entry with a single write. `payload` is what its type stores for that write."""

    key: EntryKey
    payload: tuple[Scalar, ...] = ()


def entries_of(instance: ActorAddress, state: object) -> Iterator[Written]:
    """Yields the state and the record of a single-writer instance that was called a year ago."""
    timestamp = _WRITTEN_MS << 16
    tags = ExtType(_MAP, pack_flat(["crdtmesh.stamps", _BALLOT.encode() + bytes(8)]))
    value = ExtType(_LIST, pack_flat([*payloads.encode(state), tags]))
    yield Written(EntryKey(instance.system, state_key(instance), OPAQUE_TYPE), (timestamp, value))
    record = f"{SPAWNED_PREFIX}{instance.system}{INSTANCE_SEPARATOR}{instance.name}"
    yield Written(EntryKey(MESH_SYSTEM, record, "FWWRegister"), (timestamp, instance.parent))


def add_entries(data_dirs: Sequence[Path], entries: Iterable[Written]) -> None:
    """Adds the entries to each store, with a voter's promises for the latest states."""
    shards: dict[bytes, list[bytes]] = defaultdict(list)
    states: list[EntryKey] = []
    for key, payload in entries:
        system = key.system.encode()
        rows = shards[bytes([_SHARDS - 1, len(system), *system, shard_number(key.key, _SHARDS)])]
        context = (ONE_DOT, 0, len(rows))  # the run's next dot
        store = (1, 0, *payload)  # one write, which has that dot
        rows.append(pack_scalar([FORMAT, _RUN, key.key, key.type_name, *context, *store]))
        if key.type_name == OPAQUE_TYPE:
            states.append(key)
    promises = _promise_rows(states[-PROMISES_MAX:])
    for folder in data_dirs:
        with contextlib.closing(sqlite3.connect(folder / DATABASE_NAME)) as connection, connection:
            _write(connection, promises)
            for shard, rows in shards.items():
                _write_shard(connection, shard, rows)


def _promise_rows(states: list[EntryKey]) -> dict[bytes, bytes]:
    records: list[StoreWrite] = []
    promises = Promises(records.append, lambda: 0)
    for key in states:
        promises.promise(key, _BALLOT)
    return dict(sorted((each.key, each.data) for each in records if isinstance(each, StateRecord) and each.data))


def _write_shard(connection: sqlite3.Connection, shard: bytes, rows: list[bytes]) -> None:
    (before,) = connection.execute("SELECT data FROM state WHERE key = ?", [SHARD_KIND + shard]).fetchone() or (b"",)
    _write(connection, {ENTRY_KIND + shard + number.to_bytes(8): row for number, row in enumerate(rows, _FIRST_NUMBER)})
    _write(connection, {SHARD_KIND + shard: _with_dots(before, len(rows))})


def _write(connection: sqlite3.Connection, rows: dict[bytes, bytes]) -> None:
    checked = ((key, checksum_of(key, row), row) for key, row in rows.items())
    connection.executemany("REPLACE INTO state VALUES (?, ?, ?)", checked)


def _with_dots(before: bytes, count: int) -> bytes:
    """Returns a shard's own row, with the earlier run's dots in its applied set, known set and trim point."""
    table = ReplicaTable()
    run = table.intern(_RUN) << DOT_BITS
    reader = Reader(before, table, size_bytes_max=len(before)) if before else None
    writer = Writer(table)
    for _ in range(3):
        context = reader.shard_context() if reader else CausalContext(table)
        context.add_run(run | 1, run | count)
        writer.shard_context(context)
    return writer.finish()
