"""The error of a call whose deadline passes before there is a connection."""

import asyncio

import pytest

from crdtmesh.sdk import ActorRef, Client
from crdtmesh.sdk.errors import CallTimeout, NotConnected
from crdtmesh.sdk.host.calls import HostCalls
from crdtmesh.sdk.transport import node_stream

TIMEOUT_S = 0.05


def hang_after(monkeypatch, refusals):
    attempts = []

    async def opened(address, *, timeout_s):
        attempts.append(address)
        if len(attempts) <= refusals:
            raise NotConnected("refused", outcome="not_applied")
        await asyncio.Event().wait()

    monkeypatch.setattr(node_stream, "open_channel", opened)


async def nested_call(host):
    deadline = asyncio.get_running_loop().time() + TIMEOUT_S
    await host.stream.call(ActorRef("s", "a"), "x", type_url="", payload=b"", deadline=deadline, metadata=None)


@pytest.mark.parametrize(("refusals", "error"), [(0, CallTimeout), (1, NotConnected), (1_000, NotConnected)])
async def test_nested_call_is_not_connected_only_after_a_failed_attempt(monkeypatch, tmp_path, refusals, error):
    hang_after(monkeypatch, refusals)
    host = HostCalls(f"unix:{tmp_path}/a")
    with pytest.raises(error) as caught:
        await nested_call(host)
    await host.close()
    assert "not_applied" == caught.value.outcome


async def test_nested_call_is_not_connected_while_a_lost_connection_is_replaced(monkeypatch, node):
    host = HostCalls(node.address)
    await host.stream.connected(None)
    hang_after(monkeypatch, 0)
    await node.stop()
    while host.stream.address is not None:  # noqa: ASYNC110 - the stream has no event for this
        await asyncio.sleep(0.001)
    with pytest.raises(NotConnected):
        await nested_call(host)
    await host.close()


async def test_clients_call_is_not_connected_if_no_node_answers_in_time(monkeypatch, tmp_path):
    hang_after(monkeypatch, 0)
    async with Client(f"unix:{tmp_path}/a", timeout=TIMEOUT_S) as client:
        with pytest.raises(NotConnected):
            await client.invoke("s", "a", "x")
