"""Calls and state through the three endpoints of a node: the command line, the batched stream, unary gRPC."""

import asyncio
import re
import stat
from pathlib import Path

import grpc
import pytest
import uvloop
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha import reflection_pb2, reflection_pb2_grpc
from pycrdt import Doc, Text

from crdtmesh.sdk import ActorRef
from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.errors import CallError, CallTimeout, HandlerError, InvalidOperation, UnknownAction, UnknownActor
from crdtmesh.trial.local_node import LocalNode
from crdtmesh.wire import payloads
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2, actors_pb2_grpc
from crdtmesh.wire.gen.spawn.actors import actor_pb2, protocol_pb2
from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.conftest import Trio
from tests.e2e.watch import digests, value

NOT_APPLIED = "not_applied"
SERVICES = {"crdtmesh.v1.Actors", "crdtmesh.v1.ActorHost", "crdtmesh.v1.State", "crdtmesh.v1.Cluster"}


# --- errors name the cause and the closest known name


@pytest.mark.parametrize(
    ("arguments", "code", "hint"),
    [
        (("invoke", "test/ecko", "echo"), "unknown_actor", "did you mean 'echo'?"),
        (("invoke", "test/echo", "ecko"), "unknown_action", "did you mean 'echo'?"),
        (("state", "update", "test/new", "incremant", "1", "--type", "PNCounter"), "invalid_operation", "'increment'"),
        (("state", "update", "test/new", "increment", "1", "--type", "PNCountr"), "invalid_request", "'PNCounter'"),
        (("state", "update", "test/new", "increment", "-1", "--type", "PNCounter"), "invalid_operation", "decrement"),
        (("state", "update", "test/new", "increment", "1"), "invalid_request", "name its type"),
        (("invoke", "test/count", "add", '"many"'), "handler_error", "expected an integer"),
        (("invoke", "test/count", "add"), "handler_error", "missing argument 'amount'"),
        (("invoke", "test/echo", "fail", '"on purpose"'), "handler_error", "on purpose"),
    ],
)
async def test_invalid_call_names_the_reason_and_applies_nothing(
    trio: Trio, arguments: tuple[str, ...], code: str, hint: str
) -> None:
    ran = await crdtmesh(*arguments, "--format", "json", endpoint=trio.a.grpc)

    error = ran.error()
    assert (1, code, NOT_APPLIED) == (ran.code, error["code"], error["outcome"])
    assert hint in error["error"]
    assert await value(trio.a, "new") is None


@pytest.mark.parametrize(
    ("actor", "action", "argument", "error", "hint"),
    [
        ("ecko", "echo", "x", UnknownActor, "did you mean 'echo'?"),
        ("echo", "ecko", "x", UnknownAction, "did you mean 'echo'?"),
        ("count", "add", "many", HandlerError, "expected an integer"),
        ("echo", "fail", "on purpose", HandlerError, "on purpose"),
    ],
)
async def test_routed_call_fails_with_the_same_message(
    trio: Trio, actor: str, action: str, argument: str, error: type[CallError], hint: str
) -> None:
    async with Client(trio.b.grpc) as client:
        with pytest.raises(error, match=re.escape(hint)) as failed:
            await client.invoke("test", actor, action, argument)

    assert NOT_APPLIED == failed.value.outcome


async def test_missing_key_suggests_the_nearest_key(trio: Trio) -> None:
    update = ("state", "update", "test/apples", "increment", "--type", "PNCounter")
    assert 0 == (await crdtmesh(*update, endpoint=trio.a.grpc)).code

    ran = await crdtmesh("state", "get", "test/aples", endpoint=trio.a.grpc)

    assert 1 == ran.code
    assert "did you mean 'test/apples'?" in ran.err


async def test_hint_for_a_similar_state_is_quoted_for_the_shell(trio: Trio) -> None:
    for key in ("pears", "basket\x1fmary"):
        update = ("state", "update", f"test/{key}", "increment", "--type", "PNCounter")
        assert 0 == (await crdtmesh(*update, endpoint=trio.a.grpc)).code

    typed = await crdtmesh("state", "get", "test/pears", "--type", "ORSet", endpoint=trio.a.grpc)
    instance = await crdtmesh("state", "get", "test/mary", endpoint=trio.a.grpc)

    assert "no state under test/pears as ORSet; it is there as PNCounter" in typed.err
    assert "did you mean 'test/mary' --parent 'basket'?" in instance.err


