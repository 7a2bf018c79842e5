"""Warnings about statements on `ctx.state` that are valid, but probably do not do what their author expects."""

from __future__ import annotations

import sys
import warnings
from types import FrameType
from typing import Final

_LIBRARIES: Final = frozenset({"crdtmesh", "collections", "_collections_abc", "copy", "random"})
"""The packages that use a state on behalf of a user's statement."""


class StateWarning(UserWarning):
    """A statement on `ctx.state` may lose or double data. The message names the statement to use instead.

    It is shown once for each line. `warnings.simplefilter("error", StateWarning)` makes the statement fail instead.
    """


def warn(message: str) -> None:
    """Warns at the user's line. The message must have no keys or values, because Python shows each distinct one."""
    _, level = _user_frame()
    warnings.warn(message, StateWarning, stacklevel=level)


def user_line() -> str:
    """Returns the file and line of the user's statement that is running."""
    frame, _ = _user_frame()
    return f"{frame.f_code.co_filename}:{frame.f_lineno}"


def _user_frame() -> tuple[FrameType, int]:
    """Returns the innermost frame of the user's code, and its `stacklevel` for the caller of this function."""
    level = 1
    frame = sys._getframe(level)
    while frame.f_back is not None and frame.f_globals.get("__name__", "").partition(".")[0] in _LIBRARIES:
        frame = frame.f_back
        level += 1
    return frame, level
