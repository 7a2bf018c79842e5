"""Lists of durable work that exceed one response of a node."""

import asyncio
import dataclasses

import pytest

from crdtmesh.cli.actors import calls
from crdtmesh.cli.actors.dead_letters import Selection
from crdtmesh.edge.grpc_api.durable import durable_calls
from crdtmesh.runtime.durable.listing import call_list
from crdtmesh.sdk import Context, InvalidRequest, Retry, System, action, listens, timer
from crdtmesh.sdk.client.durable_calls import durable_calls_of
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
    monkeypatch.setattr(durable_calls, "ROWS_MAX", 2)


@pytest.mark.usefixtures("short_pages")
async def test_kit_returns_the_dead_letters_of_all_pages():
    async with ActorTestKit.running(system) as kit:
        for number in range(5):
            await kit.send("shop", "mailer", "fail", number, delay=0)
        await kit.advance(60)
        assert [0, 1, 2, 3, 4] == sorted(call.argument for call in await kit.dead_letters())


@pytest.mark.slow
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


@pytest.mark.slow
async def test_filter_finds_a_message_after_the_backlog_of_another_subscriber(backlog):
    listed = await work.calls(backlog.unary, {"action": "apologize"}, 10)
    assert [7] == [call["argument"] for call in listed["calls"]]


@pytest.mark.slow
async def test_backlog_of_messages_is_counted_and_listed_up_to_the_limit(backlog):
    default = await durable_calls_of(backlog.unary, 0, None)
    assert 1_000 == len(default.calls)
    assert 1_001 == default.total
    whole = await durable_calls_of(backlog.unary, 5_000, None)
    assert default.calls == whole.calls[:-1]
    assert not whole.may_be_truncated()
    pages = await pages_of(backlog, 300, phase="waiting")
    assert sorted(call.id for call in whole.calls) == sorted(ids_in(pages))


@pytest.mark.slow
async def test_drop_by_id_finds_a_message_after_a_backlog(backlog, capsys):
    (message,), _ = await calls._selected_calls(backlog, Selection(action="apologize"), 10, "json")
    await calls._change(backlog, "dropped", backlog.drop_calls, Selection((message.id,)), "text")
    assert "dropped 1" in capsys.readouterr().out
    assert [] == (await work.calls(backlog.unary, {"action": "apologize"}, 10))["calls"]
    assert call_list.MESSAGES_LISTED_MAX == (await durable_calls_of(backlog.unary, 1, None)).total


async def pages_of(client, limit, page_token="", **filters):
    pages = [await work.calls(client.unary, {**filters, "page_token": page_token}, limit)]
    while token := pages[-1]["next_page_token"]:
        pages.append(await work.calls(client.unary, {**filters, "page_token": token}, limit))
    return pages


def ids_in(pages):
    return [call["id"] for page in pages for call in page["calls"]]


mixed = System("shop")


@mixed.actor("sensor", unnamed=True)
class Sensor:
    @timer(every="1h")
    def poll(self, ctx: Context) -> None:
        pass


@mixed.actor("clerk")
class Clerk:
    @action(retry=Retry(attempts=1))
    def fail(self, ctx: Context) -> None:
        raise ValueError


@mixed.actor("packer")
class Packer:
    @listens("orders")
    async def pack(self, ctx: Context, number: int) -> None:
        await asyncio.sleep(20)


@pytest.mark.slow
@simulated(mixed, seeds=1, count=2)
async def test_pages_have_each_row_once_for_each_filter_and_size_while_earlier_rows_end(cluster, monkeypatch):
    client = cluster.client("n1")
    for number in range(7):
        await client.spawn("shop", f"sensor-{number}", parent="sensor")
        await client.send("shop", "clerk", "fail", delay=0)
        await client.send("shop", "clerk", "fail", delay=3_600)
        await client.schedule("shop", "clerk", "fail", cron=f"{number} 3 29 2 *")
        await client.publish("shop", "orders", number, keep=True)
    await cluster.advance(2)
    everything = await client.kept_calls()
    assert 35 == len(everything)

    phases = [{"phase": phase} for phase in ("waiting", "running", "given up")]
    for filters in ({}, {"kind": "timer"}, {"kind": "message"}, {"action": "fail"}, *phases):
        expected = [call.id for call in everything if filters.items() <= dataclasses.asdict(call).items()]
        assert expected
        for limit, node in ((1, "n1"), (3, "n2"), (100, "n1")):
            pages = await pages_of(cluster.client(node), limit, **filters)
            assert sorted(expected) == sorted(ids_in(pages))
            assert {len(expected)} == {page["count"] for page in pages}

    with monkeypatch.context() as patch:
        patch.setattr(durable_calls, "ROWS_MAX", 4)
        assert [call.kind for call in everything[:14]] == [call.kind for call in await client.kept_calls(limit=14)]
        assert 7 == len(await Selection().dead_letters(client, need_arguments=False))

    first, *rest = await pages_of(client, 3, kind="call")
    await client.drop_calls(*ids_in([first]))
    assert ids_in(rest) == ids_in(await pages_of(cluster.client("n2"), 3, first["next_page_token"], kind="call"))

    with pytest.raises(InvalidRequest, match="page_token"):
        await pages_of(client, 3, first["next_page_token"][:-4])

    await cluster.dead_letters()
    cluster.partition("n2")
    assert ("n2",) == (await durable_calls_of(client.unary, 0, None)).incomplete_nodes
