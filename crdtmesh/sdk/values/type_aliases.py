"""Replaces the aliases of `type` statements by their values, where annotations enter the SDK."""

import functools
import operator
import types
import typing
from typing import Any


def is_alias(annotation: Any) -> bool:
    """Whether a `type` statement has made an annotation. `typing_extensions` has its own class for that."""
    return type(annotation).__name__ == "TypeAliasType"


def resolved_hints(owner: Any, *namespaces: Any, include_extras: bool = False) -> dict[str, Any]:
    """Returns what `typing.get_type_hints` would if the aliases were plain assignments. Raises as it does."""
    hints = typing.get_type_hints(owner, *namespaces, include_extras=include_extras)  # type: ignore[misc]
    return {name: without_aliases(hint, include_extras=include_extras) for name, hint in hints.items()}


def without_aliases(annotation: Any, *, include_extras: bool = True, outer: tuple[Any, ...] = ()) -> Any:
    """Returns an annotation with its aliases expanded. An alias stays where it occurs within itself (`outer`)."""
    origin, arguments = typing.get_origin(annotation), typing.get_args(annotation)
    expand = functools.partial(without_aliases, include_extras=include_extras, outer=outer)
    alias = origin or annotation
    if is_alias(alias) and alias not in outer:
        value = expand(alias.__value__, outer=(*outer, alias))
        bound = dict(zip(alias.__type_params__, map(expand, arguments), strict=False))
        for variable in alias.__type_params__[len(arguments) :]:
            if isinstance(variable, typing.TypeVar):
                bound[variable] = with_arguments(expand(variable.__default__), bound) if variable.has_default() else Any
        return with_arguments(value, bound)
    if origin is typing.Annotated and not include_extras:
        return expand(arguments[0])
    expanded = tuple(map(expand, arguments))
    if all(map(operator.is_, expanded, arguments)):
        return annotation
    generic: Any = typing.Union if origin is types.UnionType else origin
    return generic[expanded[0] if len(expanded) == 1 else expanded]


def with_arguments(hint: Any, arguments: dict[Any, Any]) -> Any:
    """Returns an annotation in which type variables are replaced by their arguments."""
    if isinstance(hint, typing.TypeVar):
        return arguments.get(hint, hint)
    variables = getattr(hint, "__parameters__", ()) if typing.get_args(hint) else ()
    return hint[tuple(with_arguments(each, arguments) for each in variables)] if variables else hint
