"""Converts between SDK values and protobuf messages. Unlike protobuf's errors, these name the bad argument."""

import dataclasses
import functools
from collections.abc import Callable, Mapping
from typing import Any, ParamSpec, TypeVar, cast, get_args, get_origin, get_type_hints

from crdtmesh.wire.payloads import PayloadError

P = ParamSpec("P")
D = TypeVar("D")
M = TypeVar("M")

_ARGUMENTS = {"type": "type_name"}
"""Maps protobuf field names to SDK argument names where they differ."""


def message_of(kind: Callable[P, M], *values: P.args, **fields: P.kwargs) -> M:
    """Builds a protobuf message from its fields.

    Raises:
        TypeError: an argument has the wrong type.
        PayloadError: a string contains surrogates, which cannot be encoded.
    """
    try:
        return kind(*values, **fields)
    except TypeError, UnicodeEncodeError:
        _refuse_misfit(kind, fields)
        raise


def _refuse_misfit(kind: Any, fields: Mapping[str, object]) -> None:
    """Finds the field that protobuf rejects, and raises an error that names it."""
    for field, value in fields.items():
        name = _ARGUMENTS.get(field, field)
        try:
            kind(**{field: value})
        except UnicodeEncodeError:
            raise PayloadError(f"{name}: expected text without surrogates, got {value!r:.64}") from None
        except TypeError:
            is_text = kind.DESCRIPTOR.fields_by_name[field].type == kind.DESCRIPTOR.fields_by_name[field].TYPE_STRING
            expected = "text" if is_text else "another type"
            raise TypeError(f"{name}: expected {expected}, got {value!r:.64}") from None


def read(kind: type[D], message: Any, **others: object) -> D:
    """Converts a message to a dataclass. Values in `others` are used instead of the message's fields.

    Fields have the same names in both, except for the prefixes of booleans: `is_linked` reads `linked`.
    """
    read_ones = {
        name: each(getattr(message, field)) for name, field, each in _readers(cast("Any", kind)) if name not in others
    }
    return kind(**read_ones, **others)


@functools.cache
def _readers(kind: type[Any]) -> list[tuple[str, str, Callable[[Any], object]]]:
    """Returns the dataclass field name, message field name and converter of each field."""
    hints = get_type_hints(kind)
    names = [field.name for field in dataclasses.fields(kind)]
    return [(name, name.removeprefix("is_").removeprefix("are_"), _reader(hints[name])) for name in names]


def _reader(hint: Any) -> Callable[[Any], object]:
    if isinstance(hint, type) and dataclasses.is_dataclass(hint):
        return functools.partial(read, hint)
    if get_origin(hint) is tuple:
        each = _reader(get_args(hint)[0])
        return lambda values: tuple(map(each, values))
    return dict if get_origin(hint) is Mapping else _same


def _same(value: object) -> object:
    return value
