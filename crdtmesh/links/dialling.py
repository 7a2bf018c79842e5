"""TCP dialling with a timeout that never cancels an established connection.

`asyncio.timeout` around `create_connection` can cancel the call after `connection_made`. This happens if the process
was paused for longer than the timeout, so that the connection and the timeout become ready together. uvloop then closes
the transport without calling `connection_lost`, and the protocol never learns that its connection is gone. The timeout
therefore covers only the socket's connect, and the protocol is given a connected socket.
"""

import asyncio
import contextlib
import socket
from collections.abc import Callable
from typing import Any, TypeVar

P = TypeVar("P", bound=asyncio.Protocol)


async def dial(protocol: Callable[[], P], host: str, port: int, *, timeout_s: float) -> P:
    """Connects, and hands the connection to a protocol, which is always notified when the connection ends.

    If the call is cancelled before the socket is connected, no protocol is created. If it is cancelled later, the
    protocol still receives the connection, and its owner must close it.

    Args:
        protocol: makes the protocol; called once the socket is connected.
        host: an address, or a name, whose addresses are tried in turn.
        timeout_s: limit for name resolution and the TCP handshake, in seconds.

    Returns:
        The protocol, connected.

    Raises:
        TimeoutError: the timeout expired.
        OSError: no address accepted the connection.
    """
    loop = asyncio.get_running_loop()
    async with asyncio.timeout(timeout_s):
        connected = await _connected(loop, host, port)
    return await asyncio.shield(loop.create_task(_attach_protocol(loop, protocol, connected)))


async def _attach_protocol(loop: asyncio.AbstractEventLoop, protocol: Callable[[], P], connected: socket.socket) -> P:
    _, made = await loop.create_connection(protocol, sock=connected)
    return made


async def _connected(loop: asyncio.AbstractEventLoop, host: str, port: int) -> socket.socket:
    """Returns a socket that is connected to the first address of `host` that accepts."""
    problem = OSError(f"no address of {host:.64}")
    for family, address in await _resolved(loop, host, port):
        attempt = socket.socket(family, socket.SOCK_STREAM)
        try:
            attempt.setblocking(False)
            await loop.sock_connect(attempt, address)
        except OSError as error:
            attempt.close()
            problem = error
        except BaseException:
            attempt.close()
            raise
        else:
            return attempt
    raise problem


async def _resolved(loop: asyncio.AbstractEventLoop, host: str, port: int) -> list[tuple[int, Any]]:
    """Returns (family, address) pairs. An IP literal bypasses the resolver and its worker thread."""
    for family in (socket.AF_INET, socket.AF_INET6):
        with contextlib.suppress(OSError):
            socket.inet_pton(family, host)
            return [(family, (host, port))]
    found = await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    return [(family, address) for family, _, _, _, address in found]
