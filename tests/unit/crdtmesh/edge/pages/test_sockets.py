"""The listener for browsers, on a node in memory: sign-ins, policies and limits."""

import asyncio
import contextlib
import json
import time
from types import SimpleNamespace
from unittest.mock import AsyncMock

import aiohttp
import pytest

from crdtmesh.edge.grpc_api import pages
from crdtmesh.edge.grpc_api.calls.failures import Failed
from crdtmesh.edge.pages import sign_ins, sockets
from crdtmesh.edge.pages.files import File, Release
from crdtmesh.edge.pages.listener import PageListener
from crdtmesh.edge.pages.sign_ins import Holder, SignIns
from crdtmesh.edge.pages.sockets import PageSockets
from crdtmesh.edge.policies import Policies
from crdtmesh.persistence.node_files import NodeFiles
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.turns.outbox.outbox_calls import OutboxCalls
from crdtmesh.sdk import Context, System, action
from crdtmesh.testing import ActorTestKit
from crdtmesh.wire.gen.crdtmesh.v1.pages_pb2 import InvitePageRequest

pytestmark = pytest.mark.slow

system = System("inn")
taps = []


@system.actor("waiter", unnamed=True, concurrent=True)
class Waiter:
    @action
    def tap(self, ctx: Context, text: str) -> int:
        taps.append(ctx.actor)
        return len(text)

    @action
    def tap_and_print(self, ctx: Context) -> None:
        taps.append(ctx.actor)
        ctx.effect("printer", "receipt", keep=True)

    @action
    async def idle(self, ctx: Context):
        yield 1
        await asyncio.Event().wait()


class Site:
    """A node's listener, with the gossip keys and the revocations that a test sets."""

    is_revoked = False

    def __init__(self, node, client, files):
        self.keys, self.revoked = ["first"], set()
        self.sign_ins = SignIns(node.engine, files, lambda: self.keys, self.revoked.__contains__)
        self.sockets = PageSockets(self.sign_ins, node.calls, self)
        self.access = node.calls._access
        release = Release("r1", {"/index.html": File("text/html", "e1", b"<p>inn")}, [])
        self.listener = PageListener(self.sockets, release, None)
        self.client = client

    def hello(self):
        return {}

    async def invite(self, holder="ann"):
        return await self.sign_ins.invite(Holder(holder, "inn", "waiter"), 90)

    def url(self, path):
        return f"http://127.0.0.1:{self.listener.port}{path}"

    async def open(self, code, secret="a" * 32):
        """Returns a socket after its first `hello`, or its close code."""
        socket = await self.client.ws_connect(self.url("/mesh/socket"), protocols=["crdtmesh.1", f"{code}.{secret}"])
        first = await socket.receive()
        return socket if first.type is aiohttp.WSMsgType.TEXT else first.data


@pytest.fixture
async def site(tmp_path):
    taps.clear()
    async with contextlib.AsyncExitStack() as stack:
        kit = await stack.enter_async_context(ActorTestKit.running(system))
        made = Site(kit._node, aiohttp.ClientSession(), NodeFiles(tmp_path))
        await made.listener.listen("127.0.0.1", 0)
        stack.push_async_callback(made.listener.stop)
        await stack.enter_async_context(made.client)
        yield made


async def ask(socket, **request):
    """Returns the next reply, or the close code."""
    await socket.send_json(request)
    return await next_reply(socket)


async def next_reply(socket):
    while (frame := await socket.receive()).type is aiohttp.WSMsgType.TEXT:
        if "hello" not in (reply := json.loads(frame.data)):
            return reply
    return frame.data


def travel(monkeypatch, seconds):
    later_s = time.time() + seconds
    monkeypatch.setattr(sign_ins, "time", type("Clock", (), {"time": lambda: later_s}))


async def test_link_signs_in_one_browser_and_only_within_its_hour(site, monkeypatch):
    (used, _), (unused, _) = await site.invite(), await site.invite()
    assert {"id": 1, "value": 1} == await ask(await site.open(used), id=1, call="tap", argument="x")
    assert 4401 == await site.open(used, "b" * 32)

    travel(monkeypatch, 3_600)

    assert 4401 == await site.open(unused)
    assert {"id": 1, "value": 1} == await ask(await site.open(used), id=1, call="tap", argument="x")
    assert 2 == site.sockets.counters()["pages.refused.signed_out"]


@pytest.mark.parametrize("cause", ["expiry", "revocation", "new gossip key", "revoked node"])
async def test_sign_in_that_has_ended_makes_no_further_call(site, cause, monkeypatch):
    code, made = await site.invite()
    socket = await site.open(code)
    site.keys = ["second", "first"]  # a rotation that has not finished
    assert "value" in await ask(socket, id=1, call="tap", argument="x")

    if cause == "expiry":
        travel(monkeypatch, 90 * 86_400)
    site.revoked.update([made.id] if cause == "revocation" else [])
    site.keys = ["second"] if cause == "new gossip key" else site.keys
    site.is_revoked = cause == "revoked node"

    assert 4401 == await ask(socket, id=2, call="tap", argument="x")
    assert 4401 == await site.open(code)
    assert ["ann"] == taps