async def test_an_instance_is_named_by_its_template_in_every_command(trio: Trio) -> None:
    named = ("test/eve", "--parent", "sack", "--type", "PNCounter")
    updated = await crdtmesh("state", "update", *named, "increment", "5", endpoint=trio.a.grpc)
    shown = await crdtmesh("state", "get", *named, endpoint=trio.a.grpc)
    listed = await crdtmesh("state", "list", "test/", "--parent", "sack", endpoint=trio.a.grpc)
    explained = await crdtmesh("state", "explain", *named, endpoint=trio.a.grpc)
    deleted = await crdtmesh("state", "delete", *named, endpoint=trio.a.grpc)

    assert ["5", "5", "deleted"] == [ran.out.strip() for ran in (updated, shown, deleted)]
    assert ["test/eve", "sack", "PNCounter", "5"] == listed.out.splitlines()[1].split()
    assert explained.out.startswith("test/eve (sack) PNCounter")


async def test_instances_are_listed_by_their_template(trio: Trio) -> None:
    async with Client(trio.a.grpc) as client:
        await client.spawn("test", "zoe", parent="basket")
        assert ActorRef("test", "zoe", "basket") in await client.instances("test", parent="basket")
        assert [] == await client.instances("test", parent="echo")
    listed = await crdtmesh("actors", "list", "test", "--instances", endpoint=trio.a.grpc)

    assert ["test/zoe", "basket"] in [line.split() for line in listed.out.splitlines()]


async def test_an_actor_edits_the_yjs_document_that_people_edit(trio: Trio) -> None:
    editor = Doc({"body": Text("Greetings")})
    async with Client(trio.b.grpc) as client:
        letter = client.ydocument("test", "letter")
        await letter.merge(editor.get_update())
        await eventually(lambda: _reads(trio.a, "Greetings"))
        async with Client(trio.a.grpc) as near:
            assert "Greetings, Ann" == await near.invoke("test", "letter", "sign", "Ann")
            assert "Greetings, Ann, Bob" == await near.invoke("test", "letter", "sign", "Bob")
        await eventually(lambda: _reads(trio.b, "Greetings, Ann, Bob"))
        with pytest.raises(InvalidOperation, match="ends early"):
            await letter.merge(b"\x01")


async def _reads(node: LocalNode, text: str) -> bool:
    async with Client(node.grpc) as client:
        document = Doc({"body": Text()})
        document.apply_update(await client.ydocument("test", "letter").get())
        return text == str(document["body"])


async def test_failed_handler_changes_nothing(trio: Trio) -> None:
    async with Client(trio.a.grpc) as client:
        before = await client.invoke("test", "count", "value")
        ran = await crdtmesh("invoke", "test/count", "add_and_fail", "7", endpoint=trio.a.grpc)

        assert before == await client.invoke("test", "count", "value")
    assert "outcome: not_applied" in ran.err


@pytest.mark.parametrize("with_host", [True, False], ids=["hosted", "routed"])
async def test_timeout_has_an_unknown_outcome(trio: Trio, with_host: bool) -> None:
    async with Client((trio.a if with_host else trio.b).grpc) as client:
        with pytest.raises(CallTimeout) as failed:
            await client.invoke("test", "echo", "wait", 5, timeout=0.3)

    assert "unknown" == failed.value.outcome


async def test_call_on_uvloop_succeeds_while_another_is_about_to_time_out(trio: Trio) -> None:
    async def run() -> None:
        async with Client(trio.a.grpc) as client:
            await client.invoke("test", "echo", "echo", "connected")
            calls = [client.invoke("test", "echo", "echo", "text", timeout=each) for each in (0.0001, 10)]
            _, result = await asyncio.gather(*calls, return_exceptions=True)
            assert "text" == result

    await asyncio.to_thread(uvloop.run, run())


async def test_a_unary_call_that_takes_too_long_says_so_within_its_deadline(trio: Trio) -> None:
    async with grpc.aio.insecure_channel(trio.a.grpc) as channel:
        call = actors_pb2_grpc.ActorsStub(channel).Invoke(_request("echo", "wait", 60), timeout=3)
        response = await call
        trailers = dict(await call.trailing_metadata())

    assert protocol_pb2.ERROR == response.status.status
    assert ("timeout", "unknown") == (trailers["crdtmesh-error"], trailers["crdtmesh-outcome"])


async def test_refused_spawn_is_reported_in_the_trailers(trio: Trio) -> None:
    async with grpc.aio.insecure_channel(trio.a.grpc) as channel:
        ids = [actor_pb2.ActorId(system="test", name="x", parent="nobody")]
        call = actors_pb2_grpc.ActorsStub(channel).Spawn(protocol_pb2.SpawnRequest(actors=ids))
        response = await call
        trailers = dict(await call.trailing_metadata())

    assert protocol_pb2.ERROR == response.status.status
    assert ("invalid_request", "not_applied") == (trailers["crdtmesh-error"], trailers["crdtmesh-outcome"])


