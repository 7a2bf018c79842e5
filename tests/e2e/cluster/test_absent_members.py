"""What the commands say at a node whose only peer is off."""

import json

from aiohttp import ClientSession

from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.conftest import Nodes, linked


async def test_commands_name_the_absent_member_and_leave_needs_force(nodes: Nodes, tmp_path):
    office = await nodes.start("office")
    checkpoint = await nodes.start("checkpoint", join=office)
    assert await eventually(lambda: linked([office, checkpoint]))

    async def run(*words):
        return await crdtmesh(*words, endpoint=office.grpc)

    async def shows(text):
        return text in (await run("status")).out

    assert await eventually(lambda: shows("2 voters"))
    assert not await shows("absent")
    assert "earlier writes of checkpoint, office" in (await run("sync")).out
    await checkpoint.stop()
    assert await eventually(lambda: shows("\nabsent: checkpoint, last heard 2"))
    await run("state", "update", "race/passings", "increment", "1", "--type", "PNCounter")
    for words in ("sql", "race/", "select name from entries"), ("mirror", "race/", str(tmp_path / "race.sqlite")):
        ran = await run(*words)
        assert "absent: checkpoint" in ran.err
        assert "checkpoint" not in ran.out
    ran = await run("sync", "--timeout", "1.5")
    assert 1 == ran.code
    assert ran.out.startswith("checkpoint: last heard at 2")
    assert "office: done" in ran.err
    ran = await run("sync", "--timeout", "0.5", "--format", "json")
    assert ["checkpoint"] == [member["name"] for member in json.loads(ran.out)["missing"]]
    async with ClientSession(f"http://{office.http}") as session, session.get("/mesh/v1/sync?timeout=1") as response:
        assert 504 == response.status
        assert "checkpoint was last heard at" in await response.text()
    assert "left" in (await run("leave", "--force")).out
