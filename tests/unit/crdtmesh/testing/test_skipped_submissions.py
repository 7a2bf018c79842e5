"""The warning for a retry whose job was already submitted, perhaps under another id."""

import pytest

from crdtmesh.runtime.state.ancestry import Parent
from crdtmesh.sdk import Context, Retry, System, action
from crdtmesh.testing import ActorTestKit


@pytest.mark.slow
@pytest.mark.parametrize("start", ["send", "submit"])
@pytest.mark.parametrize(
    ("method", "attempts", "is_host_old", "warning_count"),
    [("submit", 3, True, 1), ("submit", 3, False, 0), ("submit", 1, True, 0), ("effect", 3, True, 0)],
)
async def test_node_warns_once_of_a_skipped_submission_with_a_random_id(
    start, method, attempts, is_host_old, warning_count, caplog, monkeypatch
):
    if is_host_old:
        monkeypatch.setattr(Parent, "job_seed", lambda *_: "")
    system = System("shop")
    charges = []

    @system.actor("front")
    class Front:
        @action(retry=Retry())
        def order(self, ctx: Context):
            getattr(ctx, method)("worker", "charge", delay=1)
            return ctx.forward("worker", "track")

    @system.actor("worker")
    class Worker:
        @action
        def charge(self, ctx: Context) -> None:
            charges.append(ctx.operation_id)

        @action
        def track(self, ctx: Context) -> None:
            if ctx.attempt < attempts:
                raise ConnectionError

    async with ActorTestKit.running(system) as kit:
        await getattr(kit, start)("shop", "front", "order", delay=1)
        await kit.advance("1m")

    assert 1 == len(charges)
    assert warning_count == sum(record.msg == "actor.submission_skipped" for record in caplog.records)
