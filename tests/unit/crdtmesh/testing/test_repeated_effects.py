"""The retry of a task does not store its durable effects again."""

import pytest

from crdtmesh.sdk import Context, Retry, System, action
from crdtmesh.testing import ActorTestKit


async def count_charges(*, state, call_id):
    system = System("shop")
    charges = []

    @system.actor("front", state=state)
    class Front:
        @action(retry=Retry())
        def order(self, ctx: Context):
            ctx.effect("worker", "charge", keep=True)
            ctx.effect("worker", "track", delay="1h", call_id=call_id)
            return ctx.forward("worker", "track")

    @system.actor("worker")
    class Worker:
        @action
        def charge(self, ctx: Context) -> None:
            charges.append(ctx.operation_id)

        @action
        def track(self, ctx: Context) -> None:
            if ctx.attempt < 3:
                raise ConnectionError

    async with ActorTestKit.running(system) as kit:
        await kit.send("shop", "front", "order", delay=1)
        await kit.advance("1m")
    return len(charges)


@pytest.mark.slow
@pytest.mark.parametrize(("state", "call_id"), [(dict, "deadline"), (None, "deadline"), (None, "")])
async def test_retry_charges_once(state, call_id):
    assert 1 == await count_charges(state=state, call_id=call_id)
