"""Small periodic requests, which show a node that its client lives while a reply fills the line; see `slow_lines`."""

import asyncio
import contextvars
import weakref
from typing import Any, Final

import grpc.aio

from crdtmesh.sdk.transport.grpc_timeouts import grpc_timeout

INTERVAL_S: Final = 5.0
"""Half of the silence after which a node pings."""

# The response does not matter, and may wait behind the reply. The timeout only bounds the requests in flight.
_TIMEOUT_S: Final = 60.0


def start_heartbeats(channel: Any) -> None:
    """Sends heartbeats until the channel is closed, disconnected or dropped."""
    # An empty context keeps the heartbeats out of the trace of the call that has connected.
    asyncio.get_running_loop().call_later(INTERVAL_S, _send, weakref.ref(channel), context=contextvars.Context())


def _send(reference: weakref.ref[Any]) -> None:
    channel = reference()
    if channel is not None and channel.get_state() is grpc.ChannelConnectivity.READY:
        channel.unary_unary("/grpc.health.v1.Health/Check")(b"", timeout=grpc_timeout(channel, _TIMEOUT_S))
        start_heartbeats(channel)
