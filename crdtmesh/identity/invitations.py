"""Invitations: limited-use tokens with which a new machine gets a certificate, and the file of open invitations.

A token contains the address where it is redeemed, the authority's fingerprint, and a secret of 128 bits. The file
stores a hash of the secret, the remaining uses, and the remaining failed attempts. Each change is synced before the
response is sent, so a crash may lose a response, but never grants a use twice.
"""

import base64
import hashlib
import hmac
import json
import re
from collections.abc import Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any, Final

from crdtmesh.identity.errors import IdentityError
from crdtmesh.identity.files import locked, read_secret, write_secret

SECRET_SIZE_BYTES: Final = 16
ID_SIZE_BYTES: Final = 8

# Wrong secrets allowed per invitation: enough for typing errors, and far too few to guess 128 bits.
TRIES_MAX: Final = 5
# Maximum number of open invitations. Each takes 300 bytes on disk.
INVITATIONS_MAX: Final = 64
# Further addresses in a token. Each makes it longer, and may cost the new machine a timeout.
ALIASES_MAX: Final = 6

_PREFIX: Final = "crdtmesh-join-1."
_TOKEN_CHARS_MAX: Final = 1_024
_TOKEN: Final = re.compile(re.escape(_PREFIX) + r"(?P<fields>[\w-]+)(?:\.(?P<aliases>[\w-]+))?", re.ASCII)
_IN_NO_TOKEN: Final = re.compile(r"[^!-~]|[=>]")  # line breaks, and the quoting marks that mail programs add