async def test_revocation_ends_a_grant_from_a_node_that_did_not_know_of_it(site, monkeypatch):
    await site.sign_ins.revoke("ann")
    with monkeypatch.context() as partitioned:
        partitioned.setattr(site.sign_ins, "_revocations", lambda _: 0)
        missed, grant = await site.invite()
    (later, _), (other, _) = await site.invite(), await site.invite("bob")

    assert 4401 == await site.open(missed)
    assert [grant] == site.sign_ins.superseded()
    for code in (later, other):
        assert "value" in await ask(await site.open(code), id=1, call="tap", argument="x")


async def test_internal_error_fails_a_queued_call_as_unknown_and_blocks_no_later_one(site, monkeypatch):
    socket = await site.open((await site.invite())[0])
    with monkeypatch.context() as failing:
        failing.setattr(site.sockets.calls, "_to_json", lambda _: 1 / 0)
        failed = await ask(socket, id=1, send="tap", argument="x", number=1, operation="1" * 32)

    assert "unknown" == failed["error"]["outcome"]
    assert {"id": 2, "value": None} == await ask(socket, id=2, send="tap", argument="x", number=2, operation="2" * 32)


@pytest.mark.parametrize(("kind", "name"), [("call", "tap"), ("watch", "idle")])
async def test_internal_error_is_reported_to_a_call_or_a_watch(site, kind, name, monkeypatch):
    socket = await site.open((await site.invite())[0])
    monkeypatch.setattr(site.sockets.calls, "_to_json", lambda _: 1 / 0)

    async with asyncio.timeout(30):
        failed = await ask(socket, id=1, argument="x" if kind == "call" else None, **{kind: name})

    assert "the node has had an internal error" == failed["error"]["message"]


async def test_large_reply_arrives_in_parts(site, monkeypatch):
    monkeypatch.setattr(sockets, "PART_CHARS_MAX", 8)
    socket = await site.open((await site.invite())[0])

    parts = [await ask(socket, id=1, call="tap", argument="x")]
    while parts[-1]["more"]:
        parts.append(await next_reply(socket))

    assert 3 == len(parts)
    assert {"id": 1, "value": 1} == json.loads("".join(each["part"] for each in parts))


async def test_sign_in_without_a_gossip_key_lasts_as_long_as_the_first_key(site, tmp_path_factory):
    site.keys = [""]
    (ann, _), (bob, _) = await site.invite(), await site.invite("bob")
    stolen = SignIns(
        site.sign_ins._engine, NodeFiles(tmp_path_factory.mktemp("stolen")), lambda: [""], set().__contains__
    )
    planted, _ = await stolen.invite(Holder("thief", "inn", "waiter"), 90)
    await site.sign_ins.bind_to_first_key()  # a restart without a key

    site.keys = ["first"]
    await site.sign_ins.bind_to_first_key()

    for code in (ann, bob):
        assert "value" in await ask(await site.open(code), id=1, call="tap", argument="x")
    assert 4401 == await site.open(planted)
    site.keys = ["second"]
    await site.sign_ins.bind_to_first_key()
    assert 4401 == await site.open(ann)


@pytest.mark.parametrize("code", ["limit_reached", "mailbox_full", "storage_failed", "timeout", "undone"])
async def test_queued_call_that_is_refused_after_its_handler_has_run_is_in_doubt(site, code, monkeypatch):
    # The script would retry `not_applied`, and repeat the handler's writes each time.
    monkeypatch.setattr(OutboxCalls, "refusal", lambda *_: (ErrorCode[code.upper()], "the effect cannot be stored"))
    socket = await site.open((await site.invite())[0])

    failure = (await ask(socket, id=1, send="tap_and_print", number=1, operation="c" * 32))["error"]

    assert ["ann"] == taps
    assert (code, "unknown", True) == (failure["code"], failure["outcome"], failure["transient"])


async def test_queued_call_without_a_host_may_be_retried(site):
    code, _ = await site.sign_ins.invite(Holder("ann", "inn", "cook"), 90)

    failure = (await ask(await site.open(code), id=1, send="tap", number=1, operation="c" * 32))["error"]

    assert ("no_host", "not_applied", True) == (failure["code"], failure["outcome"], failure["transient"])


