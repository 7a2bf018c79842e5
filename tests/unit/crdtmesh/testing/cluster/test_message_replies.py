"""A publisher's reply action gets the subscriber's result, also if the message is delivered again."""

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
        def replies(self, ctx: Context) -> list[str | None]:
            return ctx.state["replies"]

    @system.actor("billing", state=state)
    class Billing:
        @action(retry=Retry(attempts=1))
        @listens("orders")
        def ordered(self, ctx: Context, item: str) -> str:
            return book(item)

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
        assert [expected] == await client.invoke("shop", "checkout", "replies")

    run()


@pytest.mark.parametrize("state", [dict, PNCounter])
@pytest.mark.parametrize(("size_bytes", "outage"), [(10, "1h"), (4_000, "1s"), (4_000, "1h")])
def test_result_survives_a_crash_before_its_reply_is_stored(state: type, size_bytes: int, outage: str) -> None:
    receipt = "r" * size_bytes
    check_reply_after_crash(state, receipt, outage, expected=receipt)


def test_node_warns_if_a_redelivery_finds_no_stored_result() -> None:
    with mock.patch.object(reports.logs, "event") as log:
        check_reply_after_crash(dict, "r" * 9_000, "1s", expected=None)
    assert "actor.result_not_stored" in str(log.call_args_list)


@pytest.mark.parametrize("pause", ["1s", "1h"])
def test_result_of_a_retried_dead_letter_follows_its_failure(pause: str) -> None:
    @simulated(shop(dict, [ConnectionError(), "receipt"]), count=1, seeds=[1])
    async def run(cluster: SimulatedCluster) -> None:
        client = cluster.client()
        await client.invoke("shop", "checkout", "buy")
        await cluster.advance(pause)
        (dead_letter,) = await cluster.dead_letters()
        await client.retry_calls(dead_letter.id)
        await cluster.settle()
        assert ["failed", "receipt"] == await client.invoke("shop", "checkout", "replies")

    run()
