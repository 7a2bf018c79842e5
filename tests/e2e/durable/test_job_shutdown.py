"""Running jobs when their node shuts down, or when their host exits."""

from __future__ import annotations

import asyncio
import signal

import pytest

from crdtmesh.sdk.client.client import Client
from tests.e2e.cli import eventually
from tests.e2e.conftest import hosted, linked

ACTORS = "--actors", "tests.e2e.shutdown_actors:system"


async def started(client, action, folder, name):
    job = await client.submit("shutdown", "work", action, {"folder": str(folder), "name": name})
    assert await eventually(lambda: asyncio.sleep(0, (folder / name).exists()))
    return job


def starts(folder, name):
    return len((folder / name).read_text().split())


@pytest.mark.long
async def test_rolling_restart_lets_jobs_finish_and_serves_their_calls(nodes, tmp_path):
    flags = *ACTORS, "--drain-timeout-s", "60"
    a = await nodes.start("a", *flags)
    trio = [a, *await asyncio.gather(nodes.start("b", *flags, join=a), nodes.start("c", *flags, join=a))]
    assert await eventually(lambda: linked(trio))
    assert await eventually(lambda: hosted(trio))
    async with Client(a.grpc) as client:
        ids = {name: (await started(client, "until_shutdown", tmp_path, name)).id for name in "uvwxyz"}
    for node in trio:
        assert 0 == await node.stop()
        await node.start()
        assert await eventually(lambda: linked(trio))
    async with Client(a.grpc) as client:
        for name, job in ids.items():
            assert (f"booked {name}", 1) == (await client.job(job).result(timeout=30), starts(tmp_path, name))


async def test_second_sigterm_ends_the_grace_period_and_the_job_starts_again(nodes, tmp_path):
    node = await nodes.start("a", *ACTORS, "--drain-timeout-s", "600")
    async with Client(node.grpc) as client:
        job = await started(client, "hang_once", tmp_path, "x")
        node.signal(signal.SIGTERM)
        await asyncio.sleep(0.7)
        assert "draining" == (await client.status()).state
        node.signal(signal.SIGTERM)
    assert 0 == await node.ended()
    await node.start()
    async with Client(node.grpc) as client:
        assert "second start" == await client.job(job.id).result(timeout=30)


async def test_job_that_ignores_the_shutdown_starts_on_another_node_after_the_grace_period(nodes, tmp_path):
    a = await nodes.start("a", *ACTORS, "--drain-timeout-s", "0.5")
    async with Client(a.grpc) as client:
        job = await started(client, "hang_once", tmp_path, "x")
    b = await nodes.start("b", *ACTORS, join=a)
    assert await eventually(lambda: linked([a, b]))
    assert 0 == await a.stop()
    async with Client(b.grpc) as client:
        assert "second start" == await client.job(job.id).result(timeout=60)


async def test_exit_status_2_of_a_running_host_does_not_stop_its_node(nodes, tmp_path):
    node = await nodes.start("a", *ACTORS)
    async with Client(node.grpc) as client:
        job = await started(client, "exit_once", tmp_path, "x")
        assert "second start" == await job.result(timeout=30)
    assert 0 == await node.stop()
