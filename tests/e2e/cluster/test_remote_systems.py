"""Calls between two real meshes with separate CAs."""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import AsyncIterator
from pathlib import Path

import aiohttp
import pytest

from crdtmesh.identity.tokens import read_tokens, write_tokens
from crdtmesh.sdk import (
    CallError,
    CallTimeout,
    Client,
    Forbidden,
    InvalidRequest,
    NoHost,
    Refused,
    RemoteStatus,
    UnknownAction,
    UnknownActor,
)
from crdtmesh.trial.local_node import LocalNode
from crdtmesh.wire.gen.spawn.actors import protocol_pb2
from crdtmesh.wire.payloads import decode
from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.cluster.remote_systems_helpers import Company, founded
from tests.e2e.conftest import Nodes
from tests.e2e.sites import local

TEST_TIMEOUT_S = 400.0


async def until_remote(node: LocalNode, system: str = "office", *, problem: str = "", **fields: object) -> None:
    async with Client(local(node)) as client:

        def is_wanted(row: RemoteStatus) -> bool:
            return problem in row.problem and row == dataclasses.replace(row, system=system, **fields)

        async def is_shown() -> bool:
            return any(map(is_wanted, (await client.status()).remotes))

        assert await eventually(is_shown, timeout_s=90), (await client.status()).remotes


async def http(node: LocalNode, method: str, path: str, body: bytes | None = None) -> bytes:
    async with aiohttp.ClientSession(connector=aiohttp.UnixConnector(node.http_socket)) as session:
        return await (await session.request(method, f"http://localhost{path}", data=body)).read()


@pytest.fixture(scope="module")
async def company(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Company]:
    """One node on each side. Each takes the system `nowhere` for the other's."""
    async with founded(tmp_path_factory.mktemp("c")) as made:
        shop, office = made.shop, made.office
        await asyncio.gather(office.admit(shop, "nowhere", "loop"), shop.admit(office, "nowhere", "loop"))
        for site, rule in ((shop, "actions: audit"), (office, "actions: pay\ncallers: client/shop*")):
            (site.identity / "policies").mkdir()
            (site.identity / "policies" / f"{site.system}.policy").write_text(f"type: deny\n{rule}\n")
        to_office, to_shop = await made.line.to(office, 0), await made.line.to(shop, 0)
        await asyncio.gather(
            office.add("o1", "--remote", f"nowhere={to_shop}"),
            shop.add("s1", "--remote", f"office={to_office},nowhere={to_office}"),
        )
        yield made


@pytest.fixture
async def client(company: Company) -> AsyncIterator[Client]:
    await until_remote(company.shop.started[0], is_connected=True)
    async with Client(local(company.shop.started[0]), timeout=30) as made:
        yield made


async def test_call_keeps_its_metadata_and_operation_id_but_not_its_calling_actor(client: Client) -> None:
    assert "2" == (await client.invoke("office", "desk", "describe", metadata={"till": "2"}))["till"]
    assert not (await client.invoke("shop", "till", "ask", operation_id="ask-1"))["has_caller"]
    for _ in range(2):
        assert 1 == await client.invoke("office", "monday", "count", parent="tally", operation_id="once")


async def test_errors_keep_their_code_outcome_and_values(client: Client) -> None:
    with pytest.raises(Refused) as refused:
        await client.invoke("office", "desk", "refuse")
    assert {"until": 9} == refused.value.values
    assert "not_applied" == refused.value.outcome
    with pytest.raises(UnknownAction, match="did you mean 'refuse'"):
        await client.invoke("office", "desk", "refus")
    with pytest.raises(CallTimeout):
        await client.invoke("office", "desk", "hang", timeout=0.3)


async def test_one_way_calls_effects_and_durable_calls_arrive(company: Company, client: Client) -> None:
    await client.send("office", "ledger", "book", "one-way")
    await client.send("office", "desk", "file", "stateless", delay=0)
    await client.invoke("shop", "till", "pass_on", "book")
    await client.invoke("shop", "till", "sell", "outbox")

    await company.until_booked("one-way", "stateless", "effect", "outbox")


