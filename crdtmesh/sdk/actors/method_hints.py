"""Reads the annotations of users' methods.

An annotation needs no quotes to name something that does not exist at run time. The standard functions then
raise `NameError` before they look at the names that their caller supplies.
"""

import inspect
from annotationlib import Format, get_annotations
from collections.abc import Callable
from types import SimpleNamespace
from typing import Annotated, Any, get_args, get_origin

from crdtmesh.sdk.actors.context.context import Context
from crdtmesh.sdk.values.type_aliases import resolved_hints


def hints_of(method: Callable[..., Any], *, include_extras: bool = False) -> dict[str, Any]:
    """Returns a method's evaluated annotations. User modules may import `Context` under `TYPE_CHECKING` only.

    Raises:
        NameError: an annotation names something else that is unknown.
    """
    inner = inspect.unwrap(method)
    deferred = SimpleNamespace(
        __annotations__=_annotations(method), __type_params__=getattr(inner, "__type_params__", ())
    )
    supplied = {"Context": Context}
    return resolved_hints(deferred, getattr(inner, "__globals__", {}), supplied, include_extras=include_extras)


def _annotations(method: Callable[..., Any]) -> dict[str, Any]:
    """Returns the annotations, as text where a member of the class hides a type, as in `def date(self) -> date`."""
    annotations = get_annotations(method, format=Format.FORWARDREF)
    hidden = [name for name, annotation in annotations.items() if _has_method(annotation)]
    texts = get_annotations(method, format=Format.STRING) if hidden else {}
    return annotations | {name: texts[name] for name in hidden}


def _has_method(annotation: Any) -> bool:
    """Whether an annotation has a method or a property in the place of a type."""
    arguments = get_args(annotation)[:1] if get_origin(annotation) is Annotated else get_args(annotation)
    return inspect.isroutine(annotation) or isinstance(annotation, property) or any(map(_has_method, arguments))
