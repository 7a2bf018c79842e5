"""Detects that a client's node has fallen silent while another node responds.

A slow handler looks like a silent node, so the client asks the node itself with a probe. Leaving a node makes the
outcome of its calls in flight unknown. The client therefore stays unless another node responds, because the cause may
be its own network or a stalled machine.

Time is counted in ticks, so that a blocked event loop does not count as silence.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from typing import Any, Final

import grpc.aio

from crdtmesh.sdk.errors import CallError
from crdtmesh.sdk.transport.cancellation import kept_cancellation
from crdtmesh.sdk.transport.connection import close_channel, open_channel
from crdtmesh.wire.gen.crdtmesh.v1 import cluster_pb2, cluster_pb2_grpc

TICK_S: Final = 0.2

# A probe is sent after this many ticks without a response, and may take `_PROBE_TICKS`. A pause of 1.2 s is therefore
# always tolerated, and a silent node is left within 1.8 s.
_QUIET_TICKS: Final = 2
_PROBE_TICKS: Final = 6

_OTHER_TIMEOUT_S: Final = 1.0


class SilenceDetector:
    """Watches the node at the other end of one channel.

    Args:
        channel: the connected channel.
        heard_at: returns the time of the node's last response.
        has_calls: returns whether any call is in flight. An idle client sends no probes.
    """

    def __init__(self, channel: Any, *, heard_at: Callable[[], float], has_calls: Callable[[], bool]) -> None:
        self._channel = channel
        self._heard_at = heard_at
        self._has_calls = has_calls

    async def wait_for_replacement(self, others: Sequence[str]) -> str:
        """Waits until the node is silent and one of the other addresses responds. Returns that address."""
        while True:
            await self._wait_until_quiet()
            probe = asyncio.create_task(_responds(self._channel))
            try:
                if (address := await self._replacement(probe, others)) is not None:
                    return address
            finally:
                probe.cancel()

    async def _wait_until_quiet(self) -> None:
        ticks = 0
        while ticks < _QUIET_TICKS:
            heard_at = self._heard_at()
            await asyncio.sleep(TICK_S)
            if self._heard_at() != heard_at:
                ticks = 0
            elif self._has_calls():
                ticks += 1

    async def _replacement(self, probe: asyncio.Task[bool], others: Sequence[str]) -> str | None:
        """Returns an address that responds, or None if the node responds in time or no other node does."""
        heard_at = self._heard_at()

        def is_silent() -> bool:
            return not probe.done() and self._heard_at() == heard_at

        for _ in range(_PROBE_TICKS):
            await asyncio.wait({probe}, timeout=TICK_S)
        for address in others:
            if is_silent() and await _responds_at(address) and is_silent():
                return address
        return None


async def _responds(channel: Any, timeout_s: float | None = None) -> bool:
    """Makes a request that every client may make. gRPC's own pings would be answered even by a node that hangs."""
    try:
        with kept_cancellation():
            await cluster_pb2_grpc.ClusterStub(channel).Members(cluster_pb2.MembersRequest(), timeout=timeout_s)
    except grpc.aio.AioRpcError:
        return False
    return True


async def _responds_at(address: str) -> bool:
    with contextlib.suppress(CallError):
        channel = await open_channel(address, timeout_s=_OTHER_TIMEOUT_S)
        try:
            return await _responds(channel, _OTHER_TIMEOUT_S)
        finally:
            await close_channel(channel)
    return False
