"""The limit on the calls that a node's streams make ahead."""

import asyncio

from crdtmesh.edge.contracts import streaming_methods


async def test_calls_beyond_the_limit_wait_in_order_and_other_streams_still_start(monkeypatch):
    monkeypatch.setattr(streaming_methods, "PREFETCHES_MAX", 1)
    sent, event = [], asyncio.Event()

    async def ask(step, _):
        sent.append(step)
        await event.wait()

    prefetches = streaming_methods.Prefetches()
    one, other = prefetches.limited(ask), prefetches.limited(ask)
    calls = asyncio.gather(one("a1"), one("a2"), one("a3"), one("a4"), other("b1"))
    await asyncio.sleep(0)
    assert ["a1", "a2", "b1"] == sent
    event.set()
    await calls
    assert ["a1", "a2", "b1", "a3", "a4"] == sent
