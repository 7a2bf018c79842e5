"""Finds a `Context[T]` that contradicts the actor's `state=`, which type checkers cannot see."""

import inspect
from collections.abc import Callable
from typing import Any, get_args, get_origin

from crdtmesh.sdk.actors.context.context import Context
from crdtmesh.sdk.actors.method_hints import hints_of
from crdtmesh.sdk.actors.method_signature import signature_of
from crdtmesh.sdk.stored_states.object_states import holds_objects
from crdtmesh.sdk.values.type_hints import bare, is_typed_dict, members_of


def contradiction(method: Callable[..., Any], state: Any) -> str:
    """Returns how an action's annotation contradicts the declared state. Empty unless the contradiction is certain."""
    _, parameter, *_ = signature_of(method).parameters
    context = bare(hints_of(method).get(parameter))
    if Context not in getattr(get_origin(context), "__mro__", ()):
        return ""
    (annotated,) = get_args(context)
    if state is get_origin(annotated) and holds_objects(annotated):
        return f"{parameter}.state holds plain values; for objects, declare the actor with state={_shown(annotated)}"
    if _may_be(type(None) if state is None else state, annotated):
        return ""
    declared = "no state" if state is None else f"state={_shown(state)}"
    return f"{parameter} is annotated as Context[{_shown(annotated)}], but the actor is declared with {declared}"


def _may_be(actual: Any, annotated: Any) -> bool:
    return any(_fits(one, other) for one in members_of([actual]) for other in members_of([annotated]))


def _fits(actual: Any, annotated: Any) -> bool:
    kind, expected = get_origin(actual) or actual, get_origin(annotated) or annotated
    if Any in (kind, expected):
        return True
    if is_typed_dict(expected) and is_typed_dict(kind):
        return bool(expected.__required_keys__ <= kind.__annotations__.keys())
    try:
        if not issubclass(kind, dict if is_typed_dict(expected) else expected):
            return (kind, expected) == (int, float)
    except TypeError:  # a protocol, a type variable or a literal
        return True
    return kind is not expected or all(map(_may_be, get_args(actual), get_args(annotated)))


def _shown(annotation: Any) -> str:
    if get_args(annotation) and inspect.isclass(origin := get_origin(annotation)):
        return f"{origin.__name__}[{', '.join(map(_shown, get_args(annotation)))}]"
    return str(getattr(annotation, "__name__", annotation))
