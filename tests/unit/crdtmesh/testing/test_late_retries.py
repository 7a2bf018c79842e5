"""The options of the SDK that let work be applied again: `repeat_calls`, and `force` in `retry_calls`."""

import pytest

from crdtmesh.runtime.state import held_ids, state_lineage
from crdtmesh.sdk import Context, Retry, System, action
from crdtmesh.testing import ActorTestKit


def shop(jammed, *, attempts=1, repeat_calls=False):
    system = System("shop")

    @system.actor("router")
    class Router:
        @action(retry=Retry(attempts, backoff=1, repeat_calls=repeat_calls))
        async def pass_on(self, ctx: Context, name: str):
            return ctx.forward("ledger", "book")

    @system.actor("ledger", state=dict)
    class Ledger:
        @action
        def book(self, ctx: Context, name: str):
            ctx.state[name] = ctx.state.get(name, 0) + 1
            return ctx.forward("printer", "receipt")

    @system.actor("printer")
    class Printer:
        @action
        def receipt(self, ctx: Context, name: str) -> None:
            if name in jammed:
                jammed.remove(name)
                raise ConnectionError("out of paper")

    return system


@pytest.mark.slow
@pytest.mark.parametrize(("repeat_calls", "count"), [(False, 1), (True, 2)])
async def test_forward_of_a_job_is_applied_again_after_a_failure_only_with_repeat_calls(repeat_calls, count):
    async with ActorTestKit.running(shop(["a"], attempts=2, repeat_calls=repeat_calls)) as kit:
        await kit.submit("shop", "router", "pass_on", "a")
        await kit.advance("1m")

        assert {"a": count} == await kit.invoke("shop", "ledger", "get")
        assert not await kit.dead_letters()


@pytest.mark.slow
async def test_dead_letter_whose_id_was_displaced_runs_only_if_forced(monkeypatch):
    monkeypatch.setattr(state_lineage, "OPERATION_IDS_PER_KEY_MAX", 1)
    monkeypatch.setattr(held_ids, "HELD_MAX", 1)
    async with ActorTestKit.running(shop(["a", "b"])) as kit:
        for name in "ab":
            await kit.send("shop", "router", "pass_on", name, call_id=name)
            await kit.advance("1m")

        await kit.retry_calls("a")
        await kit.advance("1m")
        assert {"a": 1, "b": 1} == await kit.invoke("shop", "ledger", "get")
        assert "may have applied" in next(row.reason for row in await kit.dead_letters() if row.id == "a")

        await kit.retry_calls("a", force=True)
        await kit.advance("1m")
        assert {"a": 2, "b": 1} == await kit.invoke("shop", "ledger", "get")


async def test_retry_after_a_deletion_without_an_operation_id_is_not_applied_again():
    system = System("shop")

    @system.actor("purse", unnamed=True, state=dict)
    class Purse:
        @action
        def deposit(self, ctx: Context, cents: int) -> None:
            ctx.state["cents"] = ctx.state.get("cents", 0) + cents

        @action
        def pay_out(self, ctx: Context) -> int:
            ctx.delete()
            return ctx.state.get("cents", 0)

    async with ActorTestKit.running(system) as kit:
        for paid in (100, 0):
            await kit.actor(Purse, "ann", operation_id="deposit-7").deposit(100)
            assert paid == await kit.actor(Purse, "ann").pay_out()
            await kit.advance("1m")
