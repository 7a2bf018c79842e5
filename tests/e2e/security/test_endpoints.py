"""Endpoints beyond loopback: TLS, tokens, certificates, roles and policies, with real nodes.

The tests bind to 0.0.0.0, which is reachable over loopback but counts as an exposed address.
"""

from __future__ import annotations

import asyncio
import json
import shutil
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from crdtmesh.edge.contracts.transcoding import OWN_PATHS
from crdtmesh.sdk import CallError, Client, Forbidden
from crdtmesh.wire.gen.spawn.actors import actor_pb2, protocol_pb2
from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.conftest import Nodes, hosted
from tests.e2e.security.endpoints_helpers import Guarded
from tests.e2e.watch import logged, status


@pytest.fixture
def guarded(nodes: Nodes) -> Guarded:
    return Guarded(nodes)


async def test_beyond_loopback_endpoints_need_a_certificate(tmp_path: Path) -> None:
    ran = await crdtmesh(
        *("up", "--name", "a", "--api-bind", "0.0.0.0", "--data-dir", str(tmp_path / "a"), "--discovery", "none"),
        *("--identity-dir", str(tmp_path / "identity")),
    )

    assert 2 == ran.code
    assert "certs init" in ran.err
    assert "tokens issue" in ran.err


@pytest.mark.long
async def test_token_authenticates_and_its_role_authorizes(guarded: Guarded) -> None:
    await guarded.start()
    node = guarded.node
    tokens = {
        role: (await guarded.admin("tokens", "issue", f"the-{role}", "--role", role)).json()["token"]
        for role in ("reader", "client")
    }

    async def known() -> bool:
        return 0 == (await guarded.client("status", token=tokens["reader"])).code

    assert await eventually(known)  # the node reloads the tokens automatically
    for token in ("", "crdtmesh-token-1.x"):
        refused = await guarded.client("status", token=token)
        assert "forbidden" == refused.error()["code"], refused.err
    update = ("state", "update", "shop/list", "add", '"milk"', "--type", "ORSet")
    assert "forbidden" == (await guarded.client(*update, token=tokens["reader"])).error()["code"]
    assert 0 == (await guarded.client(*update, token=tokens["client"])).code
    assert "forbidden" == (await guarded.client("leave", token=tokens["client"])).error()["code"]

    assert "HTTP/1.1 401 Unauthorized" == await guarded.http("/metrics")
    assert "HTTP/1.1 200 OK" == await guarded.http("/metrics", token=tokens["reader"])
    assert "HTTP/1.1 200 OK" == await guarded.http("/health/live")
    assert "HTTP/1.1 200 OK" != await guarded.http("/health/live", plain=True)

    # The local socket is unaffected: the host is connected, and `status` needs no credentials.
    local = (await crdtmesh("status", "--format", "json", endpoint=f"unix:{node.socket}")).json()
    assert 1 == local["hosts"]
    assert 1 <= local["counters"]["access.refused.unauthenticated"]
    assert 1 <= local["counters"]["access.refused.role"]
    assert await logged("access.refused", node)

    await guarded.admin("tokens", "revoke", "the-reader")

    async def revoked() -> bool:
        return 0 != (await guarded.client("status", token=tokens["reader"])).code

    assert await eventually(revoked)


async def test_new_policy_closes_a_system_to_a_connected_client(
    guarded: Guarded, monkeypatch: pytest.MonkeyPatch
) -> None:
    token = (await guarded.admin("tokens", "issue", "till", "--role", "client")).json()["token"]
    await guarded.start()
    monkeypatch.setenv("CRDTMESH_AUTHORITY", str(guarded.folder / "authority.pem"))
    monkeypatch.setenv("CRDTMESH_TOKEN", token)
    async with Client(guarded.endpoint) as till:
        for _ in range(12):  # the node now serves these requests on its fast path
            await till.counter("office", "visits").increment(1)
        closed, other = aiter(till.watch("office")), aiter(till.watch("shop"))
        await asyncio.gather(anext(closed), anext(other))

        (guarded.folder / "policies").mkdir()
        (guarded.folder / "policies/till.policy").write_text("type: deny\ncallers: client/till\ntarget_systems: office")
        with pytest.raises(CallError) as ended:
            await asyncio.wait_for(drained(closed), 20)
        assert "forbidden" == ended.value.code

        for use in (
            lambda: till.counter("office", "visits").increment(1),
            lambda: till.counter("office", "visits").get(),
            lambda: till.explain("office", "visits", "PNCounter"),
            lambda: anext(aiter(till.state.list("office"))),
            lambda: anext(aiter(till.watch("office"))),
            lambda: anext(aiter(till.subscribe("office", "orders", name="packing"))),
            lambda: till.lock("office", "stocktaking").__aenter__(),
        ):
            with pytest.raises(CallError, match="denies client/till the system 'office'"):
                await use()
        await till.counter("shop", "visits").increment(1)
        assert await anext(other)
        await other.aclose()


