"""Deleting entries, and updating several at once, on real nodes."""

from __future__ import annotations

import asyncio
import json
import shlex

import grpc
import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.sdk import sync
from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.errors import InvalidRequest
from crdtmesh.sdk.state import EntryUpdate, Session
from crdtmesh.wire.gen.crdtmesh.v1 import state_pb2, state_pb2_grpc
from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.conftest import Nodes, linked


async def test_a_deleted_key_is_gone_everywhere_and_free_again(nodes: Nodes) -> None:
    a = await nodes.start("a")
    b = await nodes.start("b", join=a)
    assert await eventually(lambda: linked([a, b]))
    async with Client(a.grpc) as client, Client(b.grpc) as other:
        await client.state.update("test", "list", "ORSet", Operation("add", ("milk",)), ttl=60, write="all")
        assert await other.state.delete("test", "list")
        assert not await other.state.delete("test", "list")
        assert not await other.state.delete("test", "list", "ORSet")

        async def gone() -> bool:
            return await client.state.get("test", "list", "ORSet") is None

        assert await eventually(gone)
        await client.state.update("test", "list", "ORSet", Operation("add", ("eggs",)))
        found = await client.state.get("test", "list", "ORSet")
        assert found is not None
        assert (["eggs"], None) == ([*found.value] if isinstance(found.value, list | tuple) else [], found.expires_at)

    shown = await crdtmesh("state", "delete", "test/list", "--write", "all", endpoint=a.grpc)
    assert "deleted" == shown.out.strip()
    delete = ("state", "delete", "test/list", "--type", "ORSet", "--format", "json")
    assert (await crdtmesh(*delete, endpoint=a.grpc)).json()["found"] is False
    await crdtmesh("state", "update", "test/rights", "increment", "5", "--type", "BoundedCounter", endpoint=a.grpc)
    refused = await crdtmesh("state", "delete", "test/rights", "--format", "json", endpoint=a.grpc)
    assert "invalid_operation" == refused.error()["code"]


async def test_node_can_spend_its_rights_after_any_kind_of_restart(nodes: Nodes) -> None:
    a = await nodes.start("a")
    await crdtmesh("state", "update", "test/stock", "increment", "5", "--type", "BoundedCounter", endpoint=a.grpc)
    for end in (a.kill, a.stop):
        await end()
        await a.start()
        spent = await crdtmesh("state", "update", "test/stock", "decrement", "2", "--format", "json", endpoint=a.grpc)
        assert 0 == spent.code, spent
    assert 1 == spent.json()["value"]["value"]


async def test_rights_of_a_dead_node_can_be_spent_after_the_suggested_command(nodes: Nodes) -> None:
    a = await nodes.start("a")
    b = await nodes.start("b", join=a)
    await crdtmesh("state", "update", "test/stock", "increment", "5", "--type", "BoundedCounter", endpoint=a.grpc)

    async def is_there() -> bool:
        return (await crdtmesh("state", "get", "test/stock", endpoint=b.grpc)).code == 0

    assert await eventually(is_there)
    await a.kill()

    refused = await crdtmesh("state", "update", "test/stock", "decrement", "2", endpoint=b.grpc)
    named = (
        refused.err.partition("permanently: crdtmesh ")[2].partition(" (code")[0].replace("SYSTEM/KEY", "test/stock")
    )
    reclaimed = await crdtmesh(*shlex.split(named), endpoint=b.grpc)
    spent = await crdtmesh("state", "update", "test/stock", "decrement", "2", "--format", "json", endpoint=b.grpc)

    assert (1, 0) == (refused.code, reclaimed.code), refused
    assert 3 == spent.json()["value"]["value"]


async def test_missing_argument_is_reported_with_an_example(nodes: Nodes) -> None:
    a = await nodes.start("a")
    untyped = await crdtmesh("state", "update", "test/visitors", "increment", endpoint=a.grpc)
    listed = await crdtmesh("state", "list", "test", endpoint=a.grpc)
    explained = await crdtmesh("state", "explain", "test/visitors", endpoint=a.grpc)

    assert "nothing under this key yet; name its type" in untyped.err
    assert (0, "no entries under default/test") == (listed.code, listed.err.strip())
    assert "no state under test/visitors" in explained.err


