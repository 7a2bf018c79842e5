"""The errors of the data types. All are raised before any state is changed.

CrdtError
├── UnknownType            no data type has this name; the message suggests the closest name
├── InvalidOperation       the type has no such operation, or the arguments are wrong
│   ├── InsufficientRights a bounded counter's replica has too few rights; the message names a replica that has some
│   │   ├── SoldOut            the whole count is too low
│   │   └── RightsUnreachable  the count is high enough, but the node could not fetch the rights
│   └── InvalidValue       a value that the mesh can't hold: NaN, a set, an integer beyond 64 bits, too deep, too large
├── DataTypeMismatch       a state was joined with a state of another type, or with something that is not a state
├── CodecError             the bytes are not a valid encoding of the expected item
├── ReplicaTableFull       more replica ids than the table's capacity
└── ReplicaTableMismatch   values from two different replica tables were combined
"""

from typing import ClassVar, Literal


class CrdtError(Exception):
    """Base of all errors of the data types; nothing was changed."""

    outcome: ClassVar[Literal["not_applied"]] = "not_applied"


class UnknownType(CrdtError):
    """No data type has this name."""


class InvalidOperation(CrdtError):
    """The type has no such operation, the arguments are invalid, or the result would exceed a limit."""


class InsufficientRights(InvalidOperation):
    """This replica has too few rights in a bounded counter. It needs a transfer, or must reclaim stranded rights."""


class SoldOut(InsufficientRights):
    """The whole count of a bounded counter is too low, as far as this replica knows."""


class RightsUnreachable(InsufficientRights):
    """The count of a bounded counter is high enough, but the rest is at a node that cannot be reached."""


class InvalidValue(InvalidOperation):
    """A value has no canonical encoding, so it cannot be stored."""


class DataTypeMismatch(CrdtError):
    """A state was joined with a state of another type, or with an object that is not a state."""


class CodecError(CrdtError):
    """The bytes are not a valid encoding of the expected item. Nothing was changed."""


class ReplicaTableFull(CrdtError):
    """The replica table is at its capacity. The new replica id was not added."""


class ReplicaTableMismatch(CrdtError):
    """Dots from different replica tables were combined. A packed dot is meaningful only within its own table."""


def shorten(value: object, limit: int = 64) -> str:
    """Returns `repr(value)`, truncated to `limit` characters for use in an error message."""
    try:
        text = repr(value)
    except ValueError, RecursionError:  # an integer with thousands of digits, or deeply nested lists
        return f"<{type(value).__name__}>"
    return text if len(text) <= limit else text[: limit - 1] + "…"
