"""Refusals: deliberate failures of an action, with a machine-readable reason and values.

Between nodes a failure is a single string. The refusal is appended to the message after a control character, so it
passes unchanged through older nodes that do not know the format. The API server splits the two again.
"""

import json
from typing import Final

from crdtmesh.crdts.errors import InsufficientRights, RightsUnreachable, SoldOut
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallFailure

_SEPARATOR: Final = "\x1f"

HANDLER_MESSAGE_CHARS_MAX: Final = 2_000
"""The longest error message of a handler. Longer messages, such as stack traces, are truncated."""

REFUSAL_CHARS_MAX: Final = 1_024
"""The size limit of a refusal: the JSON with the machine-readable reason why an action rejected a call.

It must fit into gRPC trailers, which clients limit to 8 KiB in all.
"""

# The suffix that marks an error message as final, so that a failed job, durable call or message is not retried. It is
# removed before a caller sees the message.
_FINAL: Final = "\x1e"

# The suffix that marks a host's report that it cannot read a state or an argument.
_UNREADABLE: Final = "\x1d"

# The suffix that marks a host's report that a turn's own argument does not fit. It follows any other suffix.
_INVALID_ARGUMENT: Final = "\x1a"

# The suffix that keeps the last character of a handler's own message from being taken for one of these markers.
_LITERAL: Final = "\x1c"
_MARKERS: Final = (_FINAL, _UNREADABLE, _INVALID_ARGUMENT, _LITERAL)

_NO_RIGHTS: Final = "insufficient_rights"
INSUFFICIENT_RIGHTS: Final = json.dumps({"reason": _NO_RIGHTS, "values": {}})
"""The machine-readable error for an update that exceeds this node's share (its *rights*) of a bounded counter."""


def rights_refusal(error: InsufficientRights) -> str:
    """Returns the machine-readable form of an error of a bounded counter. Its value `cause` names the subclass."""
    if not isinstance(error, SoldOut | RightsUnreachable):
        return INSUFFICIENT_RIGHTS
    cause = "sold_out" if isinstance(error, SoldOut) else "unreachable"
    return json.dumps({"reason": _NO_RIGHTS, "values": {"cause": cause}})


def with_refusal(message: str, refusal: str) -> str:
    """Appends a machine-readable reason (`refusal`, JSON) to an error message, truncating only the message.

    A refusal that is empty or longer than `REFUSAL_CHARS_MAX` is left out.
    """
    if not refusal or len(refusal) > REFUSAL_CHARS_MAX:
        if message[:HANDLER_MESSAGE_CHARS_MAX].endswith(_MARKERS):
            return message[: HANDLER_MESSAGE_CHARS_MAX - len(_LITERAL)] + _LITERAL
        return message
    return f"{message[: HANDLER_MESSAGE_CHARS_MAX - len(refusal) - 1]}{_SEPARATOR}{refusal}"


def as_final(message: str) -> str:
    """Returns a handler's error message with a marker that prevents retries."""
    return f"{message[: HANDLER_MESSAGE_CHARS_MAX - len(_FINAL)]}{_FINAL}"


def is_final(failure: CallFailure) -> bool:
    """Whether a failure must not be retried, because its message has the marker that `as_final` appends."""
    return failure.message.endswith(_FINAL)


def as_unreadable(message: str) -> str:
    """Returns a host's error message with a marker that makes queued work wait for another host."""
    return f"{message[: HANDLER_MESSAGE_CHARS_MAX - len(_UNREADABLE)]}{_UNREADABLE}"


def unreadable_cause(message: str) -> str | None:
    """Returns the message that was passed to `as_unreadable`, or None if the marker is missing."""
    return message.removesuffix(_UNREADABLE) if message.endswith(_UNREADABLE) else None


def as_invalid_argument(message: str) -> str:
    """Returns a host's error message, which may already have a suffix, with a marker that blames the argument."""
    return f"{message[:HANDLER_MESSAGE_CHARS_MAX]}{_INVALID_ARGUMENT}"


def split_invalid_argument(message: str) -> tuple[str, bool]:
    """Returns a message without the marker of `as_invalid_argument`, and whether it had that marker."""
    return message.removesuffix(_INVALID_ARGUMENT), message.endswith(_INVALID_ARGUMENT)


