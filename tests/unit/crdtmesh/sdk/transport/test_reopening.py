"""A reader tells its own cancellation from that of a call whose channel was closed."""

import asyncio

import pytest

from crdtmesh.sdk.transport.resuming import Resumed


async def test_call_that_is_cancelled_while_it_opens_is_opened_again():
    failures = [asyncio.CancelledError()]

    async def messages():
        yield "first"

    async def open_call(_):
        if failures:
            raise failures.pop()
        return messages()

    assert ["first"] == [await anext(Resumed(open_call, "subscription"))]


async def test_reader_that_is_cancelled_while_its_call_opens_ends():
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0):
            await anext(Resumed(lambda _: asyncio.Event().wait(), "subscription"))
