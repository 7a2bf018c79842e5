"""The values of `sdks/conformance/values.json` travel between all pairs of SDKs, and each SDK stores them."""

import asyncio
import contextlib
import json
import shutil
import sys
import uuid
from itertools import product
from pathlib import Path

import pytest
from google.protobuf import json_format
from google.protobuf.message_factory import GetMessageClass

from crdtmesh.edge.contracts.generators.python_classes import generated
from crdtmesh.edge.contracts.proto_files import read_protos
from crdtmesh.edge.contracts.transcoding import Transcoding
from crdtmesh.sdk import CallError, Client, Refused
from tests.e2e.cli import eventually
from tests.e2e.conftest import nodes
from tests.sdks.payment_hosts import CONTRACT, build_go_host, serving

__all__ = ["nodes"]

PROGRAMS = Path(__file__).with_name("values")
VALUES = json.loads(CONTRACT.with_name("values.json").read_text())


class Peers:
    """Drives the programs' actors for one kind of value. Values pass between the test and a program as text."""

    def __init__(self, client, types, kind):
        self._client = client
        self._types = types
        self._kind = kind

    def parse(self, text):
        if self._kind == "record":
            return json.loads(text)
        payment = GetMessageClass(self._types.FindMessageTypeByName("payments.Payment"))
        return json_format.Parse(text, payment(), descriptor_pool=self._types)

    def name(self, program):
        return f"{program}-{self._kind}"

    async def call(self, program, action, **argument):
        return await self._client.invoke("values", self.name(program), action, argument)

    async def stored(self, program):
        return self.parse(await self._client.invoke("values", f"{self.name(program)}-store", "show"))

    async def publish(self, sender, receiver, text, *, name):
        """Publishes until the receiver has a message, because it does not report when it has subscribed."""
        topic = uuid.uuid4().hex
        received = asyncio.create_task(self.call(receiver, "receive", topic=topic, name=name))
        while not received.done():
            await self.call(sender, "publish", topic=topic, text=text)
            await asyncio.wait([received], timeout=0.02)
        await self._client.unsubscribe("values", topic, "reader")
        return received.result()

    async def check_routes(self, sender, receiver, text):
        argument = await self.call(sender, "argument", peer=self.name(receiver), text=text)
        assert self.parse(text) == self.parse(argument), f"an argument from {sender} to {receiver}"
        others = {
            "a reply": await self.call(receiver, "reply", peer=self.name(sender), text=text),
            "a job's result": await self.call(receiver, "result", peer=self.name(sender), text=text),
            "a message": await self.publish(sender, receiver, text, name=""),
            "a durable message": await self.publish(sender, receiver, text, name="reader"),
        }
        for route, shown in others.items():
            # Comparing the JSON also shows that TypeScript gets the same defaults on each route.
            assert json.loads(argument) == json.loads(shown), f"{route} from {sender} to {receiver}"

    async def check_state(self, sender, receiver, text):
        """Sends the value as queued work, which must not wait for a field that seems unknown."""
        store = f"{self.name(receiver)}-store"
        await self.call(sender, "publish", topic=store, text=text)

        async def is_stored():
            return self.parse(text) == await self.stored(receiver)

        assert await eventually(is_stored), f"queued work from {sender} to {receiver}"
        with pytest.raises(Refused):
            await self._client.invoke("values", store, "spoil")
        assert self.parse(text) == await self.stored(receiver), f"the state of {receiver} after a failed turn"


@pytest.fixture
def files():
    return read_protos(CONTRACT)


@pytest.fixture
def commands(typescript, files, tmp_path):
    for name, text in generated(files).items():
        (tmp_path / name).write_text(text)
    return {
        "python": [sys.executable, shutil.copy(PROGRAMS / "main.py", tmp_path)],
        "typescript": ["node", shutil.copy(PROGRAMS / "main.js", typescript / "values.js")],
        "go": build_go_host(PROGRAMS / "main.go", tmp_path / "open"),
        "go-opaque": build_go_host(PROGRAMS / "main.go", tmp_path / "opaque", api="API_OPAQUE"),
    }


@contextlib.asynccontextmanager
async def all_hosts(commands, node):
    async with contextlib.AsyncExitStack() as exits, asyncio.timeout(240):
        for name, command in commands.items():
            await exits.enter_async_context(serving(*command, name, node.grpc))
        yield await exits.enter_async_context(Client(node.grpc))


async def test_values_arrive_equal_between_all_sdks_and_survive_a_restart(commands, files, nodes):
    types = Transcoding(files).pool
    node = await nodes.start("north", "--protos", str(CONTRACT), "--system", "values")
    async with all_hosts(commands, node) as client:
        for kind, sender, receiver in product(VALUES, commands, commands):
            peers = Peers(client, types, kind)
            for text in map(json.dumps, VALUES[kind]):
                await peers.check_routes(sender, receiver, text)
                await peers.check_state(sender, receiver, text)
        await check_conversion_for_typescript(client, types)

    await node.kill()
    await node.start()
    async with all_hosts(commands, node) as client:
        for kind, program in product(VALUES, commands):
            peers = Peers(client, types, kind)
            assert peers.parse(json.dumps(VALUES[kind][-1])) == await peers.stored(program), program


async def check_conversion_for_typescript(client, types):
    peers = Peers(client, types, "message")
    large = {"id": "x" * 10_000}  # converted in a thread
    await peers.check_routes("go", "typescript", json.dumps(large))
    reply = await peers.call("typescript", "clientReply", peer="go-message", text=json.dumps(large))
    assert large["id"] == reply["id"]

    urls = await client.invoke("values", "typescript-message", "encodedTypes", "python-message-store")
    assert ["type.googleapis.com/payments.Payment"] * 2 == urls

    # Go's program has this type, but the contract lacks it.
    text = json.dumps({"extras": {"attachment": {"@type": "type.googleapis.com/crdtmesh.v1.Data"}}})
    for program, action, peer in (
        ("go", "argument", "typescript"),
        ("typescript", "reply", "go"),
        ("typescript", "result", "go"),
    ):
        with pytest.raises(CallError, match=r"field extras\.attachment"):
            await peers.call(program, action, peer=peers.name(peer), text=text)
