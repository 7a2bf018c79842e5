"""The error of a call whose deadline passes before its client has a connection."""

import asyncio

import pytest

from crdtmesh.sdk import Client, sync
from crdtmesh.sdk.errors import CallTimeout, NotConnected
from crdtmesh.sdk.transport import node_stream

TIMEOUT_S = 0.05

CALLS = pytest.mark.parametrize(
    "call",
    [lambda client: client.invoke("s", "a", "x"), lambda client: client.members()],
    ids=["invoke", "unary"],
)

# How many attempts are refused before one hangs, and the error of the call.
ATTEMPTS = pytest.mark.parametrize(
    ("refusals", "error", "message"),
    [(0, CallTimeout, "while connecting to unix:"), (1, NotConnected, "refused"), (1_000, NotConnected, "refused")],
)


@pytest.fixture
def addresses(tmp_path):
    return f"unix:{tmp_path}/a", f"unix:{tmp_path}/b"


def hang_after(monkeypatch, refusals):
    attempts = []

    async def opened(address, *, timeout_s):
        attempts.append(address)
        if len(attempts) <= refusals:
            raise NotConnected("refused", outcome="not_applied")
        await asyncio.Event().wait()

    monkeypatch.setattr(node_stream, "open_channel", opened)


@CALLS
@ATTEMPTS
async def test_call_is_not_connected_only_after_a_failed_attempt(
    monkeypatch, addresses, call, refusals, error, message
):
    hang_after(monkeypatch, refusals)
    async with Client(*addresses, timeout=TIMEOUT_S) as client:
        with pytest.raises(error, match=message) as caught:
            await call(client)
    assert "not_applied" == caught.value.outcome


@CALLS
@ATTEMPTS
def test_blocking_call_is_not_connected_only_after_a_failed_attempt(
    monkeypatch, addresses, call, refusals, error, message
):
    hang_after(monkeypatch, refusals)
    with sync.Client(*addresses, timeout=TIMEOUT_S) as client, pytest.raises(error, match=message) as caught:
        call(client)
    assert "not_applied" == caught.value.outcome


@CALLS
async def test_call_times_out_while_the_first_stream_opens(monkeypatch, node, call):
    monkeypatch.setattr(node_stream, "open_stream", lambda *_: asyncio.Event().wait())
    async with Client(node.address, timeout=TIMEOUT_S) as client:
        with pytest.raises(CallTimeout) as caught:
            await call(client)
    assert "not_applied" == caught.value.outcome


@CALLS
async def test_call_is_not_connected_while_a_lost_connection_is_replaced(monkeypatch, node, call):
    async with Client(node.address, timeout=TIMEOUT_S) as client:
        await node.stream()
        hang_after(monkeypatch, 0)
        await node.stop()
        while client.address is not None:  # noqa: ASYNC110 - the client has no event for this
            await asyncio.sleep(0.001)
        with pytest.raises(NotConnected):
            await call(client)


async def test_watch_is_not_connected_if_no_node_answers_in_time(monkeypatch, addresses):
    hang_after(monkeypatch, 0)
    async with Client(*addresses, timeout=TIMEOUT_S) as client:
        with pytest.raises(NotConnected):
            await anext(client.watch("s"))
