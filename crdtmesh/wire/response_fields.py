"""Validates the headers and trailers that an action may set for the callers of its contract.

Some names are reserved by HTTP and gRPC, and others by the node to protect its callers. A value is one line of ASCII.
Under a name that ends with `-bin` it is base64, because gRPC sends such fields as bytes.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

FIELDS_SIZE_BYTES_MAX: Final = 3 * 1024
"""The limit for all headers of a response, and for all trailers. gRPC clients accept 8 KiB, including error details."""

BINARY_SUFFIX: Final = "-bin"

_NAME: Final = re.compile(r"[a-z0-9][a-z0-9_.-]{0,127}")
_VALUE: Final = re.compile(r"[ -~]*")
# The bytes that HTTP/2 counts for a field in addition to its name and value.
_OVERHEAD_BYTES: Final = 32

_RESERVED: Final = frozenset(
    {
        *(
            "connection",
            "content-encoding",
            "content-length",
            "content-security-policy",
            "content-type",
            "date",
            "host",
        ),
        *("keep-alive", "te", "trailer", "transfer-encoding", "upgrade", "x-content-type-options"),
    }
)
_RESERVED_PREFIXES: Final = ("access-control-", "connect-", "crdtmesh-", "grpc-", "proxy-", "trailer-")


def check_field(name: str, value: str) -> None:
    """Checks that an action may set a header or trailer.

    Raises:
        ValueError: the name or the value is invalid, or the name is reserved.
    """
    if not _NAME.fullmatch(name):
        raise ValueError(f"a header's name of lower-case letters, digits and -_. expected, got {name!r:.64}")
    if name in _RESERVED or name.startswith(_RESERVED_PREFIXES):
        raise ValueError(f"the header {name!r} belongs to the node or to the protocol; choose a name of your own")
    if not _VALUE.fullmatch(value):
        raise ValueError(f"{name}: a line of ASCII expected, got {value!r:.64}; bytes may go under a name with -bin")


def size_of(fields: Mapping[str, str]) -> int:
    """Returns the size of the fields as HTTP/2 counts it."""
    return sum(len(name) + len(value) + _OVERHEAD_BYTES for name, value in fields.items())
