"""Services in all languages call each other, and their contract gains a field."""

import shutil
import sys
from itertools import product
from pathlib import Path

import pytest
from google.protobuf.message_factory import GetMessageClass
from google.protobuf.wrappers_pb2 import StringValue

from crdtmesh.edge.contracts.generators.python_classes import generated
from crdtmesh.edge.contracts.proto_files import read_protos
from crdtmesh.edge.contracts.transcoding import Transcoding
from crdtmesh.sdk import CallError, Client
from tests.e2e.cli import eventually
from tests.e2e.conftest import nodes
from tests.sdks.payment_hosts import CONTRACT, build_go_host

__all__ = ["nodes"]

PROGRAMS = Path(__file__).with_name("second_release")
LANGUAGES = ("python", "go", "typescript")


@pytest.fixture
def next_contract(tmp_path):
    path = tmp_path / "next" / CONTRACT.name
    path.parent.mkdir()
    path.write_text(CONTRACT.read_text().replace("string id = 1;", "string id = 1; int32 discount_cents = 20;"))
    return path


@pytest.fixture
def payment(next_contract):
    """The class of the next release."""
    return GetMessageClass(Transcoding(read_protos(next_contract)).pool.FindMessageTypeByName("payments.Payment"))


@pytest.fixture
def start(nodes, typescript, tmp_path):
    """Starts a node with the first contract, Python with the classes of any contract, TypeScript and further hosts."""

    async def started(classes, *commands):
        for name, text in generated(read_protos(classes)).items():
            (tmp_path / name).write_text(text)
        shutil.copy(PROGRAMS / "main.py", tmp_path)
        commands += (
            f"cd {tmp_path} && {sys.executable} -m crdtmesh.sdk.host main:system",
            f"node {shutil.copy(PROGRAMS / 'main.js', typescript / 'second.js')}",
        )
        hosts = [f"--host-command={command}" for command in commands]
        return await nodes.start("north", "--protos", shutil.copy(CONTRACT, tmp_path), "--system", "shop", *hosts)

    return started


async def has_booked(client, language, cents):
    async def is_booked():
        return cents == await client.counter("shop", language).get()

    return await eventually(is_booked)


async def test_hosts_pass_statuses_on_and_warn_once_of_a_field_that_they_ignore(start, payment, tmp_path):
    node = await start(CONTRACT, *build_go_host(PROGRAMS / "main.go", tmp_path / "go"))
    async with Client(node.grpc, timeout=60) as client:
        for caller, target in product(LANGUAGES, LANGUAGES):
            assert "not_found" == await client.invoke("shop", f"{caller}-desk", "ask", target), (caller, target)
        with pytest.raises(CallError, match=r"expected a payments\.Payment, got"):
            await client.invoke("shop", "go", "book", StringValue(value="p1"))

        for language, cents in product(LANGUAGES, (950, 1_900)):
            await client.send("shop", language, "book", payment(amount_cents=950, discount_cents=200), delay=0.01)
            assert await has_booked(client, language, cents)
    await node.stop()
    assert len(LANGUAGES) == node.log_path.read_text().count("deploy the readers of a new field")


async def test_readers_first_and_a_named_call_book_each_payment_once_and_whole(start, payment, next_contract, tmp_path):
    node = await start(next_contract)
    async with Client(node.grpc, timeout=60) as client:

        async def dead_letters():
            return [call.id for call in await client.kept_calls() if call.phase == "given up"]

        async def has_next_contract():
            return "discountCents" in await client.invoke("shop", "typescript-desk", "fields", payment())

        job = await client.submit("shop", "typescript-desk", "pay", payment(amount_cents=950))
        assert await eventually(dead_letters)
        shutil.copy(next_contract, tmp_path)
        assert await eventually(has_next_contract)
        await client.retry_calls(*await dead_letters())
        await job.result(60)
        assert 950 == await client.counter("shop", "python").get()

        await client.send("shop", "typescript-desk", "pay", payment(amount_cents=950, discount_cents=200), delay=0.01)
        assert await has_booked(client, "python", 1_700)
