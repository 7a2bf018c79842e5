"""What the declarations mean for changes, transfers, deletions and listings, in the form that each of these needs."""

from typing import Final

from crdtmesh.replication.hidden import companion_kinds, mesh_kinds
from crdtmesh.replication.hidden.kind import Change, Deletion, HiddenKind, Listing, Transfer
from crdtmesh.replication.outputs import EntryKey

KINDS: Final[tuple[HiddenKind, ...]] = (*mesh_kinds.KINDS, *companion_kinds.KINDS)

RUNTIME_PREFIXES: Final[tuple[str, ...]] = tuple(
    [kind.prefix for kind in mesh_kinds.KINDS if kind.change is Change.RUNTIME]
)
SETTINGS: Final[tuple[HiddenKind, ...]] = tuple([kind for kind in KINDS if kind.change is Change.SETTING])
OF_SCHEDULER: Final[tuple[HiddenKind, ...]] = tuple([kind for kind in KINDS if kind.change is Change.SCHEDULER])

PREFIXES_IN_STEPS: Final[tuple[str, ...]] = tuple(
    [kind.prefix for kind in mesh_kinds.KINDS if kind.transfer is Transfer.IN_STEPS]
)
_MARKS_IN_STEPS: Final = tuple([kind.mark for kind in companion_kinds.KINDS if kind.transfer is Transfer.IN_STEPS])

DELETED_BY_MARK: Final[tuple[HiddenKind, ...]] = tuple([kind for kind in KINDS if kind.deletion is Deletion.BY_MARK])

PRIVATE_PREFIXES: Final[tuple[str, ...]] = tuple(
    [kind.prefix for kind in mesh_kinds.KINDS if kind.listing is Listing.OPERATORS and not kind.mark]
)
OWN_SYSTEM_PREFIXES: Final[tuple[str, ...]] = tuple(
    [kind.prefix for kind in mesh_kinds.KINDS if kind.listing is Listing.OWN_SYSTEMS]
)
FILTERED_KEYS: Final[tuple[str, ...]] = tuple(
    [kind.prefix for kind in mesh_kinds.KINDS if kind.listing is Listing.OWN_ITEMS]
)

_BOOKKEEPING_PREFIXES: Final = tuple([kind.prefix for kind in mesh_kinds.KINDS if kind.is_bookkeeping and kind.prefix])


def is_announced_in_steps(companion: str) -> bool:
    """Whether the announcement of a companion that a transfer or a repair has changed may wait."""
    return any(mark in companion for mark in _MARKS_IN_STEPS)


def is_bookkeeping(key: EntryKey) -> bool:
    """Whether an entry of `_mesh`, or a companion of one, holds no user's data."""
    return key.key.startswith(_BOOKKEEPING_PREFIXES) or mesh_kinds.ANNOUNCEMENT.includes(key)
