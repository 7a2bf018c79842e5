"""Lists of durable work that exceed one response of a node."""

import pytest

from crdtmesh.cli.actors import calls
from crdtmesh.cli.actors.dead_letters import Selection
from crdtmesh.edge.grpc_api import kept_calls
from crdtmesh.runtime.durable import call_list
from crdtmesh.sdk import Context, Retry, System, action, listens, timer
from crdtmesh.sdk.client.kept_calls import kept_calls_of
from crdtmesh.testing import ActorTestKit, simulated
from crdtmesh.ui import work

system = System("shop")


@system.actor("mailer")
class Mailer:
    @action(retry=Retry(attempts=2, backoff="10s"))
    async def fail(self, ctx: Context, number: int) -> None:
        raise ValueError

    @listens("orders")
    async def confirm(self, ctx: Context, number: int) -> None:
        pass

    @listens("refunds")
    async def apologize(self, ctx: Context, number: int) -> None:
        pass


@pytest.fixture
def short_pages(monkeypatch):
    monkeypatch.setattr(kept_calls, "ROWS_MAX", 2)


@pytest.mark.usefixtures("short_pages")
async def test_kit_returns_the_dead_letters_of_all_pages():
    async with ActorTestKit.running(system) as kit:
        for number in range(5):
            await kit.send("shop", "mailer", "fail", number, delay=0)
        await kit.advance(60)
        assert [0, 1, 2, 3, 4] == sorted(call.argument for call in await kit.dead_letters())


@pytest.mark.usefixtures("short_pages")
@simulated(system, seeds=1)
async def test_cluster_awaits_a_retry_that_is_listed_after_a_page_of_dead_letters(cluster):
    for number in range(3):
        await cluster.client().send("shop", "mailer", "fail", number, delay=0)
        await cluster.settle()
    assert [0, 1, 2] == sorted(call.argument for call in await cluster.dead_letters())


@pytest.fixture
async def backlog():
    async with ActorTestKit.running(system) as kit:
        await kit.pause_calls("shop", "mailer")
        for number in range(call_list.MESSAGES_LISTED_MAX):
            await kit.publish("shop", "orders", number, keep=True)
        await kit.advance(1)
        await kit.publish("shop", "refunds", 7, keep=True)
        yield kit


async def test_filter_finds_a_message_after_the_backlog_of_another_subscriber(backlog):
    listed = await work.calls(backlog.unary, {"action": "apologize"}, 10)
    assert [7] == [call["argument"] for call in listed["calls"]]


async def test_list_at_the_limit_of_messages_counts_as_truncated(backlog):
    assert (await kept_calls_of(backlog.unary, 10_000, None)).may_be_truncated()


async def test_drop_by_id_finds_a_message_after_a_backlog(backlog, capsys):
    (message,), _ = await calls._selected_calls(backlog, Selection(action="apologize"), 10, "json")
    await calls._change(backlog, "dropped", backlog.drop_calls, Selection((message.id,)), "text")
    assert "dropped 1" in capsys.readouterr().out
    assert [] == (await work.calls(backlog.unary, {"action": "apologize"}, 10))["calls"]
    assert call_list.MESSAGES_LISTED_MAX == (await kept_calls_of(backlog.unary, 1, None)).total


async def test_node_warns_only_of_a_list_that_omits_messages(backlog, caplog):
    await work.calls(backlog.unary, {"action": "confirm"}, 10)
    assert "actor.list_truncated" not in caplog.messages
    assert 1_000 == (await work.calls(backlog.unary, {}, 10))["count"]
    assert "actor.list_truncated" in caplog.messages


@pytest.mark.parametrize(("count", "kind", "warns"), [(3, "", True), (1, "", False), (3, "job", False)])
async def test_node_warns_only_of_a_list_that_may_omit_timers(count, kind, warns, monkeypatch, caplog):
    monkeypatch.setattr(call_list, "REPORTED_ROWS_MAX", 2)
    timed = System("shop")

    @timed.actor("sensor", unnamed=True)
    class Sensor:
        @timer(every="1h")
        def poll(self, ctx: Context) -> None:
            pass

    async with ActorTestKit.running(timed) as kit:
        for number in range(count):
            await kit.spawn("shop", f"sensor-{number}", parent="sensor")
        await kit.advance(1)
        await work.calls(kit.unary, {"kind": kind}, 10)
    assert warns == ("actor.list_truncated" in caplog.messages)
