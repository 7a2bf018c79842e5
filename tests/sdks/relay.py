"""A TCP relay between a program and its node."""

import asyncio
import contextlib


class Relay:
    """Forwards TCP connections to a node, and counts the bytes that clients send."""

    def __init__(self, node):
        self.node = node
        self.sent_bytes = 0

    async def serve(self, reader, writer):
        host, port = self.node.grpc.rsplit(":", 1)
        with contextlib.suppress(OSError, asyncio.CancelledError), contextlib.closing(writer):
            from_node, to_node = await asyncio.open_connection(host, port)
            await asyncio.gather(self._copy(reader, to_node, is_counted=True), self._copy(from_node, writer))

    async def _copy(self, reader, writer, *, is_counted=False):
        with contextlib.suppress(OSError), contextlib.closing(writer):
            while data := await reader.read(1 << 16):
                self.sent_bytes += is_counted * len(data)
                writer.write(data)
