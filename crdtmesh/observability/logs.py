"""Structured logging: an event has a constant name and key-value fields.

A thread writes the lines, so that a slow terminal never stalls the event loop. This module defines the two formats
(text and JSON), and limits for lines that a peer can cause. The CLI calls `configure`, and drivers call `event`.
"""

import contextlib
import copy
import json
import logging
import logging.handlers
import os
import queue
import re
import reprlib
import signal
import sys
import textwrap
import threading
import time
import traceback
from collections.abc import Callable
from typing import Any, Final, TextIO

from crdtmesh.common.terminal_text import visible, visible_lines
from crdtmesh.observability import journal

# 10,000 records of about 300 bytes take 3 MB. Further records are dropped and counted.
RECORDS_QUEUED_MAX: Final = 10_000
STANDSTILL_S: Final = 1.0
"""An exiting process drops the rest of its log if nothing is read for this long.

Its parent may be ignoring the pipe.
"""

FIELD_CHARACTERS_MAX: Final = 200
# The field `meaning` holds the text of a warning, which ends with the remedy.
MEANING_CHARACTERS_MAX: Final = 600
TRACEBACK_CHARACTERS_MAX: Final = 20_000
SAID_AGAIN_S: Final = 60.0
SAID_MAX: Final = 256

CALL_ATTRIBUTE: Final = "crdtmesh_call"
"""The attribute of a log record that has the fields of the running call, if the record was made in a turn."""

# Any other attribute of a record comes from `extra=`.
_STANDARD_ATTRIBUTES: Final = frozenset(
    {*vars(logging.LogRecord("", 0, "", 0, "", (), None)), "asctime", "message", CALL_ATTRIBUTE}
)
_LINE_KEYS: Final = frozenset({"time", "level", "event", "exception"})

# How the Python SDK quotes an argument or a stored field that does not fit its annotation; see `sdk.values.mismatch`.
_QUOTED_VALUE: Final = re.compile(r", got .{1,64} \((str|bytes|int|float|bool|list|tuple|dict)\)")

_INDENT: Final = "    "

_formats: Final = {"current": "text"}


class _BoundedQueueHandler(logging.handlers.QueueHandler):
    """Drops and counts records when the writer can't keep up."""

    dropped = 0

    def __init__(self, records: queue.Queue[logging.LogRecord | None], target: logging.Handler) -> None:
        super().__init__(records)
        self._target = target
        self._pid = os.getpid()

    def prepare(self, record: logging.LogRecord) -> logging.LogRecord:
        """Keeps the traceback separate from the message, so that users' text in it can't pose as a log line."""
        record = copy.copy(record)
        record.fields = _all_fields(record)
        if record.exc_info:
            record.exc_text = "".join(traceback.format_exception(*record.exc_info)).rstrip()
            record.exc_text = without_values(record.exc_text)
        record.msg, record.args, record.exc_info = record.getMessage(), None, None
        return record

    def enqueue(self, record: logging.LogRecord) -> None:
        if os.getpid() != self._pid:  # an actor has forked, and the child has no writer thread
            self._target.handle(record)
            return
        try:
            self.queue.put_nowait(record)
        except queue.Full:
            self.dropped += 1


class _Writer(threading.Thread):
    """The thread that writes records to the log's stream."""

    def __init__(self, records: queue.Queue[logging.LogRecord | None], target: logging.StreamHandler[TextIO]) -> None:
        super().__init__(name="crdtmesh-log", daemon=True)
        self._records = records
        self._target = target

    def run(self) -> None:
        """Writes until `stop`."""
        while (record := self._records.get()) is not None:
            self._target.handle(record)

    def stop(self) -> None:
        """Waits until all records are written or dropped. Must be called from the main thread."""
        is_told = False
        while self.is_alive():
            with contextlib.suppress(queue.Full):
                if not is_told:
                    self._records.put_nowait(None)
                    is_told = True
            left = self._records.qsize()
            self.join(STANDSTILL_S)
            if self.is_alive() and self._records.qsize() == left:
                if sys.platform == "win32":  # nothing interrupts a write there; the thread ends with the process
                    return
                self._give_up()

    def _give_up(self) -> None:
        """Redirects the log to /dev/null, and interrupts the blocked write with a signal so that it is retried."""
        nowhere = os.open(os.devnull, os.O_WRONLY)
        os.dup2(nowhere, self._target.stream.fileno())
        os.close(nowhere)
        if sys.platform != "win32" and self.ident is not None:
            signal.signal(signal.SIGURG, lambda *_: None)
            signal.pthread_kill(self.ident, signal.SIGURG)


