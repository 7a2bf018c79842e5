"""Checks of plain values against simple annotations.

Decides which annotations an action's parameters may have, and which values fit them: `str`, `bool`, `int` (a bool is
not an int), `float` (takes an int, as JSON does not tell 1 from 1.0), `bytes`, `None`, `list[X]`, `dict[str, X]`,
`Literal[...]`, a dataclass of these (from a JSON object, fields without value take their defaults, unknown ones are
refused), unions of these, a protobuf message class (also from its JSON), and `Any`. Everything else is refused when the
action is declared: an annotation that is silently not checked would be a promise not kept.
"""

from __future__ import annotations

import dataclasses
import types
import typing
from collections.abc import Callable
from typing import Any, Final, Literal, TypeAlias, Union

from crdtmesh.sdk.errors import DefinitionError
from crdtmesh.sdk.names import nearest


class Mismatch(ValueError):
    """A value doesn't fit an annotation; the text names the expected type and the value that came."""


Check: TypeAlias = Callable[[Any], Any]
"""Returns the value as the handler gets it, or raises `Mismatch`."""


def check_for(annotation: Any, *, within: tuple[type, ...] = ()) -> Check:
    """The check for one annotation.

    Args:
        annotation: as `typing.get_type_hints` has it.
        within: the dataclasses whose fields lead to it.

    Raises:
        DefinitionError: no check exists for the annotation.
    """
    if annotation is Any or annotation is object:
        return _anything
    if annotation is None or annotation is type(None):
        return _exactly(type(None), "null")
    if isinstance(annotation, type) and annotation in _SCALARS:
        return _SCALARS[annotation]
    origin, arguments = typing.get_origin(annotation), typing.get_args(annotation)
    if origin is Literal:
        return _one_of(arguments)
    if origin is Union or origin is types.UnionType:
        # A number takes an integer too, and makes another value of it.
        ordered = sorted(arguments, key=lambda item: item is float)
        return _any_of(tuple(check_for(item, within=within) for item in ordered), annotation)
    if annotation is list or origin is list:
        return _list_of(check_for(arguments[0] if arguments else Any, within=within))
    if annotation is dict or (origin is dict and arguments[0] is str):
        return _dict_of(check_for(arguments[1] if arguments else Any, within=within))
    if isinstance(annotation, type) and (hasattr(annotation, "DESCRIPTOR") or dataclasses.is_dataclass(annotation)):
        return _message_of(annotation) if hasattr(annotation, "DESCRIPTOR") else _dataclass_of(annotation, within)
    raise DefinitionError(
        f"no check for the annotation {annotation!r:.64}; arguments come as JSON, so take a str or a number and "
        "convert it. Known are str, bool, int, float, bytes, None, list[X], dict[str, X], Literal, a dataclass of "
        "these, a union, a protobuf message, and Any"
    )


def takes_objects(annotation: Any) -> bool:
    """Whether a JSON object as a whole fits the annotation."""
    if typing.get_origin(annotation) in (Union, types.UnionType):
        return any(takes_objects(item) for item in typing.get_args(annotation))
    if isinstance(annotation, type) and (dataclasses.is_dataclass(annotation) or hasattr(annotation, "DESCRIPTOR")):
        return True
    return annotation in (Any, object, dict) or typing.get_origin(annotation) is dict


def _anything(value: Any) -> Any:
    return value


def _mismatch(expected: str, value: Any) -> Mismatch:
    text = repr(value)
    shown = text if len(text) <= 64 else text[:63] + "…"
    return Mismatch(f"expected {expected}, got {shown} ({type(value).__name__})")


def _exactly(kind: type, name: str) -> Check:
    def check(value: Any) -> Any:
        if type(value) is kind:  # not isinstance: True is an int to Python and not to anyone who counts apples
            return value
        raise _mismatch(name, value)

    return check


def _float(value: Any) -> float:
    if type(value) is float:
        return value
    if type(value) is int:
        try:
            return float(value)
        except OverflowError:
            pass
    raise _mismatch("a number", value)


def _one_of(choices: tuple[Any, ...]) -> Check:
    # By type and value: Literal[1] doesn't take True.
    known = {(type(choice), choice) for choice in choices}

    def check(value: Any) -> Any:
        if isinstance(value, str | int | bytes | None) and (type(value), value) in known:
            return value
        raise _mismatch("one of " + ", ".join(map(repr, choices)), value)

    return check


