"""A cancellation reaches the program, and leaves neither a lock nor a ticket behind, whenever it arrives."""

import asyncio

import pytest

from crdtmesh.common.lock_tickets import KEY_PREFIX, QUEUE_PREFIX
from crdtmesh.sdk import Context, System, action
from crdtmesh.testing import simulated

system = System("shop")


@system.actor("clerk")
class Clerk:
    @action
    def rest(self, ctx: Context) -> None:
        pass


async def connect(cluster):
    client = cluster.client("n1")
    await client.invoke("shop", "clerk", "rest")  # the kit fails a test in which no handler runs
    return client


async def pass_steps(count):
    for _ in range(count):
        await asyncio.sleep(0)


async def cancel_once(work, moment):
    task = asyncio.create_task(work)
    await moment()
    task.cancel("stop")
    with pytest.raises(asyncio.CancelledError):
        await task


async def cancel_repeatedly(work, moment):
    task = asyncio.create_task(work)
    await moment()
    for _ in range(10):
        task.cancel()
        await asyncio.sleep(0)
    with pytest.raises(asyncio.CancelledError):
        await task


async def time_out(work, moment):
    async def expire():
        await moment()
        limit.reschedule(0)

    expiry = asyncio.create_task(expire())
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(None) as limit:
            await work
    await expiry


async def fail_group(work, moment):
    async def fail():
        await moment()
        raise ValueError

    async def run_group():
        async with asyncio.TaskGroup() as group:
            group.create_task(work)
            group.create_task(fail())

    with pytest.raises(ExceptionGroup):
        await run_group()


CANCELLATIONS = [cancel_once, cancel_repeatedly, time_out, fail_group]


@pytest.mark.slow
@pytest.mark.parametrize("cancel", CANCELLATIONS)
@simulated(system, seeds=1)
async def test_task_that_is_cancelled_while_it_leaves_releases_the_lock(cluster, cancel):
    client = await connect(cluster)

    async def hold(is_leaving):
        async with client.lock("shop", "door", ttl=600, wait=0):
            is_leaving.set()

    for steps in range(8):
        is_leaving = asyncio.Event()

        async def moment(is_leaving=is_leaving, steps=steps):
            await is_leaving.wait()
            await pass_steps(steps)

        await cancel(hold(is_leaving), moment)
        assert await client.state.get("shop", KEY_PREFIX + "door", "LWWRegister") is None


@pytest.mark.slow
@simulated(system, seeds=1)
async def test_acquisition_that_is_cancelled_repeatedly_releases_the_lock(cluster):
    client = await connect(cluster)
    await client.state.swap("shop", "warm", 1)

    async def hold():
        async with client.lock("shop", "door", ttl=600):
            await asyncio.sleep(600)

    for delay_ms in (0.1, 0.2, 0.5, 1, 1.5, 2, 3, 5, 8, 13, 21):
        await cancel_repeatedly(hold(), lambda delay_ms=delay_ms: asyncio.sleep(delay_ms / 1e3))
        await asyncio.sleep(1)
        assert await client.state.get("shop", KEY_PREFIX + "door", "LWWRegister") is None


@pytest.mark.slow
@pytest.mark.parametrize("cancel", CANCELLATIONS)
@simulated(system, seeds=1)
async def test_cancelled_waiter_leaves_the_queue(cluster, cancel):
    client = await connect(cluster)

    async def wait():
        async with client.lock("shop", "door"):
            pass

    async with client.lock("shop", "door", ttl=600):
        await cancel(wait(), lambda: asyncio.sleep(3))
        queue = await client.state.get("shop", QUEUE_PREFIX + "door", "ORSet")
        assert queue is None or not queue.value


@pytest.mark.slow
@simulated(system, seeds=1)
async def test_cancellation_waits_only_for_the_timeout_of_a_release_without_a_majority(cluster):
    client, is_leaving = await connect(cluster), asyncio.Event()
    clock = asyncio.get_running_loop().time

    async def hold():
        async with client.lock("shop", "door", ttl=600):
            cluster.partition("n1")
            is_leaving.set()

    task = asyncio.create_task(hold())
    await is_leaving.wait()
    began_s = clock()
    task.cancel()
    await asyncio.wait([task])
    assert task.cancelled()
    assert clock() - began_s < 2.1
    cluster.heal()


@pytest.mark.slow
@simulated(system, seeds=1)
async def test_crashed_program_does_not_release_its_lock(cluster):
    client = await connect(cluster)

    async def hold():
        async with cluster.client("n1").lock("shop", "door", ttl=600):
            await asyncio.sleep(600)

    cluster.run("holder", hold, on="n1")
    await cluster.advance(5)
    cluster.crash("holder")
    await cluster.advance(5)
    assert await client.state.get("shop", KEY_PREFIX + "door", "LWWRegister") is not None
