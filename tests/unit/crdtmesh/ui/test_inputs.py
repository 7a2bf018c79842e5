"""The JSON API on a node in memory: idempotency keys, instances' states, trace contexts and ignored inputs."""

import json
from collections.abc import AsyncIterator
from typing import Any, NamedTuple

import pytest
from multidict import CIMultiDict, CIMultiDictProxy

from crdtmesh.edge.http_api.request import Head, WholeRequest
from crdtmesh.sdk import Context, PNCounter, System, action
from crdtmesh.testing import ActorTestKit
from crdtmesh.ui.api import MeshApi
from crdtmesh.ui.feed import Feed
from crdtmesh.ui.inputs import IGNORED_HEADER, KEY_HEADER, NAMES_MAX
from crdtmesh.ui.server import source_of

system = System("bank")
DEPOSIT = "actors/bank/ann/deposit?parent=account"
INCREMENT = {"type": "PNCounter", "operations": [{"name": "increment", "arguments": [5]}]}


@system.actor("account", unnamed=True, state=PNCounter)
class Account:
    @action
    def deposit(self, ctx: Context[PNCounter], cents: int) -> int:
        ctx.state.increment(cents)
        return ctx.state.value


@system.actor("desk")
class Desk:
    @action
    def metadata(self, ctx: Context) -> dict[str, str]:
        return dict(ctx.metadata)


class Response(NamedTuple):
    body: Any
    ignored: str = ""
    status: int = 200


@pytest.fixture
async def api() -> AsyncIterator[MeshApi]:
    async with ActorTestKit.running(system) as kit:
        sources = {"a": source_of(kit)}
        yield MeshApi(sources, Feed(sources))


async def send(api: MeshApi, method: str, path: str, body: Any = None, headers: Any = ()) -> Response:
    data = b"" if body is None else json.dumps(body).encode()
    fields = CIMultiDictProxy(CIMultiDict({"Content-Type": "application/json", **dict(headers)}))
    request = WholeRequest(Head(method, f"/mesh/v1/{path}", fields, len(data)), data, None)
    reply = await api.routes(request.raw_path)[method].serve(request)
    return Response(json.loads(reply.body), dict(reply.fields).get(IGNORED_HEADER, ""), reply.status)


@pytest.mark.parametrize("key", ["k", "k" * 128, "k" * 2_000, "caf\udce9"], ids=["short", "longest", "long", "latin-1"])
async def test_retry_with_the_same_key_is_applied_once(api: MeshApi, key: str) -> None:
    for sent, total in ((key, 5), (key, 5), (f'"{key}"', 5), (f"{key}2", 10)):
        assert Response({"answer": total}) == await send(api, "POST", DEPOSIT, 5, {KEY_HEADER: sent})
        assert total == (await send(api, "POST", "state/bank/sum", INCREMENT, {KEY_HEADER: sent})).body["value"]


async def test_key_for_a_stateless_actor_is_ignored_and_reported(api: MeshApi) -> None:
    response = await send(api, "POST", "actors/bank/desk/metadata", headers={KEY_HEADER: "k"})
    assert Response({"answer": {}}, KEY_HEADER) == response


async def test_call_passes_on_only_a_valid_trace_context(api: MeshApi) -> None:
    valid = {"traceparent": f"00-{'a' * 32}-{'b' * 16}-01"}
    for headers, metadata in ((valid, valid), ({"traceparent": "x"}, {})):
        assert metadata == (await send(api, "POST", "actors/bank/desk/metadata", headers=headers)).body["answer"]


async def test_state_routes_reach_an_instance_by_its_parent(api: MeshApi) -> None:
    path = "state/bank/ann?parent=account"
    await send(api, "POST", "state/bank/ann", INCREMENT)
    await send(api, "POST", DEPOSIT, 1)
    await send(api, "POST", path, INCREMENT)

    entry = (await send(api, "GET", path)).body
    assert 6 == entry["value"]
    assert [entry] == (await send(api, "GET", "state/bank?parent=account")).body["entries"]
    assert entry == (await send(api, "GET", "state/bank/account%1Fann?parent=account")).body
    assert Response({"is_found": True}) == await send(api, "DELETE", path)
    assert 5 == (await send(api, "GET", "state/bank/ann")).body["value"]


async def test_ignored_inputs_are_named_in_each_response_and_logged_once(api: MeshApi, caplog: Any) -> None:
    body = {"type": "GCounter", "tll": 5, "operations": [{"name": "increment", "arguments": [], "by": 2}]}
    for total in (1, 2):
        response = await send(api, "POST", "state/bank/sum?write=all&node=a", body)
        assert Response({"is_changed": True, "value": total}, "write, tll, operations.by") == response

    assert ["write", "tll", "operations.by"] == [record.fields["input"] for record in caplog.records]


async def test_ignored_names_cannot_forge_or_flood_a_header(api: MeshApi) -> None:
    response = await send(api, "GET", "state/bank/ann?a%0D%0Ab=1&" + "&".join(map(str, range(99))))
    names = response.ignored.split(", ")

    assert 404 == response.status
    assert "a%0D%0Ab" == names[0]
    assert NAMES_MAX == len(names)
