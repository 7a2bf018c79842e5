"""Session tokens: read-your-writes and monotonic reads for a client that moves between nodes.

A token holds the set of events that one shard had applied at the time of a reply. It is valid at every node, and across
restarts. A read that presents a token waits until the node has applied these events, so it returns at least the state
of that earlier reply. Driven by `Replica`.

A client receives a token as the text SHARD-DISK.TOKEN. It keeps the latest token for each SHARD-DISK prefix, and
presents all of them. The set of events on one disk only grows, so a later token from that disk includes the earlier
tokens. A token from one disk need not include a token from another disk:

    update x at node a:  3-a.{x}
    update y at node b:  3-b.{y}    node b has not received x yet
    read at node b:      waits for both; with only the second token it would miss x

A token names the events of ended runs by their shared base (`state.shards.base_tree`), so it does not grow with
restarts.
"""

import base64
from collections.abc import Hashable
from typing import NamedTuple

from crdtmesh.crdts.core.codec import Reader, Writer
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import DOT_BITS, N_MAX, REPLICA_CAPACITY_MAX, ReplicaTable
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.replication.errors import TokenInvalid
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.options import MESSAGE_BYTES_MAX, SHARDS_MAX
from crdtmesh.replication.outputs import LevelTimeout
from crdtmesh.replication.state.entries.events import covers
from crdtmesh.replication.state.shards.base_tree import ROOT
from crdtmesh.replication.state.shards.systems import System
from crdtmesh.replication.task_kinds import FlushStep, Timer

_VERSION = 1
# A token of this version ends with the name of a base, and the dots of that base that it does not include, if any.
_VERSION_WITH_BASE = 2

# If the disk has no id, a token names the node by this many bytes of its replica id: enough to tell a mesh's nodes
# apart.
_ID_BYTES = 6


def token_of(text: str) -> bytes:
    """Decodes a session token from the text that a client presents, SHARD-DISK.BASE64.

    Raises:
        TokenInvalid: the part after the full stop is not valid base64.
    """
    try:
        # Without `validate`, invalid characters would be skipped and the rest decoded as a different token.
        return base64.b64decode(text.partition(".")[2].encode(), altchars=b"-_", validate=True)
    except ValueError:
        raise TokenInvalid("expected a session token from an earlier reply; read without it") from None


class _Waiting(NamedTuple):
    ticket: Hashable
    system: str
    shard: int
    # Dot ranges as (replica id, first, last). Full ids are stored because this node may not know all of them yet.
    ranges: tuple[tuple[bytes, int, int], ...]
    base: bytes
    holes: tuple[tuple[bytes, int, int], ...]


