# The names say what is wrong, as the glossary has them; a suffix would only repeat the base class.
"""The errors of the data types. All are raised before any state is changed or any dot is allocated.

CrdtError
├── UnknownType            no data type has this name; the message suggests the closest name
├── InvalidOperation       the type has no such operation, or the arguments are wrong
│   ├── InsufficientRights a bounded counter's replica has too few rights; the message names a replica that has some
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
    """The type has no such operation, or its arguments don't fit; no dot was taken."""


class InsufficientRights(InvalidOperation):
    """The own rights in a bounded counter don't cover the amount; others can transfer some, or be reclaimed from."""


class InvalidValue(InvalidOperation):
    """A value that has no canonical encoding here."""


class DataTypeMismatch(CrdtError):
    """A state of another type, or no state at all, was to be joined."""


class CodecError(CrdtError):
    """Bytes from outside that are not an encoding of what was expected; nothing was changed."""


class ReplicaTableFull(CrdtError):
    """The replica table holds as many replica ids as it may; the new one was not added."""


class ReplicaTableMismatch(CrdtError):
    """Dots of two replica tables were about to be compared; a packed dot means something in its own table only."""


def shorten(value: object, limit: int = 64) -> str:
    """A `repr` bounded for error messages.

    Args:
        value: anything.
        limit: greatest length of the answer, in characters.
    """
    try:
        text = repr(value)
    except (ValueError, RecursionError):  # an integer of thousands of digits, lists within lists
        return f"<{type(value).__name__}>"
    return text if len(text) <= limit else text[: limit - 1] + "…"
