"""What `crdtmesh status` says about `voters_max`."""

import asyncio

from tests.e2e.cli import crdtmesh, eventually


async def test_status_recommends_the_setting_in_a_hint_above_five_voters(nodes):
    first = await nodes.start("a")
    await asyncio.gather(*(nodes.start(name, join=first) for name in "bcdef"))

    async def advice():
        status = await crdtmesh("status", endpoint=first.grpc)
        return [line for line in status.out.splitlines() if "voters_max" in line]

    [line] = await eventually(advice)
    assert line.startswith("hint: 6 nodes vote, so 4 must be running")
