"""Seats: the voter list of the mesh, by the disks that put the names there, and the label that tells two lists apart.

The list is an add-wins set, joined like all state, so for a while two nodes may have different ones. A majority means
something only if all counted voters mean the same list. So each question to voters carries a label of the list that it
was asked under, and a voter answers it once it has that list:

    n0 to n2 vote, and a write is confirmed by n0 and n1. n3 and n4 join. n2 does not know them yet, and would go on to
    confirm for a majority of three, while n3 and n4, with n2's earlier events, make a majority of five.

A name is on the list by the dot of its addition, which no other disk can have made. A node that comes back without its
disk finds its name there under a *seat* that is not its own. It counts under a new one, which gives the list another
label.
"""

import contextlib
from collections.abc import Mapping
from hashlib import blake2b
from typing import Final, NamedTuple

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.dots import DOT_BITS, N_MAX
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.stores import dots_of
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.levels import MESH_SYSTEM, voters_key
from crdtmesh.replication.state.systems import Systems, shard_number
from crdtmesh.replication.update import Update
from crdtmesh.replication.updates import Updates

# Two lists that differ have the same label once in 2**32 times.
LABEL_BYTES: Final = 4

LIST_KEY: Final = voters_key(MESH_SYSTEM)

Seat = tuple[bytes, int]
"""A replica id, and the number of its dot."""


class VoterList(NamedTuple):
    """The voter list of the mesh itself, as `status` tells it.

    Attributes:
        label: equal on nodes that have the same list; 0 for an empty one.
        voters: their names, sorted.
        majority: how many of them make one.
        seats: by name, a hash of the seat; another disk under the name has another one.
        lost: voters without the disk on which they counted, once it is certain that majorities wait for these disks.
        awaited: peers that may be voters of another list; this node, which is new, does not count without them.
    """

    label: int
    voters: tuple[str, ...]
    majority: int
    seats: Mapping[str, bytes]
    lost: frozenset[str]
    awaited: frozenset[str]


class VoterRegistrations:
    """The voter list as this node has it.

    Attributes:
        label: of the list; 0 for none.
        length: how many names it has.
        is_listed: this node's name is on it.
        is_foreign: another disk has put the name there, perhaps beside this one.
    """

    __slots__ = ("_element", "_own", "_shard", "_systems", "_version", "is_foreign", "is_listed", "label", "length")

    def __init__(self, node: str, systems: Systems) -> None:
        self._element = values.encode(node)
        self._systems = systems
        self._shard = shard_number(LIST_KEY.key, systems.shards)
        self._own: frozenset[Seat] = frozenset()
        self._version = 0
        self.label = 0
        self.length = 0
        self.is_listed = False
        self.is_foreign = False

    def loaded(self, *, is_own: bool) -> None:
        """Takes up the list of the disk; the name is there by this same disk, or by one that was lost."""
        if is_own:
            self._own = self._seats().get(self._element, frozenset())
        self.look()

    def look(self) -> bool:
        """Whether the list has changed since the last look. Complexity: O(1) when it has not, else O(its length)."""
        shard = self._systems.find(MESH_SYSTEM, self._shard)
        entry = None if shard is None else shard.entries.find(LIST_KEY[1:])
        version = 0 if entry is None else entry.version
        if version == self._version:
            return False
        self._version = version
        seats = self._seats()
        before, self.label = self.label, _label(seats)
        own = seats.get(self._element, frozenset())
        replica_id = self._systems.clock.replica_id
        self.length = len(seats)
        self.is_listed = bool(own)
        self.is_foreign = any(seat not in self._own and seat[0] != replica_id for seat in own)
        if not self.is_foreign:
            self._own = own
        return self.label != before

    def by_name(self) -> dict[str, bytes]:
        """A hash of the seat of each name. Complexity: O(length)."""
        return {str(values.decode(name)): _hash({name: dots}) for name, dots in self._seats().items()}

    def has(self, name: str) -> bool:
        """Whether a node is on the list. Complexity: O(length)."""
        return values.encode(name) in self._seats()

    def replica_ids(self, name: str | None = None) -> set[bytes]:
        """The replica ids under which a node, or all of them, came onto the list. Complexity: O(length)."""
        seats = self._seats()
        found = seats.values() if name is None else [seats.get(values.encode(name), frozenset())]
        return {replica_id for each in found for replica_id, _ in each}

    def _seats(self) -> dict[bytes, frozenset[Seat]]:
        shard = self._systems.find(MESH_SYSTEM, self._shard)
        entry = None if shard is None else shard.entries.find(LIST_KEY[1:])
        if entry is None or shard is None:
            return {}
        id_of = shard.table.id_of
        return {
            name: frozenset((id_of(dot >> DOT_BITS), dot & N_MAX) for dot in dots_of(dots))
            for name, dots in entry.store.keys.items()
        }


def take_seat(updates: Updates, node: str, *, wall_ms: int) -> None:
    """Has this disk vote from here on, in place of the disk that the node had before."""
    with contextlib.suppress(ReplicationError):  # the disk refuses writes: then this node does not count
        updates.apply(Update(LIST_KEY, [Operation("add", (node,))]), ticket=None, wall_ms=wall_ms)


def _label(seats: dict[bytes, frozenset[Seat]]) -> int:
    return int.from_bytes(_hash(seats), "big") if seats else 0


def _hash(seats: dict[bytes, frozenset[Seat]]) -> bytes:
    digest = blake2b(digest_size=LABEL_BYTES)
    for name, dots in sorted(seats.items()):
        digest.update(len(name).to_bytes(4, "big") + name)
        for replica_id, number in sorted(dots):
            digest.update(replica_id + number.to_bytes(8, "big"))
    return digest.digest()
