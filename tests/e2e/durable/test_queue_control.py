"""A rate limit and an operator's commands on three real nodes, one of which is killed."""

import asyncio
import json
import time
from collections import deque

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from crdtmesh.sdk import Client
from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.conftest import hosted, linked, voting


class Service:
    """Accepts five requests in any second."""

    def __init__(self):
        self.accepted_s = deque(maxlen=5)
        self.served = set()
        self.refusals = 0

    async def handle(self, request):
        if len(self.accepted_s) == 5 and time.monotonic() - self.accepted_s[0] < 1:
            self.refusals += 1
            return web.Response(status=429, headers={"Retry-After": "1"})
        self.accepted_s.append(time.monotonic())
        self.served.add(request.path)
        return web.Response()


@pytest.fixture
async def three(nodes):
    arguments = "--actors", "tests.e2e.rated_actors:system"
    first = await nodes.start("a", *arguments)
    started = [first, *await asyncio.gather(*[nodes.start(name, *arguments, join=first) for name in "bc"])]
    assert await eventually(lambda: linked(started))
    assert await eventually(lambda: hosted(started))
    assert await eventually(lambda: voting(started))
    return started


@pytest.mark.long
@pytest.mark.parametrize("kills_pacer", [False, True])
async def test_jobs_keep_to_the_rate_of_a_service(three, kills_pacer):
    service = Service()
    async with RawTestServer(service.handle) as server, Client(three[0].grpc) as at_a, Client(three[1].grpc) as at_b:
        began_s = time.monotonic()
        jobs = [
            await client.submit("post", "mail", "send", str(server.make_url(f"/{number}")), write="majority")
            for number, client in enumerate([at_a, at_b] * 100)
        ]
        if kills_pacer:
            await jobs[40].result()
            await three[0].kill()
        for job in jobs:
            await at_b.job(job.id).result()
    print(f"{service.refusals} refusals in {time.monotonic() - began_s:.1f} s")
    assert 200 == len(service.served)
    assert 10 > service.refusals


async def test_operator_pauses_and_drops_jobs_while_a_node_is_down(three):
    a, b, c = three

    async def calls(*words):
        return await crdtmesh("calls", *words, endpoint=b.grpc)

    await c.kill()
    paused = await calls("pause", "--actor", "mail")
    assert "paused post/mail\n" == paused.out
    assert "not reached: c;" in paused.err
    async with Client(a.grpc) as client, aiohttp.ClientSession() as http:
        jobs = await asyncio.gather(*[client.submit("post", "mail", "send", "", write="majority") for _ in range(140)])
        await client.submit("post", "mail", "send", "", delay=3_600, write="majority")
        metrics = await (await http.get(f"http://{a.http}/metrics")).text()
    assert 'crdtmesh_work_paused_since_seconds{action="",actor="mail"' in metrics

    assert 2 == (await calls("drop", "--system", "post", "--actor", "", "--phase", "waiting")).code
    assert 2 == (await calls("drop", "--phase", "waiting")).code
    assert "--actor is empty" in (await calls("drop", "--system", "post", "--actor", "")).err
    dead = await calls("drop", "--system", "post")
    assert dead.out.startswith("dropped 0\nalso matching: 140 waiting;")
    assert "5 of 140" in (await calls("list", "--phase", "waiting", "--limit", "5")).err
    for selection in ((), ("--phase", "waiting")):
        listed = json.loads((await calls("list", *selection, "--limit", "5", "--all", "--format", "json")).out)
        assert 140 <= len(listed["calls"])
        assert "has_more" not in listed

    dropped = json.loads((await calls("drop", "--actor", "post/mail", "--phase", "waiting", "--format", "json")).out)
    assert sorted(job.id for job in jobs) == sorted(dropped["dropped"])
    assert {"delayed": 1} == dropped["others"]
