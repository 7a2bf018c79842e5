"""The exceptions that end a simulated process or a run, and the code locations that their messages name."""

import os
import sysconfig
from collections.abc import Iterable, Iterator
from types import FrameType
from typing import Any, Final

import crdtmesh

_OWN_FOLDER: Final = os.path.dirname(crdtmesh.__file__) + os.sep
_LIBRARY_FOLDERS: Final = (_OWN_FOLDER, *(sysconfig.get_path(name) for name in ("stdlib", "purelib")))


class Killed(BaseException):
    """Unwinds a coroutine or a thread of a process that has crashed."""


class NotSimulated(BaseException):
    """The application used something that the simulation cannot control. `except Exception` does not catch it."""


class Endless(AssertionError):
    """A run would never end, or would take too long."""


def location(frames: Iterable[FrameType]) -> str:
    """Names the first frame that belongs to the application, or else the first frame. Pass the innermost first."""
    found = list(frames)
    own = [frame for frame in found if not frame.f_code.co_filename.startswith(_LIBRARY_FOLDERS)]
    if not found:
        return "an unknown place"
    frame = (own or found)[0]
    return f"{frame.f_code.co_qualname} ({frame.f_code.co_filename}:{frame.f_lineno})"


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
