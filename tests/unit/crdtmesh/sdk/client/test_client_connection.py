"""The outcome of a client's calls if their connection closes, their node stops or their deadline passes."""

from __future__ import annotations

import asyncio
import sys
from typing import TYPE_CHECKING

import pytest

from crdtmesh.edge.grpc_api.actors.call_stream import LAST_ID
from crdtmesh.sdk import Client, StorageFailed
from crdtmesh.sdk.errors import (
    CallTimeout,
    ConnectionLost,
    Forbidden,
    NodeDraining,
    NotConnected,
)
from crdtmesh.sdk.transport.calls import GRACE_S
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb
from crdtmesh.wire.gen.crdtmesh.v1 import values_pb2
from tests.unit.crdtmesh.sdk.client_streams import Names, reply

if TYPE_CHECKING:
    from tests.unit.crdtmesh.sdk.conftest import Node


async def test_broken_stream_is_unknown_for_calls_in_flight_and_the_next_address_takes_over(
    node: Node, second_node: Node
) -> None:
    async with Client(node.address, second_node.address) as client:
        lost = asyncio.create_task(client.invoke("s", "a", "x", "lost"))
        stream = await node.stream()
        await stream.next()
        assert node.address == client.address
        await node.stop()
        with pytest.raises(ConnectionLost) as caught:
            await lost
        assert "unknown" == caught.value.outcome
        task = asyncio.create_task(client.invoke("s", "a", "x", "kept"))
        stream = await second_node.stream()
        names = Names()
        (call,) = names.calls(await stream.next())
        assert "kept" == call[4]
        await reply(stream, (call[0], "ok"))
        assert "ok" == await task
        assert second_node.address == client.address


async def test_client_opens_with_its_first_call_and_is_open_until_it_is_closed(node: Node) -> None:
    client = Client(node.address)
    task = asyncio.create_task(client.invoke("s", "a", "x"))
    stream = await node.stream()
    (call,) = Names().calls(await stream.next())
    await reply(stream, (call[0], "ok"))
    assert "ok" == await task
    await client.close()
    with pytest.raises(NotConnected, match="not open any more"):
        await client.invoke("s", "a", "x")


async def test_calls_refused_by_a_draining_node_fail_over_after_its_last_replies(node: Node, second_node: Node) -> None:
    async with Client(node.address, second_node.address) as client:
        taken, refused = (asyncio.create_task(client.invoke("s", "a", name)) for name in ("taken", "refused"))
        stream = await node.stream()
        first, second = Names().calls(await stream.next())
        await stream.send(pb.ReplyBatch(failures=[refusal(second[0])]))
        await reply(stream, (first[0], 1))
        assert 1 == await taken
        later = asyncio.create_task(client.invoke("s", "a", "later"))
        stream = await second_node.stream()
        calls = Names().calls(await stream.next())
        assert {"refused", "later"} == {call[3] for call in calls}
        await reply(stream, *[(call[0], call[3]) for call in calls])
        assert ("refused", "later") == (await refused, await later)


async def test_idle_client_leaves_a_draining_node(node: Node, second_node: Node) -> None:
    async with Client(node.address, second_node.address) as client:
        taken = asyncio.create_task(client.invoke("s", "a", "taken"))
        stream = await node.stream()
        (call,) = Names().calls(await stream.next())
        await stream.send(pb.ReplyBatch(failures=[refusal(LAST_ID)]))
        await reply(stream, (call[0], 1))
        assert 1 == await taken
        await second_node.stream()
        assert second_node.address == client.address


def refusal(call: int) -> pb.CallFailure:
    """Returns the failure with which a draining node rejects a call."""
    return pb.CallFailure(id=call, code=values_pb2.DRAINING, outcome=values_pb2.NOT_APPLIED)


def store_failure(call: int, outcome=values_pb2.NOT_APPLIED) -> pb.CallFailure:
    return pb.CallFailure(id=call, code=values_pb2.STORAGE_FAILED, outcome=outcome)


