"""Retries of a handler that fails with an exception group, as `asyncio.TaskGroup` raises it."""

import pytest

from crdtmesh.sdk import Context, Retry, RetryAfter, System, action
from crdtmesh.testing import ActorTestKit


@pytest.mark.slow
@pytest.mark.parametrize(
    ("retry", "errors", "runs"),
    [
        (Retry(on=OSError), [OSError(), ExceptionGroup("inner", [ConnectionError()])], 2),
        (Retry(on=OSError), [OSError(), ValueError()], 1),
        (Retry(on=OSError), [OSError(), RetryAfter(1)], 2),
        (Retry(on=ExceptionGroup), [ValueError()], 2),
        (None, [RetryAfter(1), RetryAfter(2)], 2),
        (None, [RetryAfter(1), RetryAfter("1h")], 1),
        (None, [RetryAfter(1), ValueError()], 1),
    ],
)
async def test_group_is_retried_if_each_of_its_errors_would_be(retry, errors, runs):
    system = System("shop")
    attempts = []

    @system.actor("worker")
    class Worker:
        @action(retry=retry)
        async def fetch(self, ctx: Context) -> None:
            attempts.append(ctx.attempt)
            if len(attempts) == 1:
                raise ExceptionGroup("tasks", errors)

    async with ActorTestKit.running(system) as kit:
        await kit.send("shop", "worker", "fetch", delay=1)
        await kit.advance("1m")

    assert runs == len(attempts)
