"""Operations of users on a data type, as plain data that can be logged, sent and replayed."""

import difflib
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.errors import InvalidOperation, shorten

ARGUMENTS_MAX: Final = 15
"""Maximum number of arguments of an operation that ends with `*arguments`.

Each level of nested maps (`mixed_maps.NESTING_MAX`) takes a key, a type and an operation name, and the innermost
operation takes at most three arguments.
"""


@dataclass(frozen=True, slots=True)
class Operation:
    """One call of a mutator, such as `Operation("add", ("milk",))`.

    Attributes:
        name: the mutator; each type lists its own in `operations`.
        arguments: plain values, which the type validates. Must be a tuple or a list, even for a single argument.
    """

    name: str
    arguments: tuple[PlainValue, ...] | list[PlainValue] = ()


class SizedOperations(tuple[Operation, ...]):  # noqa: SLOT001 - tuple subclasses cannot have slots
    """The operations of a large update with their cached size, which is slow to compute and needed several times.

    Attributes:
        size_bytes: approximate number of bytes that the operations add to an entry.
    """

    size_bytes: int


def require_operation(type_name: str, operation: Operation, known: Mapping[str, tuple[str, ...]]) -> None:
    """Checks that a type has an operation, and that the operation has the right number of arguments.

    Args:
        type_name: used in the error message.
        operation: the operation to check.
        known: the type's `DataType.operations`.

    Raises:
        InvalidOperation: the message suggests the closest known name, or lists the expected arguments.
    """
    names = known.get(operation.name)
    if names is None:
        raise InvalidOperation(f"{type_name} has no operation {operation.name!r:.64}{nearest(operation.name, known)}")
    arguments = operation.arguments
    if type(arguments) is not tuple and not isinstance(arguments, list):
        raise InvalidOperation(
            f"{type_name}.{operation.name} takes its arguments as a tuple, ('milk',) if there is one, "
            f"got {shorten(arguments)}"
        )
    if len(arguments) != len(names):
        _require_number(f"{type_name}.{operation.name}", len(arguments), names)


def _require_number(called: str, count: int, names: tuple[str, ...]) -> None:
    least = sum("=" not in name and not name.startswith("*") for name in names)
    most = ARGUMENTS_MAX if names and names[-1].startswith("*") else len(names)
    if least <= count <= most:
        return
    expected = str(least) if least == most else f"{least} to {most}"
    noun = "argument" if expected == "1" else "arguments"
    raise InvalidOperation(f"{called} takes {expected} {noun}, got {count}: {called}({', '.join(names)})")


def nearest(name: str, known: Mapping[str, object]) -> str:
    """Returns an error message suffix that suggests the closest known name (ignoring case) or lists all names."""
    folded = {each.casefold(): each for each in known}
    close = difflib.get_close_matches(str(name)[:64].casefold(), folded, n=1)
    return f"; did you mean {folded[close[0]]!r}?" if close else f"; it has {', '.join(sorted(known))}"
