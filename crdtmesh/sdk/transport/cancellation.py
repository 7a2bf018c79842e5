"""Restores task cancellations that gRPC swallows."""

import asyncio
import contextlib
from collections.abc import Iterator

import grpc.aio


@contextlib.contextmanager
def preserved_cancellation() -> Iterator[None]:
    """Raises `CancelledError` if this task was cancelled while it waited for gRPC inside the block.

    If the call has just ended for another reason, gRPC reports that reason instead, and the cancelled task would keep
    running. A client that is closed while its node dies would then reconnect forever.
    """
    task = asyncio.current_task()
    assert task is not None
    before = task.cancelling()
    try:
        yield
    except grpc.aio.AioRpcError:
        if task.cancelling() > before:
            raise asyncio.CancelledError from None
        raise
    if task.cancelling() > before:
        raise asyncio.CancelledError