async def test_closed_system_refuses_spawns_over_http(guarded: Guarded) -> None:
    tokens = {
        name: (await guarded.admin("tokens", "issue", name, "--role", "client")).json()["token"]
        for name in ("till", "office")
    }
    (guarded.folder / "policies").mkdir()
    (guarded.folder / "policies/till.policy").write_text("type: deny\ncallers: client/till\ntarget_systems: test")
    await guarded.start()

    async def spawn(client: str, in_path: str, *systems: str) -> str:
        actors = [actor_pb2.ActorId(system=system, name="ann", parent="basket") for system in systems]
        body = protocol_pb2.SpawnRequest(actors=actors).SerializeToString()
        path = f"/api/v1/system/{in_path}/actors/spawn"
        return (await guarded.http(path, method="POST", token=tokens[client], body=body)).split()[1]

    assert "403" == await spawn("till", "test", "test")
    assert "403" == await spawn("till", "shop", "shop", "test")  # the body decides, not the path
    assert "200" == await spawn("office", "test", "test")


async def test_closed_system_is_closed_in_the_json_api_too(guarded: Guarded) -> None:
    token = (await guarded.admin("tokens", "issue", "till", "--role", "client")).json()["token"]
    (guarded.folder / "policies").mkdir()
    (guarded.folder / "policies/till.policy").write_text("type: deny\ncallers: client/till\ntarget_systems: office")
    await guarded.start()
    async with Client(f"unix:{guarded.node.socket}") as client:
        for system in ("office", "shop"):
            await client.register(system, "pay").set(f"wages of the {system}")

    reads = ("state/{}/pay", "state/{}/", "explain/{}/pay", "changes/{}/pay", "history/{}/pay")
    for method, path in [*(("GET", each) for each in reads), ("DELETE", "state/{}/pay")]:
        assert "403" in await guarded.http(f"/mesh/v1/{path.format('office')}", method=method, token=token), path
    assert "200" in await guarded.http("/mesh/v1/state/shop/pay", token=token)

    # Watches start in the order of the query, so the closed system's snapshot would come first.
    reader, writer = await guarded.request("/mesh/v1/events?system=office&system=shop", token=token)
    received = await reader.readuntil(b"wages of the shop")
    writer.close()
    assert b"wages of the office" not in received


async def drained(stream: AsyncIterator[object]) -> None:
    async for _ in stream:
        pass


async def test_revoked_token_is_refused_by_a_node_with_another_identity_folder(guarded: Guarded) -> None:
    token = (await guarded.admin("tokens", "issue", "till", "--role", "client")).json()["token"]
    await guarded.start()
    await guarded.admin("certs", "issue", "b")
    first, folder = guarded.node, guarded.nodes.folder / "other-identity"
    shutil.copytree(guarded.folder, folder)
    flags = ("--identity-dir", str(folder), "--api-bind", "0.0.0.0")
    guarded.node = await guarded.nodes.start("b", *flags, "--join", first.gossip)
    assert 0 == (await guarded.client("status", token=token)).code

    async def are_linked() -> bool:
        async with Client(f"unix:{first.socket}") as client:
            return [True, True] == [member.is_linked for member in await client.members()]

    async def is_copied() -> bool:
        return (folder / "revoked-tokens.json").exists()

    assert await eventually(are_linked)
    revoke = ("tokens", "revoke", "till", "--identity-dir", str(guarded.folder), "--cluster", guarded.nodes.cluster)
    ran = await crdtmesh(*revoke, "--format", "json", endpoint=f"unix:{first.socket}")
    assert {"revoked": "till", "absent": [], "older": []} == ran.json()

    assert await eventually(is_copied)  # so that a restore of its store cannot undo the revocation
    assert "forbidden" == (await guarded.client("status", token=token)).error()["code"]
    assert 0 == (await crdtmesh("tokens", "issue", "till", "--role", "client", "--identity-dir", str(folder))).code


