"""What some tests need from the machine. Without it they skip, which `TESTS_REQUIRE_TOOLS=1` makes a failure."""

import socket
from functools import cache

import pytest

_MDNS_GROUP = "224.0.0.251"
_LOOPBACK = "127.0.0.1"


def require_multicast() -> None:
    """Skips the test unless programs on this machine can find each other by multicast DNS."""
    if (problem := _multicast_problem()) is not None:
        pytest.skip(f"needs multicast on the loopback interface: {problem}")


@cache
def _multicast_problem() -> OSError | None:
    """Sends a datagram to the group, on loopback and on a port of its own, and waits for it."""
    loopback = socket.inet_aton(_LOOPBACK)
    try:
        with socket.socket(type=socket.SOCK_DGRAM) as probe:
            probe.settimeout(5)
            probe.bind(("", 0))
            probe.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton(_MDNS_GROUP) + loopback)
            probe.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, loopback)
            _, port = probe.getsockname()
            probe.sendto(b"probe", (_MDNS_GROUP, port))
            probe.recv(16)
    except OSError as error:
        return error
    return None
