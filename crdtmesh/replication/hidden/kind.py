"""What the declaration of a kind of hidden entry says. The values of the enums are the words of the design page."""

import enum
from typing import Final, NamedTuple

from crdtmesh.common.entry_keys import MESH_SYSTEM
from crdtmesh.replication.outputs import EntryKey

SEPARATOR: Final = "\0"
"""Ends the part of a key that selects its shard, and begins a companion's mark. No user's key may contain it."""


class Change(enum.Enum):
    """Who learns that an entry has changed."""

    ALL = ""
    RUNTIME = "Only the runtime"
    SCHEDULER = "Only the scheduler"
    SETTING = "Reloaded as a setting"


class Transfer(enum.Enum):
    """When a change is announced that a shard transfer or a large repair has brought.

    Announcing a numerous kind at once would stall the loop. Its owner must read the entry again before it acts on it.
    """

    AT_ONCE = ""
    IN_STEPS = "In steps"
    AS_CALL = "In steps, but indexed at once"


class Deletion(enum.Enum):
    """What the deletion of an actor does with its entries of a kind."""

    NOTHING = ""
    BY_OWNER = "Removed by its owner"
    BY_MARK = "Found by its mark, and removed after a projection's state"


class Listing(enum.Enum):
    """Which clients may read and list the entries."""

    UNRESTRICTED = ""
    OWN_SYSTEMS = "Clients of its system"
    OWN_ITEMS = "Clients, without the items of closed systems"
    OPERATORS = "Operators"


class HiddenKind(NamedTuple):
    """One kind of hidden entry.

    Attributes:
        owner: the module below `crdtmesh` that defines its value.
        prefix: how its key in `_mesh` begins. With neither a prefix nor a mark, the key is a node's name.
        mark: what follows the key of the entry that it belongs to.
        is_bookkeeping: a node writes it about itself or its peers, so it may be lost when that node leaves.
    """

    content: str
    owner: str
    type_name: str
    prefix: str = ""
    mark: str = ""
    change: Change = Change.ALL
    transfer: Transfer = Transfer.AT_ONCE
    deletion: Deletion = Deletion.NOTHING
    listing: Listing = Listing.UNRESTRICTED
    is_bookkeeping: bool = False

    def key(self, name: str = "") -> EntryKey:
        """Returns the key of an entry in `_mesh`."""
        return EntryKey(MESH_SYSTEM, self.prefix + name + self.mark, self.type_name)

    def includes(self, key: EntryKey) -> bool:
        """Whether an entry is of this kind."""
        if key.type_name != self.type_name:
            return False
        if self.mark:
            return self.mark in key.key and key.key.startswith(self.prefix)
        if key.system != MESH_SYSTEM or SEPARATOR in key.key:
            return False
        return key.key.startswith(self.prefix) if self.prefix else key.key.isprintable()
