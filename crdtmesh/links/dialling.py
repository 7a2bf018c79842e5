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

    Cancelled before the socket is connected, nothing was made. Cancelled later, the protocol gets its connection all
    the same; its owner closes it there.

    Args:
        protocol: makes the protocol; called once the socket is connected.
        host: an address, or a name, whose addresses are tried in turn.
        timeout_s: for the name and the TCP handshake, in seconds.

    Returns:
        The protocol, connected.

    Raises:
        TimeoutError: the limit passed first.
        OSError: no address answers.
    """
    loop = asyncio.get_running_loop()
    async with asyncio.timeout(timeout_s):
        connected = await _connected(loop, host, port)
    return await asyncio.shield(loop.create_task(_handed_over(loop, protocol, connected)))


async def _handed_over(loop: asyncio.AbstractEventLoop, protocol: Callable[[], P], connected: socket.socket) -> P:
    _, made = await loop.create_connection(protocol, sock=connected)
    return made


async def _connected(loop: asyncio.AbstractEventLoop, host: str, port: int) -> socket.socket:
    """A socket to the first address that answers."""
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
    """Families with addresses; an address that is written as such needs no resolver, and its thread."""
    for family in (socket.AF_INET, socket.AF_INET6):
        with contextlib.suppress(OSError):
            socket.inet_pton(family, host)
            return [(family, (host, port))]
    found = await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    return [(family, address) for family, _, _, _, address in found]
