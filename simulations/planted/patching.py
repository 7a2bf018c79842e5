"""Patches of production code that last as long as one check; production has no switch for them."""

import inspect
from collections.abc import Callable
from types import FunctionType
from typing import Any


class Patch:
    """Replaces attributes, and restores them on `undo`."""

    def __init__(self) -> None:
        self._undo: list[tuple[Any, str, Any]] = []

    def setattr(self, owner: Any, name: str, value: Any) -> None:
        """Replaces an existing attribute of a class or module.

        Raises:
            TypeError: the replacement's signature is incompatible, so the bug would be caught merely because its
                callers fail.
        """
        before = owner.__dict__[name]
        if isinstance(before, FunctionType) and isinstance(value, FunctionType):
            _require_fitting(before, value)
        self._undo.append((owner, name, before))
        setattr(owner, name, value)

    def undo(self) -> None:
        """Restores all replaced attributes."""
        while self._undo:
            setattr(*self._undo.pop())


def _require_fitting(before: FunctionType, value: FunctionType) -> None:
    parameters = inspect.signature(before).parameters.values()
    named = {each.name: None for each in parameters if each.kind is each.KEYWORD_ONLY}
    places = [each for each in parameters if each.kind in (each.POSITIONAL_ONLY, each.POSITIONAL_OR_KEYWORD)]
    try:
        inspect.signature(value).bind(*places, **named)
    except TypeError as error:
        raise TypeError(f"{value.__qualname__} does not fit {before.__qualname__}: {error}") from None


Plant = Callable[[Patch], None]
"""Plants one bug."""
