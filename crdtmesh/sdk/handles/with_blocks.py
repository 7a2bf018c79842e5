"""Notices that a `with` block has ended, even if its `__exit__` did not run.

Ctrl-C may raise between the work of `__enter__` and the block, or at the first instruction of `__exit__`. No `try` can
cover these moments. But the statement looks up `__exit__` before it calls `__enter__`, and holds that bound method
until it ends in any way. A weak reference to the method therefore shows whether the block is still running.
"""

from __future__ import annotations

import weakref
from collections.abc import Callable
from types import MethodType
from typing import Any, TypeVar, cast

F = TypeVar("F", bound=Callable[..., Any])


class WithBlocks:
    """The `with` statements that use one object. Its class has them as `_blocks`, and a `tracked_exit`."""

    def __init__(self) -> None:
        self.exits: list[weakref.ref[MethodType]] = []
        self._is_tracking = False

    def enter(self) -> None:
        """Call this in `__enter__`. A direct call of that method, as by `ExitStack`, has no statement to track."""
        self._is_tracking = self._is_any_running()

    @property
    def have_ended(self) -> bool:
        """Whether a statement has entered the object, and none is running now. Any thread may ask."""
        return self._is_tracking and not self._is_any_running()

    def _is_any_running(self) -> bool:
        return any(method() is not None for method in self.exits)


class _TrackedExit:
    def __init__(self, function: Callable[..., Any]) -> None:
        self._function = function

    def __get__(self, instance: Any, owner: type | None = None) -> Callable[..., Any]:
        if instance is None:
            return self._function
        method = MethodType(self._function, instance)
        instance._blocks.exits.append(weakref.ref(method))
        return method


def tracked_exit(function: F) -> F:
    """Decorates `__exit__`, so that the object's `WithBlocks` sees each statement that holds it."""
    return cast("F", _TrackedExit(function))
