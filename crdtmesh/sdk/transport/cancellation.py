"""Cancellations that gRPC loses."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator

import grpc.aio


@contextlib.contextmanager
def kept_cancellation() -> Iterator[None]:
    """Has a cancellation of this task end the wait for gRPC inside the block.

    Where the call has just ended for a reason of its own, gRPC tells that reason instead, and the cancelled task would
    go on: a client that is closed when its node dies would connect again and again.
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
