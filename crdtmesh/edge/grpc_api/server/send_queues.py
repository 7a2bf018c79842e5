"""Keeps the kernel's queues of unsent bytes short, so that a ping does not wait behind a stream on a slow line.

gRPC starts a ping's timeout when the kernel has accepted the ping. By default, the kernel accepts megabytes.
"""

import asyncio
import contextlib
import socket
from typing import Final

from crdtmesh.common.operating_system import limit_unsent, list_descriptors, set_receive_window

UNSENT_BYTES_MAX: Final = 16 * 1024
"""Half a second at 256 kbit/s. A ping's timeout must cover this queue, those of a relay, and the line's own."""

# A line is fast if it carries this much within a sample. It then
# empties the large buffers long before a ping's timeout.
_SAMPLE_S: Final = 1.0
_FAST_SAMPLE_BYTES: Final = 8 * 1024 * 1024
_FAST_UNSENT_BYTES: Final = 2 * 1024 * 1024


def limit_listeners(port: int) -> None:
    """Limits the connections that will be accepted on a port. gRPC has no option for it, and hides its socket."""
    with contextlib.suppress(OSError):
        for descriptor in list_descriptors():
            with contextlib.suppress(OSError):  # it is no socket
                _limit_listener(socket.socket(fileno=descriptor), port)


def _limit_listener(found: socket.socket, port: int) -> None:
    try:
        if found.family in (socket.AF_INET, socket.AF_INET6) and found.getsockname()[1] == port:
            limit_unsent(found, UNSENT_BYTES_MAX)
    finally:
        found.detach()  # it is only borrowed, because closing a duplicate of a file would release the store's lock


class RelayBuffer:
    """Limits what a relay holds between the server and the client's line.

    A small buffer costs a fast line CPU time, so the buffer is large while the client reads quickly.
    """

    def __init__(self, to_client: asyncio.Transport, to_server: asyncio.Transport, now_s: float) -> None:
        self._to_client = to_client
        self._to_server = to_server.get_extra_info("socket")
        self._sample_began_s = now_s
        self._sample_bytes = 0
        self._resize(UNSENT_BYTES_MAX)

    def relayed(self, size_bytes: int, now_s: float) -> None:
        """Records bytes that the server has sent."""
        self._sample_bytes += size_bytes
        is_slow = now_s > self._sample_began_s + _SAMPLE_S
        if is_slow or self._sample_bytes >= _FAST_SAMPLE_BYTES:
            self._resize(UNSENT_BYTES_MAX if is_slow else _FAST_UNSENT_BYTES)
            self._sample_began_s, self._sample_bytes = now_s, 0

    def _resize(self, unsent_bytes: int) -> None:
        if self._to_client.is_closing():
            return
        self._to_client.set_write_buffer_limits(unsent_bytes - UNSENT_BYTES_MAX)
        limit_unsent(self._to_client.get_extra_info("socket"), unsent_bytes)
        set_receive_window(self._to_server, 2 * unsent_bytes)
