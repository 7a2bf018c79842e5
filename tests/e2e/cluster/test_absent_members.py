"""What the commands say at a node whose only peer is off."""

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
    await checkpoint.stop()
    assert await eventually(lambda: shows("\nabsent: checkpoint, last heard 2"))
    await run("state", "update", "race/passings", "increment", "1", "--type", "PNCounter")
    for words in ("sql", "race/", "select name from entries"), ("mirror", "race/", str(tmp_path / "race.sqlite")):
        ran = await run(*words)
        assert "absent: checkpoint" in ran.err
        assert "checkpoint" not in ran.out
    assert "left" in (await run("leave", "--force")).out
