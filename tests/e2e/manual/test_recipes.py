"""The recipes run as written in the manual and behave as documented."""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import json
import signal
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio

from crdtmesh.sdk.errors import HandlerError
from crdtmesh.testing import ActorTestKit
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes, linked, voting
from tests.e2e.machine import Machine
from tests.e2e.manual.guide_helpers import PYTHON, STARTS, agree, commands, runnable
from tests.sdks.toolchains import ROOT

pytestmark = pytest.mark.e2e

PAGE = ROOT / "docs" / "guides/recipes.md"


@pytest_asyncio.fixture(scope="module")
async def machine(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Machine]:
    """A machine with the programs of the page, and a node that serves its actors."""
    folder = tmp_path_factory.mktemp("recipes")
    made = Machine.make(folder / "shop", cluster=folder.name)
    for match in PYTHON.finditer(PAGE.read_text()):
        (made.folder / match["name"]).write_text(match["text"])
    (up,) = (line for line, _ in commands("guides/recipes.md") if line.startswith(STARTS))
    process = await made.start(up)
    try:
        assert process.stdout is not None
        assert b"is ready" in await asyncio.wait_for(process.stdout.readline(), 30)
        yield made
    finally:
        process.terminate()
        await asyncio.wait_for(process.communicate(), 20)


@contextlib.asynccontextmanager
async def running(machine: Machine, line: str) -> AsyncIterator[asyncio.subprocess.Process]:
    """Runs a program in the background, and sends it Ctrl-C at the end of the block."""
    process = await machine.start(runnable(line))
    try:
        yield process
    finally:
        if process.returncode is None:
            process.send_signal(signal.SIGINT)
        await asyncio.wait_for(process.wait(), 10)


async def says(process: asyncio.subprocess.Process, wanted: str) -> str:
    """Returns the first output line with this prefix."""
    assert process.stdout is not None
    async with asyncio.timeout(30):
        async for line in process.stdout:
            if line.decode().startswith(wanted):
                return line.decode().strip()
    raise AssertionError(f"it ended without {wanted!r}")


@pytest.mark.long
async def test_commands_print_what_the_page_says(machine: Machine) -> None:
    found = [(line, expected) for line, expected in commands("guides/recipes.md") if not line.startswith(STARTS)]
    assert len(found) > 8
    for line, expected in found:
        printed = (await machine.run(runnable(line))).splitlines()
        assert agree(expected, printed), (line, expected, printed)


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("rice.csv", "\ufeffdelivery,item,count\r\nd1,rice,2\r\n\r\nd2,rice,3\r\n"),
        ("salt.jsonl", '{"delivery": "d1", "item": "salt", "count": 5}\n\n'),
    ],
)
async def test_file_that_is_imported_twice_is_booked_once(machine: Machine, name: str, text: str) -> None:
    (machine.folder / name).write_bytes(text.encode())
    for _ in range(2):
        await machine.run(runnable(f"python load.py {name}"))
    booked = await machine.run(f"crdtmesh state get --parent stock orders/{Path(name).stem}")
    assert 5 == sum(json.loads(booked)["value"].values())


async def test_silent_user_is_not_shown_as_online(machine: Machine) -> None:
    async with running(machine, "python online.py bob") as bob:
        async with running(machine, "python online.py ada"):
            assert "ada bob" == await says(bob, "ada bob")
        assert "bob" == await says(bob, "bob")


async def test_a_nightly_job_runs_on_one_machine(machine: Machine) -> None:
    (line,) = (each for each in PAGE.read_text().splitlines() if each.startswith("*/10 3 * * *"))
    command = line.partition("&& .venv/bin/")[2].replace("\\%", "%").replace("$(date +%F)", "2026-12-22")
    job = f"{sys.executable} -c 'print(1)'"
    assert ["1\n", ""] == [await machine.run(command.replace("./nightly", job)) for _ in range(2)]


async def test_unpaid_order_is_compensated(machine: Machine) -> None:
    deliver = """crdtmesh invoke --parent stock orders/tea book '{"number": "delivery", "count": 5}'"""
    await machine.run(deliver)
    order = json.dumps({"item": "tea", "count": 2, "card": "none"})
    for _ in range(2):
        assert "not paid" in await machine.run(f"crdtmesh invoke --parent order orders/order-8 place '{order}'")

    async def is_back() -> bool:
        return await machine.run(deliver) == "5\n"

    assert await eventually(is_back)


async def test_an_order_whose_payment_was_not_answered_is_placed_again(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.syspath_prepend(machine.folder)
    orders = importlib.import_module("orders")
    asked = []

    async def pay(card: str, number: str) -> None:
        asked.append(number)
        if len(asked) == 1:
            raise TimeoutError

    monkeypatch.setattr(orders, "pay", pay)
    kit = ActorTestKit(orders.system)
    stock = kit.actor(orders.Stock, "jam")
    await stock.book("delivery", 5)
    order = kit.actor(orders.Order, "order-9")
    with pytest.raises(HandlerError):
        await order.place("jam", 2, "4711")
    assert ["paid", "paid"] == [await order.place("jam", 2, "4711") for _ in range(2)]
    assert ["order-9"] * 2 == asked
    assert 3 == await stock.book("delivery", 5)


async def test_the_next_leader_has_a_later_term(machine: Machine) -> None:
    async with running(machine, "python leader.py") as first:
        term = int((await says(first, "leader")).split()[-1])
        async with running(machine, "python leader.py") as second:
            first.send_signal(signal.SIGINT)
            assert term < int((await says(second, "leader")).split()[-1])


def client_machine(folder: Path, node: LocalNode) -> Machine:
    """Returns a machine with the programs of the page, which call this node."""
    made = Machine.make(folder, cluster="unused")
    made.environment["CRDTMESH_ENDPOINT"] = node.grpc
    for match in PYTHON.finditer(PAGE.read_text()):
        (folder / match["name"]).write_text(match["text"])
    return made


async def term_of(leader: asyncio.subprocess.Process) -> int:
    return int((await says(leader, "leader")).split()[-1])


@pytest.mark.long
async def test_leaders_work_through_a_rolling_restart(nodes: Nodes, tmp_path: Path) -> None:
    flags = ("--expected-nodes", "3")
    a = await nodes.start("a", *flags)
    b, c = await asyncio.gather(*(nodes.start(name, *flags, join=a) for name in "bc"))

    async def is_whole() -> bool:
        return await linked([a, b, c]) and await voting([a, b, c])

    assert await eventually(is_whole)
    at_a, at_b = (client_machine(tmp_path / f"at-{node.name}", node) for node in (a, b))
    async with contextlib.AsyncExitStack() as exits:
        first = await exits.enter_async_context(running(at_a, "python leader.py"))
        first_term = await term_of(first)
        second = await exits.enter_async_context(running(at_b, "python leader.py"))

        for node in (c, b, a):
            assert 0 == await node.stop()
            if node is a:  # it stays away until its leader has been replaced
                await says(first, "no longer")
                assert first_term < (second_term := await term_of(second))
            await node.start()
            assert await eventually(is_whole)

        second.send_signal(signal.SIGINT)
        assert second_term < await term_of(first)


def test_the_page_has_its_programs() -> None:
    text, _ = PAGE.read_text().split("\n## Frameworks and scripts\n")  # `test_projects` runs the rest
    assert text.count("ave this as `") == len(PYTHON.findall(text))