async def test_dismissed_client_resends_only_the_calls_that_were_refused(node: Node, second_node: Node) -> None:
    async with Client(node.address, second_node.address) as client:
        hung, refused = (asyncio.create_task(client.invoke("s", "a", name)) for name in ("hung", "refused"))
        stream = await node.stream()
        first, second = Names().calls(await stream.next())
        failures = [
            store_failure(LAST_ID),
            store_failure(first[0], values_pb2.OUTCOME_UNKNOWN),
            store_failure(second[0]),
        ]
        await stream.send(pb.ReplyBatch(failures=failures))
        stream = await second_node.stream()
        (call,) = Names().calls(await stream.next())
        await reply(stream, (call[0], call[3]))
        assert "refused" == await refused
        with pytest.raises(StorageFailed) as failed:
            await hung
    assert "unknown" == failed.value.outcome


async def test_client_stays_at_a_node_that_refuses_without_dismissing(node: Node, second_node: Node) -> None:
    # Such a node knows no peer whose store works.
    async with Client(node.address, second_node.address) as client:
        refused = asyncio.create_task(client.invoke("s", "a", "refused"))
        stream = await node.stream()
        (call,) = Names().calls(await stream.next())
        await stream.send(pb.ReplyBatch(failures=[store_failure(call[0])]))
        with pytest.raises(StorageFailed):
            await refused
        assert node.address == client.address


async def test_stream_that_breaks_after_a_refusal_leaves_no_call_in_doubt(node: Node) -> None:
    async with Client(node.address) as client:
        early, refused = (asyncio.create_task(client.invoke("s", "a", name)) for name in ("early", "refused"))
        stream = await node.stream()
        _, second = Names().calls(await stream.next())
        await stream.send(pb.ReplyBatch(failures=[refusal(second[0])]))
        with pytest.raises(NodeDraining):
            await refused
        late = asyncio.create_task(client.invoke("s", "a", "late", timeout=0.5))
        await stream.next()
        await node.stop()
        with pytest.raises(ConnectionLost) as taken:
            await early
        with pytest.raises(NotConnected) as left_alone:
            await late
    assert ("unknown", "not_applied") == (taken.value.outcome, left_alone.value.outcome)


async def test_address_without_a_node_is_skipped(node: Node, second_node: Node) -> None:
    await node.stop()
    async with Client(node.address, second_node.address) as client:
        task = asyncio.create_task(client.invoke("s", "a", "x"))
        stream = await second_node.stream()
        await stream.next()
        await reply(stream, (1, "ok"))
        assert "ok" == await task


async def test_call_that_was_never_sent_is_not_applied(node: Node) -> None:
    await node.stop()
    async with Client(node.address) as client:
        with pytest.raises(NotConnected, match="no node answers") as caught:
            await client.invoke("s", "a", "x", timeout=0.1)
        assert "not_applied" == caught.value.outcome


