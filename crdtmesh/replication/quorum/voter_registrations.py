"""Voter registrations, which tie each name on the mesh's voter list to a disk, and the list's configuration id.

The list is an add-wins set that is replicated like any other state, so two nodes may briefly have different lists. A
majority is valid only if all counted voters use the same list. Each request therefore carries a *configuration id*, a
hash of the requester's list, and a voter responds only once it has the same list. Without this rule:

    n0 to n2 vote, and n0 and n1 confirm a write. n3 and n4 join. n2 does not know them yet and keeps confirming for
    a majority of three, while n3 and n4, which caught up with n2's earlier state, form a majority of five with it.

A *registration* is the dot that added a name to the set, and no other disk can have created that dot. A node that
returns without its disk finds that its name has a *foreign* registration, made by the lost disk. The node must register
again before it counts toward quorum, and the new registration changes the configuration id.
"""

import contextlib
from collections.abc import Mapping
from hashlib import blake2b
from typing import Final, NamedTuple

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.dots import DOT_BITS, N_MAX
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.stores import dots_of
from crdtmesh.replication.agreement.registers import current
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.levels import MESH_SYSTEM, REMOVED_FROM_KEY, voters_key
from crdtmesh.replication.state.entries.events import Event
from crdtmesh.replication.state.entries.keyspace import shard_number
from crdtmesh.replication.state.shards.systems import Systems
from crdtmesh.replication.update import Update
from crdtmesh.replication.updates import Updates

# Size of a configuration id, the hash of a voter list. Two different lists collide with probability 2**-32.
CONFIGURATION_ID_BYTES: Final = 4

LIST_KEY: Final = voters_key(MESH_SYSTEM)

Registration = tuple[bytes, int]
"""The dot that added a name to the voter list: a replica id and a counter."""


class VoterList(NamedTuple):
    """A snapshot of the mesh's voter list, as `status` reports it.

    Attributes:
        configuration_id: a hash of the list. It is equal on nodes that have the same list, and 0 for an empty list.
        voters: the names, sorted.
        majority: how many voters form a majority.
        registrations: for each voter, a hash of the dot that added its name to the list. It changes if another disk
            registers under the name.
        lost: voters that lost their disks. Empty until it is certain that no majority can form without these disks.
        awaited: peers that may be voters on another list. This node is new, and waits for them before it counts toward
            quorum.
    """

    configuration_id: int
    voters: tuple[str, ...]
    majority: int
    registrations: Mapping[str, bytes]
    lost: frozenset[str]
    awaited: frozenset[str]


class VoterRegistrations:
    """This node's view of the mesh's voter list. The attributes are as of the last `refresh`.

    Attributes:
        configuration_id: a hash of the list; 0 for an empty list.
        length: the number of names.
        is_listed: whether this node's name is on the list.
        is_foreign: whether another disk has registered this node's name. This disk may also have registered it.
    """

    __slots__ = (
        "_element",
        "_own",
        "_shard",
        "_systems",
        "_version",
        "configuration_id",
        "is_foreign",
        "is_listed",
        "length",
    )

    def __init__(self, node: str, systems: Systems) -> None:
        self._element = values.encode(node)
        self._systems = systems
        self._shard = shard_number(LIST_KEY.key, systems.shards)
        self._own: frozenset[Registration] = frozenset()
        self._version = 0
        self.configuration_id = 0
        self.length = 0
        self.is_listed = False
        self.is_foreign = False

    def loaded(self, *, is_own: bool) -> None:
        """Reads the stored voter list. `is_own` says whether this node's name was added from this disk."""
        if is_own:
            self._own = self._registrations().get(self._element, frozenset())
        self.refresh()

    def refresh(self) -> bool:
        """Rereads the voter list and returns whether it has changed. Complexity: O(1) if it has not, else O(length)."""
        shard = self._systems.find(MESH_SYSTEM, self._shard)
        entry = None if shard is None else shard.entries.find(LIST_KEY[1:])
        version = 0 if entry is None else entry.version
        if version == self._version:
            return False
        self._version = version
        registrations = self._registrations()
        before, self.configuration_id = self.configuration_id, _configuration_id(registrations)
        own = registrations.get(self._element, frozenset())
        replica_id = self._systems.clock.replica_id
        self.length = len(registrations)
        self.is_listed = bool(own)
        self.is_foreign = any(seat not in self._own and seat[0] != replica_id for seat in own)
        if not self.is_foreign:
            self._own = own
        return self.configuration_id != before

    def is_early(self, event: Event) -> bool:
        """Returns whether a pushed event demotes a voter from another list than this node's. Complexity: O(length).

        Pushes of different nodes arrive in any order. Such an event is left to anti-entropy, which sends the whole
        list. Otherwise a node could be a majority of a list that never existed:

            n3 and n4 replace n0 and n1. n2 receives both demotions before the promotions, and is the only voter.
        """
        for part in event.parts:
            if part.name == REMOVED_FROM_KEY[1:]:
                return bool(current(part.delta.store) != _configuration_id(self._registrations()))
        return False

    def by_name(self) -> dict[str, bytes]:
        """Returns, for each voter, a hash of the dots that added its name to the list. Complexity: O(length)."""
        return {str(values.decode(name)): _hash({name: dots}) for name, dots in self._registrations().items()}

    def has(self, name: str) -> bool:
        """Whether a node is on the voter list. Complexity: O(length)."""
        return values.encode(name) in self._registrations()

    def replica_ids(self, name: str | None = None) -> set[bytes]:
        """Returns the replica ids that registered `name`, or any voter if it is None. Complexity: O(length)."""
        registrations = self._registrations()
        found = registrations.values() if name is None else [registrations.get(values.encode(name), frozenset())]
        return {replica_id for each in found for replica_id, _ in each}

    def _registrations(self) -> dict[bytes, frozenset[Registration]]:
        shard = self._systems.find(MESH_SYSTEM, self._shard)
        entry = None if shard is None else shard.entries.find(LIST_KEY[1:])
        if entry is None or shard is None:
            return {}
        id_of = shard.table.id_of
        return {
            name: frozenset((id_of(dot >> DOT_BITS), dot & N_MAX) for dot in dots_of(dots))
            for name, dots in entry.store.keys.items()
        }


def register(updates: Updates, node: str, *, wall_ms: int) -> None:
    """Adds the node's name to the voter list with a new dot, which replaces the known dots of its earlier disks."""
    # if the disk refuses writes, this node stays unregistered and out of quorums
    with contextlib.suppress(ReplicationError):
        updates.apply(Update(LIST_KEY, [Operation("add", (node,))]), ticket=None, wall_ms=wall_ms)


def _configuration_id(registrations: dict[bytes, frozenset[Registration]]) -> int:
    return int.from_bytes(_hash(registrations), "big") if registrations else 0


def _hash(registrations: dict[bytes, frozenset[Registration]]) -> bytes:
    digest = blake2b(digest_size=CONFIGURATION_ID_BYTES)
    for name, dots in sorted(registrations.items()):
        digest.update(len(name).to_bytes(4, "big") + name)
        for replica_id, number in sorted(dots):
            digest.update(replica_id + number.to_bytes(8, "big"))
    return digest.digest()
