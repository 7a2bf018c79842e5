"""Reads the signatures of users' methods without evaluating their annotations."""

import inspect
from annotationlib import Format
from collections.abc import Callable
from typing import Any


def signature_of(method: Callable[..., Any]) -> inspect.Signature:
    """Returns a method's signature, even if an annotation names something unknown."""
    return inspect.signature(method, annotation_format=Format.FORWARDREF)