class Refused(Exception):
    """An invitation can't be redeemed. The message is for the inviting node's log, and is never sent to the client."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Token:
    """The token that an operator carries to a new machine.

    Attributes:
        address: HOST:PORT where it is redeemed.
        fingerprint: SHA-256 of the authority's certificate, in hexadecimal.
        cluster: the cluster that the new machine joins.
        id: the invitation's id, in hexadecimal.
        secret: the invitation's secret, in hexadecimal.
        expires_s: expiry time, in seconds since 1970.
        aliases: HOST:PORT of the same node on its other networks.
    """

    address: str
    fingerprint: str
    cluster: str
    id: str
    secret: str
    expires_s: int
    aliases: tuple[str, ...] = ()

    def __repr__(self) -> str:
        return f"Token(address={self.address!r}, id={self.id!r})"

    def encode(self) -> str:
        """The token as text. The aliases follow a full stop, at which earlier releases stop reading."""
        *fields, aliases = asdict(self).values()
        return _PREFIX + _pack(fields) + (f".{_pack(aliases)}" if aliases else "")

    @classmethod
    def decode(cls, text: str) -> Token:
        """Parses a pasted token, tolerating a surrounding command, quotes and line breaks from mail.

        Raises:
            IdentityError: the text contains no complete token.
        """
        matches = [_TOKEN.search(each) for each in (text, _IN_NO_TOKEN.sub("", text))]
        tokens = [token for match in matches if match and (token := _decode(match["fields"], match["aliases"] or ""))]
        if not tokens:
            raise IdentityError("a token of crdtmesh invite expected, whole and unchanged")
        return max(tokens, key=lambda token: len(token.aliases))  # a line break may have cut off only the aliases


def _pack(values: Sequence[object]) -> str:
    body = json.dumps(values, separators=(",", ":")).encode()
    return base64.urlsafe_b64encode(hashlib.sha256(body).digest()[:4] + body, padded=False).decode()


def _unpack(text: str) -> list[Any]:
    """Returns the values that `_pack` was given, or an empty list if the text is damaged."""
    if len(text) > _TOKEN_CHARS_MAX:
        return []
    try:
        raw = base64.b64decode(text.rstrip("="), altchars=b"-_", validate=True, padded=False)
        values = list(json.loads(raw[4:]))
    except ValueError, TypeError, RecursionError:
        return []
    return values if hashlib.sha256(raw[4:]).digest()[:4] == raw[:4] else []


def _decode(fields: str, aliases: str) -> Token | None:
    try:
        address, mark, cluster, number, secret, expires_s = _unpack(fields)
        sizes = [len(bytes.fromhex(value)) for value in (mark, number, secret)]
    except ValueError, TypeError:
        return None
    if sizes != [32, ID_SIZE_BYTES, SECRET_SIZE_BYTES] or not isinstance(expires_s, int):
        return None
    return Token(
        address=str(address),
        fingerprint=mark,
        cluster=str(cluster),
        id=number,
        secret=secret,
        expires_s=expires_s,
        aliases=tuple(map(str, _unpack(aliases)[:ALIASES_MAX])),
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class Invitation:
    """An entry of the invitation file.

    Attributes:
        secret_hash: SHA-256 of its secret, in hexadecimal.
        uses_left, tries_left: remaining redemptions, and remaining attempts with a wrong secret.
        expires_s: expiry time, in seconds since 1970.
        name: the only node name that it is valid for, or empty for any unused name.
    """

    id: str
    secret_hash: str
    uses_left: int
    tries_left: int
    expires_s: int
    name: str = ""

    def is_open(self, now_s: float) -> bool:
        """Whether the invitation may still be redeemed."""
        return self.uses_left > 0 and self.tries_left > 0 and now_s < self.expires_s


class InvitationBook:
    """The invitations of one authority, in a file that the command and the node share."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def add(self, *, number: bytes, secret: bytes, uses: int, expires_s: int, name: str, now_s: float) -> None:
        """Stores a new invitation.

        Raises:
            IdentityError: too many are open, or the file can't be used.
        """
        with locked(self._path):
            still_open = [found for found in self._read() if found.is_open(now_s)]
            if len(still_open) >= INVITATIONS_MAX:
                raise IdentityError(
                    f"{INVITATIONS_MAX} invitations are open; wait until one ends, or remove {self._path}"
                )
            made = Invitation(
                id=number.hex(),
                secret_hash=hashlib.sha256(secret).hexdigest(),
                uses_left=uses,
                tries_left=TRIES_MAX,
                expires_s=expires_s,
                name=name,
            )
            self._write([*still_open, made])

    def cancel_all(self) -> None:
        """Ends all open invitations.

        Raises:
            IdentityError: the file can't be written.
        """
        with locked(self._path):
            self._write([])

    def has_open(self, now_s: float) -> bool:
        """Whether any invitation is open; False also when the file can't be read."""
        try:
            return any(found.is_open(now_s) for found in self._read())
        except IdentityError:
            return False

    def redeem(self, number: str, secret: bytes, name: str, *, is_taken: bool, now_s: float) -> None:
        """Uses an invitation once. When this returns, the use is on disk.

        Args:
            number: id of the invitation.
            secret: the secret that the new machine sent.
            is_taken: whether `name` is already in use. If so, the invitation must have been issued for that name.
            now_s: the time, in seconds since 1970.

        Raises:
            Refused: with the reason; a wrong secret counts against the invitation, on disk.
            IdentityError: the file can't be used.
        """
        with locked(self._path):
            book = {found.id: found for found in self._read()}
            found = book.get(number)
            # Compare even if there is no such invitation, so that the response time does not reveal which ids exist.
            shown = hashlib.sha256(secret).hexdigest()
            is_right = hmac.compare_digest(shown, found.secret_hash if found is not None else "0" * 64)
            if found is None:
                raise Refused("no such invitation")
            if not found.is_open(now_s):
                raise Refused("it has ended: used up, too often wrong, or too old")
            if not is_right:
                book[number] = replace(found, tries_left=found.tries_left - 1)
                self._write(list(book.values()))
                raise Refused(f"wrong secret; {found.tries_left - 1} tries are left")
            if found.name != name if found.name else is_taken:
                raise Refused(f"the name {name!r:.64} is {'not the invited one' if found.name else 'in use'}")
            book[number] = replace(found, uses_left=found.uses_left - 1)
            self._write(list(book.values()))

    def _read(self) -> list[Invitation]:
        if not self._path.exists():
            return []
        try:
            return [Invitation(**entry) for entry in json.loads(read_secret(self._path))]
        except ValueError, TypeError:
            raise IdentityError(f"{self._path} is no list of invitations; remove it") from None

    def _write(self, book: list[Invitation]) -> None:
        write_secret(self._path, json.dumps([asdict(entry) for entry in book]).encode(), replaces=True)