def _any_of(checks: tuple[Check, ...], annotation: Any) -> Check:
    def check(value: Any) -> Any:
        for option in checks:
            try:
                return option(value)
            except Mismatch:
                continue
        raise _mismatch(str(annotation).replace("typing.", ""), value)

    return check


def _list_of(item_check: Check) -> Check:
    def check(value: Any) -> list[Any]:
        if type(value) is not list:
            raise _mismatch("a list", value)
        return [item_check(item) for item in value]

    return check


def _dict_of(item_check: Check) -> Check:
    def check(value: Any) -> dict[str, Any]:
        if type(value) is not dict:
            raise _mismatch("an object", value)
        return {key: item_check(item) for key, item in value.items()}

    return check


def _dataclass_of(kind: type, within: tuple[type, ...]) -> Check:
    if kind in within:
        raise DefinitionError(f"dataclass {kind.__name__} contains itself; annotate that field as dict, list or Any")
    try:
        hints = typing.get_type_hints(kind)
    except NameError as error:
        raise DefinitionError(f"dataclass {kind.__name__}: an annotation names something unknown: {error}") from None
    fields = {field.name: field for field in dataclasses.fields(kind) if field.init}
    checks = {name: _field_check(kind, name, hints[name], within) for name in fields}
    required = [name for name, field in fields.items() if not _has_default(field)]

    def check(value: Any) -> Any:
        if type(value) is kind:
            return value
        if type(value) is not dict:
            raise _mismatch(f"an object for {kind.__name__}", value)
        try:
            return kind(**{name: checks[name](item) for name, item in value.items()})
        except (KeyError, TypeError, ValueError):
            pass  # the checks below name the field
        for name in value:
            if name not in checks:
                raise Mismatch(f"{kind.__name__} has no field {name!r:.64}; {nearest(name, checks)}")
        for name in required:
            if name not in value:
                raise Mismatch(f"{kind.__name__}: missing field {name!r}")
        return _made(kind, {name: _field(kind, name, checks[name], item) for name, item in value.items()})

    return check


def _message_of(kind: Any) -> Check:
    # Loaded already by a program that has such a class; others do without.
    from google.protobuf.json_format import Error, ParseDict
    from google.protobuf.message import Message

    # Only protobuf's own have a JSON that is no object, such as the "90s" of a Duration.
    is_object = not kind.DESCRIPTOR.full_name.startswith("google.protobuf.")

    def check(value: Any) -> Any:
        if type(value) is kind:
            return value
        if type(value) is bytes and kind.DESCRIPTOR.full_name == "google.protobuf.BytesValue":
            return kind(value=value)  # which travels as plain bytes
        if value is None or isinstance(value, Message | bytes) or (is_object and type(value) is not dict):
            raise _mismatch(kind.__name__, value)
        try:
            return ParseDict(value, kind())
        except (ArithmeticError, Error, SystemError, TypeError, ValueError) as error:
            raise Mismatch(f"expected {kind.__name__}: {' '.join(str(error).split())}") from None

    return check


def _field_check(kind: type, name: str, annotation: Any, within: tuple[type, ...]) -> Check:
    try:
        return check_for(annotation, within=(*within, kind))
    except DefinitionError as error:
        raise DefinitionError(f"{kind.__name__}.{name}: {error}") from None


def _has_default(field: dataclasses.Field[Any]) -> bool:
    return field.default is not dataclasses.MISSING or field.default_factory is not dataclasses.MISSING


def _field(kind: type, name: str, check: Check, value: Any) -> Any:
    try:
        return check(value)
    except Mismatch as mismatch:
        raise Mismatch(f"{kind.__name__}.{name}: {mismatch}") from None


def _made(kind: type, values: dict[str, Any]) -> Any:
    try:
        return kind(**values)
    except (TypeError, ValueError) as error:  # of a `__post_init__` that checks more
        raise Mismatch(f"{kind.__name__}: {error}") from None


_SCALARS: Final[dict[Any, Check]] = {
    str: _exactly(str, "a string"),
    bool: _exactly(bool, "true or false"),
    int: _exactly(int, "an integer"),
    bytes: _exactly(bytes, "bytes"),
    float: _float,
}
