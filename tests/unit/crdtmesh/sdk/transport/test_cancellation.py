"""Cancellations that arrive just after a gRPC call has ended."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import grpc
import grpc.aio
import pytest

from crdtmesh.sdk.transport.cancellation import preserved_cancellation
from crdtmesh.sdk.transport.shortcut import each


class EndedCall:
    """A fake gRPC call that swallows its reader's cancellation, because the node has just gone away."""

    async def read(self) -> object:
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            nothing = grpc.aio.Metadata()
            raise grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, nothing, nothing) from None
        return grpc.aio.EOF


async def _read_stream() -> None:
    await each(EndedCall(), lambda answer: None)


async def _read_once() -> None:
    with preserved_cancellation():
        await EndedCall().read()


@pytest.mark.parametrize("read", [_read_stream, _read_once])
async def test_task_cancelled_just_after_its_call_ended_does_not_continue(read: Callable[[], Awaitable[None]]) -> None:
    task = asyncio.ensure_future(read())
    await asyncio.sleep(0)
    task.cancel()
    await asyncio.wait([task])
    assert task.cancelled()


async def test_failures_are_raised_in_tasks_that_were_not_cancelled() -> None:
    async def cleaning_up() -> None:
        try:
            await asyncio.Event().wait()
        finally:
            with preserved_cancellation():
                raise grpc.aio.AioRpcError(grpc.StatusCode.NOT_FOUND, grpc.aio.Metadata(), grpc.aio.Metadata())

    task = asyncio.ensure_future(cleaning_up())
    await asyncio.sleep(0)
    task.cancel()
    with pytest.raises(grpc.aio.AioRpcError):
        await task
