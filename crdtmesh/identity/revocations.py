"""The revocation list: records, signed with the CA's key, that ban names and order a new gossip key.

A record is one line: `KIND SERIAL SUBJECT KEY_HASH SIGNATURE`.

| Kind | Subject | Meaning |
|---|---|---|
| `revoke` | a holder's SPIFFE ID | No certificate with this name is accepted. |
| `readmit` | a holder's SPIFFE ID | Only certificates for the public key with this hash are accepted. |
| `rotate` | `spiffe://CLUSTER` | Gossip must use the key with this hash, and no other. |

For each subject, the record with the highest serial number wins. Lists therefore merge in any order, without a majority
or a clock, and a replayed record changes nothing. An X.509 CRL would not do, because it names certificates, and would
miss a certificate that was renewed concurrently.

`cryptography` is imported only when there are records to check, because that takes a tenth of a second.
"""

import hashlib
import re
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

from crdtmesh.common.text_files import UnreadableText, decode
from crdtmesh.identity.errors import IdentityError
from crdtmesh.identity.files import locked, read_secret, write_secret
from crdtmesh.identity.names import Name
lazy from crdtmesh.identity.authority import Authority
lazy from crdtmesh.identity.certificates import is_signed, public_key_hash

REVOKE: Final = "revoke"
READMIT: Final = "readmit"
ROTATE: Final = "rotate"

# A record takes at most 504 bytes, and an identity file at most 256 KiB.
RECORDS_MAX: Final = 500

_NO_KEY: Final = "-"
_LINE: Final = re.compile(
    r"(revoke|readmit|rotate) ([0-9]{1,9}) (spiffe://[A-Za-z0-9./-]{1,266}) (-|[0-9a-f]{64}) ((?:[0-9a-f]{2}){1,72})"
)


@dataclass(frozen=True, slots=True)
class SignedRevocation:
    """One signed statement. Records are compared without their signatures, because ECDSA's are not unique."""

    kind: str
    serial: int
    subject: str
    key_hash: str
    signature: bytes = field(default=b"", compare=False)

    @classmethod
    def parse(cls, line: str) -> SignedRevocation:
        """Parses a record, without checking its signature.

        Raises:
            IdentityError: the line has another format.
        """
        match = _LINE.fullmatch(line.strip())
        if match is None:
            raise IdentityError(f"expected a revocation record, got {line!r:.64}")
        kind, serial, subject, key_hash, signature = match.groups()
        return cls(kind, int(serial), subject, key_hash, bytes.fromhex(signature))

    @property
    def line(self) -> str:
        """The record as it is stored and sent."""
        return f"{self._statement} {self.signature.hex()}"

    @property
    def signed_bytes(self) -> bytes:
        """What the CA signs. The prefix sets it apart from everything else that this key signs."""
        return f"crdtmesh-record-1 {self._statement}".encode()

    @property
    def precedence(self) -> tuple[int, bool, str]:
        """Orders the records of one subject. A revocation wins over a concurrent readmission."""
        return self.serial, self.kind == REVOKE, self.key_hash

    @property
    def _statement(self) -> str:
        return f"{self.kind} {self.serial} {self.subject} {self.key_hash}"


