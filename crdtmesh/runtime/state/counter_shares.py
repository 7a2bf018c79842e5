"""How the rights of a bounded counter are shared among nodes.

Each counter has a record in `_mesh`. It names nodes instead of replica ids, so it outlives their restarts:

    user NODE        the node has updated the counter, and keeps a share of its rights
    placed ID NODE   the amount that users of NODE transferred to a replica id, whose node moves it to the next field
    pinned NODE      the amount that users placed at the node. Up to this much stays there, until it has spent all.
    owed NODE        the placed rights that the node handed over when it stopped, and requests again when it is back

The record only guides transfers. A stale or lost record cannot cause overselling, because the counter itself checks
each decrement and each transfer.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.counters.counter_bounded import BOUNDED_COUNTER
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.hidden import mesh_kinds
from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica

COUNTER_TYPE: Final = BOUNDED_COUNTER.name
RECORD_TYPE: Final[str] = mesh_kinds.RIGHTS_SHARES.type_name

_PREFIX: Final = mesh_kinds.RIGHTS_SHARES.prefix

# A record with this many users drops those that are not members, because each rollout of pods brings new names. A
# smaller record keeps them, since a node that is joining may not be listed as a member yet.
PRUNED_USERS_MIN: Final = 32


class ShareRecord:
    """A counter's record, as of the time at which this object was created."""

    def __init__(self, replica: Replica, counter: EntryKey, wall_ms: int) -> None:
        self._replica = replica
        self._key = EntryKey(MESH_SYSTEM, f"{_PREFIX}{counter.system}\x1f{counter.key}", RECORD_TYPE)
        self._wall_ms = wall_ms
        entry = replica.read(self._key)
        value = None if entry is None else entry.value()
        items = value.items() if isinstance(value, Mapping) else ()
        self._fields = {str(field): amount for field, amount in items if isinstance(amount, int)}

    def is_user(self, node: str) -> bool:
        """Whether a node has updated the counter."""
        return f"user {node}" in self._fields

    def placed(self, node: str, replica_id: bytes) -> int:
        """Returns the amount that users have placed at a node, whose current replica id is given."""
        return sum(self._fields.get(field, 0) for field in [f"pinned {node}", *self._placements(replica_id)])

    def owed(self, node: str) -> int:
        """Returns the placed rights that a node handed over when it stopped, and has not got back yet."""
        return self._fields.get(f"owed {node}", 0)

    def add_user(self, node: str) -> None:
        """Records that a node uses the counter."""
        if self.is_user(node):
            return
        users = [field.removeprefix("user ") for field in self._fields if field.startswith("user ")]
        if len(users) >= PRUNED_USERS_MIN:
            self._remove([f"user {user}" for user in users if not self._replica.succession.is_member(user)])
        self._set(f"user {node}", 0)

    def place(self, node: str, receiver: str, amount: int) -> None:
        """Records a user's transfer from this node to a replica id, given in hex."""
        field = f"placed {receiver} {node}"
        self._set(field, self._fields.get(field, 0) + amount)

    def pin(self, node: str, *, owed: int) -> None:
        """Records the rights that were placed at this node under its name."""
        self._set(f"pinned {node}", self.placed(node, self._replica.replica_id))
        self._set(f"owed {node}", owed)
        self._remove(self._placements(self._replica.replica_id))

    def unpin(self, node: str) -> None:
        """Records that this node has spent its placed rights."""
        self._remove([f"pinned {node}", f"owed {node}", *self._placements(self._replica.replica_id)])

    def _placements(self, replica_id: bytes) -> list[str]:
        prefix = f"placed {replica_id.hex()} "
        return [field for field in self._fields if field.startswith(prefix)]

    def _set(self, field: str, value: int) -> None:
        if self._fields.get(field) != value:
            self._fields[field] = value
            self._write([Operation("put", (field, value))])

    def _remove(self, fields: Sequence[str]) -> None:
        if removals := [Operation("remove", (field,)) for field in fields if field in self._fields]:
            self._write(removals)

    def _write(self, operations: Sequence[Operation]) -> None:
        with suppress(ReplicationError):  # a node that cannot write reports that to the callers of its updates
            self._replica.update(self._key, operations, ticket=None, wall_ms=self._wall_ms)


