"""Delayed calls, retries and dead letters, through the command line and the client."""

from __future__ import annotations

from typing import Any

from crdtmesh.sdk.client.client import Client
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.conftest import Nodes, Trio
from tests.e2e.watch import value


async def listed(node: LocalNode, phase: str) -> list[dict[str, Any]]:
    """Returns the rows that a node lists for a phase."""
    ran = await crdtmesh("calls", "--format", "json", endpoint=node.grpc)
    return [call for call in ran.json()["calls"] if call["phase"] == phase]


async def test_a_schedule_runs_until_it_is_dropped(trio: Trio) -> None:
    ran = await crdtmesh("invoke", "test/count", "add", "1", "--cron", "* * * * * *", endpoint=trio.b.grpc)
    assert (0, "") == (ran.code, ran.err)

    async def has_run_twice() -> bool:
        return await value(trio.b, "count") not in (None, 0, 1)

    assert await eventually(has_run_twice)
    (schedule,) = [call for call in await listed(trio.c, "waiting") if call["kind"] == "schedule"]
    assert ("count", "add", 1, "local") == tuple(schedule[name] for name in ("actor", "action", "argument", "by"))
    assert schedule["times"].startswith("* * * * * * ")
    assert 0 == (await crdtmesh("calls", "drop", schedule["id"], endpoint=trio.a.grpc)).code
    assert [] == [call for call in await listed(trio.b, "waiting") if call["kind"] == "schedule"]


async def test_a_schedule_waits_for_actors_whose_host_is_still_starting(nodes: Nodes) -> None:
    node = await nodes.start("early", actors=True)
    ran = await crdtmesh("invoke", "test/count", "add", "1", "--cron", "@daily", endpoint=node.grpc)
    assert (0, "") == (ran.code, ran.err)


async def test_a_dead_letter_is_retried_from_another_node(trio: Trio) -> None:
    async with Client(trio.b.grpc) as client:
        await client.send("test", "echo", "fail", "no paper", delay=0.001)

    async def was_given_up() -> bool:
        return bool(await listed(trio.c, "given up"))

    assert await eventually(was_given_up)
    (found,) = await listed(trio.a, "given up")
    assert "no paper" in found["reason"]
    assert 0 == (await crdtmesh("calls", "retry", "--force", found["id"], endpoint=trio.c.grpc)).code

    async def failed_again() -> bool:
        return any(call["at_ms"] > found["at_ms"] for call in await listed(trio.a, "given up"))

    assert await eventually(failed_again)
    assert 0 == (await crdtmesh("calls", "drop", found["id"], endpoint=trio.b.grpc)).code
    missing = await crdtmesh("calls", "drop", found["id"], endpoint=trio.b.grpc)
    assert (1, True) == (missing.code, found["id"] in missing.err)


async def test_invalid_schedule_is_refused_with_its_cause(trio: Trio) -> None:
    for times, words in (("0 0 30 2 *", "never comes"), ("at six in the morning", "Bad"), ("0 6 * *", "fields")):
        ran = await crdtmesh("invoke", "test/echo", "echo", "--cron", times, "--format", "json", endpoint=trio.a.grpc)
        assert ("invalid_request", True) == (ran.error()["code"], words in ran.error()["error"])
