"""The exceptions that end a simulated process or a run, and the code locations that their messages name."""

import os
import sysconfig
import traceback
from collections.abc import Iterable, Iterator
from pathlib import Path
from types import FrameType, TracebackType
from typing import Any, Final

from crdtmesh.common.terminal_text import visible_lines

_OWN_FOLDERS: Final = tuple(str(Path(__file__).parents[3] / name) + os.sep for name in ("crdtmesh", "gossip"))
_PACKAGES_FOLDER: Final = sysconfig.get_path("purelib")
_STANDARD_FOLDER: Final = sysconfig.get_path("stdlib")


class SimulationWarning(UserWarning):
    """A `simulated` test has passed, but may have missed a mistake, such as an exception that reached no caller."""


class Killed(BaseException):
    """Unwinds a coroutine or a thread of a process that has crashed."""


class NotSimulated(BaseException):
    """The application used something that the simulation cannot control. `except Exception` does not catch it."""


class Endless(AssertionError):
    """A run would never end, or would take too long."""


def location(frames: Iterable[FrameType]) -> str:
    """Names the innermost frame that is nearest to the application. Pass the innermost first."""
    frame = min(frames, key=lambda each: _distance(each.f_code.co_filename), default=None)
    if frame is None:
        return "an unknown place"
    return f"{frame.f_code.co_qualname} ({frame.f_code.co_filename}:{frame.f_lineno})"


def application_traceback(frames: Iterable[tuple[FrameType, int]]) -> TracebackType | None:
    """Returns a traceback of the application's own frames. Pass the outermost first, each with its line."""
    own_frames = [(frame, line) for frame, line in frames if _is_application(frame.f_code.co_filename)]
    nearest = min((_distance(frame.f_code.co_filename) for frame, _ in own_frames), default=0)
    result = None
    for frame, line in reversed(own_frames):
        if _distance(frame.f_code.co_filename) == nearest:
            result = TracebackType(result, frame, -1, line)
    return result


def traceback_text(error: BaseException) -> str:
    """Formats an exception and its chain with the frames of the application and its libraries, and without values."""
    described = traceback.TracebackException.from_exception(error)
    parts = [described]
    while parts:
        part = parts.pop()
        part.stack[:] = [frame for frame in part.stack if _is_application(frame.filename)]
        parts += filter(None, [part.__cause__, part.__context__, *(part.exceptions or ())])
    return visible_lines("".join(described.format()).rstrip())


def _is_application(path: str) -> bool:
    return _distance(path) <= 1


def _distance(path: str) -> int:
    if path.startswith(_OWN_FOLDERS):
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
