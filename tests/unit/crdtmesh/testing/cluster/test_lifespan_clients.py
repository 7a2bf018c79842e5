"""A lifespan's client does not wait for the host that runs the lifespan."""

import asyncio
import contextlib
from unittest import mock

import pytest

from crdtmesh.edge.spawn_api import SpawnApi
from crdtmesh.sdk import Client, Context, System, action
from tests.applications.machines import simulate


@pytest.mark.slow
def test_live_copy_and_actor_list_in_a_lifespan_do_not_wait_for_the_host():
    listed = []

    @contextlib.asynccontextmanager
    async def lifespan(_):
        async with Client() as client, client.live("race", "runners/"):
            listed.append(await asyncio.create_task(client.actors()))
        yield

    system = System("race", lifespan=lifespan)

    @system.actor("board")
    class Board:
        @action
        def show(self, ctx: Context) -> None: ...

    async def scenario(cluster):
        assert listed
        assert 0 == awaited.call_count
        await cluster.client("n1").actors()
        assert 1 == awaited.call_count

    awaited = mock.Mock(side_effect=SpawnApi.host_awaited)

    def forward(*arguments, **options):
        """Passes on `self`, which the `autospec` mock of a compiled method does not receive."""
        return awaited(*arguments, **options)

    with mock.patch.object(SpawnApi, "host_awaited", forward):
        simulate(scenario, system)
