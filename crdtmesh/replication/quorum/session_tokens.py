"""Session tokens: let a read at one node wait for the updates and reads that a client did at another.

A token holds the events of one shard that were applied when an update or a read was answered. It is valid at every
node, and after restarts. A read that brings a token shows at least the state that the token's answer showed. So a
client reads its own writes, and never an older state than before. Driven by `Replica`.

A client gets a token as text, SHARD-DISK.TOKEN. It keeps the latest one for each text before the full stop, and brings
all of them. On one disk the applied events only grow, so there a later token includes an earlier one. Tokens of two
disks don't include each other:

    update x at node a:  3-a.{x}
    update y at node b:  3-b.{y}    node b has not received x yet
    read at node b:      waits for both; with the second token alone it would lack x
"""

import base64
from collections.abc import Hashable
from typing import NamedTuple

from crdtmesh.crdts.core.codec import Reader, Writer
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import DOT_BITS, N_MAX, ReplicaTable
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.replication.errors import TokenInvalid
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.options import MESSAGE_BYTES_MAX, SHARDS_MAX
from crdtmesh.replication.outputs import LevelTimeout
from crdtmesh.replication.state.events import covers
from crdtmesh.replication.task_kinds import FlushStep, Timer

_VERSION = 1

# The first bytes of a replica id that stand for a disk: enough to tell all disks of a mesh apart.
_ID_BYTES = 6


def token_of(text: str) -> bytes:
    """The token in a client's text.

    Raises:
        TokenInvalid: the text has no token.
    """
    try:
        # Without `validate` characters that don't belong there are skipped, and the rest is read as another token.
        return base64.b64decode(text.partition(".")[2].encode(), altchars=b"-_", validate=True)
    except ValueError:
        raise TokenInvalid("a token of an earlier answer expected; read without it") from None


class _Waiting(NamedTuple):
    ticket: Hashable
    system: str
    shard: int
    # By replica id, since the reader may not know all of them yet.
    runs: tuple[tuple[bytes, int, int], ...]


class Tokens:
    """Makes tokens, and has reads wait for the events of theirs.

    Attributes:
        disk_id: names the disk of this node; if it is empty, the replica id of this run is used instead.
    """

    def __init__(self, kernel: Kernel) -> None:
        self.disk_id = ""
        self._kernel = kernel
        self._systems = kernel.systems
        self._waiting: dict[int, _Waiting] = {}
        self._number = 0
        # The last token of each shard, with the revision of which it tells.
        self._made: dict[tuple[str, int], tuple[int, bytes]] = {}

    def make(self, system: str, number: int) -> bytes:
        """The token of a shard as it is now. Complexity: O(replica ids) when an event was applied since the last."""
        shard = self._systems.find(system, number)
        if shard is None:
            return self._written(system, number, CausalContext(ReplicaTable()))
        made = self._made.get((system, number))
        if made is None or made[0] != shard.revision:
            made = self._made[system, number] = shard.revision, self._written(system, number, shard.applied)
        return made[1]

    def make_own(self, system: str, number: int) -> bytes:
        """The token of the events that this run of the node has made itself: short enough for the text of an error."""
        shard = self._systems.find(system, number)
        replica = None if shard is None else shard.table.find(self._systems.clock.replica_id)
        if shard is None or replica is None:
            return self._written(system, number, CausalContext(ReplicaTable()))
        own = CausalContext.of_bounds(shard.table, shard.applied.bounds_of(replica))
        return self._written(system, number, own)

    def text(self, number: int, token: bytes) -> str:
        """A token of a shard as clients get it."""
        disk_id = self.disk_id or self._systems.clock.replica_id[:_ID_BYTES].hex()
        return f"{number}-{disk_id}.{base64.urlsafe_b64encode(token).decode()}"

    def _written(self, system: str, number: int, applied: CausalContext) -> bytes:
        writer = Writer(applied.table)
        writer.integer(_VERSION)
        writer.integer(self._systems.shards)
        writer.text(system)
        writer.integer(number)
        writer.context(applied)
        return writer.finish()

    def await_token(self, token: bytes, ticket: Hashable, *, timeout_ns: int, now_ns: int) -> None:
        """Has `Committed(ticket)` emitted when the events of a token are applied and on disk here, else `LevelTimeout`.

        Raises:
            TokenInvalid: the token is not of this cluster.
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
        """Looks which tokens are reached."""
        for number, waiting in list(self._waiting.items()):
            if self._is_reached(waiting):
                del self._waiting[number]
                self._kernel.timers.cancel((Timer.TOKEN, number))
                self._kernel.wait(waiting.ticket)
        if self._waiting:
            self._kernel.due.add(FlushStep.TOKENS)

    def expire(self, number: int) -> None:
        """The time of a reader is over."""
        self._kernel.answer(LevelTimeout(self._waiting.pop(number).ticket, 0, 1))

    def _read(self, token: bytes, ticket: Hashable) -> _Waiting:
        # A table of its own: replica ids that a client made up must not fill the table of the system.
        table = ReplicaTable()
        try:
            reader = Reader(token, table, size_bytes_max=MESSAGE_BYTES_MAX)
            version, shards = reader.integer(), reader.integer(SHARDS_MAX)
            system, shard, applied = reader.text(), reader.integer(SHARDS_MAX - 1), reader.context()
            reader.finish()
        except CrdtError as error:
            raise TokenInvalid(f"a token of an earlier answer expected; {error}") from None
        if version != _VERSION or shards != self._systems.shards or shard >= shards:
            raise TokenInvalid("a token of this cluster and version expected, got one of another; read without it")
        runs = tuple(
            (table.id_of(first >> DOT_BITS), first & N_MAX, last & N_MAX) for first, last in applied.intervals()
        )
        return _Waiting(ticket, system, shard, runs)

    def _is_reached(self, waiting: _Waiting) -> bool:
        shard = self._systems.find(waiting.system, waiting.shard)
        if shard is None:
            return not waiting.runs
        for replica_id, first, last in waiting.runs:
            replica = shard.table.find(replica_id)
            if replica is None or not covers(shard.applied, replica << DOT_BITS | first, replica << DOT_BITS | last):
                return False
        return True
