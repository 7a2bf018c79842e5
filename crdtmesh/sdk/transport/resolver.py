"""Resolves host names with the system's resolver.

gRPC's own resolver knows only DNS and the hosts file, so it misses names such as `office.local`. It can be replaced
only for the whole process, which would affect the program's other channels. gRPC is therefore given addresses.
"""

import asyncio
import socket
import threading
from concurrent.futures import Future
from typing import Final

from crdtmesh.sdk.transport.connect_failures import UnresolvedName

# The lookups in flight, by name. They can't be cancelled, so the next attempt to connect waits for the same lookup.
_LOOKUPS: Final[dict[str, Future[list[str]]]] = {}


async def resolved_target(name: str, port: str, *, timeout_s: float) -> str:
    """Returns a gRPC target with the current addresses of a name, in the system's order of preference.

    Raises:
        UnresolvedName: the name is unknown, or the resolver has not responded in time.
    """
    try:
        async with asyncio.timeout(timeout_s):
            hosts = await asyncio.wrap_future(_lookup_of(name))
    except (OSError, ValueError) as error:  # a ValueError means a malformed name
        reason = getattr(error, "strerror", "") or str(error) or f"no response in {timeout_s:g} s"
        raise UnresolvedName(f"the host name {name} can't be resolved: {reason}", outcome="not_applied") from None
    # A target has one address family. gRPC dials a mapped address over IPv4, also on a machine without IPv6.
    mapped = (host if ":" in host else f"::ffff:{host}" for host in hosts)
    return "ipv6:" + ",".join(f"[{host}]:{port}" for host in mapped)


def _lookup_of(name: str) -> Future[list[str]]:
    new: Future[list[str]] = Future()
    new.set_running_or_notify_cancel()  # so that a waiter's timeout does not cancel it
    lookup = _LOOKUPS.setdefault(name, new)
    if lookup is new:
        try:
            # The loop's executor may be full of handlers, and would delay the program's exit while a lookup hangs.
            threading.Thread(target=_look_up, args=(name,), name="crdtmesh resolver", daemon=True).start()
        except RuntimeError:  # the interpreter is exiting, or has too many threads
            _look_up(name)
    return lookup


def _look_up(name: str) -> None:
    try:
        hosts = _hosts_of(name)
    except Exception as error:  # raised in the waiters
        _LOOKUPS.pop(name).set_exception(error)
    else:
        _LOOKUPS.pop(name).set_result(hosts)


def _hosts_of(name: str) -> list[str]:
    try:
        found = socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)
    except socket.gaierror:
        # These names mean loopback (RFC 6761). gRPC's resolver knows that, but not every system's does.
        if name.lower().removesuffix(".").rpartition(".")[2] == "localhost":
            return ["127.0.0.1", "::1"]
        raise
    return [_host_of(*address) for *_, address in found]


def _host_of(host: object, _port: object, _flow: object = 0, scope: object = 0) -> str:
    """Returns the host of a socket address as a URI spells it. A link-local address includes its interface."""
    return f"{host}%25{scope}" if scope else str(host)