async def test_partly_failed_stop_has_an_unknown_outcome(trio: Trio) -> None:
    async with Client(trio.a.grpc) as client:
        await client.invoke("test", "count", "value")
        with pytest.raises(CallError) as failed:
            await client.stop("test", "count", "nobody")
        assert "unknown" == failed.value.outcome
        with pytest.raises(CallError) as failed:
            await client.stop("test", "nobody", "count")

    assert "not_applied" == failed.value.outcome


async def test_http_port_is_distinguished_from_a_missing_node(trio: Trio) -> None:
    ran = await crdtmesh("status", "--endpoint", trio.a.http, "--timeout", "1", "--format", "json")

    assert "does not speak gRPC" in ran.error()["error"]


async def test_missing_node_is_reported_before_the_deadline(trio: Trio) -> None:
    ran = await crdtmesh("status", "--endpoint", "127.0.0.1:1", "--timeout", "1", "--format", "json")

    assert ("not_connected", NOT_APPLIED) == (ran.error()["code"], ran.error()["outcome"])


# --- successful calls


async def test_a_negative_number_is_an_argument_not_an_option(trio: Trio) -> None:
    ran = await crdtmesh("invoke", "test/price", "set", "-5", endpoint=trio.a.grpc)

    assert (0, "-5\n") == (ran.code, ran.out)


@pytest.mark.parametrize(
    ("arguments", "keys"),
    [
        (("members",), {"members"}),
        (("status",), {"name", "state", "start_id", "listeners", "peers", "systems", "warnings", "counters"}),
        (("actors", "list", "test"), {"actors"}),
        (("invoke", "test/echo", "echo", '"x"'), {"answer"}),
        (("invoke", "test/echo", "echo", '"x"', "--async"), {"queued"}),
        (("state", "update", "test/form", "add", '"milk"', "--type", "ORSet"), {"changed", "value"}),
        (("state", "get", "test/form"), {"system", "key", "type", "value"}),
        (("state", "list", "test/"), {"entries"}),
        (("config", "show"), {"name", "cluster", "data_dir"}),
    ],
)
async def test_every_command_supports_json_and_text_output(
    trio: Trio, arguments: tuple[str, ...], keys: set[str]
) -> None:
    if arguments[:2] == ("state", "get"):
        update = ("state", "update", "test/form", "add", '"milk"', "--type", "ORSet")
        assert 0 == (await crdtmesh(*update, endpoint=trio.b.grpc)).code
    endpoint = "" if arguments[0] == "config" else trio.b.grpc

    text, ran = await asyncio.gather(
        crdtmesh(*arguments, endpoint=endpoint), crdtmesh(*arguments, "--format", "json", endpoint=endpoint)
    )

    assert keys <= ran.json().keys()
    assert 0 == text.code
    assert text.out.strip()
    assert not text.out.startswith("{")


async def test_a_node_without_a_host_routes_calls_to_one_that_has_it(trio: Trio) -> None:
    async with Client(trio.b.grpc) as client:
        assert "hello" == await client.invoke("test", "echo", "echo", "hello")
        after = await client.invoke("test", "count", "add", 3)

    async def arrived() -> bool:
        return bool(await value(trio.b, "count") == after)

    assert await eventually(arrived)


async def test_stream_and_unary_calls_give_the_same_answers(trio: Trio) -> None:
    async with Client(trio.a.grpc) as client, grpc.aio.insecure_channel(trio.a.grpc) as channel:
        streamed = await client.invoke("test", "echo", "echo", "both ways")
        response = await actors_pb2_grpc.ActorsStub(channel).Invoke(_request("echo", "echo", "both ways"))
        refused = await actors_pb2_grpc.ActorsStub(channel).Invoke(_request("ecko", "echo", "x"))

    assert streamed == payloads.decode(response.value.type_url, response.value.value)
    assert protocol_pb2.OK == response.status.status
    assert protocol_pb2.ACTOR_NOT_FOUND == refused.status.status


