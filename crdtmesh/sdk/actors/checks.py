"""Checks of JSON values against annotations.

Decides which annotations an action's parameters may have, and which values fit them: `str`, `bool`, `int` (a bool is
not an int), `float` (takes an int, because JSON does not tell 1 from 1.0), `bytes`, `None`, `list[X]`, `dict[K, X]`,
`Literal[...]`, a dataclass or TypedDict of these (from a JSON object; unknown fields are refused), unions of these, a
protobuf message class (also from its JSON), the types of `conversions`, and `Any`. Any other annotation is refused when
the action is declared, so that no annotation goes unchecked.
"""

from __future__ import annotations

import dataclasses
import datetime as dt
import decimal
import enum
import types
import typing
from typing import Any, Final, Literal, NamedTuple, Union

from crdtmesh.sdk.actors.conversions import TEXT_FORMATS, conversion_for, is_typed_dict
from crdtmesh.sdk.actors.mismatch import Check, Mismatch
from crdtmesh.sdk.actors.mismatch import mismatch as _mismatch
from crdtmesh.sdk.errors import DefinitionError
from crdtmesh.sdk.names import nearest
from crdtmesh.wire.payloads import is_model

__all__ = ["Check", "Mismatch", "check_for", "is_record", "required_keys", "takes_objects"]


class _Scope(NamedTuple):
    """The enclosing classes of an annotation, to detect recursion, and whether the value is a result."""

    within: tuple[type, ...]
    is_result: bool


def check_for(annotation: Any, *, is_result: bool = False) -> Check:
    """Returns a function that validates and converts a JSON value for one annotation.

    Args:
        annotation: as `typing.get_type_hints` returns it.
        is_result: the value is an action's result. A TypedDict then keeps unknown keys, as its subtypes may have them.

    Raises:
        DefinitionError: no check exists for the annotation.
    """
    return _check_for(annotation, _Scope((), is_result))


def _check_for(annotation: Any, scope: _Scope) -> Check:
    if annotation is Any or annotation is object:
        return _anything
    if annotation is None or annotation is type(None):
        return _exactly(type(None), "null")
    if isinstance(annotation, typing.NewType):
        return _check_for(annotation.__supertype__, scope)
    origin, arguments = typing.get_origin(annotation), typing.get_args(annotation)
    if origin is Literal:
        return _one_of(arguments)
    if origin is Union or origin is types.UnionType:
        return _any_of(tuple(_check_for(item, scope) for item in sorted(arguments, key=_rank)), annotation)
    if annotation is list or origin is list:
        return _list_of(_check_for(arguments[0] if arguments else Any, scope))
    if annotation is dict or origin is dict:
        key, item = arguments or (str, Any)
        if _is_text(key):
            return _dict_of(None if key is str else _check_for(key, scope), _check_for(item, scope))
    elif isinstance(annotation, type) and (check := _class_check(annotation, scope)) is not None:
        return check
    raise DefinitionError(
        f"no check for the annotation {annotation!r:.64}; arguments come as JSON, so take a str or a number and "
        "convert it. Known are str, bool, int, float, bytes, None, datetime, date, time, UUID, Decimal, an Enum, "
        "list[X], dict[str, X], Literal, a dataclass or TypedDict of these, a union, a Pydantic model, a protobuf "
        "message, and Any"
    )


def _class_check(kind: type, scope: _Scope) -> Check | None:
    if kind in _SCALARS:
        return _SCALARS[kind]
    try:
        if (check := conversion_for(kind)) is not None:
            return check
    except TypeError as error:
        raise DefinitionError(str(error)) from None
    if hasattr(kind, "DESCRIPTOR"):
        return _message_of(kind)
    if is_typed_dict(kind):
        return _typed_dict_of(kind, scope)
    return _dataclass_of(kind, scope) if dataclasses.is_dataclass(kind) else None


