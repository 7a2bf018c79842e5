"""How version 0.6.0 writes and reads the text of a failure. Its nodes and job records fix the format, so never edit."""

import json

from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import CallFailure

_CHARS_MAX = 2_000
_SEPARATOR, _FINAL, _UNREADABLE, _INVALID_ARGUMENT, _LITERAL = "\x1f", "\x1e", "\x1d", "\x1a", "\x1c"


def text_of(reported: CallFailure) -> str:
    """Returns the text for a failure that a host has reported."""
    if reported.is_unreadable:
        text = reported.message[: _CHARS_MAX - 1] + _UNREADABLE
    elif reported.is_final and not reported.refusal:
        text = reported.message[: _CHARS_MAX - 1] + _FINAL
    else:
        text = _with_refusal(reported.message, reported.refusal)
    return text[:_CHARS_MAX] + (_INVALID_ARGUMENT if reported.is_invalid_argument else "")


def _with_refusal(message: str, refusal: str) -> str:
    if not refusal or len(refusal) > 1_024:
        if message[:_CHARS_MAX].endswith((_FINAL, _UNREADABLE, _INVALID_ARGUMENT, _LITERAL)):
            return message[: _CHARS_MAX - 1] + _LITERAL
        return message
    return f"{message[: _CHARS_MAX - len(refusal) - 1]}{_SEPARATOR}{refusal}"


def for_caller(failure: CallFailure) -> CallFailure:
    """Returns what a caller sees of a failure whose message is such a text."""
    if failure.message.endswith(_INVALID_ARGUMENT):
        is_handlers = failure.code is ErrorCode.HANDLER_ERROR
        failure = failure._replace(message=failure.message[:-1], is_invalid_argument=is_handlers)
    if failure.message.endswith(_UNREADABLE):
        return failure._replace(code=ErrorCode.HANDLER_ERROR, message=failure.message[:-1])
    if failure.message.endswith((_FINAL, _LITERAL)):
        return failure._replace(message=failure.message[:-1])
    message, separator, refusal = failure.message.rpartition(_SEPARATOR)
    reason = _reason(refusal) if separator else ""
    if not reason:
        return failure
    code = ErrorCode.INVALID_OPERATION if reason == "insufficient_rights" else failure.code
    return failure._replace(code=code, message=message, refusal=refusal)


def _reason(refusal: str) -> str:
    try:
        document = json.loads(refusal)
    except (RecursionError, ValueError):
        return ""
    if not refusal.isascii() or not isinstance(document, dict) or not isinstance(document.get("values"), dict):
        return ""
    reason = document.get("reason")
    return reason if isinstance(reason, str) else ""
