"""Commands and the JSON API show protobuf data with its fields, and write edited fields back as bytes."""

from __future__ import annotations

import asyncio
import base64
import json
import sys
from pathlib import Path

import aiohttp
import pytest
from google.protobuf.message_factory import GetMessageClass

from crdtmesh.edge.contracts.generators.python_classes import generated
from crdtmesh.edge.contracts.proto_files import read_protos
from crdtmesh.edge.contracts.transcoding import Transcoding
from crdtmesh.sdk import CallError, Client, Operation
from tests.e2e.cli import crdtmesh, eventually
from tests.e2e.conftest import Nodes, hosted

CONTRACT = """
syntax = "proto3";
package alarms;
message Alarm { string reason = 1; int32 level = 2; }
service Alarms { rpc Open(Alarm) returns (Alarm); }
"""
ACTORS = """
from crdtmesh.sdk import System, action
from alarms_pb2 import Alarm

system = System("lab")

@system.actor("Alarms", unnamed=True, state=Alarm)
class Alarms:
    @action
    def Open(self, ctx, alarm: Alarm) -> Alarm:
        ctx.state = alarm
        ctx.tags["by"] = "ann"
        return alarm
"""
URL = "type.googleapis.com/alarms.Alarm"
SHOWN = {"@type": URL, "reason": "door open", "base64": base64.b64encode(b"\x0a\x09door open").decode()}
STATE = SHOWN | {"@tags": {"by": "ann"}}


async def test_operator_reads_and_edits_a_protobuf_state(
    nodes: Nodes, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "alarms.proto").write_text(CONTRACT)
    files = read_protos(tmp_path / "alarms.proto")
    for name, text in generated(files).items():
        (tmp_path / name).write_text(text)
    (tmp_path / "alarm_actors.py").write_text(ACTORS)
    settings = ("--protos", str(tmp_path / "alarms.proto"), "--system", "lab")
    node = await nodes.start("a", *settings, "--actors", "alarm_actors:system")
    assert await eventually(lambda: hosted([node]))

    async def http(path: str, body: object = None) -> dict:
        async with aiohttp.request("POST" if body else "GET", f"http://{node.http}/mesh/v1/{path}", json=body) as got:
            return await got.json()

    async def printed(*arguments: str) -> str:
        ran = await crdtmesh(*arguments, endpoint=node.grpc)
        assert 0 == ran.code, ran.err
        return ran.out

    async def state(name: str = "f2") -> dict:
        return (await http(f"state/lab/{name}?parent=Alarms"))["value"]

    def setting(value: object) -> dict:
        return {"type": "LWWRegister", "operations": [{"name": "set", "arguments": [value]}]}

    assert {"answer": SHOWN} == await http("actors/lab/f2/Open?parent=Alarms", {"reason": "door open"})
    assert STATE == await state()
    entry = ("lab/f2", "--parent", "Alarms")
    assert STATE == json.loads(await printed("state", "get", *entry))
    assert STATE == json.loads(await printed("state", "list", "lab/", "--format", "json"))["entries"][0]["value"]

    async with Client(node.grpc) as client:
        alarm = GetMessageClass(Transcoding(files).pool.FindMessageTypeByName("alarms.Alarm"))(reason="door open")
        await client.send("lab", "f2", "Open", alarm, parent="Alarms", delay=3_600)
    assert '"reason": "door open"' in await printed("calls")
    assert SHOWN == (await http("kept-calls"))["calls"][0]["argument"]

    # What was printed can be written back, also as the first state of another instance.
    await printed("state", "swap", *entry, json.dumps(STATE))
    await http("state/lab/f3?parent=Alarms", setting(STATE))
    assert [STATE, STATE] == [await state(), await state("f3")]

    # An SDK sends it unchanged, as programs did when it had no fields.
    async with Client(node.grpc) as client:
        await client.state.update("lab", "f4", "LWWRegister", Operation("set", (STATE,)), parent="Alarms")
        await client.state.swap("lab", "f5", STATE, parent="Alarms")
        with pytest.raises(CallError, match='the fields and "base64" disagree'):
            await client.state.swap("lab", "f5", STATE | {"level": 3}, parent="Alarms")
    assert [STATE, STATE] == [await state("f4"), await state("f5")]

    # A script that replaces the bytes is told to leave out the fields.
    edited_bytes = {"@type": URL, "base64": base64.b64encode(b"\x10\x07").decode()}
    advice = await http("state/lab/f3?parent=Alarms", setting(STATE | edited_bytes))
    assert 'send only "@type" and "base64"' in str(advice)
    await http("state/lab/f3?parent=Alarms", setting(edited_bytes))
    assert 7 == (await state("f3"))["level"]

    refused = await crdtmesh("state", "update", *entry, "set", json.dumps(STATE | {"level": 3}), endpoint=node.grpc)
    assert 'the fields and "base64" disagree' in refused.err
    await printed("state", "update", *entry, "set", '{"reason": "closed", "level": 3}')
    edited = await state()
    assert ("closed", 3, {"by": "ann"}) == (edited["reason"], edited["level"], edited["@tags"])

    # A register of no actor keeps a value that only looks like a message.
    lookalike = {"@type": URL, "base64": SHOWN["base64"]}
    for value in (STATE | {"level": 3}, lookalike):
        assert value == (await http("state/lab/note", setting(value)))["value"]


