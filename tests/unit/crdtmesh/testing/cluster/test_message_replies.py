"""A publisher's reply action gets the subscriber's result after a redelivery, or the node warns."""

from typing import Any
from unittest import mock

import pytest

from crdtmesh.engine import reports
from crdtmesh.runtime.durable.completions import Completions
from crdtmesh.sdk import Context, PNCounter, Retry, System, action, listens
from crdtmesh.testing import SimulatedCluster, simulated


def shop(state: type, outcomes: list[Any]) -> System:
    """Returns a system whose subscriber has this state, and returns or raises the next outcome in each run."""
    system = System("shop")
    book = mock.Mock(side_effect=outcomes)

    @system.actor("checkout", state=dict)
    class Checkout:
        @action
        def buy(self, ctx: Context) -> None:
            ctx.broadcast("orders", "milk", keep=True, answers="booked")

        @action
        def booked(self, ctx: Context, receipt: str | None = None) -> None:
            ctx.state.setdefault("replies", []).append("failed" if ctx.failure else receipt)

        @action
        def file(self, ctx: Context, receipt: str) -> None:
            ctx.state.setdefault("filed", []).append(receipt)

        @action
        def filed(self, ctx: Context) -> list[str]:
            return ctx.state["filed"]

        @action
        def replies(self, ctx: Context) -> list[str | None]:
            return ctx.state["replies"]

    @system.actor("billing", state=state)
    class Billing:
        @action(retry=Retry(attempts=1))
        @listens("orders")
        def ordered(self, ctx: Context, item: str) -> str:
            receipt = book(item)
            ctx.effect("checkout", "file", receipt, keep=True)  # the remedy that the warnings name
            return receipt

    return system


def check_reply_after_crash(state: type, receipt: str, outage: str, expected: str | None) -> None:
    @simulated(shop(state, [receipt]), count=1, seeds=[1])
    async def run(cluster: SimulatedCluster) -> None:
        client = cluster.client()
        with mock.patch.object(Completions, "complete"):
            await client.invoke("shop", "checkout", "buy")
            await cluster.advance("1s")
            cluster.crash("n1")
        await cluster.advance(outage)
        await cluster.recover()
        await cluster.settle()
        assert [receipt] == await client.invoke("shop", "checkout", "filed")
        assert [expected] == await client.invoke("shop", "checkout", "replies")

    run()


@pytest.mark.parametrize(("state", "outage"), [(dict, "1s"), (PNCounter, "1h")])
def test_small_result_survives_a_crash_before_its_reply_is_stored(state: type, outage: str) -> None:
    with mock.patch.object(reports.logs, "event") as log:
        check_reply_after_crash(state, "receipt", outage, expected="receipt")
    assert "actor.result_not_stored" not in str(log.call_args_list)
    assert "actor.reply_repeated" not in str(log.call_args_list)


@pytest.mark.parametrize(
    ("state", "size_bytes", "outage"), [(dict, 10, "1h"), (dict, 300, "1s"), (PNCounter, 300, "1s")]
)
def test_node_warns_if_a_redelivery_finds_no_stored_result(state: type, size_bytes: int, outage: str) -> None:
    with mock.patch.object(reports.logs, "event") as log:
        check_reply_after_crash(state, "r" * size_bytes, outage, expected=None)
    assert "actor.result_not_stored" in str(log.call_args_list)


@pytest.mark.parametrize(("pause", "replies"), [("1s", ["failed"]), ("1h", ["failed", "receipt"])])
def test_node_warns_if_a_retried_dead_letter_replies_again(pause: str, replies: list[str]) -> None:
    @simulated(shop(dict, [ConnectionError(), "receipt"]), count=1, seeds=[1])
    async def run(cluster: SimulatedCluster) -> None:
        client = cluster.client()
        await client.invoke("shop", "checkout", "buy")
        await cluster.advance(pause)
        (dead_letter,) = await cluster.dead_letters()
        await client.retry_calls(dead_letter.id)
        await cluster.settle()
        assert replies == await client.invoke("shop", "checkout", "replies")
        assert ["receipt"] == await client.invoke("shop", "checkout", "filed")

    with mock.patch.object(reports.logs, "event") as log:
        run()
    assert "actor.reply_repeated" in str(log.call_args_list)
