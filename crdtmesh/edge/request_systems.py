"""Finds the actor systems that a request of the node's own services names, so that policies can close them."""

from collections.abc import Iterator
from typing import Any, Final

# The fields that lead to a system's name. A test checks that no request of a client has another.
_PARTS: Final = frozenset({"key", "actor", "actors", "others", "selector"})

# Listings in which an empty name means all systems. They leave out the closed ones.
_LISTINGS: Final = frozenset({"ListActorsRequest", "WorkSelector"})

# `Access.check_call` judges a call, with its actor and action.
_CALL: Final = "InvocationRequest"


def systems_in(request: Any) -> Iterator[str]:
    """Yields the systems of a protobuf request. An empty name means the default system."""
    kind = request.DESCRIPTOR
    if kind.name == _CALL:
        return
    for field in kind.fields:
        if field.name == "system" and field.message_type is None:
            if request.system or kind.name not in _LISTINGS:
                yield request.system
        elif field.name in _PARTS and field.message_type is not None:
            value = getattr(request, field.name)
            for part in [value] if hasattr(value, "DESCRIPTOR") else value:
                yield from systems_in(part)