async def test_a_batch_updates_several_entries_at_once_or_none(nodes: Nodes) -> None:
    a = await nodes.start("a")
    batch = [["{o7}/lines", "ORSet", "add", "milk"], ["{o7}/lines", "ORSet", "add", "eggs"]]
    batch.append(["{o7}/total", "PNCounter", "increment", 5])
    asked = ("state", "batch", json.dumps(batch), "--system", "test", "--format", "json", "--operation-id", "7")
    for changed in (True, False):
        answer = (await crdtmesh(*asked, endpoint=a.grpc)).json()
        assert answer.pop("token")
        assert {"changed": changed, "values": [["eggs", "milk"], 5]} == answer
    apart = [["one", "PNCounter", "increment", 1], ["two", "PNCounter", "increment", 1]]
    for text, code in ((json.dumps(apart), 1), ("[[1]]", 2), ("{}", 2), ("[]", 2)):
        refused = await crdtmesh("state", "batch", text, "--system", "test", endpoint=a.grpc)
        assert code == refused.code, refused
    for prefix in ("test/", "test/{o7}/"):
        listed = (await crdtmesh("state", "list", prefix, "--format", "json", endpoint=a.grpc)).json()
        assert ["{o7}/lines", "{o7}/total"] == [entry["key"] for entry in listed["entries"]]


async def test_truncated_list_says_so(nodes: Nodes) -> None:
    a = await nodes.start("a")
    async with Client(a.grpc) as client:
        for key in "abc":
            await client.state.update("test", key, "PNCounter", Operation("increment"))
    for limit, is_cut in (("2", True), ("3", False)):
        asked = ("state", "list", "test/", "--limit", limit)
        listed = (await crdtmesh(*asked, "--format", "json", endpoint=a.grpc)).json()
        assert (int(limit), is_cut) == (len(listed["entries"]), "has_more" in listed)
        assert is_cut == ("there are more: see --limit" in (await crdtmesh(*asked, endpoint=a.grpc)).err)


async def test_instance_states_are_shown_by_name_and_template(nodes: Nodes) -> None:
    a = await nodes.start("a")
    of_carts = ("--parent", "cart", "--system", "test")
    both = [["{o7}/lines", "ORSet", "add", "milk"], ["{o7}/total", "PNCounter", "increment", 5]]
    done = await crdtmesh("state", "batch", json.dumps(both), *of_carts, endpoint=a.grpc)
    assert ["{o7}/lines", "{o7}/total"] == [line.split()[0] for line in done.out.splitlines()[1:]]
    asked = ("state", "explain", "test/{o7}/total", "--parent", "cart")
    explained = await crdtmesh(*asked, endpoint=a.grpc)
    assert "test/{o7}/total (cart) PNCounter" in explained.out
    found = (await crdtmesh(*asked, "--format", "json", endpoint=a.grpc)).json()
    assert ["cart\x1f{o7}/total", "{o7}/total", "cart"] == [found[name] for name in ("key", "name", "parent")]
    apart = json.dumps([["one", "PNCounter", "increment", 1], ["two", "PNCounter", "increment", 1]])
    refused = await crdtmesh("state", "batch", apart, *of_carts, endpoint=a.grpc)
    missing = await crdtmesh("state", "explain", "test/nobody", "--parent", "cart", endpoint=a.grpc)
    assert "'one' (cart) and 'two' (cart) are in different shards" in refused.err
    assert "no state under test/nobody (cart)" in missing.err