def for_caller(failure: CallFailure) -> CallFailure:
    """Converts a failure to the form that callers see.

    Internal markers are removed, and any appended machine-readable reason moves from the message to
    the field `refusal`. The reason `insufficient_rights` also changes the code to `invalid_operation`.
    """
    unmarked, is_invalid_argument = split_invalid_argument(failure.message)
    if is_invalid_argument:
        failure = failure._replace(message=unmarked, is_invalid_argument=failure.code is ErrorCode.HANDLER_ERROR)
    if (cause := unreadable_cause(failure.message)) is not None:
        return failure._replace(code=ErrorCode.HANDLER_ERROR, message=cause)
    if failure.message.endswith((_FINAL, _LITERAL)):
        return failure._replace(message=failure.message[:-1])
    message, separator, refusal = failure.message.rpartition(_SEPARATOR)
    reason = _reason(refusal) if separator else ""
    if not reason:
        return failure
    # Overspending a bounded counter gives `invalid_operation` for a direct update, so a handler gets that code too.
    code = ErrorCode.INVALID_OPERATION if reason == _NO_RIGHTS else failure.code
    return failure._replace(code=code, message=message, refusal=refusal)


def within_limits(failure: CallFailure) -> CallFailure:
    """Returns a failure from a host or another mesh in the form that the runtime relies on.

    A refusal that is malformed or too long is left out. The message is truncated so that it fits into
    `HANDLER_MESSAGE_CHARS_MAX` together with its mark.
    """
    is_usable = len(failure.refusal) <= REFUSAL_CHARS_MAX and not failure.is_unreadable and refusal_reason(failure)
    refusal = failure.refusal if is_usable else ""
    is_final = failure.is_final and not (failure.refusal or failure.is_unreadable)
    has_mark = bool(refusal) or is_final or failure.is_unreadable
    chars_max = HANDLER_MESSAGE_CHARS_MAX - len(refusal) - has_mark
    return failure._replace(message=failure.message[:chars_max], refusal=refusal, is_final=is_final)


def encoded(failure: CallFailure) -> str:
    """Returns a failure's message and details as one text, for a reply to a peer or a job's record."""
    text = failure.message
    if failure.is_unreadable:
        text += _UNREADABLE
    elif failure.refusal:
        text += _SEPARATOR + failure.refusal
    elif failure.is_final:
        text += _FINAL
    elif text.endswith(_MARKERS) or _refusal_in(text):
        text += _LITERAL
    return text + _INVALID_ARGUMENT if failure.is_invalid_argument else text


def decoded(call_id: int, code: ErrorCode, outcome: Outcome, text: str) -> CallFailure:
    """Returns the failure for a text from `encoded`. Accepts any text, and keeps the code, on which retries depend."""
    failure = CallFailure(call_id, code, outcome, "", is_invalid_argument=text.endswith(_INVALID_ARGUMENT))
    text = text.removesuffix(_INVALID_ARGUMENT)
    if (mark := text[-1:]) in (_FINAL, _UNREADABLE, _LITERAL):
        return failure._replace(message=text[:-1], is_final=mark == _FINAL, is_unreadable=mark == _UNREADABLE)
    refusal = _refusal_in(text)
    return failure._replace(message=text.removesuffix(_SEPARATOR + refusal) if refusal else text, refusal=refusal)


def _refusal_in(text: str) -> str:
    _, separator, refusal = text.rpartition(_SEPARATOR)
    return refusal if separator and _reason(refusal) else ""


def refusal_reason(failure: CallFailure) -> str:
    """Returns the reason with which an action has refused a call, or an empty string for any other failure."""
    return _reason(failure.refusal or for_caller(failure).refusal)


def _reason(refusal: str) -> str:
    """Returns the `reason` field of an error's machine-readable JSON; empty if that JSON is not valid."""
    try:
        document = json.loads(refusal)
    except (RecursionError, ValueError):
        return ""
    if not refusal.isascii() or not isinstance(document, dict) or not isinstance(document.get("values"), dict):
        return ""
    reason = document.get("reason")
    return reason if isinstance(reason, str) else ""
