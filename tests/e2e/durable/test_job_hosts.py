"""Jobs outlive the nodes that run them: a stopped node finishes them, and another node takes over from a killed one."""

from __future__ import annotations

import asyncio

import pytest

from crdtmesh.sdk.client.client import Client
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.conftest import Nodes, start_trio


@pytest.mark.sampled(1)
@pytest.mark.parametrize("is_killed", [False, True])
async def test_a_job_restarts_elsewhere_only_if_its_node_is_killed(nodes: Nodes, is_killed: bool) -> None:
    trio = await start_trio(nodes)
    hosts: dict[str, LocalNode] = {"a": trio.a, "c": trio.c}
    async with Client(trio.b.grpc) as client:

        async def is_served() -> bool:
            return {"a", "c"} == {node for each in await client.actors("test") for node in each.nodes}

        assert await eventually(is_served)
        job = await client.submit("test", "echo", "wait", 3.0)

        async def runs_at() -> str:
            status = await job.status()
            return status.node if status.phase == "running" else ""

        first = await eventually(runs_at)
        assert first in hosts, "a node without a host forwards the job to a node with a host"
        if is_killed:
            await hosts[first].kill()
        else:
            stopping = asyncio.create_task(hosts[first].stop())
        assert "waited" == await job.result(timeout=40)
        assert is_killed == (first != (await job.status()).node)
        if not is_killed:
            assert 0 == await stopping


async def test_commands_wait_for_the_level_that_write_names(nodes: Nodes) -> None:
    node = await nodes.start("a", actors=True)
    async with Client(node.grpc) as client:
        await client.create_subscription("test", "news", "archive")
        await client.send("test", "echo", "echo", "film", write="majority")
    for command in (("submit", "test/echo", "echo", "film"), ("publish", "test/news", "film")):
        assert 0 == (await crdtmesh(*command, "--write", "majority", endpoint=node.grpc)).code
        assert "--write" in (await crdtmesh(*command, "--write", "most", endpoint=node.grpc)).err


async def test_job_commands_work_on_a_real_node(nodes: Nodes) -> None:
    node = await nodes.start("a", actors=True)
    submitted = await crdtmesh("submit", "test/echo", "echo", "film", "--id", "order 7", endpoint=node.grpc)
    assert "order 7" == submitted.out.strip()
    found = await crdtmesh("job", "order 7", "--follow", "--format", "json", endpoint=node.grpc)
    assert {"id": "order 7", "phase": "done", "answer": "film"} == found.json()
    await crdtmesh("submit", "test/echo", "wait", "60", "--id", "long", endpoint=node.grpc)
    cancelled = await crdtmesh("job", "long", "--cancel", endpoint=node.grpc)
    assert "cancelled at a\n" == cancelled.out
    assert "the job was cancelled" in (await crdtmesh("job", "long", endpoint=node.grpc)).err
    assert "not a dead letter" in (await crdtmesh("job", "long", "--retry", endpoint=node.grpc)).err
    refused = await crdtmesh("job", "long", "--retry", "--format", "json", endpoint=node.grpc)
    assert refused.err.startswith('{"error": ')
    assert "had already ended" in (await crdtmesh("job", "order 7", "--cancel", endpoint=node.grpc)).err
    await crdtmesh("submit", "test/echo", "echo", "film", "--id", "later", "--delay", "1h", endpoint=node.grpc)
    assert "waiting at a\n" == (await crdtmesh("job", "later", endpoint=node.grpc)).out
    failing = ("submit", "test/echo", "fail", "never", "--id", "bad", "--priority", "-3", "--follow")
    assert "not started again" not in (await crdtmesh(*failing, endpoint=node.grpc)).err
    again = await crdtmesh(*failing, endpoint=node.grpc)
    assert "job bad has failed, and was not started again; to run it again: crdtmesh job bad --retry" in again.err
    assert "attempt 1 at a:\nTraceback" in (await crdtmesh("job", "bad", endpoint=node.grpc)).err
