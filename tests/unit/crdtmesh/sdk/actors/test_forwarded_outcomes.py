"""A reply action that forwards the outcome of a job without a result."""

import pytest

from crdtmesh.sdk import Context, System, action
from crdtmesh.testing import ActorTestKit

system = System("shop")


@system.actor("cashier")
class Cashier:
    @action
    def start(self, ctx: Context, fails: bool, target: str) -> None:
        ctx.submit("cashier", "charge", fails, job_id=target, answers="charged")

    @action
    def charge(self, ctx: Context, fails: bool) -> None:
        if fails:
            raise ValueError("declined")

    @action
    def charged(self, ctx: Context, cents: int | None):
        return ctx.forward("ledger", ctx.job_id)


@system.actor("ledger", state=dict)
class Ledger:
    @action
    def optional(self, ctx: Context, cents: int | None) -> None:
        ctx.state["optional"] = [cents, ctx.error is not None]

    @action
    def required(self, ctx: Context, cents: int) -> None:
        ctx.state["required"] = cents


@pytest.mark.slow
@pytest.mark.parametrize("fails", [False, True])
async def test_forwarded_outcome_without_a_result_reaches_only_a_target_that_accepts_none(fails):
    async with ActorTestKit.running(system) as kit:
        for target in ("required", "optional"):
            await kit.actor("shop", "cashier").start(fails=fails, target=target)
        await kit.settle()
        assert {"optional": [None, fails]} == await kit.invoke("shop", "ledger", "get")
