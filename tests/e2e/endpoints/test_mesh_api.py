"""JSON over HTTP under `/mesh/v1/`, as a browser and curl use it."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest
from aiohttp import ClientResponse, ClientSession
from openapi_spec_validator import validate
from yarl import URL

from crdtmesh.wire.gen.spawn.actors.protocol_pb2 import InvocationRequest
from crdtmesh.wire.payloads import encode
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes

PROTO = """
syntax = "proto3";
package till;
import "google/api/annotations.proto";
message Nothing {}
service Till { rpc Count(Nothing) returns (Nothing) { option (google.api.http) = { get: "/mesh/v1/actors" }; } }
"""

HTML = "<img src=x onerror=alert(1)>"


class Api:
    """An HTTP client for one node."""

    def __init__(self, address: str, session: ClientSession) -> None:
        self.address = address
        self.session = session

    async def ask(self, method: str, path: str, body: Any = None, **headers: str) -> ClientResponse:
        url = URL(f"http://{self.address}/mesh/v1/{path}", encoded=True)
        sent = {} if body is None else {"json": body}
        response = await self.session.request(method, url, headers=headers, **sent)
        await response.read()
        return response

    async def get(self, path: str) -> Any:
        return await (await self.ask("GET", path)).json()

    async def events(self, path: str, **headers: str) -> AsyncIterator[tuple[str, Any, str]]:
        """Reads the name, content and id of each server-sent event."""
        fields: dict[str, str] = {}
        async with self.session.get(f"http://{self.address}/mesh/v1/events{path}", headers=headers) as response:
            async for line in response.content:
                name, _, value = line.decode().rstrip("\n").partition(": ")
                if name:
                    fields[name] = value
                elif "event" in fields:
                    yield fields["event"], json.loads(fields["data"]), fields.get("id", "")
                    fields = {}


@pytest.fixture(scope="module")
async def api(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Api]:
    folder: Path = tmp_path_factory.mktemp("api")
    (folder / "protos").mkdir()
    (folder / "protos" / "till.proto").write_text(PROTO)
    nodes = Nodes(folder)
    try:
        node = await nodes.start("a", "--protos", str(folder / "protos"), actors=True)
        async with ClientSession() as session:
            yield Api(node.http, session)
    finally:
        await nodes.kill()


async def test_node_reports_its_status_and_the_mesh(api: Api) -> None:
    assert {"nodes": ["a"], "trial": []} == await api.get("")
    status = await api.get("status")
    assert ("a", "ready") == (status["name"], status["state"])
    assert ["a"] == [member["name"] for member in (await api.get("members"))["members"]]
    assert {"add": ["element"]}.items() <= (await api.get("types"))["types"]["ORSet"].items()


@pytest.mark.parametrize("key", ["milk", "a/b", "ä ö?#%", HTML, ".", "..", "a//b/", "%2F"])
async def test_an_entry_may_have_any_key(api: Api, key: str) -> None:
    path = f"state/keys?key={quote(key, safe='')}"
    body = {"type": "ORSet", "operations": [{"name": "add", "arguments": [HTML]}]}
    answer = await api.ask("POST", path, body)
    assert (200, {"is_changed": True, "value": [HTML]}) == (answer.status, await answer.json())

    assert {"system": "keys", "key": key, "type": "ORSet", "value": [HTML]} == await api.get(path)
    assert "application/json" == (await api.ask("GET", path)).content_type
    if key not in (".", ".."):  # a browser would resolve these as path segments
        assert key == (await api.get(f"state/keys/{quote(key, safe='')}"))["key"]
    assert key in [entry["key"] for entry in (await api.get("state/keys"))["entries"]]
    assert "a" == (await api.get(f"explain/keys?key={quote(key, safe='')}"))["writers"][0]["node"]
    assert {"is_found": True} == await (await api.ask("DELETE", path)).json()
    assert 404 == (await api.ask("GET", path)).status


async def test_a_list_comes_in_pages(api: Api) -> None:
    for key in "abc":
        operations = [{"name": "increment", "arguments": [1]}]
        await api.ask("POST", f"state/pages/{key}", {"type": "PNCounter", "operations": operations})

    first = await api.get("state/pages?limit=2")
    rest = await api.get(f"state/pages?limit=2&after={first['next']}")
    assert ["a", "b", "c"] == [entry["key"] for entry in first["entries"] + rest["entries"]]
    assert "" == rest["next"]
    assert rest == await api.get(f"state/pages?start=a&after={first['next']}")
    assert ["b", "c"] == [entry["key"] for entry in (await api.get("state/pages?start=b"))["entries"]]
    assert 400 == (await api.ask("GET", "state/pages?limit=0")).status


async def test_reads_and_removals_use_the_requested_level(api: Api) -> None:
    body = {"type": "ORSet", "operations": [{"name": "add", "arguments": ["x"]}], "write": "majority"}
    assert 200 == (await api.ask("POST", "state/levels/k", body)).status

    assert ["x"] == (await api.get("state/levels/k?type=ORSet&read=majority"))["value"]
    assert 1 == len((await api.get("state/levels?read=majority"))["entries"])
    for method, path in (("GET", "k?type=ORSet&read=most"), ("GET", "?read=most"), ("DELETE", "k?write=most")):
        refused = await api.ask(method, f"state/levels/{path}")
        assert (400, True) == (refused.status, "majority" in (await refused.json())["error"]["message"])


async def test_an_action_is_called_with_its_argument(api: Api) -> None:
    answer = await api.ask("POST", "actors/test/echo/echo", HTML)

    assert (200, HTML) == (answer.status, (await answer.json())["answer"]), await answer.text()
    missing = await api.ask("POST", "actors/test/nobody/add", "milk")
    assert (404, "not_applied") == (missing.status, (await missing.json())["error"]["outcome"])


async def test_wrong_http_method_gets_the_list_of_allowed_methods(api: Api) -> None:
    refused = await api.ask("PUT", "state/shops/milk", {})

    assert (405, "DELETE, GET, HEAD, POST") == (refused.status, refused.headers["Allow"])
    assert 405 == (await api.ask("POST", "status", {})).status
    assert (200, b"") == ((await api.ask("HEAD", "status")).status, await (await api.ask("HEAD", "status")).read())
    assert 200 == (await api.ask("HEAD", "events")).status
    assert 404 == (await api.ask("GET", "nothing")).status


async def test_a_page_of_another_site_neither_reads_nor_writes(api: Api) -> None:
    body = {"type": "ORSet", "operations": [{"name": "add", "arguments": ["x"]}]}

    assert 403 == (await api.ask("GET", "status", Origin="http://elsewhere.example")).status
    assert 403 == (await api.ask("POST", "state/s/k", body, Origin="http://elsewhere.example")).status
    assert 403 == (await api.ask("GET", "status", Host="elsewhere.example")).status
    assert 401 == (await api.ask("GET", "status", Forwarded="for=192.0.2.1")).status
    # The content types that an HTML form can send without a CORS preflight.
    assert 415 == (await api.ask("POST", "state/s/k", **{"Content-Type": "text/plain"})).status
    assert 404 == (await api.ask("GET", "state/s/k")).status


async def test_malformed_request_is_refused_with_a_message(api: Api) -> None:
    bodies: list[Any] = [[], {}, {"operations": "add"}, {"operations": [{"arguments": []}]}, {"operations": [1]}]
    for body in bodies:
        refused = await api.ask("POST", "state/s/k", body)
        assert (400, "not_applied") == (refused.status, (await refused.json())["error"]["outcome"])
    add = {"type": "ORSet", "operations": [{"name": "add", "arguments": ["x"]}]}
    for field, value in {"ttl": "30m", "write": 2}.items():
        refused = await api.ask("POST", "state/s/k", {**add, field: value})
        assert (400, True) == (refused.status, str(value) in (await refused.json())["error"]["message"])
    unknown = await api.ask("POST", "state/s/k", {"type": "ORSet", "operations": [{"name": "ad"}]})
    assert "add" in (await unknown.json())["error"]["message"]


async def test_event_stream_resumes_where_it_stopped(api: Api) -> None:
    async def write(item: str) -> None:
        body = {"type": "ORSet", "operations": [{"name": "add", "arguments": [item]}]}
        await api.ask("POST", "state/streamed/list", body)

    await write("one")
    last = ""
    async for name, told, last in api.events("?system=streamed"):  # noqa: B007 - the last one is used
        if (name, told.get("kind")) == ("state", "complete"):
            break
    await write("two")
    async for name, told, _ in api.events("?system=streamed", **{"Last-Event-ID": last}):  # noqa: B007
        if name == "state":
            break
    assert ("changed", "list", ["one", "two"]) == (told["kind"], told["key"], told["value"])


async def test_a_users_own_service_has_the_path_that_it_names(api: Api) -> None:
    answer = await api.ask("GET", "actors")

    assert "code" in await answer.json()  # an error in Google's format, because the call found no host


async def test_the_page_comes_with_a_policy_that_lets_only_its_own_files_run(api: Api) -> None:
    async with api.session.get(f"http://{api.address}/mesh") as page:
        policy = page.headers["Content-Security-Policy"]
        assert "/mesh/ui/" == page.url.path
        assert "<title>crdtmesh</title>" in await page.text()
        tag = page.headers["ETag"]
    assert "script-src 'self'" in policy
    assert "unsafe" not in policy
    async with api.session.get(f"http://{api.address}/mesh/ui/", headers={"If-None-Match": tag}) as known:
        assert 304 == known.status
    async with api.session.get(f"http://{api.address}/mesh/ui/..%2fapi.py") as other:
        assert 404 == other.status


async def test_root_path_leads_to_the_web_ui_except_for_a_foreign_host_name(api: Api) -> None:
    root = f"http://{api.address}/"
    browser = {"Accept": "text/html,application/xhtml+xml"}
    async with api.session.get(root, headers=browser, allow_redirects=False) as found:
        assert (302, "/mesh/ui/") == (found.status, found.headers["Location"])
    async with api.session.get(root, headers={"Host": "evil.example"}, allow_redirects=False) as refused:
        assert 403 == refused.status


async def test_recent_changes_show_their_writers_and_values(api: Api) -> None:
    for name in ("add", "remove"):
        body = {"type": "ORSet", "operations": [{"name": name, "arguments": ["milk"]}]}
        await api.ask("POST", "state/changed/list", body)

    told = await api.get("changes/changed/list?type=ORSet")
    first, last = told["changes"]
    assert ("changed", "list", "ORSet", []) == (told["system"], told["key"], told["type"], told["revisions"])
    assert (["milk"], ["milk"]) == (first["after"], last["before"])
    assert "before" not in first
    assert "after" not in last
    assert (["a"], "local", "") == (last["nodes"], last["caller"], last["action"])
    assert first["at_ms"] <= last["at_ms"]
    assert [last] == (await api.get("changes/changed/list?type=ORSet&limit=1"))["changes"]
    assert [] == (await api.get("changes/changed/other?type=ORSet"))["changes"]


async def test_every_request_for_a_missing_entry_returns_not_found(api: Api) -> None:
    answers = [await api.ask("GET", f"{question}/nowhere/list") for question in ("state", "explain", "changes")]
    error = {"code": "not_found", "message": "no state under nowhere/list", "outcome": "not_applied"}
    assert [(404, {"error": error})] * 3 == [(answer.status, await answer.json()) for answer in answers]

    for kind, element in (("ORSet", "milk"), ("GSet", "eggs")):
        await api.ask(
            "POST", "state/twice/list", {"type": kind, "operations": [{"name": "add", "arguments": [element]}]}
        )
    assert 400 == (await api.ask("GET", "explain/twice/list")).status  # the key is ambiguous


async def test_simultaneous_changes_are_batched_on_request(api: Api) -> None:
    for key in "abc":
        operations = [{"name": "increment", "arguments": [1]}]
        await api.ask("POST", f"state/batched/{key}", {"type": "PNCounter", "operations": operations})

    keys: list[str] = []
    async for name, told, last in api.events("?system=batched&batch"):  # noqa: B007 - the last one is used
        assert "batch" == name
        keys += [content["key"] for each, content in told if each == "state" and "key" in content]
        if ["state", "complete"] in [[each, content.get("kind")] for each, content in told]:
            break
    assert ["a", "b", "c"] == keys
    assert last


async def test_action_rates_are_measured_from_the_first_request(api: Api) -> None:
    async def measured() -> bool:
        calls = [api.ask("POST", "actors/test/echo/echo", "x") for _ in range(20)]
        told, *_ = await asyncio.gather(api.get("calls?seconds=0.5"), *calls)
        rates = {each["action"]: each for each in told["actions"]}
        return "echo" in rates and min(rates["echo"]["per_second"], rates["echo"]["ms"]) > 0

    assert await eventually(measured)
    assert {"actions": [], "under_way": []} == await api.get("calls?seconds=0")
    assert 400 == (await api.ask("GET", "calls?seconds=11")).status


async def test_a_call_in_flight_is_reported_until_its_callers_are_gone(api: Api) -> None:
    async def phases() -> list[str]:
        return [each["phase"] for each in (await api.get("calls?seconds=0"))["under_way"] if each["action"] == "wait"]

    async def is_over() -> bool:
        return not await phases()

    waiting = asyncio.create_task(api.ask("POST", "actors/test/echo/wait", 30))
    assert ["running"] == await eventually(phases)
    waiting.cancel()
    assert await eventually(is_over)


async def test_openapi_document_lists_the_actions_of_a_host(api: Api) -> None:
    document = await api.get("openapi.json")

    validate(document)
    assert "post" in document["paths"]["/mesh/v1/actors/test/echo/echo"]


@pytest.mark.parametrize(
    "path",
    [
        "/mesh/v1/state/shop/M%FCller",
        "/mesh/v1/state/shop?key=M%FCller",
        "/mesh/v1/state/shop/%ED%A0%80",
        "/mesh/v1/actors?name=M%FCller",  # the contract's path
        "/mesh/y/shop/M%FCller",
    ],
)
async def test_url_that_is_not_utf_8_is_refused(api: Api, path: str) -> None:
    # Decoding would give Müller and Möller in Latin-1 the same name.
    headers = {"Connection": "Upgrade", "Upgrade": "websocket"} if path.startswith("/mesh/y/") else {}
    async with api.session.get(URL(f"http://{api.address}{path}", encoded=True), headers=headers) as response:
        assert 400 == response.status
        assert "a URL in UTF-8 expected" in await response.text()


async def test_spawn_route_accepts_a_path_that_is_not_utf_8(api: Api) -> None:
    request = InvocationRequest(system={"name": "test"}, actor={"id": {"name": "echo"}}, action_name="echo")
    request.value.type_url, request.value.value = encode("hi")
    url = URL(f"http://{api.address}/api/v1/system/test/actors/100%FC/invoke", encoded=True)
    async with api.session.post(url, data=request.SerializeToString()) as response:
        assert 200 == response.status
