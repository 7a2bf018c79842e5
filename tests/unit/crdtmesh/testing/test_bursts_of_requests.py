"""A burst of state operations from one client, on the simulated cluster."""

import asyncio
from unittest import mock

import pytest

from crdtmesh.sdk import CallError, Record, System
from crdtmesh.sdk.transport import admission
from crdtmesh.sdk.transport.unary import UnaryCalls
from crdtmesh.testing import simulated

pytestmark = pytest.mark.filterwarnings("ignore:no handler or program ran")  # these tests check the client

LIMIT = 8
BULK_LIMIT = 3
BURST = 200


@pytest.fixture(autouse=True)
def slow_node(monkeypatch):
    """Lets the node serve 20 updates of counters a second, and never answer those of the key `stuck`."""
    call, slots = UnaryCalls.call, {}

    async def slowly(self, method, request, *, timeout_s, metadata):
        if method == "State.Update" and (key := admission.whole(request).key).type == "PNCounter":
            loop = asyncio.get_running_loop()
            slots[self] = max(slots.get(self, 0), loop.time()) + 0.05
            wait_s = timeout_s if key.key == "stuck" else slots[self] - loop.time()
            await asyncio.sleep(min(wait_s, timeout_s))
            if wait_s >= timeout_s:
                raise CallError("the node did not answer in time", outcome="unknown")
        return await call(self, method, request, timeout_s=timeout_s, metadata=metadata)

    monkeypatch.setattr(UnaryCalls, "call", slowly)
    monkeypatch.setattr(admission, "REQUESTS_IN_FLIGHT_MAX", LIMIT)
    monkeypatch.setattr(admission, "BULK_LIMITS", [(2_048, BULK_LIMIT)])


def burst(client, key="visits", count=BURST):
    return asyncio.gather(*(client.counter("s", key).increment() for _ in range(count)), return_exceptions=True)


@pytest.mark.slow
@pytest.mark.parametrize(("timeout_s", "is_complete"), [(4, False), (60, True)])
@simulated(System("s"), seeds=1, count=1)
async def test_burst_has_no_unknown_outcomes(cluster, timeout_s, is_complete):
    results = await burst(cluster.client(timeout=timeout_s))
    errors = [each for each in results if not isinstance(each, int)]
    assert is_complete == (not errors)
    assert all(each.outcome == "not_applied" and "timeout=" in str(each) for each in errors)
    assert BURST - len(errors) == await cluster.client().counter("s", "visits").get()


@pytest.mark.slow
@pytest.mark.parametrize("is_bulk", [False, True])
@simulated(System("s"), seeds=1, count=1)
async def test_burst_of_table_writes_or_appends_keeps_to_its_limit(cluster, is_bulk):
    call, counts = UnaryCalls.call, [0]

    async def counted(self, method, request, **options):
        counts.append(counts[-1] + 1)
        try:
            return await call(self, method, request, **options)
        finally:
            counts.append(counts[-1] - 1)

    client, note = cluster.client(), "x" * 4_096 * is_bulk
    trees, soil = client.table("s", "trees", key="id"), client.stream("s", "soil")
    with mock.patch.object(UnaryCalls, "call", counted):
        await asyncio.gather(
            *(trees.insert_many([{"id": str(number), "note": note}]) for number in range(2 * LIMIT)),
            *(soil.append_many([Record(note)]) for _ in range(2 * LIMIT)),
        )
    assert (BULK_LIMIT if is_bulk else LIMIT) == max(counts)


@pytest.mark.slow
@simulated(System("s"), seeds=1, count=1)
async def test_lock_is_taken_renewed_and_released_during_a_burst(cluster):
    client = cluster.client(timeout=60)
    await client.status()
    running = burst(client)
    await asyncio.sleep(0.1)
    async with client.lock("s", "stocktaking", ttl=1.5):
        await asyncio.sleep(3)
    async with cluster.client().lock("s", "stocktaking", wait=0):
        assert not running.done()
    await running


@pytest.mark.slow
@simulated(System("s"), seeds=1, count=1)
async def test_unanswered_requests_do_not_hold_up_others_until_their_timeout(cluster):
    client = cluster.client(timeout=60)
    await client.status()
    stuck = burst(client, "stuck", LIMIT)
    await asyncio.sleep(0.1)
    assert 1 == await client.counter("s", "visits", timeout=5).increment()
    await stuck
