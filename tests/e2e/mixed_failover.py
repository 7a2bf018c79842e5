"""Failover in a mesh of the previous release and this version. `make e2e` runs it.

The two nodes that survive have different versions, so no verdict comes about unless each answers the other's polls.
"""

import asyncio
import contextlib
import signal
from collections import defaultdict
from typing import NamedTuple

import pytest

from crdtmesh.sdk import CallError, Client
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import eventually
from tests.e2e.conftest import hosted, linked, voting
from tests.interop.released import PREVIOUS, unpack

MAILERS = [f"mailer-{number}" for number in range(12)]
MAILS = 10

ACTORS = """
import asyncio, os
from crdtmesh.sdk import Context, System, action

system = System("shop")

def record(work):
    with open(os.environ["RECORD"], "a") as file:
        file.write(f"{work} {os.environ['NODE']}\\n")

@system.actor("render")
class Render:
    @action
    async def encode(self, ctx: Context) -> None:
        record("film")
        await asyncio.sleep(600)

@system.actor("mailer", unnamed=True, state=dict)
class Mailer:
    @action
    async def send(self, ctx: Context[dict], mail: str) -> None:
        record(mail)
        await asyncio.sleep(1)
        ctx.state["count"] = ctx.state.get("count", 0) + 1

    @action
    def count(self, ctx: Context[dict]) -> int:
        return ctx.state.get("count", 0)
"""


class Mesh(NamedTuple):
    """`victim` and `heir` host the actors. `witness` has the version of `victim`, and `heir` has the other version."""

    victim: LocalNode
    heir: LocalNode
    witness: LocalNode

    def runs(self):
        """Returns the nodes at which each piece of work has begun, in order."""
        nodes = defaultdict(list)
        for line in (self.heir.folder / "record").read_text().splitlines():
            work, node = line.split()
            nodes[work].append(node)
        return nodes

    async def has_lost_the_victim(self):
        return all("peer.lost" in node.log_path.read_text() for node in (self.heir, self.witness))


@pytest.fixture(params=[True, False], ids=["older-fails", "current-fails"])
async def mesh(request, tmp_path):
    older, current = unpack(tmp_path / "release", PREVIOUS), {"PYTHONPATH": str(tmp_path)}
    for folder in (tmp_path, tmp_path / "release"):
        (folder / "failover_actors.py").write_text(ACTORS)
    (tmp_path / "record").touch()

    def node(name, is_older, *arguments):
        environment = {**(older if is_older else current), "NODE": name, "RECORD": str(tmp_path / "record")}
        return LocalNode(name, tmp_path, cluster="mixed", arguments=arguments, environment=environment)

    actors = ("--actors", "failover_actors:system")
    victim = node("victim", request.param, "--discovery", "none", *actors)
    join = ("--discovery", "static", "--join", victim.gossip)
    nodes = [victim, node("heir", not request.param, *join, *actors), node("witness", request.param, *join)]
    try:
        for each in nodes:
            await each.start()
        assert await eventually(lambda: linked(nodes))
        assert await eventually(lambda: hosted(nodes[:2]))
        assert await eventually(lambda: voting(nodes))
        yield Mesh(*nodes)
    finally:
        await asyncio.gather(*(each.kill() for each in nodes))


async def send_mails(client):
    for mail in range(MAILS):
        for name in MAILERS:
            await client.send("shop", name, "send", f"{name}/{mail}", parent="mailer", delay=0.1)
    await asyncio.sleep(2)


async def has_sent_each_mail_once(client):
    with contextlib.suppress(CallError):
        return {MAILS} == {await client.invoke("shop", name, "count", parent="mailer") for name in MAILERS}
    return False


async def test_job_and_actors_of_a_killed_node_move_to_the_other_version(mesh):
    async def attempts(count):
        return len(mesh.runs()["film"]) == count

    async with Client(mesh.victim.grpc) as client:
        await client.submit("shop", "render", "encode")
    assert await eventually(lambda: attempts(1))
    async with Client(mesh.heir.grpc) as client:
        await send_mails(client)
        await mesh.victim.kill()
        assert await eventually(mesh.has_lost_the_victim)
        assert await eventually(lambda: attempts(2))
        assert await eventually(lambda: has_sent_each_mail_once(client))
    assert ["victim", "heir"] == mesh.runs()["film"]


async def test_actors_of_a_stalled_node_move_to_the_other_version_and_back(mesh):
    async with Client(mesh.heir.grpc) as client:
        await send_mails(client)
        mesh.victim.signal(signal.SIGSTOP)
        assert await eventually(mesh.has_lost_the_victim)
        await asyncio.sleep(2)
        mesh.victim.signal(signal.SIGCONT)
        assert await eventually(lambda: has_sent_each_mail_once(client))
    assert {} == {mail: nodes for mail, nodes in mesh.runs().items() if "heir" in nodes[:-1]}
