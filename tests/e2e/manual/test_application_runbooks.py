"""The runbooks for wrong data and stuck work repair a node when their commands are run as printed."""

import asyncio
import re
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from crdtmesh.sdk import CallError, Client
from tests.e2e.cli import eventually
from tests.e2e.machine import Machine

PAGE = (Path(__file__).parents[3] / "docs/operations/runbooks.md").read_text()

# The application has its bugs until the file `fixed` exists.
APPLICATION = """
import asyncio
from dataclasses import dataclass
from pathlib import Path

from crdtmesh.sdk import Context, ORSet, System, action, applies

system = System("shop")

@dataclass
class Paid:
    cents: int

@dataclass
class Total:
    cents: int = 0

@system.actor("ledger", state=Total, history="1d")
class Ledger:
    @action
    def pay(self, ctx: Context, cents: int) -> int:
        ctx.emit(Paid(cents))
        return ctx.state.cents

    @applies
    def paid(self, state: Total, event: Paid) -> None:
        state.cents += event.cents if Path("fixed").exists() else -event.cents

@system.actor("visit", unnamed=True, state=Total, ttl="1h")
class Visit:
    @action
    def pay(self, ctx: Context, cents: int) -> None:
        ctx.state.cents += cents

@system.actor("mailer", state=ORSet)
class Mailer:
    @action
    def send(self, ctx: Context, text: str) -> None:
        if not Path("fixed").exists():
            raise ConnectionError("no mail server")
        ctx.state.add(text)

@system.actor("customer", unnamed=True, state=Total, history="1d")
class Customer:
    @action
    def pay(self, ctx: Context, cents: int) -> None:
        ctx.state.cents += cents

@system.actor("importer")
class Importer:
    @action
    async def run(self, ctx: Context) -> None:
        await asyncio.Event().wait()
"""


@pytest.fixture
async def office(tmp_path: Path) -> AsyncIterator[Machine]:
    machine = Machine.make(tmp_path / "office", cluster=tmp_path.name)
    (machine.folder / "shop.py").write_text(APPLICATION)
    node = await machine.start("crdtmesh up --actors shop:system --discovery none --drain-timeout-s 1")
    try:
        assert b"is ready" in await asyncio.wait_for(node.stdout.readline(), 60)
        yield machine
    finally:
        node.terminate()
        await asyncio.wait_for(node.communicate(), 30)


def client_of(machine: Machine) -> Client:
    return Client(f"127.0.0.1:{machine.environment['CRDTMESH_GRPC_PORT']}")


async def follow(machine: Machine, title: str, block: int, call_id: str = "") -> str:
    """Runs one block of commands from a section of the page, and returns their output."""
    section = PAGE.split(f"\n## {title}\n")[1].split("\n## ")[0]
    lines = re.findall(r"```\n(.*?)```", section, re.DOTALL)[block].replace("ID", call_id).splitlines()
    return "".join([await machine.run(line) for line in lines if not line.startswith("#")])


@pytest.mark.long
async def test_wrong_data_is_restored_from_a_backup_or_rebuilt_from_events(office: Machine) -> None:
    async with client_of(office) as client:
        prices = client.map("shop", "prices")
        await prices.put("milk", 95)
        await office.run("crdtmesh backup night.backup")
        await prices.put("milk", 0)
        assert -250 == await client.invoke("shop", "ledger", "pay", 250)

        assert 'Paid {"cents": 250}' in await follow(office, "Wrong data", 0)
        await follow(office, "Wrong data", 1)
        assert {"milk": 95} == await prices.get()

        (office.folder / "fixed").touch()
        await follow(office, "Wrong data", 2)
        assert 251 == await client.invoke("shop", "ledger", "pay", 1)


@pytest.mark.long
async def test_runaway_queue_is_paused_dropped_and_resumed(office: Machine) -> None:
    (office.folder / "fixed").touch()
    async with client_of(office) as client:
        assert "PAUSED" in await follow(office, "A runaway queue", 0)
        await client.send("shop", "mailer", "send", "mistake", delay=0)
        output = await follow(office, "A runaway queue", 1)
        assert "1 would be dropped" in output
        assert "dropped 1" in output
        await client.send("shop", "mailer", "send", "welcome", delay=0)
        assert {"welcome"} == {*await eventually(client.set("shop", "mailer").get)}


@pytest.mark.long
async def test_stuck_work_is_listed_and_then_cancelled_dropped_or_retried(office: Machine) -> None:
    async with client_of(office) as client:
        job = await client.submit("shop", "importer", "run", job_id="import-7")
        await client.send("shop", "mailer", "send", "welcome", delay=0.01)
        await client.send("shop", "mailer", "send", "mistake", delay=3_600, call_id="mistake-1")

        async def has_failed() -> bool:
            return any(call.phase == "given up" for call in await client.kept_calls())

        async def is_sent() -> bool:
            return {"welcome"} == {*(await client.set("shop", "mailer").get() or ())}

        assert await eventually(has_failed)
        listed = await follow(office, "Stuck work", 0)
        assert [] == [text for text in ("import-7", "mistake-1", "no mail server") if text not in listed]

        await follow(office, "Stuck work", 1, call_id="mistake-1")
        with pytest.raises(CallError, match="cancel"):
            await job.result()
        assert "mistake-1" not in [call.id for call in await client.kept_calls()]

        (office.folder / "fixed").touch()
        await follow(office, "Stuck work", 2)
        assert await eventually(is_sent)


@pytest.mark.long
async def test_erased_customer_has_no_state_history_or_waiting_call(office: Machine) -> None:
    async with client_of(office) as client:
        await client.invoke("shop", "ann", "pay", 5, parent="customer")
        await client.send("shop", "ann", "pay", 5, parent="customer", delay=3_600, call_id="renewal")
        await client.set("shop", "ann-wishlist").add("tea")

        await follow(office, "Erasing one customer", 0)

        assert "ann" not in await office.run("crdtmesh state list shop/")
        assert [] == [event async for event in client.history("shop", "ann", parent="customer")]
        assert [] == await client.kept_calls()


async def test_restored_instance_expires_by_the_ttl_of_its_template_again(office: Machine) -> None:
    async with client_of(office) as client:
        await client.invoke("shop", "ann", "pay", 5, parent="visit")
        await office.run("crdtmesh backup night.backup")
        saved = await client.state.get("shop", "visit\x1fann")
        await client.delete("shop", "ann", parent="visit")

        await office.run("crdtmesh state restore night.backup shop/ann --parent visit")

        restored = await client.state.get("shop", "visit\x1fann")
        assert saved.value == restored.value
        assert saved.expires_at < restored.expires_at