async def test_arguments_of_delayed_calls_are_for_operators(guarded: Guarded) -> None:
    await guarded.start()
    later = ("invoke", "test/echo", "echo", "a-card-number", "--delay", "1h")
    assert 0 == (await crdtmesh(*later, endpoint=f"unix:{guarded.node.socket}")).code
    tokens = {
        role: (await guarded.admin("tokens", "issue", f"the-{role}", "--role", role)).json()["token"]
        for role in ("client", "operator")
    }

    async def known() -> bool:
        return 0 == (await guarded.client("status", token=tokens["operator"])).code

    assert await eventually(known)
    listed = {role: await guarded.client("state", "list", "_mesh/", token=token) for role, token in tokens.items()}
    names = {role: [each["key"] for each in ran.json()["entries"]] for role, ran in listed.items()}
    (name,) = set(names["operator"]) - set(names["client"])
    assert name.startswith("schedule")
    for command in ("get", "explain"):
        ran = await guarded.client("state", command, f"_mesh/{name}", token=tokens["client"])
        assert "forbidden" == ran.error()["code"], (command, ran)


async def test_client_certificate_is_accepted_only_from_the_right_authority(guarded: Guarded, tmp_path: Path) -> None:
    await guarded.start("--api-auth", "certificate")
    alice = Path((await guarded.admin("certs", "issue", "alice", "--role", "operator")).json()["certificate"])
    other = Guarded(Nodes(tmp_path / "other"))
    other.nodes.cluster = guarded.nodes.cluster
    await other.admin("certs", "init")
    thief = Path((await other.admin("certs", "issue", "alice", "--role", "operator")).json()["certificate"])

    assert 0 == (await guarded.client("status", certificate=alice)).code
    for certificate in (None, thief, guarded.folder / "nodes" / "a.pem"):
        assert 0 != (await guarded.client("status", "--timeout", "3", certificate=certificate)).code


async def test_revoked_client_certificate_stays_refused_after_its_name_is_readmitted(guarded: Guarded) -> None:
    await guarded.start("--api-auth", "certificate")
    alice = ("alice", "--role", "operator")
    current = Path((await guarded.admin("certs", "issue", *alice)).json()["certificate"])
    stolen = await asyncio.to_thread(current.rename, guarded.folder / "stolen.pem")
    revoke = ("members", "revoke", *alice, "--identity-dir", str(guarded.folder), "--format", "json")
    assert (await crdtmesh(*revoke, endpoint=f"unix:{guarded.node.socket}")).json()["complete"]
    assert " 401 " in await guarded.http("/metrics", certificate=stolen)

    await guarded.admin("certs", "issue", *alice)

    async def is_readmitted() -> bool:
        return " 200 " in await guarded.http("/metrics", certificate=current)

    assert await eventually(is_readmitted)
    assert 0 == (await guarded.client("status", certificate=current)).code
    assert "revoked" in (await guarded.client("status", certificate=stolen)).err
    assert " 401 " in await guarded.http("/metrics", certificate=stolen)


async def test_only_health_responds_without_a_required_client_certificate(guarded: Guarded) -> None:
    await guarded.start("--api-auth", "certificate")
    token = (await guarded.admin("tokens", "issue", "all", "--role", "operator")).json()["token"]
    asked = {(method, path) for path, method in OWN_PATHS.items()}
    asked |= {("GET", f"/mesh/{path}") for path in ("", "ui/", "v1/", "v1/status", "v1/events", "hocuspocus", "y/a/b")}
    asked |= {("POST", "/api/v1/system/test/actors/echo/invoke"), ("POST", "/health"), ("GET", "/nowhere")}

    answered = {each for each in asked if " 200 " in await guarded.http(each[1], method=each[0], token=token)}
    socket = "Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n"

    assert {("GET", path) for path in OWN_PATHS if path.startswith("/health")} == answered
    assert " 403 " in await guarded.http("/mesh/y/a/b", header=socket, token=token)


