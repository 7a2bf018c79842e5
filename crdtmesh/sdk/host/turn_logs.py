"""Names the running call in each log record of a turn, and logs the failures of turns.

A turn only sets a context variable, which its tasks and its job's thread inherit. The fields are computed if it logs.
"""

import contextlib
import functools
import logging
import traceback
from collections.abc import Callable, Hashable, Iterator
from contextvars import ContextVar
from typing import Any, Final, Protocol, TypeAlias

from crdtmesh.observability import logs
from crdtmesh.observability.call_fields import call_fields
from crdtmesh.sdk.transport.refs import ActorRef
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb

log = logging.getLogger("crdtmesh.sdk.host")

RunningCall: TypeAlias = tuple[ActorRef, str, pb.TurnExtra | None]
"""The actor, the action and the optional fields of a turn. It is a plain tuple, because every turn creates one."""

RUNNING_CALL: Final[ContextVar[RunningCall]] = ContextVar("running_call")

_COLLECTED: Final[ContextVar[list[BaseException] | None]] = ContextVar("collected_failures", default=None)

# Connections log here. They outlive the turn that happens to open them, and serve other turns.
_CONNECTION_LOGGER: Final = "crdtmesh.sdk.client"

# A program has only so many places that raise, unless it generates code.
_KINDS_MAX: Final = 4_096


class TurnObserver(Protocol):
    """Receives the outcomes of turns. A simulated test uses it to warn of what it would otherwise miss."""

    def crdt_changed(self) -> None:
        """Handles a turn that has changed a CRDT state."""

    def failed(self, error: BaseException, message: str) -> None:
        """Handles any failure of `RUNNING_CALL`, with the message for its caller."""


TURN_OBSERVER: Final[ContextVar[TurnObserver | None]] = ContextVar("turn_observer", default=None)
"""Read once, when a host connects."""


@functools.cache
def name_calls_in_records() -> None:
    """Adds the attribute `logs.CALL_ATTRIBUTE` to the log records of turns, for whichever handlers the process has."""
    make_record = logging.getLogRecordFactory()

    def make_with_call(*arguments: Any, **options: Any) -> logging.LogRecord:
        record = make_record(*arguments, **options)
        if record.name != _CONNECTION_LOGGER and (fields := fields_of(RUNNING_CALL.get(None))):
            setattr(record, logs.CALL_ATTRIBUTE, fields)
        return record

    logging.setLogRecordFactory(make_with_call)


def fields_of(call: RunningCall | None) -> dict[str, Any]:
    """Returns the log fields of a call; empty for None."""
    if call is None:
        return {}
    actor, action, extra = call
    return call_fields(actor, action, {} if extra is None else extra.metadata)


@contextlib.contextmanager
def collected_failures() -> Iterator[list[BaseException]]:
    """Collects the unexpected exceptions of the turns that a test starts in this block, also if none is logged."""
    collected: list[BaseException] = []
    token = _COLLECTED.set(collected)
    try:
        yield collected
    finally:
        _COLLECTED.reset(token)


class FailureLog:
    """Logs tracebacks at a bounded rate, because callers can make handlers raise at any rate.

    Each *kind* of failure gets one line a second, so that a frequent kind cannot hide a rare one. A kind is an action,
    an exception class and the lines of the traceback.
    """

    def __init__(self, clock_s: Callable[[], float]) -> None:
        self._clock_s = clock_s
        self._limits: dict[Hashable, logs.RateLimit] = {}

    def add(self, error: BaseException) -> None:
        """Logs or counts the failure of the running turn."""
        if (collected := _COLLECTED.get()) is not None:
            collected.append(error)
        fields = fields_of(RUNNING_CALL.get(None))
        lines = frozenset((frame.f_code.co_filename, line) for frame, line in traceback.walk_tb(error.__traceback__))
        limit = self._limit_of((fields.get("actor"), fields.get("action"), type(error).__qualname__, lines))
        if not limit():
            return
        if limit.suppressed:
            fields["suppressed"] = limit.suppressed
            limit.suppressed = 0
        if not logs.is_configured():
            # A program's own formatter shows no fields, but it does show the traceback.
            _note_call(error, fields)
        logs.event(log, logging.WARNING, "turn.failed", exc_info=error, **fields)

    def _limit_of(self, kind: Hashable) -> logs.RateLimit:
        if kind not in self._limits:
            if len(self._limits) >= _KINDS_MAX:
                self._limits.clear()
            self._limits[kind] = logs.RateLimit(1.0, self._clock_s)
        return self._limits[kind]


def _note_call(error: BaseException, fields: dict[str, Any]) -> None:
    """Gives an exception a note that names its call, in place of the note from an earlier call that raised it."""
    prefix = "in the call "
    notes = [note for note in getattr(error, "__notes__", ()) if not note.startswith(prefix)]
    vars(error)["__notes__"] = [*notes, prefix + logs.fields_text(fields)]  # `add_note` fails for a frozen dataclass
