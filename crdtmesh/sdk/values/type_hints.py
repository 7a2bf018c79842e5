"""Takes annotations apart: wrappers, the members of unions, and the fields of record classes."""

import functools
import sys
import types
import typing
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

from crdtmesh.sdk.values.type_aliases import is_alias, resolved_hints, with_arguments, without_aliases
from crdtmesh.wire.model_notes import is_model, sent_fields

# By name, because `typing_extensions` has its own objects for some of them.
_QUALIFIERS: Final = ("Required", "NotRequired", "ReadOnly")


def is_typed_dict(kind: Any) -> bool:
    """Whether a class is a TypedDict. `typing.is_typeddict` misses those of `typing_extensions`."""
    return isinstance(kind, type) and issubclass(kind, dict) and hasattr(kind, "__required_keys__")


@functools.lru_cache(1_024)
def extra_items_of(kind: Any) -> Any:
    """Returns the annotation of a TypedDict's further keys, or None if the class allows none."""
    if not is_typed_dict(kind) or getattr(kind, "__closed__", None):
        return None
    extra = getattr(kind, "__extra_items__", typing.NoExtraItems)
    if extra is typing.NoExtraItems:  # the attribute is not inherited, although the rule is
        return next(filter(None, (extra_items_of(class_of(base)) for base in types.get_original_bases(kind))), None)
    hint = typing.get_type_hints(types.SimpleNamespace(__annotations__={"": extra}), vars(sys.modules[kind.__module__]))
    return None if hint[""] is typing.Never else without_aliases(hint[""])


def takes_further_fields(kind: Any) -> bool:
    """Whether a model or a TypedDict keeps the fields that it does not declare."""
    return kind.model_config.get("extra") == "allow" if is_model(kind) else extra_items_of(kind) is not None


def has_fields(kind: Any) -> bool:
    """Whether an annotation is a dataclass, TypedDict or Pydantic model."""
    return isinstance(kind, type) and (is_typed_dict(kind) or sent_fields(kind) is not None)


def is_union(annotation: Any) -> bool:
    """Whether an annotation is a union, in either spelling."""
    return typing.get_origin(annotation) in (typing.Union, types.UnionType)


def split(annotation: Any) -> tuple[Any, tuple[Any, ...]]:
    """Returns the type inside `Annotated`, `NewType`, `NotRequired` and the like, and the metadata of `Annotated`."""
    origin = typing.get_origin(annotation)
    if isinstance(annotation, typing.NewType):
        return split(annotation.__supertype__)
    if origin is typing.Annotated or getattr(origin, "_name", "") in _QUALIFIERS:
        inner, *metadata = typing.get_args(annotation)
        kind, inner_metadata = split(inner)
        return kind, (*inner_metadata, *metadata)
    return annotation, ()


def bare(annotation: Any) -> Any:
    """Returns the type inside `Annotated`, `NewType`, `NotRequired` and the like."""
    return split(annotation)[0]


def members_of(annotations: Iterable[Any]) -> list[Any]:
    """Returns the types that these annotations allow, with unions and type aliases expanded."""
    members = []
    for kind in map(bare, annotations):
        if is_union(kind):
            members += members_of(typing.get_args(kind))
        elif is_alias(kind):
            members += members_of([kind.__value__])
        else:
            members.append(kind)
    return members


@functools.lru_cache(1_024)
def field_types(kind: Any) -> Mapping[str, Any]:
    """Returns the annotation of each field in the JSON of a dataclass, TypedDict or Pydantic model, by attribute."""
    if is_model(kind):
        hints = {name: without_aliases(field.annotation) for name, field in kind.model_fields.items()}
    else:
        try:
            hints = resolved_hints(kind)
        except NameError:  # only within a Pydantic model, which also resolves the local names of its definition
            hints = {}
    names = kind.__annotations__ if is_typed_dict(kind) else sent_fields(kind) or ()
    return {name: hints.get(name, Any) for name in names}


def class_of(annotation: Any) -> Any:
    """Returns an annotation without its type arguments."""
    return typing.get_origin(annotation) or annotation


def bound_field_types(annotation: Any) -> Mapping[str, Any]:
    """Like `field_types`, but for `Page[Line]` the type variables of `Page` are replaced by its arguments."""
    kind = class_of(annotation)
    if kind is annotation:
        return field_types(kind)
    arguments = dict(zip(getattr(kind, "__parameters__", ()), typing.get_args(annotation), strict=False))
    return {name: with_arguments(hint, arguments) for name, hint in field_types(kind).items()}