class RevocationList:
    """The winning record of each subject, and the file that stores them.

    Args:
        path: the file. Commands and several nodes may share it.
        authorities: the trusted CA certificates, in PEM.

    Attributes:
        is_stored: whether the file has all records.
    """

    def __init__(self, path: Path, cluster: str, authorities: bytes = b"") -> None:
        self._path = path
        self._cluster_uri = f"spiffe://{cluster}"
        self._authorities = authorities
        self._records: dict[str, SignedRevocation] = {}
        self.is_stored = True

    @property
    def records(self) -> tuple[SignedRevocation, ...]:
        """All records, sorted by subject."""
        return tuple(record for _, record in sorted(self._records.items()))

    @property
    def order(self) -> SignedRevocation | None:
        """The newest order to rotate the gossip key."""
        return self._records.get(self._cluster_uri)

    def record_of(self, holder: Name) -> SignedRevocation | None:
        """Returns the revocation or readmission of a name, if there is one."""
        return self._records.get(holder.uri)

    def is_revoked(self, holder: Name) -> bool:
        """Returns whether a name is banned with every key."""
        record = self.record_of(holder)
        return record is not None and record.kind == REVOKE

    def bans(self, holder: Name, certificate: bytes) -> bool:
        """Returns whether a verified certificate, in PEM or DER, must be refused."""
        record = self.record_of(holder)
        if record is None:
            return False

        return record.kind == REVOKE or not certificate or record.key_hash != public_key_hash(certificate)

    def merge(self, records: Iterable[SignedRevocation]) -> list[str]:
        """Applies the valid, newer records in memory. Returns a reason for each record that it refused."""
        refusals = []
        for record in records:
            known = self._records.get(record.subject)
            if record == known:
                continue
            if known is not None and record.precedence < known.precedence:
                refusals.append("outdated_record")
            elif not self._is_authentic(record):
                refusals.append("signature")
            elif known is None and len(self._records) >= RECORDS_MAX:
                refusals.append("list_full")
            else:
                self._records[record.subject] = record
                self.is_stored = False
        return refusals

    def trust(self, authorities: bytes) -> None:
        """Replaces the trusted CAs. The records of a removed CA are dropped, because its certificates are void too."""
        if authorities != self._authorities:
            self._authorities = authorities
            self._records = {each.subject: each for each in self.records if self._is_authentic(each)}

    def load(self) -> None:
        """Merges the file's records. A missing or older file removes none.

        Raises:
            IdentityError: the file can't be read or parsed.
        """
        data = read_secret(self._path) if self._path.exists() else b""
        try:
            stored = parse_records(decode(data))
        except (UnreadableText, IdentityError) as error:
            raise IdentityError(f"{self._path}: {error}; replace it with a copy from another node") from None
        self.merge(stored)
        self.is_stored = {*stored} >= {*self.records}

    def store(self) -> None:
        """Writes the records atomically, together with any that another process has written.

        Raises:
            IdentityError: the file can't be used. The records stay in force in memory.
        """
        if self.is_stored:
            return
        with locked(self._path):
            self.load()
            write_secret(self._path, encode_records(self.records).encode(), replaces=True)
        self.is_stored = True

    def revoke(self, authority: Authority, holder: Name) -> None:
        """Signs a ban of a name, unless it is banned already."""
        if not self.is_revoked(holder):
            self._sign(authority, REVOKE, holder.uri, _NO_KEY)

    def readmit(self, authority: Authority, holder: Name, certificate: bytes) -> None:
        """Signs a readmission for the key of a newly issued certificate, if the list would refuse it."""
        if self.bans(holder, certificate):
            self._sign(authority, READMIT, holder.uri, public_key_hash(certificate))

    def rotate(self, authority: Authority, gossip_key: bytes) -> None:
        """Signs the order to use a new gossip key. The order contains only the key's hash."""
        self._sign(authority, ROTATE, self._cluster_uri, gossip_key_hash(gossip_key))

    def _sign(self, authority: Authority, kind: str, subject: str, key_hash: str) -> None:
        serial = 1 + max((record.serial for record in self.records), default=0)
        record = SignedRevocation(kind, serial, subject, key_hash)
        refusals = self.merge([replace(record, signature=authority.signature(record.signed_bytes))])
        if "list_full" in refusals:
            raise IdentityError(f"the revocation list holds at most {RECORDS_MAX} names; replace the CA to empty it")
        assert not refusals

    def _is_authentic(self, record: SignedRevocation) -> bool:

        is_ours = f"{record.subject}/".startswith(f"{self._cluster_uri}/")
        return is_ours and is_signed(record.signed_bytes, record.signature, self._authorities)


def parse_records(text: str) -> tuple[SignedRevocation, ...]:
    """Parses one record from each line that is not blank.

    Raises:
        IdentityError: a line is not a record, or there are too many.
    """
    lines = [line for line in text.splitlines() if line.strip()]
    if len(lines) > RECORDS_MAX:
        raise IdentityError(f"expected at most {RECORDS_MAX} revocation records, got {len(lines)}")
    return tuple(map(SignedRevocation.parse, lines))


def encode_records(records: Iterable[SignedRevocation]) -> str:
    """Returns the text that `parse_records` reads."""
    return "".join(f"{record.line}\n" for record in records)


def digest_of(records: Iterable[SignedRevocation]) -> str:
    """Returns 24 hexadecimal digits that identify a set of records."""
    return hashlib.sha256(b"\n".join(sorted(record.signed_bytes for record in records))).hexdigest()[:24]


def gossip_key_hash(key: bytes) -> str:
    """Returns the hash by which a rotation order names a gossip key."""
    return hashlib.blake2b(key, digest_size=32, person=b"crdtmesh-order").hexdigest()