def _rank(annotation: Any) -> int:
    """Returns a sort key for a union's members, so that those which take a value unconverted are tried first."""
    if annotation is float:  # after `int`, because the check for float also accepts an integer
        return 1
    # These come last, because `datetime` also accepts a date, and `Decimal` also accepts a number.
    if annotation is dt.datetime or annotation is decimal.Decimal:
        return 3
    return (
        2 if isinstance(annotation, type) and (annotation in TEXT_FORMATS or issubclass(annotation, enum.Enum)) else 0
    )


def _is_text(annotation: Any) -> bool:
    """Whether values of a type are strings in JSON, so that they can be the keys of an object."""
    if isinstance(annotation, typing.NewType):
        return _is_text(annotation.__supertype__)
    if isinstance(annotation, enum.EnumMeta):
        return all(isinstance(member.value, str) for member in typing.cast("type[enum.Enum]", annotation))
    return isinstance(annotation, type) and (annotation is str or annotation in TEXT_FORMATS)


def is_record(annotation: Any) -> bool:
    """Whether an annotation is a class with named fields: a dataclass, TypedDict, Pydantic model or message."""
    return isinstance(annotation, type) and (
        dataclasses.is_dataclass(annotation)
        or is_typed_dict(annotation)
        or is_model(annotation)
        or hasattr(annotation, "DESCRIPTOR")
    )


def takes_objects(annotation: Any) -> bool:
    """Whether a JSON object as a whole fits the annotation."""
    if isinstance(annotation, typing.NewType):
        return takes_objects(annotation.__supertype__)
    if typing.get_origin(annotation) in (Union, types.UnionType):
        return any(takes_objects(item) for item in typing.get_args(annotation))
    return is_record(annotation) or annotation in (Any, object, dict) or typing.get_origin(annotation) is dict


def required_keys(kind: Any) -> list[str]:
    """Returns the keys that a TypedDict requires, in their order.

    `__required_keys__` alone is wrong in a module with `from __future__ import annotations`.
    """
    hints = typing.get_type_hints(kind, include_extras=True)
    marks = {name: typing.get_origin(hint) for name, hint in hints.items()}
    return [
        name
        for name, mark in marks.items()
        if mark is typing.Required or (name in kind.__required_keys__ and mark is not typing.NotRequired)
    ]


def _anything(value: Any) -> Any:
    return value


def _exactly(kind: type, name: str) -> Check:
    def check(value: Any) -> Any:
        if type(value) is kind:  # not isinstance, because `True` must not pass as an int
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
    # Compare both type and value, so that `Literal[1]` rejects `True`.
    known = {(type(each.value), each.value): each for each in choices if isinstance(each, enum.Enum)}
    known |= {(type(choice), choice): choice for choice in choices}

    def check(value: Any) -> Any:
        if isinstance(value, str | int | bytes | enum.Enum | None) and (type(value), value) in known:
            return known[type(value), value]
        raise _mismatch("one of " + ", ".join(map(repr, choices)), value)

    return check


def _any_of(checks: tuple[Check, ...], annotation: Any) -> Check:
    named = sorted(typing.get_args(annotation), key=_rank)
    is_optional = len(named) == 2 and type(None) in named and any(is_record(each) or _rank(each) > 1 for each in named)

    def check(value: Any) -> Any:
        for option in checks:
            try:
                return option(value)
            except Mismatch:
                continue
        if is_optional:
            # for `X | None`, repeat the check of `X`, because its error names the wrong field or format
            return checks[named[0] is type(None)](value)
        raise _mismatch(str(annotation).replace("typing.", ""), value)

    return check


def _list_of(item_check: Check) -> Check:
    def check(value: Any) -> list[Any]:
        if type(value) is not list:
            raise _mismatch("a list", value)
        return [item_check(item) for item in value]

    return check


def _dict_of(key_check: Check | None, item_check: Check) -> Check:
    def check(value: Any) -> dict[str, Any]:
        if type(value) is not dict:
            raise _mismatch("an object", value)
        if key_check is not None:
            return {key_check(key): item_check(item) for key, item in value.items()}
        return {key: item_check(item) for key, item in value.items()}

    return check


