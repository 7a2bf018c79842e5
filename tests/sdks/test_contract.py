"""Each SDK serves `sdks/conformance/lab.proto`, by gRPC, REST and Connect."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
import sys
from pathlib import Path

import grpc
import pytest
from google.protobuf.message_factory import GetMessageClass

from crdtmesh.edge.contracts.generators.python_classes import generated
from crdtmesh.edge.contracts.proto_files import read_protos
from crdtmesh.edge.contracts.transcoding import Transcoding
from crdtmesh.sdk import CallError, Client
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes
from tests.sdks.contract_clients import ContractClient, Outcome
from tests.sdks.toolchains import SDKS, run

CONTRACT = SDKS / "conformance" / "lab.proto"
PROGRAMS = Path(__file__).with_name("contract")
READING = {
    "serialNumber": str(2**62 + 1),
    "degrees": -0.5,
    "level": "LEVEL_HIGH",
    "notes": ["kühl"],
    "limits": {"max": 8},
    "raw": "AP8=",
    "takenAt": "2030-01-01T00:00:00Z",
    "earlier": [{}, {"degrees": "NaN"}],
}


@pytest.fixture(scope="module")
def files():
    return read_protos(CONTRACT)


def python_host(request, files, folder):
    for name, text in generated(files).items():
        (folder / name).write_text(text)
    shutil.copy(PROGRAMS / "main.py", folder)
    return [sys.executable, "-m", "crdtmesh.sdk.host", "main:system", "--endpoint"]


def typescript_host(request, files, folder):
    return ["node", shutil.copy(PROGRAMS / "main.js", request.getfixturevalue("typescript") / "contract.js")]


def go_host(request, files, folder):
    module = request.getfixturevalue("go_module")
    shutil.copy(PROGRAMS / "main.go", module)
    run(sys.executable, "-m", "crdtmesh", "classes", str(CONTRACT), "--go_out=lab", folder=module)
    run("go", "build", "-o", "program", ".", folder=module)
    return [str(module / "program")]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("host", [python_host, go_host, typescript_host])
async def test_sdk_serves_the_contract(host, request, files, tmp_path):
    command, contract = host(request, files, tmp_path), Transcoding(files)
    async with contextlib.AsyncExitStack() as exits, asyncio.timeout(180):
        nodes = Nodes(tmp_path)
        exits.push_async_callback(nodes.kill)
        node = await nodes.start("north", "--protos", str(CONTRACT), "--system", "lab")
        client = await exits.enter_async_context(Client(node.grpc))
        process = await asyncio.create_subprocess_exec(*command, node.grpc, cwd=tmp_path)
        exits.push_async_callback(process.wait)
        exits.callback(process.kill)
        assert await eventually(client.actors)

        api = ContractClient(contract, node)
        for call in (api.grpc, api.rest, api.connect):
            await check_unary_methods(call, sensor=call.__name__)
        for call in (api.grpc, api.connect):
            steps = [{"sensor": f"each-{call.__name__}", "amount": amount} for amount in (1, 2)]
            assert Outcome([{"total": 3, "node": "north"}]) == await call("AddEach", *steps)
        for call in (api.grpc, api.rest, api.connect):
            await check_statuses_and_response_streams(call, sensor=f"count-{call.__name__}")
        for call in (api.grpc, api.connect):
            await check_request_streams(call, sensor=f"track-{call.__name__}")
        channel = await exits.enter_async_context(grpc.aio.insecure_channel(node.grpc))
        await check_open_stream_shares_its_state(api, channel, client)
        await check_waiting_streams_end_with_their_readers(api, channel)
        if host is typescript_host:
            await check_limit_of_conversion(contract, api, client)


async def check_unary_methods(call, sensor):
    assert Outcome([READING | {"degrees": 0.5, "notes": ["kühl", "LEVEL_HIGH"]}]) == await call("Echo", READING)
    assert Outcome([{"degrees": 1, "notes": ["LEVEL_UNSPECIFIED"]}]) == await call("Echo", {})
    assert Outcome(["/wA="]) == await call("Reverse", "AP8=")
    assert Outcome([{"total": 2, "node": "north"}]) == await call("Add", {"sensor": sensor, "amount": 2})
    refused = await call("Add", {"sensor": sensor, "amount": -1})
    assert "failed_precondition" == refused.code
    assert "an amount must not be negative" in refused.message


async def check_statuses_and_response_streams(call, sensor):
    assert Outcome([], "not_found", sensor) == await call("Find", {"sensor": sensor})
    assert Outcome([]) == await call("Count", {"sensor": sensor})
    assert Outcome(totals(*range(1, 41))) == await call("Count", {"sensor": sensor, "amount": 40})
    # Only the step that fails is rolled back.
    assert Outcome(totals(41, 42), "out_of_range", "no more") == await call("Count", {"sensor": sensor, "amount": -2})
    assert Outcome(totals(43)) == await call("Count", {"sensor": sensor, "amount": 1})


async def check_request_streams(call, sensor):
    steps = [{"sensor": sensor, "amount": amount} for amount in (1, 0, 5)]
    assert Outcome(totals(6)) == await call("Sum", *steps)
    assert Outcome(totals(1, 1, 6)) == await call("Track", *steps)


async def check_open_stream_shares_its_state(api, channel, client):
    """Other calls run between the steps of a stream, and the stream outlasts a passivation."""
    step = {"sensor": "shared", "amount": 1}
    track = api.open(channel, "Track")
    await track.write(step)
    assert {"total": 1} == await track.read()
    assert [True] == await client.stop("lab", "shared", parent="Sensors")
    await api.grpc("Add", step | {"amount": 10})
    await track.write(step)
    assert {"total": 12} == await track.read()
    track.cancel()
    assert 13 == (await api.grpc("Add", step)).responses[0]["total"]


async def check_waiting_streams_end_with_their_readers(api, channel):
    holds = [api.open(channel, "Hold") for _ in range(2)]
    for count, hold in enumerate(holds, 1):
        await hold.write({})
        await hold.done_writing()
        assert {"total": count} == await hold.read()
    for hold in holds:
        hold.cancel()

    async def has_no_holders():
        return Outcome([{}]) == await api.grpc("Holders", {})

    assert await eventually(has_no_holders)


async def check_limit_of_conversion(contract, api, client):
    reading = GetMessageClass(contract.pool.FindMessageTypeByName("lab.Reading"))
    # A message of this size is converted in a thread.
    assert 5_001 == len((await client.invoke("lab", "Tools", "Echo", reading(notes=["note"] * 5_000)))["notes"])
    with pytest.raises(CallError, match="a million values") as raised:
        await client.invoke("lab", "Tools", "Echo", reading(notes=[""] * 1_000_001))
    assert "not_applied" == raised.value.outcome
    assert "ok" == (await api.grpc("Echo", {})).code


def totals(*numbers):
    return [{"total": number} for number in numbers]
