"""Checks of JSON values against annotations.

Decides which annotations an action's parameters may have, and which values fit them: `str`, `bool`, `int` (a bool is
not an int), `float` (takes an int, because JSON does not tell 1 from 1.0), `bytes`, `None`, `list[X]`, `dict[K, X]`,
`frozendict[K, X]`, `Literal[...]`, a dataclass or TypedDict of these (from a JSON object), a Pydantic model, unions of
these, a protobuf message class (also from its JSON), the types of `conversions`, and `Any`. Any other annotation is
refused when the action is declared, so that no annotation goes unchecked.
"""

import dataclasses
import enum
import typing
from collections.abc import Callable, Iterable
from typing import Any, Final, Literal, NamedTuple

lazy from google.protobuf.json_format import Error, ParseDict
lazy from google.protobuf.message import Message

from crdtmesh.sdk.errors import DefinitionError
from crdtmesh.sdk.names import nearest
from crdtmesh.sdk.values.conversions import TEXT_FORMATS, conversion_for
from crdtmesh.sdk.values.mismatch import Check, Invalid, Mismatch
from crdtmesh.sdk.values.mismatch import mismatch as _mismatch
from crdtmesh.sdk.values.models import constrained, constructor_by_name, model_check
from crdtmesh.sdk.values.other_fields import record_dropped, split_ignored
from crdtmesh.sdk.values.type_aliases import resolved_hints, without_aliases
from crdtmesh.sdk.values.type_hints import (
    bare,
    extra_items_of,
    init_aliases,
    is_typed_dict,
    is_union,
    members_of,
    split,
)
from crdtmesh.sdk.values.unions import Member, union_check
from crdtmesh.wire import payloads
from crdtmesh.wire.model_notes import is_model

__all__ = ["Check", "Mismatch", "Purpose", "check_for", "is_record", "required_keys", "takes_objects"]

_OBJECT_TYPES: Final = (Any, object, dict, frozendict)


class Purpose(enum.Enum):
    """What a value is read for. This decides what happens to fields that its class does not declare.

    Attributes:
        ARGUMENT: of a direct call. Unknown fields are refused as misspellings; a Pydantic model decides for itself.
        QUEUED: the argument of queued work. They are refused, so that the work can wait for a release that knows them.
        EVENT: a stored event. They are refused.
        WRITTEN: a state or event that this process has just encoded. They are treated as in a direct call.
        STATE: a stored state. They are left out, and `unknown_fields` preserves them.
        RESULT: an action's result. They are left out, but a TypedDict keeps them and accepts any value.
        RECORD: a CRDT's value that a handle reads. They are treated as in a result.
    """

    ARGUMENT = enum.auto()
    QUEUED = enum.auto()
    EVENT = enum.auto()
    WRITTEN = enum.auto()
    STATE = enum.auto()
    RESULT = enum.auto()
    RECORD = enum.auto()


class _Scope(NamedTuple):
    """The context of an annotation.

    Attributes:
        purpose: what the value is read for.
        is_exact: unknown fields are refused in all classes.
        within: the enclosing classes, to detect recursion.
    """

    purpose: Purpose
    is_exact: bool
    within: tuple[type, ...] = ()

    @property
    def is_input(self) -> bool:
        """Whether the value comes from a caller. Other values are already stored, or have taken effect."""
        return self.purpose in (Purpose.ARGUMENT, Purpose.QUEUED)

    @property
    def is_output(self) -> bool:
        """Whether a client reads the value."""
        return self.purpose in (Purpose.RESULT, Purpose.RECORD)

    @property
    def ignores_unknown(self) -> bool:
        return not self.is_exact and (self.is_output or self.purpose is Purpose.STATE)


def check_for(annotation: Any, purpose: Purpose = Purpose.ARGUMENT) -> Check:
    """Returns a function that validates and converts a JSON value for one annotation.

    Args:
        annotation: as `typing.get_type_hints` returns it.
        purpose: what the value is read for.

    Raises:
        DefinitionError: no check exists for the annotation.
    """
    return _check_for(without_aliases(annotation), _Scope(purpose, is_exact=purpose in (Purpose.QUEUED, Purpose.EVENT)))


