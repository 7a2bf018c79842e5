"""Refusals: failures that an action means, with a reason and values for programs.

Between nodes a failure is one text. The part that programs read stands behind the words, after a separator that no
people write: so it passes through nodes of earlier versions, which know nothing of it. The edges take the two apart.
"""

import json
from typing import Final

from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import CallFailure

_SEPARATOR: Final = "\x1f"

WORDS_CHARS_MAX: Final = 2_000
"""A handler's words are for the caller; an SDK that sends a stack trace is cut here."""

REFUSAL_CHARS_MAX: Final = 1_024
"""As JSON in ASCII. It travels in trailers too, of which gRPC's clients take 8 KiB with the message."""

# Ends the text of a failure that its retry policy excludes. Callers never see it.
_FINAL: Final = "\x1e"

_NO_RIGHTS: Final = "insufficient_rights"
INSUFFICIENT_RIGHTS: Final = json.dumps({"reason": _NO_RIGHTS, "values": {}})
"""Of a bounded counter that can't spend as much."""


def with_refusal(words: str, refusal: str) -> str:
    """The text of a failure between nodes; the words are cut so that the refusal stays whole."""
    if not refusal or len(refusal) > REFUSAL_CHARS_MAX:
        return words
    return f"{words[: WORDS_CHARS_MAX - len(refusal) - 1]}{_SEPARATOR}{refusal}"


def as_final(words: str) -> str:
    """Marks the text of a handler's failure as excluded from its action's retry policy."""
    return f"{words[: WORDS_CHARS_MAX - len(_FINAL)]}{_FINAL}"


def is_final(failure: CallFailure) -> bool:
    """Whether `as_final` has marked a failure."""
    return failure.message.endswith(_FINAL)


def told(failure: CallFailure) -> CallFailure:
    """A failure as callers are told of it: the words alone, and beside them the refusal."""
    if is_final(failure):
        return failure._replace(message=failure.message.removesuffix(_FINAL))
    words, separator, refusal = failure.message.rpartition(_SEPARATOR)
    reason = _reason(refusal) if separator else ""
    if not reason:
        return failure
    # A handler that meets the limit of its state says the same as a node that applies an update.
    code = ErrorCode.INVALID_OPERATION if reason == _NO_RIGHTS else failure.code
    return failure._replace(code=code, message=words, refusal=refusal)


def _reason(refusal: str) -> str:
    """Why a call was refused; empty where the text is none of a refusal."""
    try:
        document = json.loads(refusal)
    except (RecursionError, ValueError):
        return ""
    if not refusal.isascii() or not isinstance(document, dict) or not isinstance(document.get("values"), dict):
        return ""
    reason = document.get("reason")
    return reason if isinstance(reason, str) else ""
