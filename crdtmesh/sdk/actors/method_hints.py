"""Reads the annotations of users' methods.

An annotation needs no quotes to name something that does not exist at run time. The standard functions then
raise `NameError` before they look at the names that their caller supplies.
"""

from __future__ import annotations

import inspect
from annotationlib import Format, get_annotations
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

from crdtmesh.sdk.actors.context.context import Context
from crdtmesh.sdk.values.type_aliases import resolved_hints


def hints_of(method: Callable[..., Any], *, include_extras: bool = False) -> dict[str, Any]:
    """Returns a method's evaluated annotations. User modules may import `Context` under `TYPE_CHECKING` only.

    Raises:
        NameError: an annotation names something else that is unknown.
    """
    inner = inspect.unwrap(method)
    deferred = SimpleNamespace(
        __annotations__=get_annotations(method, format=Format.FORWARDREF),
        __type_params__=getattr(inner, "__type_params__", ()),
    )
    supplied = {"Context": Context}
    return resolved_hints(deferred, getattr(inner, "__globals__", {}), supplied, include_extras=include_extras)
