"""The warning for a stateless task whose retry may store its durable effects again, and its remedy."""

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
async def test_node_warns_once_of_a_stateless_task_with_a_call_id_and_a_route(caplog):
    await count_charges(state=None, call_id="deadline")
    assert 1 == caplog.messages.count("actor.effects_may_repeat")


@pytest.mark.slow
@pytest.mark.parametrize(("state", "call_id"), [(dict, "deadline"), (None, "")])
async def test_retry_charges_once_with_a_state_or_without_a_call_id(state, call_id, caplog):
    assert 1 == await count_charges(state=state, call_id=call_id)
    assert "actor.effects_may_repeat" not in caplog.messages
