"""Names in certificates: `spiffe://CLUSTER/ROLE/NAME`, as a URI in the subject alternative names. No I/O.

A name is bound to its cluster and role. A client's certificate therefore cannot open a peer link, and a certificate of
another cluster grants no access even if the same authority signed it. Names are compared byte by byte, without case
folding or normalisation.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, Literal, get_args

Role = Literal["node", "operator", "client", "host", "reader", "caller"]
ROLES: Final[tuple[Role, ...]] = get_args(Role)

# Every node's certificate also has this DNS name, and no other role's certificate has it. A client can therefore
# connect to any node at any address and still verify that it is a node.
SERVER_NAME: Final = "node.crdtmesh.internal"

_URI: Final = re.compile(
    r"spiffe://(?P<cluster>[A-Za-z0-9][A-Za-z0-9.-]{0,127})"
    rf"/(?P<role>{'|'.join(ROLES)})/(?P<name>[A-Za-z0-9][A-Za-z0-9.-]{{0,127}})"
)


@dataclass(frozen=True, slots=True)
class Name:
    """The holder of a certificate."""

    cluster: str
    role: Role
    name: str

    @property
    def uri(self) -> str:
        """The name as in a certificate."""
        return f"spiffe://{self.cluster}/{self.role}/{self.name}"


def parse(uri: str) -> Name | None:
    """Parses a SPIFFE URI. Returns None if it does not have our format."""
    match = _URI.fullmatch(uri)
    if match is None:
        return None
    role: Any = match["role"]
    return Name(match["cluster"], role, match["name"])


def name_in(certificate: Mapping[str, Any] | None) -> Name | None:
    """Returns the name in a verified certificate from `SSLObject.getpeercert`, or None.

    A certificate with more than one URI has no name, because its identity would be ambiguous.
    """
    entries: Sequence[tuple[str, str]] = (certificate or {}).get("subjectAltName", ())
    uris = [value for kind, value in entries if kind == "URI"]
    return parse(uris[0]) if len(uris) == 1 else None
