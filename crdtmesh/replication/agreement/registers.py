"""Registers whose writes have one order: how their values are read; `runtime` writes them.

Such a value is a list whose third item, its tags, has the *stamp* of the write: the ballot and the number of the write.
Of values that were written concurrently the one with the greatest stamp stands, whatever the clocks say. The expiry
stands inside the value, too: kept beside it, it would outlive the value.

    A sets a value that expires at ten, and is overtaken. B's value never expires. Both events reach all nodes, and at
    ten they would hide B's value.
"""

from collections.abc import Mapping
from typing import Any, Final

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.base import DataType
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.errors import CodecError
from crdtmesh.crdts.registers.register_lww import Cell, RegisterStore
from crdtmesh.replication.agreement.ballots import BALLOT_BYTES

REGISTER_TYPE: Final = "LWWRegister"

AGREED_URL: Final = "crdtmesh/value"
"""In the place of a type URL: a version of so many bytes follows, and the canonical bytes of a plain value."""

VERSION_BYTES: Final = 8

# Beside the tags of an actor, which never sees these. Nodes that don't know them pass them on.
STAMPS_TAG: Final = "crdtmesh.stamps"
UNTIL_TAG: Final = "crdtmesh.until"
OPERATIONS_TAG: Final = "crdtmesh.operations"
CALLS_TAG: Final = "crdtmesh.calls"
EVENTS_TAG: Final = "crdtmesh.events"
PLACES_TAG: Final = "crdtmesh.places"
ROWS_TAG: Final = "crdtmesh.rows"
PINS_TAG: Final = "crdtmesh.pins"
OWN_TAGS: Final = frozenset(
    {STAMPS_TAG, UNTIL_TAG, OPERATIONS_TAG, CALLS_TAG, EVENTS_TAG, PLACES_TAG, ROWS_TAG, PINS_TAG}
)

STAMP_BYTES: Final = BALLOT_BYTES + 8

_LONG_BYTES_MIN: Final = 1_024

GONE_MS: Final = -1
"""In the place of a time: the value was deleted, whatever the clocks say."""


def value_of(data_type: DataType[Any], store: Any) -> PlainValue:
    """The value of an entry as readers see it: in reads, watches, explanations and lists of changes alike."""
    return plain(current(store)) if data_type.name == REGISTER_TYPE else data_type.value(store)


def plain(kept: Any) -> PlainValue:
    """The value of a register for users, without the tags that the mesh keeps in it for itself.

    An agreed value is plain, None for nothing; an opaque state is its type URL, bytes and tags.
    """
    match kept:
        case [str(type_url), bytes(data), Mapping()] if type_url == AGREED_URL:
            try:
                return values.decode(data[VERSION_BYTES:])
            except CodecError:
                return None
        case [str(type_url), bytes(data), Mapping() as tags] if STAMPS_TAG in tags:
            return [type_url, data, {str(name): str(text) for name, text in tags.items() if name not in OWN_TAGS}]
    return kept  # type: ignore[no-any-return]


def current(store: RegisterStore) -> Any:
    """The winning value of a register as it is kept; None when there is none."""
    if not store:
        return None
    return decoded(max(store.values()) if len(store) == 1 else by_rank(store)[0])


def current_state(store: RegisterStore) -> Any:
    """The winning value, if it may be one with a stamp; None for others: to read a long one takes long."""
    if len(store) == 1:
        [(_, _, canonical)] = store.values()
        if len(canonical) > _LONG_BYTES_MIN and [*map(type, values.first_items_of(canonical, 2))] != [str, bytes]:
            return None
    return current(store)


def by_rank(store: RegisterStore) -> list[Cell]:
    """The writes in a register, the winning one first."""
    return sorted(store.values(), key=lambda cell: (_stamp(decoded(cell)), cell), reverse=True)


def unheard(store: RegisterStore) -> Cell | None:
    """The latest plain write beside an agreed value: its node had not heard yet that the value is agreed."""
    if len(store) < 2:
        return None
    standing, *others = by_rank(store)
    match decoded(standing):
        case [str(type_url), bytes(), Mapping()] if type_url == AGREED_URL:
            return next((cell for cell in others if not _is_state(decoded(cell))), None)
    return None


def _is_state(kept: Any) -> bool:
    match kept:
        case [str(), bytes(), Mapping()]:
            return True
    return False


def until_in(store: RegisterStore) -> int | None:
    """When the winning value of a register expires, in milliseconds since 1970; None when it does not say."""
    match current(store):
        case [str(), bytes(), Mapping() as tags] if isinstance(until_ms := tags.get(UNTIL_TAG), int):
            return until_ms
    return None


def decoded(cell: Cell) -> Any:
    """The value of one write; None for one that can't be read."""
    try:
        return values.decode(cell[2])
    except CodecError:
        return None


def _stamp(value: Any) -> bytes:
    match value:
        case [str(), bytes(), Mapping() as tags] if isinstance(stamps := tags.get(STAMPS_TAG), bytes):
            return stamps[:STAMP_BYTES]
    return b""