class Tokens:
    """Creates session tokens, and delays reads until the events of their tokens are applied.

    Attributes:
        disk_id: identifies this node's disk. If it is empty, the replica id of this process is used instead.
    """

    def __init__(self, kernel: Kernel) -> None:
        self.disk_id = ""
        self._kernel = kernel
        self._systems = kernel.systems
        self._waiting: dict[int, _Waiting] = {}
        self._number = 0
        # Cache: the latest token of each shard, with the shard revision and the base that it was made from.
        self._made: dict[tuple[str, int], tuple[int, bytes, bytes]] = {}

    def make(self, system: str, number: int) -> bytes:
        """Returns a session token for a shard's current state. Complexity: O(live runs); O(1) if unchanged."""
        held = self._systems.get(system)
        shard = None if held is None else held.find(number)
        if held is None or shard is None:
            return self._written(system, number, CausalContext(ReplicaTable()))
        base = held.bases.shared if shard.applied.base is not None else ROOT
        revision, made_base, token = self._made.get((system, number), (-1, ROOT, b""))
        if revision != shard.revision or made_base != base:
            token = self._written(system, number, shard.applied, base)
            self._made[system, number] = shard.revision, base, token
        return token

    def make_own(self, system: str, number: int) -> bytes:
        """Returns a session token that names only this process's own events, so that it fits in an error message."""
        shard = self._systems.find(system, number)
        replica = None if shard is None else shard.table.find(self._systems.clock.replica_id)
        if shard is None or replica is None:
            return self._written(system, number, CausalContext(ReplicaTable()))
        own = CausalContext.of_bounds(shard.table, shard.applied.bounds_of(replica))
        return self._written(system, number, own)

    def text(self, number: int, token: bytes) -> str:
        """Returns a shard's session token in the text format that clients receive."""
        disk_id = self.disk_id or self._systems.clock.replica_id[:_ID_BYTES].hex()
        return f"{number}-{disk_id}.{base64.urlsafe_b64encode(token).decode()}"

    def _written(self, system: str, number: int, applied: CausalContext, base: bytes = ROOT) -> bytes:
        writer = Writer(applied.table)
        writer.integer(_VERSION if base == ROOT else _VERSION_WITH_BASE)
        writer.integer(self._systems.shards)
        writer.text(system)
        writer.integer(number)
        if base == ROOT:
            writer.context(applied)
            return writer.finish()
        shared = _dots_of_base(self._systems.draft(system), base, number)
        writer.context(applied.difference(shared))
        writer.binary(base)
        if not shared.issubset(applied):
            writer.context(shared.difference(applied))
        return writer.finish()

    def await_token(self, token: bytes, ticket: Hashable, *, timeout_ns: int, now_ns: int) -> None:
        """Emits `Committed(ticket)` once a session token's events are applied and on disk here.

        Otherwise `LevelTimeout` or `CommitFailed` follows.

        Raises:
            TokenInvalid: the token is malformed, or its version or shard count does not match this cluster.
        """
        waiting = self._read(token, ticket)
        if self._is_reached(waiting):
            self._kernel.wait(ticket)
            return
        self._number += 1
        self._waiting[self._number] = waiting
        self._kernel.timers.arm((Timer.TOKEN, self._number), now_ns + timeout_ns)
        self._kernel.due.add(FlushStep.TOKENS)

    def flush(self) -> None:
        """Releases the waiting reads whose session tokens name only events that have now been applied."""
        for number, waiting in list(self._waiting.items()):
            if self._is_reached(waiting):
                del self._waiting[number]
                self._kernel.timers.cancel((Timer.TOKEN, number))
                self._kernel.wait(waiting.ticket)
        if self._waiting:
            self._kernel.due.add(FlushStep.TOKENS)

    def expire(self, number: int) -> None:
        """Times out a read that waits for the events of its session token."""
        self._kernel.answer(LevelTimeout(self._waiting.pop(number).ticket, 0, 1))

    def _read(self, token: bytes, ticket: Hashable) -> _Waiting:
        # A separate table keeps replica ids that a client invented out of the system's table.
        table = ReplicaTable(REPLICA_CAPACITY_MAX)
        try:
            reader = Reader(token, table, size_bytes_max=MESSAGE_BYTES_MAX)
            version, shards = reader.integer(), reader.integer(SHARDS_MAX)
            system, shard, applied = reader.text(), reader.integer(SHARDS_MAX - 1), reader.context()
            base = reader.binary() if version == _VERSION_WITH_BASE else ROOT
            holes = () if base == ROOT or reader.is_at_end else _ranges(reader.context())
            reader.finish()
        except CrdtError as error:
            raise TokenInvalid(f"expected a session token from an earlier reply; {error}") from None
        if version not in (_VERSION, _VERSION_WITH_BASE) or shards != self._systems.shards or shard >= shards:
            raise TokenInvalid("the session token is from another cluster or version; read without it")
        return _Waiting(ticket, system, shard, _ranges(applied), base, holes)

    def _is_reached(self, waiting: _Waiting) -> bool:
        shard = self._systems.find(waiting.system, waiting.shard)
        if shard is None:
            return not waiting.ranges and waiting.base == ROOT
        for replica_id, first, last in waiting.ranges:
            replica = shard.table.find(replica_id)
            if replica is None or not covers(shard.applied, replica << DOT_BITS | first, replica << DOT_BITS | last):
                return False
        return waiting.base == ROOT or self._has_base(waiting, shard.applied)

    def _has_base(self, waiting: _Waiting, applied: CausalContext) -> bool:
        """Returns whether the events that a token names through its base are applied."""
        system = self._systems.draft(waiting.system)
        if waiting.base not in system.bases:
            return False
        has_tip = applied.base is system.bases.base(waiting.shard) and not applied.holes
        if has_tip and system.bases.leads_to_tip(waiting.base):
            return True
        missing = _dots_of_base(system, waiting.base, waiting.shard).difference(applied)
        excused = CausalContext(system.table)
        for replica_id, first, last in waiting.holes:
            if (replica := system.table.find(replica_id)) is not None:
                excused.add_run(replica << DOT_BITS | first, replica << DOT_BITS | last)
        return missing.issubset(excused)


def _dots_of_base(system: System, step: bytes, shard: int) -> CausalContext:
    return CausalContext.of_differences(system.table, system.bases.resolve(step + bytes((shard,))))


def _ranges(context: CausalContext) -> tuple[tuple[bytes, int, int], ...]:
    id_of = context.table.id_of
    return tuple([(id_of(first >> DOT_BITS), first & N_MAX, last & N_MAX) for first, last in context.intervals()])
