"""Detects that a client's node has fallen silent while another node responds.

A slow handler looks like a silent node, so the client asks the node itself with a probe. Leaving a node makes the
outcome of its calls in flight unknown. The client therefore stays unless another node responds, because the cause may
be its own network or a stalled machine.

Time is counted in ticks, so that a blocked event loop does not count as silence.
"""

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from typing import Any, Final

import grpc.aio

from crdtmesh.sdk.errors import CallError
from crdtmesh.sdk.transport.cancellation import preserved_cancellation
from crdtmesh.sdk.transport.connection import close_channel, open_channel
from crdtmesh.sdk.transport.grpc_timeouts import grpc_timeout
from crdtmesh.wire.gen.crdtmesh.v1 import cluster_pb2, cluster_pb2_grpc

TICK_S: Final = 0.2

# A probe is sent after this many ticks without a response, and may take `_PROBE_TICKS`. A pause of 1.2 s is therefore
# always tolerated, and a silent node is left within 1.8 s.
_QUIET_TICKS: Final = 2
_PROBE_TICKS: Final = 6

# A probe may be stuck behind a large message, so after this many of its ticks it is repeated on a new connection.
_REDIAL_TICKS: Final = 2

# A client that only watches probes less often, because a node may have thousands of such clients.
_WATCHING_TICKS: Final = 15

# For the handshakes and a request, which are five round trips.
_OTHER_TIMEOUT_S: Final = 1.25
# The client's own node may respond for as long as others are asked, because a congested line delays them all.
_OWN_TIMEOUT_S: Final = 10.0


class SilenceDetector:
    """Watches the node at the other end of one channel.

    Args:
        channel: the connected channel.
        address: the address of its node.
        heard_at: returns the time of the node's last response.
        has_calls: returns whether any call is in flight.
        has_watches: returns whether any state is watched. A client with neither sends no probes.
    """

    def __init__(
        self,
        channel: Any,
        address: str,
        *,
        heard_at: Callable[[], float],
        has_calls: Callable[[], bool],
        has_watches: Callable[[], bool],
    ) -> None:
        self._channel = channel
        self._address = address
        self._heard_at = heard_at
        self._has_calls = has_calls
        self._has_watches = has_watches

    async def wait_for_replacement(self, others: Sequence[str]) -> str:
        """Waits until the node is silent and one of the other addresses responds. Returns that address."""
        while True:
            await self._wait_until_quiet()
            probe = asyncio.create_task(self._probe())
            try:
                if (address := await self._replacement(probe, others)) is not None:
                    return address
            finally:
                probe.cancel()

    async def _wait_until_quiet(self) -> None:
        ticks = watching_ticks = 0
        while ticks < _QUIET_TICKS and watching_ticks < _WATCHING_TICKS:
            heard_at = self._heard_at()
            await asyncio.sleep(TICK_S)
            if self._heard_at() != heard_at:
                ticks = watching_ticks = 0
            elif self._has_calls():
                ticks += 1
            elif self._has_watches():
                watching_ticks += 1

    async def _probe(self) -> None:
        """Returns when the node has responded on either connection, or when its channel has failed."""
        async with asyncio.TaskGroup() as tasks:
            first = tasks.create_task(_responds(self._channel))
            second = tasks.create_task(self._probe_on_new_connection(first))
            await asyncio.wait({first})
            second.cancel()

    async def _probe_on_new_connection(self, first: asyncio.Task[bool]) -> None:
        await asyncio.sleep(_REDIAL_TICKS * TICK_S)
        if await _responds_at(self._address):
            first.cancel()

    async def _replacement(self, probe: asyncio.Task[None], others: Sequence[str]) -> str | None:
        """Returns an address that responds, or None if the node responds in time or no other node does."""
        heard_at = self._heard_at()

        def is_silent() -> bool:
            return not probe.done() and self._heard_at() == heard_at

        for _ in range(_PROBE_TICKS):
            await asyncio.wait({probe}, timeout=TICK_S)
        for address in others:
            if is_silent() and await _responds_soon_at(address) and is_silent():
                return address
        return None


async def _responds(channel: Any, timeout_s: float | None = None) -> bool:
    """Makes a request that every client may make. gRPC's own pings would be answered even by a node that hangs."""
    timeout = None if timeout_s is None else grpc_timeout(channel, timeout_s)
    try:
        with preserved_cancellation():
            await cluster_pb2_grpc.ClusterStub(channel).Members(cluster_pb2.MembersRequest(), timeout=timeout)
    except grpc.aio.AioRpcError:
        return False
    return True


async def _responds_soon_at(address: str) -> bool:
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(_OTHER_TIMEOUT_S):
            return await _responds_at(address)
    return False


async def _responds_at(address: str) -> bool:
    with contextlib.suppress(CallError):
        channel = await open_channel(address, timeout_s=_OWN_TIMEOUT_S)
        try:
            return await _responds(channel, _OWN_TIMEOUT_S)
        finally:
            await close_channel(channel)
    return False
