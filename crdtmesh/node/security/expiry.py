"""Warnings about certificates and tokens that are about to expire, or are out of date. No I/O."""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterable, Iterator
from typing import Final

from crdtmesh.identity.tokens import TokenEntry
from crdtmesh.node.warnings.table import Condition

# Long enough for a site that is visited once a quarter.
EXPIRY_WARNING_DAYS: Final = 90
# A token is valid for only 90 days by default.
TOKEN_WARNING_DAYS: Final = 30

_DAY_S: Final = 86_400
_TOKENS_NAMED_MAX: Final = 5


def certificate_warnings(owner: str, end_s: float, remedy: str, *, now_s: float) -> Iterator[str]:
    """Yields a warning if a certificate ends soon or has ended."""
    days = int((end_s - now_s) // _DAY_S)
    if end_s <= now_s:
        yield Condition.CERTIFICATE_ENDED.says(owner=owner, at=date_text(end_s), remedy=remedy)
    elif days < EXPIRY_WARNING_DAYS:
        yield Condition.CERTIFICATE_ENDS.says(owner=owner, at=date_text(end_s), days=days, remedy=remedy)


def token_warnings(tokens: Iterable[TokenEntry], *, now_s: float) -> Iterator[str]:
    """Yields one warning about all tokens that end soon or have ended recently."""
    ending = [token for token in tokens if abs(token.expires_s - now_s) < TOKEN_WARNING_DAYS * _DAY_S]
    ending.sort(key=lambda token: token.expires_s)
    named = [f"{token.name!r:.64} on {date_text(token.expires_s)}" for token in ending[:_TOKENS_NAMED_MAX]]
    if len(ending) > len(named):
        named.append(f"and {len(ending) - len(named)} more")
    if named:
        yield Condition.TOKENS_END.says(tokens=", ".join(named))


def date_text(time_s: float) -> str:
    """Formats a time in seconds since 1970 for a warning."""
    return f"{dt.datetime.fromtimestamp(time_s, dt.UTC):%Y-%m-%d %H:%M} UTC"