@pytest.mark.parametrize("with_host", [True, False], ids=["hosted", "routed"])
async def test_half_closed_stream_ends_after_the_last_reply(trio: Trio, with_host: bool) -> None:
    names = [
        actors_pb2.Binding(handle=1, actor=actor_pb2.ActorId(system="test", name="echo")),
        actors_pb2.Binding(handle=1, action="wait"),
    ]
    type_url, payload = payloads.encode(0.2)
    names.append(actors_pb2.Binding(handle=1, type_url=type_url))
    calls = actors_pb2.CallBatch(
        bindings=names,
        id=[1, 2, 3],
        actor=[1] * 3,
        action=[1] * 3,
        type_url=[1] * 3,
        payload=[payload] * 3,
        timeout_ms=[0, 0, 50],
    )

    async with grpc.aio.insecure_channel((trio.a if with_host else trio.b).grpc) as channel:
        stream = actors_pb2_grpc.ActorsStub(channel).InvokeStream(iter([calls]))
        batches = [batch async for batch in stream]

    assert [1, 2] == sorted(call for batch in batches for call in batch.id)
    assert [3] == [failure.id for batch in batches for failure in batch.failures]


async def test_concurrent_clients_on_all_nodes_end_at_the_exact_sum(trio: Trio) -> None:
    async with Client(trio.a.grpc) as client:
        before = await client.invoke("test", "count", "value")

    async def add(address: str, times: int) -> None:
        async with Client(address) as client:
            await asyncio.gather(*(client.invoke("test", "count", "add", 1) for _ in range(times)))

    await asyncio.gather(*(add(node.grpc, 200) for node in trio.all for _ in range(2)))

    async def exact() -> bool:
        return [before + 1_200] * 3 == [await value(node, "count") for node in trio.all]

    assert await eventually(exact)

    async def equal() -> bool:
        return len(await digests(trio.all)) == 1

    assert await eventually(equal)


# --- endpoints


async def test_the_unix_socket_serves_its_owner_only(trio: Trio) -> None:
    path = Path(trio.a.socket)
    async with Client(f"unix:{path}") as client:
        assert "x" == await client.invoke("test", "echo", "echo", "x")
    ran = await crdtmesh("status", "--format", "json", endpoint=f"unix:{path}")

    assert "a" == ran.json()["name"]
    assert 0o600 == stat.S_IMODE(path.stat().st_mode)
    assert 0o700 == stat.S_IMODE(path.parent.stat().st_mode)


async def test_health_says_serving_for_each_service(trio: Trio) -> None:
    async with grpc.aio.insecure_channel(trio.a.grpc) as channel:
        stub = health_pb2_grpc.HealthStub(channel)
        answers = {
            name: (await stub.Check(health_pb2.HealthCheckRequest(service=name))).status for name in ("", *SERVICES)
        }
        listed = (await stub.List(health_pb2.HealthListRequest())).statuses

    assert {health_pb2.HealthCheckResponse.SERVING} == set(answers.values())
    assert answers == {name: listed[name].status for name in answers}


async def test_reflection_names_the_services_and_gives_their_descriptors(trio: Trio) -> None:
    asked = [
        reflection_pb2.ServerReflectionRequest(list_services=""),
        reflection_pb2.ServerReflectionRequest(file_containing_symbol="crdtmesh.v1.State"),
        reflection_pb2.ServerReflectionRequest(file_containing_symbol="crdtmesh.v1.State.Get"),
        reflection_pb2.ServerReflectionRequest(file_containing_symbol="crdtmesh.v1.State.Gets"),
    ]
    async with grpc.aio.insecure_channel(trio.a.grpc) as channel:
        stream = reflection_pb2_grpc.ServerReflectionStub(channel).ServerReflectionInfo(iter(asked))
        names, files, of_a_method, nothing = [answer async for answer in stream]
        version_1 = channel.stream_stream("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo")
        assert names.SerializeToString() == await anext(aiter(version_1(iter([asked[0].SerializeToString()]))))

    assert {service.name for service in names.list_services_response.service} >= SERVICES
    descriptors = [
        FileDescriptorProto.FromString(data) for data in files.file_descriptor_response.file_descriptor_proto
    ]
    assert "crdtmesh/v1/state.proto" in {descriptor.name for descriptor in descriptors}
    assert files.file_descriptor_response == of_a_method.file_descriptor_response
    assert grpc.StatusCode.NOT_FOUND.value[0] == nothing.error_response.error_code


def _request(actor: str, action: str, argument: str | int) -> protocol_pb2.InvocationRequest:
    type_url, data = payloads.encode(argument)
    request = protocol_pb2.InvocationRequest(
        system=actor_pb2.ActorSystem(name="test"),
        actor=actor_pb2.Actor(id=actor_pb2.ActorId(name=actor, system="test")),
        action_name=action,
    )
    request.value.type_url, request.value.value = type_url, data
    return request