async def test_policy_matches_a_page_by_its_holder(site, tmp_path):
    (tmp_path / "no.policy").write_text("type: deny\ncallers: page/bob\n")
    site.access.policies = Policies.load(tmp_path)
    ann, bob = [await site.open((await site.invite(name))[0]) for name in ("ann", "bob")]

    assert "value" in await ask(ann, id=1, call="tap", argument="x")
    assert "forbidden" == (await ask(bob, id=1, call="tap", argument="x"))["error"]["code"]
    assert "forbidden" == (await ask(bob, id=2, watch="idle"))["error"]["code"]


async def test_copy_of_a_queued_call_is_answered_and_not_run_also_at_the_limit_of_requests(site):
    code, _ = await site.invite()
    full, other = await site.open(code), await site.open(code)
    for number in range(1, 33):
        assert {"id": number, "value": 1} == await ask(full, id=number, watch="idle")
    assert "limit_reached" == (await ask(full, id=33, watch="idle"))["error"]["code"]
    request = {"id": 34, "send": "tap", "argument": "x", "number": 7, "operation": "c" * 32}

    assert [{"id": 34, "value": None}] * 2 == [await ask(other, **request), await ask(full, **request)]
    assert "unknown" == (await ask(other, **request | {"number": 6}))["error"]["outcome"]
    assert "unknown" == (await ask(other, **request | {"operation": "d" * 32}))["error"]["outcome"]
    assert ["ann"] == taps


async def test_requests_of_all_pages_are_limited_and_freed_by_a_cancellation(site, monkeypatch):
    monkeypatch.setattr(sockets, "REQUESTS_MAX", 1)
    ann, bob = [await site.open((await site.invite(name))[0]) for name in ("ann", "bob")]
    assert "value" in await ask(ann, id=1, watch="idle")
    assert "limit_reached" == (await ask(bob, id=1, watch="idle"))["error"]["code"]

    await ann.send_json({"cancel": 1})
    await ask(ann, id=2, send="tap", argument="x", number=1, operation="c" * 32)

    assert "value" in await ask(bob, id=2, watch="idle")


async def test_full_node_refuses_a_socket_and_a_sign_in_loses_its_oldest(site, monkeypatch):
    monkeypatch.setattr(sockets, "SOCKETS_MAX", 8)
    (ann, _), (bob, _) = await site.invite(), await site.invite("bob")
    oldest, *others = [await site.open(ann) for _ in range(9)]

    assert 4409 == await next_reply(oldest)
    assert 1013 == await site.open(bob)
    assert "value" in await ask(others[0], id=1, call="tap", argument="x")


async def test_message_above_one_mebibyte_or_of_an_unknown_kind_closes_the_socket(site):
    code, _ = await site.invite()
    text = "x" * (2**20 - len(json.dumps({"id": 1, "call": "tap", "argument": ""})))

    assert len(text) == (await ask(await site.open(code), id=1, call="tap", argument=text))["value"]
    with contextlib.suppress(ConnectionError):  # the node may close before the message is written
        assert not isinstance(await ask(await site.open(code), id=1, call="tap", argument=text + "x"), dict)
    assert 1008 == await ask(await site.open(code), id=1, invoke="till")
    assert ["ann"] == taps


async def test_loopback_gets_only_files_and_no_secret_is_logged(site, caplog):
    async with site.client.get(site.url("/")) as page:
        assert "<p>inn" == await page.text()
        assert "nosniff" == page.headers["X-Content-Type-Options"]
        assert "frame-ancestors 'self'" == page.headers["Content-Security-Policy"]
    for path, status in {"/": 304, "/mesh/v1/status": 404, "/mesh/socket": 400}.items():
        async with site.client.get(site.url(path), headers={"If-None-Match": 'W/"e1"'}) as response:
            assert status == response.status
    with pytest.raises(aiohttp.WSServerHandshakeError):
        await site.client.ws_connect(site.url("/mesh/socket"), protocols=["crdtmesh.2", "secret"])

    assert "secret" not in caplog.text


async def test_invitation_is_refused_at_the_limit_of_sign_ins_until_one_ends(site, monkeypatch):
    monkeypatch.setattr(pages, "SIGN_INS_MAX", 1)
    node = asyncio.get_running_loop().create_future()
    node.set_result(AsyncMock())
    parts = SimpleNamespace(sign_ins=site.sign_ins, calls=site.sockets.calls, urls=list)
    servicer, context = pages.PagesServicer(node, parts, "inn"), SimpleNamespace(time_remaining=lambda: None)
    request = InvitePageRequest(holder="bob", template="waiter", url="HTTPS://Inn.example:443/")
    invite = pages.PagesServicer.Invite.__wrapped__
    _, first = await site.invite()

    with pytest.raises(Failed, match="there are 1 sign-ins"):
        await invite(servicer, request, context)
    site.revoked.add(first.id)

    assert (await invite(servicer, request, context)).link.startswith("https://inn.example/#link=")
