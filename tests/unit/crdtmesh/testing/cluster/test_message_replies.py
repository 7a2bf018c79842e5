"""A publisher's reply action gets the subscriber's result after a redelivery."""

from typing import Any
from unittest import mock

import pytest

from crdtmesh.runtime.durable.delivery.completions import Completions
from crdtmesh.runtime.turns.deduplication import piped_results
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
            ctx.effect("checkout", "file", receipt, keep=True)
            return receipt

    return system


def check_reply_after_crash(state: type, receipt: str, outage: str) -> None:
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
        assert [receipt] == await client.invoke("shop", "checkout", "replies")

    run()


@pytest.mark.sampled(1)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("state", "size_bytes", "outage"),
    [(dict, 9, "1s"), (dict, 9, "1h"), (dict, 900_000, "1h"), (PNCounter, 9, "1h"), (PNCounter, 300, "1h")],
)
def test_result_survives_a_crash_before_its_reply_is_stored(state: type, size_bytes: int, outage: str) -> None:
    check_reply_after_crash(state, "r" * size_bytes, outage)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("pause", "outcome", "replies"),
    [("1s", "receipt", ["failed", "receipt"]), ("1h", "receipt", ["failed", "receipt"]), ("1s", OSError(), ["failed"])],
)
def test_retried_dead_letter_replies_if_it_succeeds(pause: str, outcome: Any, replies: list[str]) -> None:
    @simulated(shop(dict, [ConnectionError(), outcome]), count=1, seeds=[1])
    async def run(cluster: SimulatedCluster) -> None:
        client = cluster.client()
        await client.invoke("shop", "checkout", "buy")
        await cluster.advance(pause)
        (dead_letter,) = await cluster.dead_letters()
        await client.retry_calls(dead_letter.id)
        await cluster.settle()
        assert replies == await client.invoke("shop", "checkout", "replies")

    run()


@pytest.mark.slow
def test_large_result_is_not_replaced_by_that_of_a_preempted_attempt(monkeypatch: pytest.MonkeyPatch) -> None:
    store_reply = piped_results.PipedResults.store_reply

    def store_both(results, turn, result):
        store_reply(results, turn, result)
        with mock.patch.object(piped_results, "next_stamp", return_value=b"a lower ballot"):
            store_reply(results, turn, result._replace(payload=result.payload.replace(b"r", b"x")))

    monkeypatch.setattr(piped_results.PipedResults, "store_reply", store_both)
    check_reply_after_crash(dict, "r" * 300, "1h")