async def test_responses_fit_the_size_limit_of_any_client(nodes: Nodes) -> None:
    a = await nodes.start("a")
    keys = [f"k{number:02}" for number in range(30)]
    async with Client(a.grpc) as client:
        for key in keys:
            await client.state.update("test", key, "LWWRegister", Operation("set", ("x" * 200_000,)))
        assert keys == [entry.key async for entry in client.state.list("test", page_size=1_000)]
    found: list[str] = []
    async with grpc.aio.insecure_channel(a.grpc) as channel:
        request = state_pb2.ListStateRequest(system="test", page_size=1_000)
        while not found or request.page_token:
            page = await state_pb2_grpc.StateStub(channel).List(request)
            found += [entry.key.key for entry in page.entries]
            request.page_token = page.next_page_token
        name = state_pb2.StateKey(system="test", key=keys[0])
        for without in (False, True):
            answer = await state_pb2_grpc.StateStub(channel).Get(
                state_pb2.GetStateRequest(key=name, without_token=without)
            )
            assert without == (not answer.token)
        request.page_token = "%%%%"  # invalid token characters; dropping them would leave the first page's token
        with pytest.raises(grpc.aio.AioRpcError, match="page_token"):
            await state_pb2_grpc.StateStub(channel).List(request)
    assert keys == found


async def test_internal_mesh_entries_are_read_only(nodes: Nodes) -> None:
    a = await nodes.start("a")
    async with Client(a.grpc) as client:
        await client.state.update("test", "k", "ORSet", Operation("add", ("milk",)))
        voters = await client.state.get("_mesh", "voters/_mesh", "ORSet")
        assert voters is not None
        assert ("a",) == voters.value
        with pytest.raises(InvalidRequest, match="the mesh's own"):
            await client.state.delete("_mesh", "voters/_mesh")
        with pytest.raises(InvalidRequest, match="the mesh's own"):
            await client.state.update("_mesh", "voters/_mesh", "ORSet", Operation("add", ("b",)))


async def test_the_blocking_client_changes_state_once_and_follows_itself(nodes: Nodes) -> None:
    a = await nodes.start("a")
    b = await nodes.start("b", join=a)
    assert await eventually(lambda: linked([a, b]))
    increment, session = Operation("increment", (1,)), Session()

    def script() -> None:
        with sync.Client(a.grpc) as client, sync.Client(b.grpc) as other:
            for changed in (True, False):
                done = client.state.update("test", "n", "PNCounter", increment, operation_id="7", session=session)
                assert (changed, 1) == done
            pair = [EntryUpdate(key, "PNCounter", [increment]) for key in ("{n}a", "{n}b")]
            assert (True, (1, 1)) == client.state.update_together("test", pair, session=session, ttl=60)
            found = other.state.get("test", "{n}b", session=session)
            assert found is not None
            assert found.expires_at is not None
            assert client.state.delete("test", "n", session=session)
            assert other.state.get("test", "n", "PNCounter", session=session) is None

    await asyncio.to_thread(script)


async def test_values_need_no_quotes_and_are_read_in_order(nodes: Nodes) -> None:
    a = await nodes.start("a")
    for item in ("tea", "oat milk"):
        shown = await crdtmesh("state", "update", "home/list", "add", item, "--type", "ORSet", endpoint=a.grpc)
    assert '["oat milk", "tea"]\n' == shown.out
    assert '["oat milk", "tea"]\n' == (await crdtmesh("state", "get", "home/list", endpoint=a.grpc)).out
    again = await crdtmesh("state", "update", "home/list", "add", "tea", endpoint=a.grpc)
    assert '["oat milk", "tea"]' == again.out.strip().removesuffix(" (unchanged)")
    as_json = (await crdtmesh("state", "get", "home/list", "--format", "json", endpoint=a.grpc)).json()
    assert ["tea", "oat milk"] == as_json["value"]

    stock = await crdtmesh(
        "state", "update", "home/stock", "increment", "5", "--type", "BoundedCounter", endpoint=a.grpc
    )
    assert "5\n" == stock.out


async def test_empty_system_suggests_systems_that_have_entries(nodes: Nodes) -> None:
    a = await nodes.start("a")
    await crdtmesh("state", "update", "home/visits", "increment", "--type", "PNCounter", endpoint=a.grpc)

    assert "there are some under home/" in (await crdtmesh("state", "list", endpoint=a.grpc)).err