ORDER = """
syntax = "proto3";
import "google/protobuf/any.proto";
message Order { int32 cents = 1; google.protobuf.Any payment = 2; }
"""
ORDERS = """
from crdtmesh.sdk import System, action
from card_pb2 import Card
from order_pb2 import Order

system = System("shop")

@system.actor("order", state=Order, history="1d")
class Orders:
    @action
    def replace(self, ctx, order: Order) -> Order:
        ctx.state = order
        return order

@system.actor("till")
class Till:
    @action
    async def pay(self, ctx) -> Order:
        order = Order(cents=250)
        order.payment.Pack(Card(brand="debit"))
        return await ctx.actor(Orders, "order").replace(order)
"""


async def test_commands_show_an_any_whose_type_is_in_another_file(
    nodes: Nodes, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    protos = tmp_path / "protos"
    protos.mkdir()
    (protos / "order.proto").write_text(ORDER)
    (protos / "card.proto").write_text('syntax = "proto3"; message Card { string brand = 1; }')
    for name, text in generated(read_protos(protos)).items():
        (tmp_path / name).write_text(text)
    (tmp_path / "order_actors.py").write_text(ORDERS)
    node = await nodes.start("a", "--protos", str(protos), "--system", "shop", "--actors", "order_actors:system")
    assert await eventually(lambda: hosted([node]))

    async def printed(*arguments: str) -> str:
        ran = await crdtmesh(*arguments, endpoint=node.grpc)
        assert 0 == ran.code, ran.err
        return ran.out

    async def first_watched(output: str) -> str:
        arguments = ("state", "watch", "shop/order", "--format", output, "--endpoint", node.grpc)
        watch = await asyncio.create_subprocess_exec(
            sys.executable, "-m", "crdtmesh", *arguments, stdout=asyncio.subprocess.PIPE
        )
        try:
            await watch.stdout.readline()  # the start of the snapshot
            return (await watch.stdout.readline()).decode()
        finally:
            watch.kill()
            await watch.wait()

    payment = {"@type": "type.googleapis.com/Card", "brand": "debit"}
    order = {"@type": "type.googleapis.com/Order", "cents": 250, "payment": payment}
    assert order == json.loads(await printed("invoke", "shop/till", "pay"))
    state = json.loads(await printed("state", "get", "shop/order"))
    assert order | {"base64": state["base64"]} == state
    for output in ("text", "json"):
        assert json.dumps(state) in await printed("state", "explain", "shop/order", "--format", output)
        assert json.dumps(state) in await printed("history", "shop/order", "--format", output)
        assert json.dumps(state) in await first_watched(output)

    edited = json.dumps({"payment": payment | {"brand": "credit"}})
    assert '"brand": "credit"' in await printed("state", "update", "shop/order", "set", edited)