def _hints_of(kind: type, what: str, scope: _Scope) -> dict[str, Any]:
    if kind in scope.within:
        raise DefinitionError(f"{what} {kind.__name__} contains itself; annotate that field as dict, list or Any")
    try:
        return typing.get_type_hints(kind)
    except NameError as error:
        raise DefinitionError(f"{what} {kind.__name__}: an annotation names something unknown: {error}") from None


def _typed_dict_of(kind: type, scope: _Scope) -> Check:
    checks = {name: _field_check(kind, name, hint, scope) for name, hint in _hints_of(kind, "TypedDict", scope).items()}
    required = required_keys(kind)

    def check(value: Any) -> dict[str, Any]:
        if type(value) is not dict:
            raise _mismatch(f"an object for {kind.__name__}", value)
        for name in () if scope.is_result else value:
            if name not in checks:
                raise Mismatch(f"{kind.__name__} has no field {name!r:.64}; {nearest(str(name), checks)}")
        for name in required:
            if name not in value:
                raise Mismatch(f"{kind.__name__}: missing field {name!r}")
        return {name: _field(kind, name, checks.get(name, _anything), item) for name, item in value.items()}

    return check


def _dataclass_of(kind: type, scope: _Scope) -> Check:
    hints = _hints_of(kind, "dataclass", scope)
    fields = {field.name: field for field in dataclasses.fields(kind) if field.init}
    checks = {name: _field_check(kind, name, hints[name], scope) for name in fields}
    required = [name for name, field in fields.items() if not _has_default(field)]

    def check(value: Any) -> Any:
        if type(value) is kind:
            return value
        if type(value) is not dict:
            raise _mismatch(f"an object for {kind.__name__}", value)
        try:
            return kind(**{name: checks[name](item) for name, item in value.items()})
        except (KeyError, TypeError, ValueError):
            pass  # fall through to the slower checks below, whose errors name the field
        for name in value:
            if name not in checks:
                raise Mismatch(f"{kind.__name__} has no field {name!r:.64}; {nearest(name, checks)}")
        for name in required:
            if name not in value:
                raise Mismatch(f"{kind.__name__}: missing field {name!r}")
        return _made(kind, {name: _field(kind, name, checks[name], item) for name, item in value.items()})

    return check


def _message_of(kind: Any) -> Check:
    # Imported late. A program with message classes has loaded protobuf already, and others do not need it.
    from google.protobuf.json_format import Error, ParseDict
    from google.protobuf.message import Message

    # Only protobuf's well-known types map to JSON that is not an object, such as "90s" for a Duration.
    is_object = not kind.DESCRIPTOR.full_name.startswith("google.protobuf.")

    def check(value: Any) -> Any:
        if type(value) is kind:
            return value
        if type(value) is bytes and kind.DESCRIPTOR.full_name == "google.protobuf.BytesValue":
            return kind(value=value)  # a BytesValue is decoded as plain bytes
        if value is None or isinstance(value, Message | bytes) or (is_object and type(value) is not dict):
            raise _mismatch(kind.__name__, value)
        try:
            return ParseDict(value, kind())
        except (ArithmeticError, Error, SystemError, TypeError, ValueError) as error:
            raise Mismatch(f"expected {kind.__name__}: {' '.join(str(error).split())}") from None

    return check


def _field_check(kind: type, name: str, annotation: Any, scope: _Scope) -> Check:
    try:
        return _check_for(annotation, scope._replace(within=(*scope.within, kind)))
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
    except (TypeError, ValueError) as error:  # raised by validation in `__post_init__`
        raise Mismatch(f"{kind.__name__}: {error}") from None


_SCALARS: Final[dict[Any, Check]] = {
    str: _exactly(str, "a string"),
    bool: _exactly(bool, "true or false"),
    int: _exactly(int, "an integer"),
    bytes: _exactly(bytes, "bytes"),
    float: _float,
}