async def test_client_without_an_address_uses_the_local_node(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CRDTMESH_ENDPOINT", "127.0.0.1:1")
    async with Client() as client:
        assert ("127.0.0.1:1",) == client.addresses
        with pytest.raises(NotConnected, match=r"no node answers at 127.0.0.1:1; crdtmesh up starts one"):
            await client.invoke("s", "a", "x", timeout=0.1)


async def test_rejected_client_fails_every_call(monkeypatch: pytest.MonkeyPatch) -> None:
    async def refused(address: str, *, timeout_s: float) -> None:
        raise Forbidden("a token is expected", outcome="not_applied")

    monkeypatch.setattr("crdtmesh.sdk.transport.node_stream.open_channel", refused)
    async with Client("127.0.0.1:1") as client:
        for _ in range(2):
            with pytest.raises(Forbidden, match="token"):
                await client.invoke("s", "a", "x", timeout=1.0)


@pytest.mark.slow
async def test_silent_node_times_a_call_out_as_unknown_and_is_left(node: Node, second_node: Node) -> None:
    async with Client(node.address, second_node.address) as client:
        started = asyncio.get_running_loop().time()
        task = asyncio.create_task(client.invoke("s", "a", "x", timeout=0.5))
        stream = await node.stream()
        await stream.next()
        with pytest.raises(CallTimeout) as caught:
            await task
        assert "unknown" == caught.value.outcome
        assert asyncio.get_running_loop().time() - started >= 0.5 + GRACE_S
        await second_node.stream()


@pytest.mark.slow
async def test_responsive_node_is_kept_and_notified_of_the_timeout(node: Node) -> None:
    async with Client(node.address) as client:
        late = asyncio.create_task(client.invoke("s", "a", "x", timeout=0.5))
        stream = await node.stream()
        await stream.next()
        other = asyncio.create_task(client.invoke("s", "b", "x"))
        await stream.next()
        await reply(stream, (2, "ok"))
        assert "ok" == await other
        with pytest.raises(CallTimeout):
            await late
        assert [1] == list((await stream.next()).cancelled)


@pytest.mark.slow
async def test_node_that_answers_unary_calls_is_kept_while_the_stream_has_nothing_to_say(node: Node) -> None:
    async with Client(node.address) as client:
        for number in (1, 2):  # the second call would be lost if the stream were abandoned after the first
            late = asyncio.create_task(client.invoke("s", "a", "x", timeout=0.5))
            if number == 1:
                stream = await node.stream()
            await stream.next()
            await client.spawn("s", "mary", parent="cart")
            with pytest.raises(CallTimeout):
                await late
            assert [number] == list((await stream.next()).cancelled)


@pytest.mark.slow
async def test_briefly_silent_node_is_kept_for_calls_with_time_left(node: Node) -> None:
    async with Client(node.address) as client:
        patient = asyncio.create_task(client.invoke("s", "a", "x"))
        stream = await node.stream()
        await stream.next()
        for _ in range(2):  # the second call would be lost if the stream were abandoned after the first
            with pytest.raises(CallTimeout):
                await client.invoke("s", "b", "x", timeout=0.1)
        await reply(stream, (1, "ok"))
        assert "ok" == await patient


async def test_closing_the_client_ends_its_calls(node: Node) -> None:
    async with Client(node.address) as client:
        task = asyncio.create_task(client.invoke("s", "a", "x"))
        stream = await node.stream()
        await stream.next()
    with pytest.raises(ConnectionLost, match="closed"):
        await task
    with pytest.raises(NotConnected, match="not open"):
        await client.invoke("s", "a", "x")


async def test_a_call_from_another_event_loop_is_refused_at_once(node: Node) -> None:
    async with Client(node.address) as client:
        for call in (client.invoke("s", "a", "x"), client.send("s", "a", "x")):
            with pytest.raises(NotConnected, match="another event loop"):
                await asyncio.to_thread(asyncio.run, asyncio.wait_for(call, 1))


@pytest.mark.parametrize("address", ["localhost", "127.0.0.1:99999", "http://x:1", "unix:", ""])
def test_malformed_address_is_refused_at_once(address: str) -> None:
    with pytest.raises(ValueError, match="HOST:PORT"):
        Client(address)


@pytest.mark.parametrize("timeout", [0.0, -1.0, float("nan")])
def test_invalid_time_is_refused(timeout: float) -> None:
    with pytest.raises(ValueError, match="positive timeout"):
        Client("127.0.0.1:9980", timeout=timeout)


@pytest.mark.slow
async def test_a_program_with_one_event_loop_after_another_prints_nothing_of_its_own(node: Node) -> None:
    script = """
import asyncio, sys
from crdtmesh.sdk import Client
async def main():
    async with Client(sys.argv[1]) as client:
        await client.spawn("shops", "mary", parent="cart")
for _ in range(60):
    asyncio.run(main())
"""
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-c", script, node.address, stderr=asyncio.subprocess.PIPE
    )
    _, errors = await process.communicate()
    assert (0, b"") == (process.returncode, errors)
