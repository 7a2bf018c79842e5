"""Clients that cannot connect because of their credentials, or because they were closed."""

import asyncio
import math

import pytest

from crdtmesh.sdk import Client
from crdtmesh.sdk.errors import CallError, Forbidden, NotConnected, NotTrusted
from crdtmesh.sdk.transport import node_stream
from crdtmesh.sdk.transport.connection import open_channel

UNTRUSTED = NotTrusted("its certificate is not signed", outcome="not_applied")
FORBIDDEN = Forbidden("a token is expected", outcome="not_applied")

USES = {
    "invoke": lambda client: client.invoke("s", "a", "x"),
    "unary": lambda client: client.members(),
    "watch": lambda client: anext(client.watch("s", patience=math.inf)),
    "history": lambda client: anext(client.history("s", "a", follow=True)),
    "submit": lambda client: client.submit("s", "a", "x"),
    "result": lambda client: client.job("j").result(),
    "lock": lambda client: client.lock("s", "l").__aenter__(),
}


@pytest.fixture
def failures(monkeypatch):
    """The error of each address. Other addresses connect."""
    errors = {}

    async def opened(address, *, timeout_s):
        if address in errors:
            raise errors[address]
        return await open_channel(address, timeout_s=timeout_s)

    monkeypatch.setattr(node_stream, "open_channel", opened)
    return errors


async def spawn(client, **options):
    async with asyncio.timeout(5):
        await client.spawn("s", "a", parent="p", **options)


@pytest.mark.parametrize("use", USES.values(), ids=USES)
async def test_unusable_credentials_are_reported_before_the_timeout(use, monkeypatch, tmp_path):
    monkeypatch.setenv("CRDTMESH_AUTHORITY", str(tmp_path / "missing.pem"))
    async with Client("tls:127.0.0.1:1", "tls:127.0.0.1:2", timeout=60) as client, asyncio.timeout(5):
        with pytest.raises(NotTrusted, match=r"missing\.pem can't be read") as caught:
            await use(client)
    assert "not_applied" == caught.value.outcome


@pytest.mark.parametrize("error", [UNTRUSTED, FORBIDDEN])
async def test_rejected_client_connects_once_its_credentials_are_fixed(node, failures, error):
    failures[node.address] = error
    async with Client(node.address, timeout=60) as client:
        for _ in range(2):
            with pytest.raises(type(error), match=str(error)):
                await spawn(client)
        failures.clear()
        await spawn(client)
    assert 1 == len(node.unary)


@pytest.mark.parametrize("error", [UNTRUSTED, FORBIDDEN])
async def test_rejected_client_uses_another_address(node, second_node, failures, error):
    failures[node.address] = error
    async with Client(node.address, second_node.address) as client:
        await spawn(client)
    assert 1 == len(second_node.unary)


async def test_client_waits_for_an_absent_node_and_names_the_untrusted_node_too(failures):
    failures.update({"a:1": UNTRUSTED, "b:1": NotConnected("no node answers at b:1", outcome="not_applied")})
    async with Client("a:1", "b:1") as client:
        with pytest.raises(NotConnected, match=r"not signed.*no node answers at b:1") as caught:
            await client.invoke("s", "a", "x", timeout=0.1)
    assert not isinstance(caught.value, NotTrusted)


async def test_client_that_was_connected_waits_for_a_certificate_rotation_to_finish(node, failures):
    async with Client(node.address, timeout=60) as client:
        await spawn(client)
        failures[node.address] = UNTRUSTED
        (await node.stream()).close()
        while client.address:  # noqa: ASYNC110
            await asyncio.sleep(0.005)
        patient = asyncio.create_task(spawn(client))
        with pytest.raises(NotTrusted, match="not signed"):
            await spawn(client, timeout=0.05)
        with pytest.raises(NotTrusted, match="not signed"):
            await client.invoke("s", "a", "x", timeout=0.05)
        failures.clear()
        await patient


@pytest.mark.parametrize("use", USES.values(), ids=USES)
async def test_closing_a_client_ends_calls_that_would_retry(use, tmp_path):
    client = Client(f"unix:{tmp_path}/none", timeout=60)
    waiting = asyncio.ensure_future(use(client))
    await asyncio.sleep(0.01)
    await client.close()
    async with asyncio.timeout(5):
        with pytest.raises(NotConnected):
            await waiting


@pytest.mark.parametrize("is_closed", [True, False])
async def test_calls_above_the_limit_fail_together_with_the_others(failures, is_closed):
    failures["a:1"] = NotConnected("no node", outcome="not_applied") if is_closed else FORBIDDEN
    async with Client("a:1", timeout=60, in_flight_max=2) as client, asyncio.timeout(5):
        calls = asyncio.gather(*(client.invoke("s", "a", "x") for _ in range(200)), return_exceptions=True)
        await asyncio.sleep(0)
        if is_closed:
            await client.close()
        errors: list[CallError] = await calls
    assert {"not_connected" if is_closed else "forbidden"} == {error.code for error in errors}
