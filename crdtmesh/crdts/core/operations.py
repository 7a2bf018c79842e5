"""Operations of users on a data type, as plain data that can be logged, sent and replayed."""

import difflib
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.errors import InvalidOperation, shorten

ARGUMENTS_MAX: Final = 15
"""Of an operation that ends with `*arguments`: key, type and operation for each of the maps that may be within each
other (`mixed_maps.NESTING_MAX`), and at most three arguments of the operation at its end."""


@dataclass(frozen=True, slots=True)
class Operation:
    """One call of a mutator, such as `Operation("add", ("milk",))`.

    Attributes:
        name: the mutator; each type lists its own in `operations`.
        arguments: plain values, checked by the type; a tuple (or a list) also where there is one.
    """

    name: str
    arguments: tuple[PlainValue, ...] | list[PlainValue] = ()


class SizedOperations(tuple[Operation, ...]):  # noqa: SLOT001 - a tuple has no room for slots
    """Operations of a long update with their size: to add it up takes long, and it is asked for several times.

    Attributes:
        size_bytes: roughly what they add to an entry.
    """

    size_bytes: int


def require_operation(type_name: str, operation: Operation, known: Mapping[str, tuple[str, ...]]) -> None:
    """Refuse an operation that a type does not have, or has with other or another number of arguments.

    Args:
        type_name: for the message.
        operation: what was asked for.
        known: the names of the arguments of each operation of the type, as `DataType.operations` has them.

    Raises:
        InvalidOperation: with the nearest known name, or with the arguments that there should be.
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
    """The end of an error message about an unknown name: the nearest known one whatever its case, or all of them."""
    folded = {each.casefold(): each for each in known}
    close = difflib.get_close_matches(str(name)[:64].casefold(), folded, n=1)
    return f"; did you mean {folded[close[0]]!r}?" if close else f"; it has {', '.join(sorted(known))}"