@pytest.mark.usefixtures("client")
async def test_spawns_protocol_reaches_an_instance_by_its_register_ref(company: Company) -> None:
    request = protocol_pb2.InvocationRequest(
        system={"name": "office"}, actor={"id": {"name": "friday"}}, action_name="count", register_ref="tally"
    )
    path = "/api/v1/system/office/actors/friday/invoke"

    body = await http(company.shop.started[0], "POST", path, request.SerializeToString())

    value = protocol_pb2.InvocationResponse.FromString(body).value
    assert 1 == decode(value.type_url, value.value)


async def test_policies_of_both_meshes_apply(client: Client) -> None:
    with pytest.raises(Forbidden, match=r"office\.policy"):
        await client.invoke("office", "ledger", "pay")
    with pytest.raises(Forbidden, match=r"shop\.policy"):
        await client.invoke("office", "ledger", "audit")
    with pytest.raises(Forbidden, match=r"shop\.policy"):
        await client.invoke("shop", "till", "pass_on", "audit")


async def test_jobs_and_watches_of_results_are_refused(client: Client) -> None:
    with pytest.raises(InvalidRequest, match="jobs stay within a mesh"):
        await client.submit("office", "desk", "describe")
    with pytest.raises(InvalidRequest, match="watches stay within a mesh"):
        await anext(aiter(client.answers("office", "desk", "describe")))


async def test_dead_letters_are_selected_retried_and_dropped_in_bulk(company: Company, client: Client) -> None:
    async def calls(*arguments: str) -> dict:
        return (await crdtmesh("calls", *arguments, "--format", "json", endpoint=local(company.shop.started[0]))).json()

    async def are_dead() -> bool:
        return ["given up"] * 3 == [call.phase for call in await client.kept_calls()]

    for name in ("refuse", "refuse", "file"):  # `file` lacks its argument
        await client.send("office", "desk", name, delay=0)
    assert await eventually(are_dead)

    assert [] == (await calls("drop", "--system", "shop"))["dropped"]
    assert 3 == len((await calls("drop", "--actor", "desk", "--dry-run"))["dropped"])
    assert 2 == len((await calls("retry", "--actor", "office/desk", "--action", "refuse"))["retried"])
    assert await eventually(are_dead)
    assert 3 == len((await calls("drop", "--system", "office"))["dropped"])
    assert [] == await client.kept_calls()
    assert {"forgotten": "gone"} == await calls("forget", "caller/gone")
    assert "no such site" in (await crdtmesh("calls", "forget", "gone", endpoint=local(company.shop.started[0]))).err


async def test_state_of_a_remote_system_is_refused_but_can_be_cleared(client: Client) -> None:
    uses = (
        lambda: client.state.get("office", "stock", "PNCounter"),
        lambda: client.counter("office", "stock").increment(1),
        lambda: anext(aiter(client.watch("nowhere"))),
        lambda: client.lock("office", "stocktaking").__aenter__(),
        lambda: client.publish("office", "news", "open", keep=True),
        lambda: client.create_subscription("office", "news", "packing"),
        lambda: anext(aiter(client.subscribe("office", "news"))),
        lambda: anext(aiter(client.history("office", "desk"))),
        lambda: anext(aiter(client.table("office", "staff", key="id").where())),
    )
    for use in uses * 6:  # also after the client has changed its transport
        with pytest.raises(CallError, match="is remote, so its state is not here"):
            await use()

    assert [] == [entry async for entry in client.state.list("office")]
    assert not await client.state.delete("office", "stock", "PNCounter")


async def test_call_for_an_existing_instance_creates_none(client: Client) -> None:
    with pytest.raises(Refused) as refused:
        await client.invoke("office", "sunday", "count", parent="tally", existing=True)
    assert "unknown_instance" == refused.value.reason


async def test_equal_calls_of_two_shops_with_equal_settings_both_run(company: Company, tmp_path: Path) -> None:
    remote = f"office={await company.line.to(company.office, 0)}"
    arguments = ("--remote", remote, "--remote-dir", str(company.shop.credentials))

    async def report(shop: Nodes) -> None:
        shop.cluster = "crdtmesh"
        shop.folder.mkdir()
        try:
            node = await shop.start("till", "--actors", "tests.e2e.site_actors:shop", *arguments)
            async with Client(local(node), timeout=30) as client:
                await client.invoke("shop", "till", "report", operation_id="monday")
            await until_remote(node, is_connected=True, backlog=0)
        finally:
            await shop.kill()

    await asyncio.gather(report(Nodes(tmp_path / "north")), report(Nodes(tmp_path / "south")))

    async with Client(local(company.office.started[0])) as office:
        assert 2 == (await office.state.get("office", "reports", "PNCounter", parent="tally")).value


