"""Implements `client.answers`, which watches the result of an action."""

from collections.abc import AsyncGenerator
from typing import Any

from crdtmesh.common.call_metadata import QUERY_METADATA
from crdtmesh.sdk.errors import CallError, ConnectionLost
from crdtmesh.sdk.transport.read_coalescing import JOINED_MIN, ReadCoalescer
from crdtmesh.sdk.transport.resuming import Dialer, Resumed
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2_grpc
from crdtmesh.wire.gen.spawn.actors import protocol_pb2
from crdtmesh.wire.tags import ON_CANCEL_METADATA, ON_OPEN_METADATA


async def watched(
    nodes: Dialer, request: protocol_pb2.InvocationRequest, *, on_open: str, on_cancel: str, hosts_timeout_s: float
) -> AsyncGenerator[tuple[str, bytes]]:
    """Yields an action's results as type URL and bytes. Repeats are dropped, and a slow reader skips results.

    Args:
        nodes: finds a node for each attempt.
        request: the call that the node repeats whenever the state changes.
        on_open: an action to call when the watch starts; empty for none.
        on_cancel: an action to call when the reader has gone; empty for none.
        hosts_timeout_s: how long to wait for the actor's host after a failure, in seconds; see `Resumed`.

    Raises:
        CallError: a call was refused, or no node was reachable for too long.
    """
    # Whether a node has called the `on_open` action, and `on_cancel` cannot have undone it since. A node that shuts
    # down cleanly does not call `on_cancel`, so `on_open` need not be repeated at the next node. After a broken
    # connection it must be repeated, because the node may have survived and called `on_cancel`.
    is_announced = False

    async def open_call(failure: CallError | None) -> Any:
        nonlocal is_announced
        is_announced = is_announced and not isinstance(failure, ConnectionLost)
        ends = {ON_OPEN_METADATA: "" if is_announced else on_open, ON_CANCEL_METADATA: on_cancel}
        for name, action in ends.items():
            request.metadata.pop(name, None)
            if action:
                request.metadata[name] = action
        return actors_pb2_grpc.ActorsStub(await nodes.channel(failure)).Watch(request)

    async def read() -> tuple[str, bytes]:
        nonlocal is_announced
        response = await anext(responses)
        is_announced = True
        request.metadata[QUERY_METADATA] = "true"  # a reconnect must not create a deleted instance again
        return response.value.type_url, response.value.value

    last: tuple[str, bytes] | None = None
    responses = Resumed(open_call, "watch", hosts_timeout_s=hosts_timeout_s, patience_s=nodes.patience_s)
    paced = ReadCoalescer(read)
    try:
        while True:
            come = await paced.take()
            for answer in come if len(come) < JOINED_MIN else come[-1:]:
                if answer != last:
                    last = answer
                    yield answer
    finally:
        paced.close()
        responses.close()
