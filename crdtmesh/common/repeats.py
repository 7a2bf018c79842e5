"""How a client learns that a reply is a *repeat*: an earlier attempt with the call's operation id was applied.

Where a reply has no field for this, its type URL is prefixed with one of the two values below and a colon.
"""

from typing import Final

REPEAT_HEADER: Final = "Crdtmesh-Repeat"
"""The HTTP header of a repeat. It has one of the following values."""

RESULT_STORED: Final = "result-stored"
"""The reply is the result of the first attempt."""

RESULT_MISSING: Final = "result-missing"
"""The reply is empty, because this node does not have the result of the first attempt."""

MISSING_RESULT: Final = f"{RESULT_MISSING}:"
"""Within the Python SDK, the type URL of such an empty reply."""


def mark_repeat(repeat: str, type_url: str) -> str:
    """Returns a type URL that also says `RESULT_STORED` or `RESULT_MISSING`."""
    return f"{repeat}:{type_url}"


def split_repeat(marked: str) -> tuple[str, str]:
    """The inverse of `mark_repeat`. The first value is empty if the reply is no repeat."""
    repeat, colon, type_url = marked.partition(":")
    return (repeat, type_url) if colon and repeat in (RESULT_STORED, RESULT_MISSING) else ("", marked)
