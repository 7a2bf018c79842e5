"""Writes instances directly into the stores of stopped nodes, which takes a hundredth of the time of real calls.

The rows have the format of version 0.7.0. They belong to an earlier run, whose events all nodes have applied.
"""

import contextlib
import sqlite3
import time
import zlib
from collections import defaultdict

from msgpack import ExtType, packb

from crdtmesh.crdts.core.codec import Reader, Writer
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import DOT_BITS, ReplicaTable
from crdtmesh.replication.state.keyspace import shard_number
from crdtmesh.runtime.address import state_key
from crdtmesh.runtime.durable.timer_registry import registration_key
from crdtmesh.wire import payloads

RUN = bytes(range(16))
ROW_FORMAT = 2
SHARDS = 16
FIRST_NUMBER = 1_024  # above the entries that the nodes have made themselves
LIST, MAP = 1, 2


def add_timed_instances(nodes, instances, state):
    """Stores single-writer instances that were called a year ago, and whose timers are registered."""
    shards = defaultdict(list)
    for system, key, type_name, value in entries_of(instances, state):
        rows = shards[system, shard_number(key, SHARDS)]
        context, dot = (-1, 0, len(rows)), (1, 0)  # the run's next dot, and a store with only that dot
        rows.append(packb([ROW_FORMAT, RUN, key, type_name, *context, *dot, *value]))
    for node in nodes:
        with contextlib.closing(sqlite3.connect(node.folder / node.name / "state.sqlite3")) as store, store:
            for (system, number), rows in shards.items():
                write_shard(store, bytes([SHARDS - 1, len(system), *system.encode(), number]), rows)


def entries_of(instances, state):
    """Yields the system, key, type and encoded value of each entry."""
    written_ms = int(time.time() - 365 * 86_400) * 1_000
    timestamp, ballot = written_ms << 16, written_ms.to_bytes(8) + RUN
    value = packed(LIST, *payloads.encode(state), packed(MAP, "crdtmesh.stamps", ballot + bytes(8)))
    for each in instances:
        yield each.system, state_key(each), "LWWRegister", (timestamp, value)
        yield "_mesh", f"spawned\x1f{each.system}\x1f{each.name}", "FWWRegister", (timestamp, each.parent)
        yield *registration_key(each), ()


def packed(kind, *items):
    return ExtType(kind, b"".join(map(packb, items)))


def write_shard(store, shard, rows):
    (before,) = store.execute("SELECT data FROM state WHERE key = ?", [b"s" + shard]).fetchone() or (None,)
    by_key = {b"e" + shard + number.to_bytes(8): row for number, row in enumerate(rows, FIRST_NUMBER)}
    by_key[b"s" + shard] = with_dots(before, len(rows))
    checked = ((key, zlib.crc32(key + row), row) for key, row in by_key.items())
    store.executemany("REPLACE INTO state VALUES (?, ?, ?)", checked)


def with_dots(before, count):
    """Returns a shard's own row, with the earlier run's dots in its applied set, known set and trim point."""
    table = ReplicaTable()
    run = table.intern(RUN) << DOT_BITS
    reader = before and Reader(before, table, size_bytes_max=len(before))
    writer = Writer(table)
    for _ in range(3):
        context = reader.shard_context() if reader else CausalContext(table)
        context.add_run(run | 1, run | count)
        writer.shard_context(context)
    return writer.finish()