class _TextFormatter(logging.Formatter):
    def format(self, record: logging.LogRecord) -> str:
        stamp = time.strftime("%H:%M:%S", time.localtime(record.created))
        fields = fields_text(_fields(record))
        message = visible(record.getMessage())
        line = f"{stamp}.{int(record.msecs):03d} {record.levelname:<7} {message} {fields}".rstrip()
        if not record.exc_text:
            return line
        # Indented, because an exception's message may look like a line of this log.
        return f"{line}\n{textwrap.indent(visible_lines(_end_of(record.exc_text)), _INDENT)}"


class _JsonFormatter(logging.Formatter):
    def format(self, record: logging.LogRecord) -> str:
        line = {"time": record.created, "level": record.levelname.lower(), "event": record.getMessage()}
        line.update((key, _json_field(key, value)) for key, value in _fields(record).items())
        if record.exc_text:
            line["exception"] = _end_of(record.exc_text)
        return json.dumps(line, default=str)


class _JournalFormatter(logging.Formatter):
    def __init__(self, inner: logging.Formatter) -> None:
        super().__init__()
        self._inner = inner

    def format(self, record: logging.LogRecord) -> str:
        return journal.with_priority(self._inner.format(record), record.levelno)


def configure(level: str, *, as_json: bool = False, stream: TextIO | None = None) -> Callable[[], None]:
    """Sends the logs of this process to a stream, standard error by default.

    Args:
        level: debug, info, warning or error.
        as_json: one JSON object a line instead of text.
        stream: where to write.

    Returns:
        A function that writes the queued records and stops the thread; call it last.
    """
    _formats["current"] = "json" if as_json else "text"
    target = logging.StreamHandler(stream or sys.stderr)
    formatter = _JsonFormatter() if as_json else _TextFormatter()
    target.setFormatter(_JournalFormatter(formatter) if journal.is_journal(target.stream) else formatter)
    records: queue.Queue[logging.LogRecord | None] = queue.Queue(RECORDS_QUEUED_MAX)
    writer = _Writer(records, target)
    root = logging.getLogger()
    handler = _BoundedQueueHandler(records, target)
    root.handlers[:] = [handler]
    root.setLevel(level.upper())
    # At INFO, libraries log details of their own that an operator of a node doesn't need.
    for library in ("asyncio", "gossip", "grpc", "zeroconf"):
        logging.getLogger(library).setLevel(max(logging.WARNING, root.level))
    logging.getLogger("grpc._cython.cygrpc").addFilter(_is_no_lost_caller)
    writer.start()

    def stop() -> None:
        writer.stop()
        root.handlers[:] = []
        if handler.dropped:
            message = f"{handler.dropped} log records were dropped: the log's reader was too slow"
            target.handle(logging.makeLogRecord({"msg": message, "levelname": "WARNING", "levelno": logging.WARNING}))

    return stop


def is_configured() -> bool:
    """Whether this process's log is written as `configure` has set it up."""
    return any(isinstance(handler, _BoundedQueueHandler) for handler in logging.getLogger().handlers)


def fields_text(fields: dict[str, Any]) -> str:
    """Formats fields for a line of text."""
    return " ".join(f"{_short('', key)}={_short(key, value)}" for key, value in fields.items())


def without_values(message: str) -> str:
    """Replaces the value in a failed type check's message by its type. The caller may see it, but a log must not."""
    return _QUOTED_VALUE.sub(r", got \1", message)


def current_format() -> str:
    """Returns this process's log format, "text" or "json", so that a child on the same stream can match it."""
    return _formats["current"]


def event(
    logger: logging.Logger, level: int, name: str, /, *, exc_info: bool | BaseException = False, **fields: Any
) -> None:
    """Logs one event.

    Args:
        logger: the logger of the calling module.
        level: a level of `logging`.
        name: constant, dotted, lowercase, such as `member.suspected`.
        exc_info: an exception to log with the event; True for the exception being handled.
        fields: key-value pairs; long values are truncated. Never pass secrets, payloads or whole states.
    """
    if logger.isEnabledFor(level):
        logger.log(level, name, exc_info=exc_info, extra={"fields": fields})