def item_types(annotation: Any, keys: Iterable[str]) -> Mapping[str, Any]:
    """Like `bound_field_types`, but also has those of `keys` that a TypedDict allows by its `extra_items`."""
    extra = extra_items_of(class_of(annotation))
    declared = bound_field_types(annotation)
    return declared if extra is None else {**dict.fromkeys(keys, extra), **declared}


def pydantic_fields(kind: Any) -> Mapping[str, Any]:
    """Returns the `FieldInfo` of each field of a Pydantic model or Pydantic dataclass; nothing for another class."""
    fields: Mapping[str, Any] = kind.model_fields if is_model(kind) else getattr(kind, "__pydantic_fields__", {})
    return fields


def init_aliases(kind: Any) -> dict[str, str]:
    """Returns the aliases that the constructor of a Pydantic dataclass takes in place of names, by field."""
    aliases = {}
    for name, field in pydantic_fields(kind).items():
        choices = getattr(field.validation_alias, "choices", [field.validation_alias])
        if alias := next((each for each in choices if isinstance(each, str)), None):
            aliases[name] = alias
    return aliases


def models_with_extras(annotation: Any) -> list[str]:
    """Returns the names of the Pydantic models within an annotation that have `extra="allow"`."""
    models: list[Any] = list(filter(is_model, _classes_from([annotation], _parts_of)))
    return sorted(model.__name__ for model in models if model.model_config.get("extra") == "allow")


@functools.lru_cache(1_024)
def known_keys(kind: Any) -> frozenset[str]:
    """Returns the JSON keys that a dataclass, TypedDict or Pydantic model declares, including aliases."""
    computed = getattr(kind, "model_computed_fields", {})
    keys = {*field_types(kind), *computed, *(field.alias for field in computed.values())}
    for name, field in pydantic_fields(kind).items():
        keys |= {name, field.serialization_alias}
        for alias in getattr(field.validation_alias, "choices", [field.validation_alias]):
            keys.add(getattr(alias, "path", [alias])[0])
    return frozenset(key for key in keys if isinstance(key, str))


def undeclared_keys(kind: Any, keys: Iterable[str]) -> list[str]:
    """Returns the keys that a dataclass, TypedDict or Pydantic model has no place for."""
    known = known_keys(kind)
    return [] if extra_items_of(kind) is not None else [key for key in keys if key not in known]


def position_types(annotation: Any) -> tuple[Any, ...]:
    """Returns the annotation of each position of a NamedTuple, and nothing for another type."""
    kind: Any = typing.get_origin(annotation) or annotation
    is_named_tuple = isinstance(kind, type) and issubclass(kind, tuple) and hasattr(kind, "_fields")
    return _hints_of(kind) if is_named_tuple else ()


@functools.lru_cache(1_024)
def _hints_of(kind: Any) -> tuple[Any, ...]:
    try:
        return tuple(resolved_hints(kind).values())
    except NameError:  # see `field_types`
        return tuple(kind.__annotations__.values())


def _parts_of(annotation: Any) -> list[Any]:
    """Returns the type arguments of an annotation, and the annotations of its fields."""
    parts = list(typing.get_args(annotation))
    kind: Any = typing.get_origin(annotation) or annotation
    if has_fields(kind):
        parts += [*field_types(kind).values(), *filter(None, [extra_items_of(kind)])]
    return [*parts, *position_types(annotation)]


def classes_named(annotation: Any) -> list[type]:
    """Returns the classes in an annotation and in its containers, but not those in the fields of these classes."""
    return _classes_from([annotation], lambda member: [*typing.get_args(member), *position_types(member)])


def classes_within(annotation: Any) -> list[type]:
    """Returns the classes nested in an annotation at any depth. They include its own class only if it is recursive."""
    return _classes_from(_parts_of(annotation), _parts_of)


def _classes_from(pending: list[Any], parts_of: Callable[[Any], list[Any]]) -> list[type]:
    found: list[Any] = []
    while pending:
        for member in members_of([pending.pop()]):
            if member not in found:
                found.append(member)
                pending += parts_of(member)
    kinds = [typing.get_origin(member) or member for member in found]
    return [kind for kind in kinds if isinstance(kind, type)]