def _check_for(annotation: Any, scope: _Scope) -> Check:
    kind, metadata = split(annotation)
    check = _type_check(kind, scope)
    return constrained(check, kind, metadata) if scope.is_input else check


def _type_check(annotation: Any, scope: _Scope) -> Check:
    if annotation is Any or annotation is object:
        return _anything
    if annotation is None or annotation is type(None):
        return _exactly(type(None), "null")
    origin, arguments = typing.get_origin(annotation), typing.get_args(annotation)
    if origin is Literal:
        return _one_of(arguments)
    if is_union(annotation):
        is_sent = scope.is_input or scope.purpose is Purpose.RESULT
        return union_check([_member(item, scope) for item in arguments], annotation, refuses_twins=is_sent)
    if annotation is list or origin is list:
        return _list_of(_check_for(arguments[0] if arguments else Any, scope))
    if (mapping := origin or annotation) in (dict, frozendict):
        key, item = arguments or (str, Any)
        if _is_text(bare(key)):
            check_dict = _dict_of(None if key is str else _check_for(key, scope), _check_for(item, scope))
            return check_dict if mapping is dict else lambda value: frozendict(check_dict(value))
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
    if is_model(kind):
        return model_check(kind, refuses_unknown=scope.is_exact, ignores_unknown=scope.ignores_unknown)
    if hasattr(kind, "DESCRIPTOR"):
        return _message_of(kind)
    if is_typed_dict(kind):
        return _typed_dict_of(kind, scope)
    return _dataclass_of(kind, scope) if dataclasses.is_dataclass(kind) else None


def _member(annotation: Any, scope: _Scope) -> Member:
    check = _check_for(annotation, scope)
    exact = check if scope.is_exact else _check_for(annotation, scope._replace(is_exact=True))
    return Member(bare(annotation), check, exact)


def _is_text(annotation: Any) -> bool:
    """Whether values of a type are strings in JSON, so that they can be the keys of an object."""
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
    members = members_of([annotation])
    return any(is_record(each) or (typing.get_origin(each) or each) in _OBJECT_TYPES for each in members)


def required_keys(kind: Any) -> list[str]:
    """Returns the keys that a TypedDict requires, in their order.

    `__required_keys__` alone is wrong in a module with `from __future__ import annotations`.
    """
    hints = resolved_hints(kind, include_extras=True)
    marks = {name: _mark_of(hint) for name, hint in hints.items()}
    return [
        name
        for name, mark in marks.items()
        if mark is typing.Required or (name in kind.__required_keys__ and mark is not typing.NotRequired)
    ]


def _mark_of(hint: Any) -> Any:
    """Returns the origin of a key's annotation, such as `NotRequired`, also within `ReadOnly` or `Annotated`."""
    origin = typing.get_origin(hint)
    return _mark_of(typing.get_args(hint)[0]) if origin in (typing.ReadOnly, typing.Annotated) else origin


def _anything(value: Any) -> Any:
    return value


def _exactly(kind: type, name: str) -> Check:
    def check(value: Any) -> Any:
        if type(value) is kind:  # not isinstance, because `True` must not pass as an int
            return value
        raise _mismatch(name, value)

    return check


def _text(value: Any) -> str:
    if type(value) is str:
        return value
    if type(value) is bytes and payloads.carries_bytes():
        return payloads.base64_text(value)
    raise _mismatch("a string", value)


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


def _list_of(item_check: Check) -> Check:
    def check(value: Any) -> list[Any]:
        if type(value) is not list:
            raise _mismatch("a list", value)
        return [item_check(item) for item in value]

    return check


def _dict_of(key_check: Check | None, item_check: Check) -> Check:
    def check(value: Any) -> dict[str, Any]:
        if type(value) not in (dict, frozendict):
            raise _mismatch("an object", value)
        if key_check is not None:
            return {key_check(key): item_check(item) for key, item in value.items()}
        return {key: item_check(item) for key, item in value.items()}

    return check


def _hints_of(kind: type, what: str, scope: _Scope) -> dict[str, Any]:
    if kind in scope.within:
        raise DefinitionError(f"{what} {kind.__name__} contains itself; annotate that field as dict, list or Any")
    try:
        return resolved_hints(kind, include_extras=True)
    except NameError as error:
        raise DefinitionError(f"{what} {kind.__name__}: an annotation names something unknown: {error}") from None