class RateLimit:
    """A token bucket that limits log lines which a peer can trigger.

    Args:
        per_s: average events per second; also the burst size, which is at least one.
        clock: returns monotonic seconds.
    """

    __slots__ = ("_allowance", "_burst", "_clock", "_last", "_per_s", "suppressed")

    def __init__(self, per_s: float, clock: Callable[[], float] = time.monotonic) -> None:
        self._per_s = per_s
        self._clock = clock
        self._burst = self._allowance = max(1.0, per_s)
        self._last = clock()
        self.suppressed = 0

    def __call__(self) -> bool:
        """Whether one more event may be logged; refused ones are counted in `suppressed`."""
        now = self._clock()
        self._allowance = min(self._burst, self._allowance + (now - self._last) * self._per_s)
        self._last = now
        if self._allowance < 1:
            self.suppressed += 1
            return False
        self._allowance -= 1
        return True


class RepeatFilter:
    """Remembers recent messages: a failure that repeats for one reason gets one line a minute."""

    __slots__ = ("_clock", "_said")

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._said: dict[tuple[str, ...], float] = {}

    def __call__(self, *what: str) -> bool:
        """Returns True, and records the message, if it has not been logged within the last minute."""
        now = self._clock()
        if now - self._said.get(what, -SAID_AGAIN_S) < SAID_AGAIN_S:
            return False
        if len(self._said) >= SAID_MAX:  # bounded, because peers choose some of the messages
            self._said.clear()
        self._said[what] = now
        return True


def _is_no_lost_caller(record: logging.LogRecord) -> bool:
    """Log filter that drops grpcio's traceback for a caller that disconnected while its reply was being sent."""
    error = record.exc_info[1] if record.exc_info else None
    return type(error).__name__ != "ExecuteBatchError"  # compared by name, because grpcio may not be imported


def _all_fields(record: logging.LogRecord) -> dict[str, Any]:
    """Returns the fields of a record's call, those of its event, and its `extra=` fields."""
    extra = {str(key): value for key, value in vars(record).items() if key not in _STANDARD_ATTRIBUTES}
    fields = dict(getattr(record, CALL_ATTRIBUTE, {}))
    if isinstance(extra.get("fields"), dict):
        fields.update(extra.pop("fields"))
    elif fields:
        fields["logger"] = record.name
    for key, value in extra.items():
        is_taken = key in fields or key in _LINE_KEYS
        fields[f"extra.{key}" if is_taken else key] = _json_copy(value)
    return fields


def _json_copy(value: Any) -> Any:
    """Copies a user's value, which may change before the line is written. One that JSON cannot hold becomes text."""
    try:
        return json.loads(json.dumps(value, default=str, allow_nan=False))
    except Exception:  # also from the user's `__str__`; `reprlib` survives a broken `__repr__`
        return reprlib.repr(value)


def _fields(record: logging.LogRecord) -> dict[str, Any]:
    fields: dict[str, Any] = getattr(record, "fields", {})
    return fields


def _end_of(text: str) -> str:
    """The last part of a long traceback, which names the exception."""
    return text if len(text) <= TRACEBACK_CHARACTERS_MAX else f"…{text[-TRACEBACK_CHARACTERS_MAX:]}"


def _short(key: str, value: Any) -> str:
    """Formats a field so that it can't forge a log line: control characters are escaped, long values truncated."""
    text = value if isinstance(value, str) else str(value)
    if not text.isprintable() or " " in text or not text:
        text = repr(text)
    return _truncated(key, text)


def _json_field(key: str, value: Any) -> Any:
    """Truncates a field for JSON. A text gets no quotes or escapes here, because the encoder adds them."""
    if isinstance(value, str):
        return _truncated(key, value)
    return _short(key, value) if isinstance(value, bytes) else value


def _truncated(key: str, text: str) -> str:
    limit = MEANING_CHARACTERS_MAX if key == "meaning" else FIELD_CHARACTERS_MAX
    return text if len(text) <= limit else text[:limit] + "…"
