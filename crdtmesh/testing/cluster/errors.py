"""The exceptions that end a simulated process or a run, and the code locations that their messages name."""

import os
import sysconfig
from collections.abc import Iterable, Iterator
from pathlib import Path
from types import FrameType
from typing import Any, Final

_OWN_FOLDER: Final = str(Path(__file__).parents[2]) + os.sep
_PACKAGES_FOLDER: Final = sysconfig.get_path("purelib")
_STANDARD_FOLDER: Final = sysconfig.get_path("stdlib")


class Killed(BaseException):
    """Unwinds a coroutine or a thread of a process that has crashed."""


class NotSimulated(BaseException):
    """The application used something that the simulation cannot control. `except Exception` does not catch it."""


class Endless(AssertionError):
    """A run would never end, or would take too long."""


def location(frames: Iterable[FrameType]) -> str:
    """Names the innermost frame that is nearest to the application. Pass the innermost first."""
    frame = min(frames, key=_distance, default=None)
    if frame is None:
        return "an unknown place"
    return f"{frame.f_code.co_qualname} ({frame.f_code.co_filename}:{frame.f_lineno})"


def _distance(frame: FrameType) -> int:
    path = frame.f_code.co_filename
    if path.startswith(_OWN_FOLDER):
        return 2
    if path.startswith(_PACKAGES_FOLDER):  # a library, or an installed application
        return 1
    return 3 if path.startswith((_STANDARD_FOLDER, "<")) else 0


def stack_of(frame: FrameType | None) -> Iterator[FrameType]:
    """Yields a frame and its callers, up to the callback of the simulated event loop that runs it."""
    while frame is not None and frame.f_code.co_qualname != "VirtualLoop._turn":
        yield frame
        frame = frame.f_back


def awaited_by(coroutine: Any) -> list[FrameType]:
    """Returns the frames of a suspended coroutine and of those that it awaits, innermost first."""
    frames = []
    while (frame := getattr(coroutine, "cr_frame", None)) is not None:
        frames.append(frame)
        coroutine = coroutine.cr_await
    return frames[::-1]