def _typed_dict_of(kind: type, scope: _Scope) -> Check:
    checks = {name: _field_check(kind, name, hint, scope) for name, hint in _hints_of(kind, "TypedDict", scope).items()}
    required = required_keys(kind)
    extra = extra_items_of(kind)
    check_extra = None if extra is None else _field_check(kind, "extra_items", extra, scope)
    ignores_unknown = scope.ignores_unknown
    if ignores_unknown and scope.is_output:
        return _where_it_fits(checks, check_extra or _anything)

    def check(value: Any) -> dict[str, Any]:
        if type(value) is not dict:
            raise _mismatch(f"an object for {kind.__name__}", value)
        allowed = checks if check_extra is None else dict.fromkeys(value, check_extra) | checks
        accepted, dropped = split_ignored(_known(value, allowed) if ignores_unknown else value, allowed)
        _check_field_names(kind, accepted, allowed, required)
        read = {name: _field(kind, name, allowed[name], item) for name, item in accepted.items()}
        return record_dropped(read, dropped, value)

    return check


def _where_it_fits(checks: dict[str, Check], check_extra: Check) -> Check:
    """Returns a check that converts the fields of a TypedDict that fit, and leaves everything else as it is.

    Nothing enforces a TypedDict in the handler that returns it, and the call has already taken effect.
    """

    def converted(name: str, item: Any) -> Any:
        try:
            return checks.get(name, check_extra)(item)
        except Mismatch:
            return item

    def check(value: Any) -> Any:
        return {name: converted(name, item) for name, item in value.items()} if type(value) is dict else value

    return check


def _check_field_names(kind: type, value: dict[str, Any], checks: dict[str, Check], required: Iterable[str]) -> None:
    for name in value:
        if name not in checks:
            raise Mismatch(f"{kind.__name__} has no field {name!r:.64}; {nearest(str(name), checks)}")
    for name in required:
        if name not in value:
            raise Mismatch(f"{kind.__name__}: missing field {name!r}")


def _known(value: dict[str, Any], checks: dict[str, Check]) -> dict[str, Any]:
    return value if value.keys() <= checks.keys() else {name: item for name, item in value.items() if name in checks}


def _dataclass_of(kind: type, scope: _Scope) -> Check:
    hints = _hints_of(kind, "dataclass", scope)
    fields = {field.name: field for field in dataclasses.fields(kind) if field.init}
    checks = {name: _field_check(kind, name, hints[name], scope) for name in fields}
    required = [name for name, field in fields.items() if not _has_default(field)]
    ignores_unknown = scope.ignores_unknown
    is_result = scope.is_output
    names = {alias: name for name, alias in init_aliases(kind).items() if alias not in fields}
    make = constructor_by_name(kind)

    def check(value: Any) -> Any:
        if type(value) is kind:
            return value
        if type(value) is not dict:
            raise _mismatch(f"an object for {kind.__name__}", value)
        source = value
        if names:
            value = {names.get(key, key): item for key, item in value.items()}
        # A result that also lacks a field has another class or a renamed field, which a default would hide.
        if ignores_unknown and (not is_result or checks.keys() <= value.keys()):
            value = _known(value, checks)
        try:
            return make(**{name: checks[name](item) for name, item in value.items()})
        except KeyError, TypeError, ValueError:
            pass  # fall through to the slower checks below, whose errors name the field
        value, dropped = split_ignored(value, checks)
        _check_field_names(kind, value, checks, required)
        values = {name: _field(kind, name, checks[name], item) for name, item in value.items()}
        return record_dropped(_made(kind, make, values), dropped, source)

    return check


def _message_of(kind: Any) -> Check:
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
        raise type(mismatch)(f"{kind.__name__}.{name}: {mismatch}") from None


def _made(kind: type, make: Callable[..., Any], values: dict[str, Any]) -> Any:
    try:
        return make(**values)
    except (TypeError, ValueError) as error:  # raised by validation in `__post_init__`
        raise Invalid(f"{kind.__name__}: {error}") from None


_SCALARS: Final[dict[Any, Check]] = {
    str: _text,
    bool: _exactly(bool, "true or false"),
    int: _exactly(int, "an integer"),
    bytes: _exactly(bytes, "bytes"),
    float: _float,
}
