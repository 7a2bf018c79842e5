"""The example shop grows from one node to three under load, and loses power during the transfer."""

import asyncio
import contextlib
import random

import pytest

from crdtmesh.crdts import Operation
from crdtmesh.sdk import CallError, Client
from crdtmesh.trial.local_node import StartError
from examples.shop.actors import Stock
from tests.e2e.cli import eventually
from tests.e2e.shop_tills import ACTORS, Tills
from tests.e2e.watch import status
from tests.waits import HANG_S

OLD_ENTRIES = 600
# The sales saturate two cores, and the transfer yields to them. It takes 30 s alone, and minutes on a busy machine.
TRANSFER_S = 3 * HANG_S


async def start_until_killed(starting):
    with contextlib.suppress(StartError):
        await starting


def is_fetching(node):
    """Whether a node has recorded the server as a source. Its first link may be to the other new node."""
    return any('"server"' in file.read_text() for file in node.log_path.parent.glob(f"{node.name}/**/awaits_state"))


@pytest.mark.long
@pytest.mark.parametrize("settings", [(), ("--expected-nodes", "3")])
async def test_books_agree_with_the_tills_after_a_power_cut_during_the_transfer(nodes, settings):
    server = await nodes.start("server", *ACTORS)
    tills = Tills()
    async with Client(server.grpc) as client, asyncio.TaskGroup() as tasks:
        await client.actor(Stock, "tea").deliver(1_000_000)
        selling = [tasks.create_task(tills.sell_at(server))]
        for number in range(OLD_ENTRIES):
            await client.state.update(
                "shop", f"scan-{number}", "LWWRegister", Operation("set", (random.randbytes(100_000),))
            )
        for name in ("east", "north"):
            tasks.create_task(start_until_killed(nodes.start(name, *ACTORS, *settings, join=server)))
        await asyncio.sleep(0)
        new = nodes.started[1:]
        selling += [tasks.create_task(tills.sell_at(node)) for node in new]
        while not all(map(is_fetching, new)):  # noqa: ASYNC110 - it polls the nodes' files
            await asyncio.sleep(0.005)
        await nodes.kill()

        for node in new:
            tasks.create_task(node.start())

        async def name_their_source():
            with contextlib.suppress(CallError):
                return all(["members remove server" in str((await status(node)).warnings) for node in new])

        assert await eventually(name_their_source)
        await server.start()
        sold = len(tills.acknowledged)

        async def has_grown():
            return (await status(server)).majority.may_be_away and len(tills.acknowledged) > sold + 50

        assert await eventually(has_grown, timeout_s=TRANSFER_S)
        for task in selling:
            task.cancel()

    async with Client(new[0].grpc) as client:
        assert await eventually(lambda: tills.are_booked(client))