async def test_client_that_cannot_use_tls_gets_the_reason_at_once(guarded: Guarded, tmp_path: Path) -> None:
    await guarded.start()
    other = Guarded(Nodes(tmp_path / "other"))
    await other.admin("certs", "init")
    other.node = guarded.node

    stranger = await other.client("status", "--timeout", "25")
    plain = await guarded.client(
        "status", "--timeout", "25", "--endpoint", f"tls:{(await guarded.nodes.start('b')).grpc}"
    )

    assert "not signed by the authority in CRDTMESH_AUTHORITY" in stranger.error()["error"]
    assert "does not speak TLS" in plain.error()["error"]


async def test_plain_text_client_gets_no_response(guarded: Guarded) -> None:
    await guarded.start()
    plain = await crdtmesh("status", "--timeout", "3", endpoint=guarded.endpoint.removeprefix("tls:"))

    assert 1 == plain.code
    assert f"if the node uses TLS, connect to {guarded.endpoint}" in plain.err
    # gRPC would report each rejected connection on standard error, which is where the log goes.
    assert "ssl_transport" not in guarded.node.log_path.read_text()


async def test_client_replaces_only_a_call_that_it_may_make(nodes: Nodes) -> None:
    folder = nodes.folder / "identity" / "policies"
    folder.mkdir(parents=True)
    node = await nodes.start("a", "--identity-dir", str(folder.parent), actors=True)
    assert await eventually(lambda: hosted([node]))
    async with Client(node.grpc) as client:
        for name, action in (("echo", "echo"), ("list", "add")):
            await client.send("test", name, action, "old", delay=3_600, call_id=name)
        await node.stop()
        (folder / "one.policy").write_text("type: deny\nactions: echo\n")
        await node.start()
        assert await eventually(lambda: hosted([node]))

        await client.send("test", "list", "add", "new", delay=3_600, call_id="list")
        with pytest.raises(Forbidden):
            await client.send("test", "list", "add", "new", delay=3_600, call_id="echo")

        assert {("echo", "old"), ("add", "new")} == {(each.action, each.argument) for each in await client.kept_calls()}


async def test_policies_limit_calls_and_are_read_again(nodes: Nodes) -> None:
    folder = nodes.folder / "identity" / "policies"
    folder.mkdir(parents=True)
    (folder / "one.policy").write_text("type: deny\nactions: e*\n")
    node = await nodes.start("a", "--identity-dir", str(folder.parent), actors=True)
    assert await eventually(lambda: hosted([node]))
    call = ("invoke", "test/echo", "echo", '"milk"', "--format", "json")

    refused = (await crdtmesh(*call, endpoint=node.grpc)).error()
    assert ("forbidden", "not_applied") == (refused["code"], refused["outcome"])
    assert 1 == (await status(node)).counters["access.refused.policy"]
    # Over Spawn's HTTP API, the same call gets Spawn's form of a forbidden error.
    request = protocol_pb2.InvocationRequest(action_name="echo")
    request.system.name, request.actor.id.name = "test", "echo"
    body = request.SerializeToString()
    reader, writer = await asyncio.open_connection("127.0.0.1", int(node.http.rpartition(":")[2]))
    writer.write(
        b"POST /api/v1/system/test/actors/echo/invoke HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n"
        b"Content-Type: application/octet-stream\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body)
    )
    assert b"HTTP/1.1 403 Forbidden" == (await reader.readline()).strip()
    writer.close()

    (folder / "one.policy").write_text("type: deny\nactions: remove\n")

    async def let() -> bool:
        return 0 == (await crdtmesh(*call, endpoint=node.grpc)).code

    assert await eventually(let)
    (folder / "one.policy").write_text("type: maybe\n")
    await asyncio.sleep(3)
    assert await let()  # an invalid policy changes nothing
    assert await logged("identity.not_reloaded", node)
    assert json.loads((await crdtmesh("status", "--format", "json", endpoint=node.grpc)).out)["state"] == "ready"
