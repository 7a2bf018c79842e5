"""The record in which a state's entry stores the expiry time that its template's ttl has set.

It differs from an explicit expiry time, because a later release may shorten or remove it.
"""

from typing import Any, Final, NamedTuple


class Lifetime(NamedTuple):
    """The expiry of an instance's state, as of its last change. It is stored as a list of its fields.

    Attributes:
        until_ms: when the state expires, in Unix milliseconds; 0 for never, or while it is undated.
        ttl_ms: the template's ttl at that change, for nodes that do not know the template; 0 if it had none.
        is_exempt: an explicit ttl of 0 has exempted the instance from its template's ttl.
    """

    until_ms: int
    ttl_ms: int
    is_exempt: bool

    @property
    def is_undated(self) -> bool:
        """Whether the ttl has yet to begin, because the writer could not trust a time (`Lifetimes.start_ms`)."""
        return not self.until_ms and self.ttl_ms > 0


UNLIMITED: Final = Lifetime(0, 0, False)
"""Replaces the lifetime after the template has lost its ttl. It also outranks the concurrent time of an old host."""

EXEMPT: Final = Lifetime(0, 0, True)


def lifetime_of(stored: Any) -> Lifetime | None:
    """Parses a stored lifetime. Returns None for any other value."""
    match stored:
        case [int(until_ms), int(ttl_ms), bool(is_exempt)]:
            return Lifetime(until_ms, ttl_ms, is_exempt)
    return None
