"""Warnings about certificates and tokens that are about to expire, or are out of date. No I/O."""

import datetime as dt
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final

from crdtmesh.identity.names import Name, parse
from crdtmesh.identity.tokens import TokenEntry
from crdtmesh.node.warnings.catalog import Condition

# Long enough for a site that is visited once a quarter.
EXPIRY_WARNING_DAYS: Final = 90
# A token is valid for only 90 days by default.
TOKEN_WARNING_DAYS: Final = 30

_DAY_S: Final = 86_400
_NAMED_MAX: Final = 5


def ends_soon(end_s: float, *, now_s: float) -> bool:
    """Returns whether it is time to warn about a certificate."""
    return end_s - now_s < EXPIRY_WARNING_DAYS * _DAY_S


def certificate_warnings(owner: str, end_s: float, remedy: str, *, now_s: float) -> Iterator[str]:
    """Yields a warning if a certificate ends soon or has ended."""
    days = int((end_s - now_s) // _DAY_S)
    if end_s <= now_s:
        yield Condition.CERTIFICATE_ENDED.says(owner=owner, at=date_text(end_s), remedy=remedy)
    elif ends_soon(end_s, now_s=now_s):
        yield Condition.CERTIFICATE_ENDS.says(owner=owner, at=date_text(end_s), days=days, remedy=remedy)


def token_warnings(tokens: Iterable[TokenEntry], *, now_s: float) -> Iterator[str]:
    """Yields one warning about all tokens that end soon or have ended recently."""
    ending = [token for token in tokens if abs(token.expires_s - now_s) < TOKEN_WARNING_DAYS * _DAY_S]
    if ending:
        yield Condition.TOKENS_END.says(tokens=_earliest((token.expires_s, token.name) for token in ending))


def client_warnings(
    expiries_s: Mapping[str, int], is_revoked: Callable[[Name], bool], *, now_s: float
) -> Iterator[str]:
    """Yields one warning about all client certificates, by SPIFFE URI, that end soon or have ended recently."""
    ending = []
    for uri, end_s in expiries_s.items():
        holder = parse(uri) if abs(end_s - now_s) < TOKEN_WARNING_DAYS * _DAY_S else None
        if holder is not None and holder.role != "node" and not is_revoked(holder):
            ending.append((end_s, f"{holder.role}/{holder.name}"))
    if ending:
        yield Condition.CLIENT_CERTIFICATES_END.says(clients=_earliest(ending))


def peer_warnings(expiries_s: Mapping[str, int]) -> Iterator[str]:
    """Yields one warning about all other nodes that can't renew their certificates."""
    if expiries_s:
        yield Condition.PEER_CERTIFICATES_END.says(nodes=_earliest((end_s, name) for name, end_s in expiries_s.items()))


def _earliest(expiries: Iterable[tuple[int, str]]) -> str:
    """Formats the earliest pairs of expiry time and name, and counts the rest."""
    ending = sorted(expiries)
    named = [f"{name!r:.64} on {date_text(end_s)}" for end_s, name in ending[:_NAMED_MAX]]
    if len(ending) > len(named):
        named.append(f"and {len(ending) - len(named)} more")
    return ", ".join(named)


def date_text(time_s: float) -> str:
    """Formats a time in seconds since 1970 for a warning."""
    return f"{dt.datetime.fromtimestamp(time_s, dt.UTC):%Y-%m-%d %H:%M} UTC"
