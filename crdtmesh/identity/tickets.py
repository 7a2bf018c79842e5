"""Access tickets: short-lived, signed rights for a browser client, which any node can verify locally.

An application requests a ticket from its node and passes it to a browser client, which presents it as a bearer token. A
ticket lists only keys and rights, and never allows more than its application may do. Nodes sign with the first of their
shared keys and verify with all of them, so tickets stay valid across a key rotation. No I/O.
"""

import base64
import binascii
import functools
import hashlib
import hmac
import json
import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from fnmatch import translate
from typing import Any, Final, Literal, get_args

from crdtmesh.common.entry_keys import INSTANCE_SEPARATOR, MESH_SYSTEM
from crdtmesh.identity.errors import IdentityError, TicketExpired

Right = Literal["call", "read", "write"]

TTL_S_MAX: Final = 3_600
"""Maximum lifetime in seconds. It is short because a single ticket can't be revoked."""
PATTERNS_MAX: Final = 16
PATTERN_CHARS_MAX: Final = 256
# A ticket must fit in an HTTP header. Patterns can exceed this, because JSON escapes non-ASCII characters.
TICKET_CHARS_MAX: Final = 8 * 1024

_PREFIX: Final = "crdtmesh-ticket-1."
_PERSON: Final = b"crdtmesh-ticket"
_REMEMBERED_MAX: Final = 1_024


@dataclass(frozen=True, slots=True)
class Ticket:
    """The rights of a ticket's holder.

    Attributes:
        keys: patterns of `SYSTEM/KEY`, with `*` for any characters and `?` for one. The key of an actor is its name;
            that of a template's instance is `TEMPLATE/NAME`.
        rights: which of calling actors, reading state and writing state is allowed.
        expires_s: expiry time, in seconds since 1970.
        issuer: name of the application that asked for the ticket; policies are looked up by it.
        issuer_key: if that name has been readmitted, the key hash in its readmission. It distinguishes the tickets of
            the new holder from those of the revoked holder.
        issuer_token: the hash of the token that requested the ticket, if one did. Revoking that token voids the ticket.

    Raises:
        IdentityError: a pattern is malformed, there are none or too many, or no right is named.
    """

    keys: tuple[str, ...]
    rights: frozenset[Right]
    expires_s: int
    issuer: str
    issuer_key: str = ""
    issuer_token: str = ""

    def __post_init__(self) -> None:
        if not 1 <= len(self.keys) <= PATTERNS_MAX:
            raise IdentityError(f"1 to {PATTERNS_MAX} patterns of SYSTEM/KEY expected, got {len(self.keys)}")
        for pattern in self.keys:
            system, _, key = pattern.partition("/")
            if not (system and key and len(pattern) <= PATTERN_CHARS_MAX):
                raise IdentityError(f"a pattern of SYSTEM/KEY expected, such as shop/*, got {pattern[:64]!r}")
        if not self.rights or not self.rights <= {*get_args(Right)}:
            raise IdentityError(f"one or more of {', '.join(get_args(Right))} expected, so that the ticket is for any")

    def allows(self, right: Right, system: str, key: str) -> bool:
        """Whether the ticket grants a right on a key's entry or actor. The mesh's own entries are never allowed."""
        if right not in self.rights or system == MESH_SYSTEM:
            return False
        name = f"{system}/{key.replace(INSTANCE_SEPARATOR, '/')}"
        return _expression(self.keys).match(name) is not None


def sign_ticket(ticket: Ticket, key: bytes) -> str:
    """Returns the signed ticket as text.

    Raises:
        IdentityError: the text would exceed `TICKET_CHARS_MAX`, so no node would accept it.
    """
    claims = {
        "keys": ticket.keys,
        "rights": sorted(ticket.rights),
        "expires_s": ticket.expires_s,
        "issuer": ticket.issuer,
    }
    if ticket.issuer_key:
        claims["issuer_key"] = ticket.issuer_key
    if ticket.issuer_token:
        claims["issuer_token"] = ticket.issuer_token
    body = _encoded(json.dumps(claims, separators=(",", ":")).encode())
    text = f"{_PREFIX}{body}.{_encoded(_signature(body, key))}"
    if len(text) > TICKET_CHARS_MAX:
        raise IdentityError(
            f"a ticket of at most {TICKET_CHARS_MAX} characters expected, got {len(text)}; "
            "use fewer or shorter patterns"
        )
    return text


def is_ticket(text: str) -> bool:
    """Whether a bearer token has the format of a ticket. The signature is not checked."""
    return text.startswith(_PREFIX)


def without_tickets(text: str) -> str:
    """Returns a text that may be logged: each ticket in it, even a damaged one, is hidden up to the next space."""
    return re.sub(rf"{re.escape(_PREFIX)}\S*", "(ticket)", text)


def read_ticket(text: str, keys: Collection[bytes], *, now_s: float) -> Ticket | None:
    """Verifies and parses a ticket. Returns None if none of these keys signed it.

    Raises:
        TicketExpired: the ticket has expired. Reporting this reveals nothing, because its signature is valid.
    """
    if len(text) > TICKET_CHARS_MAX or not text.isascii():
        return None
    body, _, signature = text.removeprefix(_PREFIX).partition(".")
    signed = _decoded(signature)
    if not any(hmac.compare_digest(_signature(body, key), signed) for key in keys):
        return None
    ticket = _ticket(body)
    if now_s >= ticket.expires_s:
        raise TicketExpired("this ticket has expired; ask your application for a new one")
    return ticket


@functools.lru_cache(_REMEMBERED_MAX)
def _ticket(body: str) -> Ticket:
    """The ticket in a body whose signature is valid."""
    claims: dict[str, Any] = json.loads(_decoded(body))
    return Ticket(
        keys=tuple(claims["keys"]),
        rights=frozenset(claims["rights"]),
        expires_s=claims["expires_s"],
        issuer=claims["issuer"],
        issuer_key=claims.get("issuer_key", ""),
        issuer_token=claims.get("issuer_token", ""),
    )


@functools.lru_cache(_REMEMBERED_MAX)
def _expression(patterns: Sequence[str]) -> re.Pattern[str]:
    return re.compile("|".join(translate(pattern.replace("[", "[[]")) for pattern in patterns))


def _signature(body: str, key: bytes) -> bytes:
    return hashlib.blake2b(body.encode(), key=key, person=_PERSON, digest_size=32).digest()


def _encoded(data: bytes) -> str:
    return base64.urlsafe_b64encode(data, padded=False).decode()


def _decoded(text: str) -> bytes:
    """Decodes URL-safe base64. Returns empty bytes if the text is invalid."""
    try:
        return base64.urlsafe_b64decode(text)
    except binascii.Error:
        return b""
