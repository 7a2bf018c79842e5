"""The type of a function that checks a value against an annotation, and the error that it raises."""

from collections.abc import Callable
from typing import Any, TypeAlias


class Mismatch(ValueError):
    """A value doesn't fit an annotation; the text names the expected type and the actual value."""


class Invalid(Mismatch):
    """A value has the right form, but a constraint or validator rejects it. Queued work does not wait for this."""


Check: TypeAlias = Callable[[Any], Any]
"""Validates a value against an annotation. Returns it converted for the handler, or raises `Mismatch`."""


def mismatch(expected: str, value: Any) -> Mismatch:
    """Returns the error for a value that is not what was expected."""
    text = repr(value)
    shown = text if len(text) <= 64 else text[:63] + "…"
    return Mismatch(f"expected {expected}, got {shown} ({type(value).__name__})")
