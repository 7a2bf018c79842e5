"""Reads from MariaDB's first packet whether the server has TLS."""

import re
from typing import Final

GREETING_BYTES_MAX: Final = 1_024

# The packet's header, protocol 10, the server's version, a connection id with a salt, and the first capability flags.
_GREETING: Final = re.compile(rb".{4}\x0a[^\0]*\0.{13}(.{2})", re.DOTALL)
_CLIENT_SSL: Final = 1 << 11


def lacks_tls(greeting: bytes) -> bool:
    """Whether a greeting says that the server has no TLS. False for an error packet or an incomplete greeting."""
    found = _GREETING.match(greeting)
    return found is not None and not int.from_bytes(found[1], "little") & _CLIENT_SSL