async def test_loop_is_named_and_its_durable_call_waits(company: Company, client: Client) -> None:
    for site in (company.shop, company.office):
        await until_remote(site.started[0], "nowhere", is_connected=True)
    await client.send("nowhere", "desk", "describe", delay=0)

    with pytest.raises(UnknownActor, match=r"loop.*/s1, .*/o1"):
        await client.invoke("nowhere", "desk", "describe")

    async def waits() -> bool:
        return any(call.phase == "waiting" and "loop" in call.reason for call in await client.kept_calls())

    assert await eventually(waits)


async def test_wrong_ca_and_expired_token_are_named_and_fixed_without_a_restart(
    company: Company, client: Client
) -> None:
    shop, office, node = company.shop, company.office, company.shop.started[0]
    (shop.credentials / "office.pem").write_bytes((shop.identity / "authority.pem").read_bytes())
    await until_remote(node, problem="not signed")
    await client.send("office", "ledger", "book", "patient", delay=0)
    with pytest.raises(NoHost, match=r"not signed by the authority in .*office\.pem"):
        await client.invoke("office", "desk", "describe")

    path = office.identity / "tokens.json"
    tokens = read_tokens(path)
    [entry] = [each for each in tokens.values() if each.name == "shop"]
    write_tokens(path, {**tokens, entry.hash: dataclasses.replace(entry, expires_s=1)})
    await office.started[0].stop()
    await office.started[0].start()
    (shop.credentials / "office.pem").write_bytes((office.identity / "authority.pem").read_bytes())
    await until_remote(node, problem="office.token has expired", backlog=1)
    assert "warning: remote system 'office' is unavailable" in (await crdtmesh("status", endpoint=local(node))).out
    metrics = await http(node, "GET", "/metrics")
    assert b'crdtmesh_remote_connected{system="office"} 0' in metrics
    assert b'crdtmesh_remote_backlog_calls{system="office"} 1' in metrics

    await office.admit(shop, "office", "shop-2")
    await company.until_booked("patient")


@pytest.mark.long
async def test_1000_durable_calls_survive_a_cut_and_a_killed_node_on_each_side(tmp_path: Path) -> None:
    receipts = [f"receipt-{number}" for number in range(1_000)]
    async with founded(tmp_path) as company:
        shop, office, line = company.shop, company.office, company.line
        remote = ("--remote", f"office={await line.to(office, 0)},{await line.to(office, 1)}")
        await asyncio.gather(office.add("o1"), shop.add("s1", *remote))
        _, _, till = await asyncio.gather(office.add("o2"), shop.add("s2", *remote), shop.add("s3"))
        await until_remote(till, route="through s1, s2")
        async with Client(local(till), timeout=60) as client:

            async def sell(part: list[str]) -> None:
                await asyncio.gather(*(client.invoke("shop", "till", "sell", receipt) for receipt in part))

            await sell(receipts[:400])
            assert await eventually(company.booked)
            line.cut()
            await sell(receipts[400:])
            await until_remote(till, is_connected=False)
            assert (await client.status()).remotes[0].backlog >= 600
            line.is_cut = False

            sender, receiver = await eventually(lambda: _busy_nodes(company, remote[1]))
            await asyncio.gather(sender.kill(), receiver.kill())
            await receiver.start()

            await company.until_booked(*receipts)
            await until_remote(till, backlog=0)
            assert [] == list(await client.kept_calls())


async def _busy_nodes(company: Company, setting: str) -> tuple[LocalNode, LocalNode] | None:
    """Returns the shop's node that is sending durable calls, and the office's node that receives them."""
    for node in company.shop.started:
        async with Client(local(node)) as client:
            status = await client.status()
        if any(row.running for row in status.work) and status.remotes[0].route.startswith("tls:"):
            is_second = setting.endswith(status.remotes[0].route)
            return node, company.office.started[is_second]
    return None