def counter_of(record: EntryKey) -> EntryKey | None:
    """Returns the counter to which a record belongs, or None if the key is not that of a record."""
    if record.system != MESH_SYSTEM or not record.key.startswith(_PREFIX):
        return None
    system, _, key = record.key.removeprefix(_PREFIX).partition("\x1f")
    return EntryKey(system, key, COUNTER_TYPE)


def recorded_counters(replica: Replica) -> Iterator[EntryKey]:
    """Yields the counters that have a record."""
    for record in replica.keys(MESH_SYSTEM, _PREFIX, type_name=RECORD_TYPE):
        if (counter := counter_of(record)) is not None:
            yield counter


def rights_in(replica: Replica, counter: EntryKey) -> dict[bytes, int]:
    """Returns the rights of each replica id, as far as this node knows."""
    entry = replica.read(counter)
    return {} if entry is None else BOUNDED_COUNTER.rights(entry.store)


def own_rights(replica: Replica, counter: EntryKey) -> int:
    """Returns this node's rights. Unlike `rights_in`, it does not visit the totals of ended runs."""
    entry = replica.read(counter)
    return 0 if entry is None else BOUNDED_COUNTER.held(entry.store, replica.replica_id)


def rights_needed(operations: Sequence[Operation]) -> int:
    """Returns the rights that a node must hold before these increments and decrements; 0 if there is anything else."""
    needed = spent = 0
    for operation in operations:
        amount = operation.arguments[0] if operation.arguments else 1
        if operation.name not in ("increment", "decrement") or not isinstance(amount, int) or amount < 0:
            return 0
        spent += amount if operation.name == "decrement" else -amount
        needed = max(needed, spent)
    return needed


class Demand(NamedTuple):
    """The rights that a node requests from one peer.

    Attributes:
        needed: the amount that waiting decrements lack. The peer gives it even if nothing remains there.
        wanted: the amount that would also give the node its share.
        share: the amount that the peer keeps, unless it is `needed`.
    """

    needed: int
    wanted: int
    share: int

    def granted(self, held: int, *, placed: int) -> int:
        """Returns the amount to transfer for a peer that holds `held`, and at which users have placed `placed`."""
        spare = min(self.wanted, held - placed - self.share)
        return max(0, min(self.needed, held), spare)


def plan_request(
    balance: int, peers: Mapping[str, int], placed: Mapping[str, int], target: int | None = None
) -> tuple[str, Demand] | None:
    """Returns the peer to ask for rights and the demand, or None if this node has enough or no peer can give any.

    A node asks once it has less than half of an equal share, and its peer keeps a whole share. Each such transfer makes
    the shares more equal, so transfers end when the updates do.

    Args:
        balance: this node's rights, minus those that its waiting decrements need.
        peers: the rights of the reachable peers that use the counter or hold rights.
        placed: the amounts that users have placed at peers. They are requested last, and only if they are needed.
        target: the balance to reach instead of an equal share.
    """
    free = {peer: held - placed.get(peer, 0) for peer, held in peers.items()}
    if target is None:
        movable = [amount for peer, amount in free.items() if amount > 0 or not placed.get(peer)]
        share = max(0, balance + sum(movable)) // (len(movable) + 1)
        wanted = share - balance if 2 * balance < share else 0
    else:
        share = 0
        wanted = max(0, target - balance)
    demand = Demand(max(0, -balance), wanted, share)
    able = [peer for peer, held in peers.items() if demand.granted(held, placed=placed.get(peer, 0))]
    if not able:
        return None
    return max(able, key=lambda peer: (free[peer], peer)), demand


def plan_requests(
    balance: int, peers: Mapping[str, int], placed: Mapping[str, int], target: int | None = None
) -> dict[str, Demand]:
    """Repeats `plan_request` until the waiting decrements are covered. Returns the demand for each peer.

    The requests are sent together. One after another, a sale of the last items would time out in a large or slow mesh.
    """
    demands: dict[str, Demand] = {}
    held = dict(peers)
    while (planned := plan_request(balance, held, placed, target)) is not None:
        peer, demand = planned
        demands[peer] = demand
        granted = demand.granted(held[peer], placed=placed.get(peer, 0))
        held[peer] -= granted
        balance += granted
        if balance >= 0:
            break
    return demands
