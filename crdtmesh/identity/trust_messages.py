"""The message of a trust exchange (`node.security.trust`): one line of JSON, in both directions. No I/O."""

import json
from dataclasses import dataclass
from typing import Any, Final, TypeVar

from crdtmesh.identity.errors import IdentityError
from crdtmesh.identity.files import FILE_SIZE_BYTES_MAX
from crdtmesh.identity.revocations import SignedRevocation, encode_records, parse_records

# A full revocation list, and ample space for the other fields.
MESSAGE_SIZE_BYTES_MAX: Final = FILE_SIZE_BYTES_MAX + 16 * 1024

_TIME_S_MAX: Final = 1 << 40

V = TypeVar("V")


@dataclass(frozen=True, slots=True, kw_only=True, repr=False)
class TrustMessage:
    """A request or a response.

    Attributes:
        records: the sender's revocation list.
        is_stored: whether that list is on the sender's disk, and the sender can save a new gossip key too.
        lacks_key: whether the sender still needs the gossip key that the list's rotation order names.
        gossip_key: that key, if the receiver needs it and may have it.
        time_s: the sender's clock, in seconds since 1970.
        signing_request: asks for a renewal, in PEM.
        certificate, refusal: the renewed certificate, or why there is none. Both are empty without the CA's key.
    """

    records: tuple[SignedRevocation, ...] = ()
    is_stored: bool = False
    lacks_key: bool = False
    gossip_key: bytes = b""
    time_s: int = 0
    signing_request: bytes = b""
    certificate: bytes = b""
    refusal: str = ""

    def encode(self) -> bytes:
        """Returns the line to send."""
        fields = {
            "records": encode_records(self.records),
            "is_stored": self.is_stored,
            "lacks_key": self.lacks_key,
            "gossip_key": self.gossip_key.hex(),
            "time_s": self.time_s,
            "signing_request": self.signing_request.decode(),
            "certificate": self.certificate.decode(),
            "refusal": self.refusal,
        }
        return json.dumps(fields).encode() + b"\n"

    @classmethod
    def decode(cls, line: bytes) -> TrustMessage:
        """Parses a line. Unknown fields are ignored, so that later versions can add some.

        Raises:
            IdentityError: the line is malformed.
        """
        try:
            fields = json.loads(line)
            return cls(
                records=parse_records(_field(fields, "records", str)),
                is_stored=_field(fields, "is_stored", bool),
                lacks_key=_field(fields, "lacks_key", bool),
                gossip_key=bytes.fromhex(_field(fields, "gossip_key", str)),
                time_s=min(max(0, _field(fields, "time_s", int)), _TIME_S_MAX),
                signing_request=_field(fields, "signing_request", str).encode(),
                certificate=_field(fields, "certificate", str).encode(),
                refusal="".join(filter(str.isprintable, _field(fields, "refusal", str)[:200])),
            )
        except ValueError, TypeError, KeyError, RecursionError:
            raise IdentityError("the message of a trust exchange is malformed") from None


def _field(fields: Any, name: str, kind: type[V]) -> V:
    value = fields[name]
    if not isinstance(value, kind):
        raise TypeError(name)
    return value
