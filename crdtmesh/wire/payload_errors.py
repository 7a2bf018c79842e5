"""The errors of `payloads`. This module is not compiled, because mypyc drops the class attributes of exceptions."""

from typing import Literal


class PayloadError(ValueError):
    """A value cannot be encoded as a payload, or a payload cannot be decoded. Nothing was sent or changed.

    Attributes:
        outcome: the same attribute as on call errors, so that a caller can handle both alike.
    """

    outcome: Literal["not_applied", "unknown"] = "not_applied"


class UnreadableAnswer(PayloadError):
    """The call took effect, but its result cannot be decoded, or is not of the requested class."""

    outcome = "unknown"
