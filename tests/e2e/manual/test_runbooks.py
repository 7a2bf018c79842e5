"""The commands of the runbooks work as they are printed, and a lockout holds under load."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import shutil
import subprocess
import time
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.identity.keys import read_keys
from crdtmesh.sdk.client.client import Client
from crdtmesh.sdk.errors import MailboxFull
from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes, linked
from tests.e2e.disks import full_disk, is_ready, is_unready, needs_linux
from tests.e2e.shop import NAMES, Shop, add, are_the_voters, has, items, warns
from tests.e2e.watch import logged, status

PAGE = (Path(__file__).parents[3] / "docs/operations/runbooks.md").read_text()


async def follow(shop: Shop, title: str, block: int = 0) -> None:
    """Runs one block of commands from a section of the page."""
    section = PAGE.split(f"\n## {title}\n")[1].split("\n## ")[0]
    node, token = shop.office, ""
    for line in re.findall(r"```\n(.*?)```", section, re.DOTALL)[block].splitlines():
        match line.replace("TOKEN", token).split():
            case ["#", "On", name]:
                node = shop.all[NAMES.index(name.rstrip(":"))]
            case ["systemctl", action, "crdtmesh"]:
                if action != "start":
                    await node.stop()
                if action != "stop":
                    await node.start()
            case ["crdtmesh", *words]:
                ran = await shop.run(node, *words)
                assert 0 == ran.code, f"{line}: {ran.out}{ran.err}"
                if words[0] == "invite":
                    token = ran.out.split()[2]
            case _:
                home = shop.home(node)
                variables = {"HOME": str(home), "PATH": os.environ["PATH"], "DATA_DIR": str(node.folder / node.name)}
                await asyncio.to_thread(subprocess.run, ["bash", "-c", line], cwd=home, env=variables, check=True)


@contextlib.asynccontextmanager
async def load(levels: dict[LocalNode, str]) -> AsyncIterator[set[str]]:
    """Writes at each node at its level, and yields the acknowledged items. A failed write fails the test."""
    acknowledged: set[str] = set()
    is_over = False

    async def write(node: LocalNode, level: str) -> None:
        async with Client(node.grpc, timeout=20.0) as client:
            while not is_over:
                item = f"{node.name} {time.monotonic()}"
                operation = Operation("add", (item,))
                await client.state.update("test", "orders", "ORSet", operation, write=level, without_value=True)
                acknowledged.add(item)
                await asyncio.sleep(0.005)

    async with asyncio.TaskGroup() as writers:
        for node, level in levels.items():
            writers.create_task(write(node, level))
        yield acknowledged
        is_over = True


def last_write_s(found: set[str], *writers: str) -> float:
    return max((float(item.split()[1]) for item in found if item.startswith(writers)), default=0.0)


def forget_revocations(shop: Shop, node: LocalNode) -> None:
    """A thief would not let the stolen node obey its own ban."""
    shop.identity(node).revocations.unlink(missing_ok=True)


@pytest.mark.long
async def test_stolen_machine_is_locked_out_under_load_and_can_be_readmitted(nodes: Nodes) -> None:
    shop = Shop(nodes)
    office, till, stock = shop.all
    await shop.start()
    mistyped = await shop.run(office, "members", "revoke", "til")
    assert "did you mean 'till'" in mistyped.err

    async with load({office: "majority", stock: "majority", till: "local"}) as acknowledged:
        await asyncio.sleep(0.3)
        began_s = time.monotonic()
        await follow(shop, "A stolen machine")
        returned_s = time.monotonic()
        await asyncio.sleep(1)

    at_members = await items(office) | await items(stock)
    read_s, changed_s = last_write_s(await items(till), "office", "stock"), last_write_s(at_members, "till")
    print(f"the last write crossed {max(read_s, changed_s) - began_s:.2f} s after the command began")
    assert 0 < read_s < returned_s
    assert 0 < changed_s < returned_s
    assert {item for item in acknowledged if not item.startswith("till")} <= at_members
    assert await are_the_voters(office, stock)
    new, old, same = (read_keys(shop.identity(node).gossip_keys) for node in shop.all)
    assert new == same
    assert {*new}.isdisjoint(old)

    await follow(shop, "A stolen machine", block=1)
    assert "office" == shop.identity(till).inviter("till").read_text(), "on an empty disk it would wait for the office"
    assert await eventually(lambda: are_the_voters(*shop.all), timeout_s=90)


@pytest.mark.long
async def test_node_that_was_off_refuses_the_stolen_machine_once_it_has_met_a_member(nodes: Nodes) -> None:
    shop = Shop(nodes)
    office, till, stock = shop.all
    await shop.start()
    await asyncio.gather(stock.kill(), till.kill())
    ran = await shop.run(office, "members", "revoke", "till")
    assert 1 == ran.code
    assert "lockout is incomplete" in ran.out
    assert "stock has not confirmed" in ran.out

    await office.kill()
    await asyncio.gather(stock.start(), till.start())
    assert await eventually(lambda: linked([stock, till]))
    async with load({stock: "local", till: "local"}):
        await office.start()
        assert await add(office, "secret")
        assert await eventually(lambda: has(stock, "secret"))
        met_s = time.monotonic()
        await follow(shop, "A stolen machine")
    await asyncio.gather(*(node.kill() for node in shop.all))
    forget_revocations(shop, till)
    await asyncio.gather(stock.start(), till.start())

    assert await eventually(lambda: warns(till, "is revoked"))
    assert await is_unready(till)
    assert await add(till, "local"), "a revoked node serves its own machine"
    assert not await has(till, "secret")
    assert last_write_s(await items(till), "stock") < met_s
    assert last_write_s(await items(stock), "till") < met_s


@pytest.mark.long
async def test_stolen_ca_key_is_replaced(nodes: Nodes) -> None:
    shop = Shop(nodes)
    await shop.start()
    await follow(shop, "A stolen machine with the CA's key")

    assert await eventually(lambda: are_the_voters(shop.till, shop.stock))
    assert await add(shop.till, "secret", "all")
    assert not await has(shop.office, "secret")


@pytest.mark.long
async def test_stock_of_a_stolen_machine_is_freed_also_after_a_restore_from_before_the_theft(nodes: Nodes) -> None:
    shop = Shop(nodes)
    office, till, stock = shop.all
    await shop.start()

    async def change(node: LocalNode, name: str, amount: int) -> None:
        async with Client(node.grpc, timeout=30) as client:
            await client.state.update("test", "tea", "BoundedCounter", Operation(name, (amount,)), write="all")

    async def is_sold_after_the_runbook() -> bool:
        assert await eventually(lambda: are_the_voters(office, stock))
        assert await eventually(lambda: warns(office, "stock of 90 in 1 bounded counters"))
        await follow(shop, "Stranded stock")
        await change(stock, "decrement", 90)
        return not await warns(office, "state reclaim")

    await change(till, "increment", 90)
    assert await eventually(lambda: add(till, "before the backup", "all"))
    backup = str(nodes.folder / "night.backup")
    assert 0 == (await shop.run(office, "backup", backup, "--data-dir", str(nodes.folder / "office"))).code
    await till.kill()
    await follow(shop, "A stolen machine")
    assert await is_sold_after_the_runbook()

    for node in (office, stock):
        await node.kill()
        shutil.rmtree(nodes.folder / node.name)
        restored = await shop.run(node, "restore", backup, "--data-dir", str(nodes.folder / node.name))
        assert "crdtmesh state reclaim" in restored.out
    await asyncio.gather(office.start(), stock.start())
    assert await is_sold_after_the_runbook()


@pytest.mark.long
@needs_linux
async def test_node_resumes_after_a_full_disk_and_starts_empty_after_a_lost_one(nodes: Nodes) -> None:
    shop = Shop(nodes)
    await shop.start()
    with full_disk(shop.till):
        assert not await add(shop.till, "in doubt")
        assert await is_unready(shop.till)
        assert await warns(shop.till, "refuses writes")
        await follow(shop, "A hanging, full or lost disk")
        assert await add(shop.office, "meanwhile", "majority")
    assert await eventually(lambda: is_ready(shop.till))
    assert await eventually(lambda: has(shop.office, "in doubt"))

    await follow(shop, "A hanging, full or lost disk", block=1)

    assert await eventually(lambda: add(shop.till, "replaced", "all"))
    assert await eventually(lambda: has(shop.till, "meanwhile"))


async def test_sole_survivor_gets_its_majority_back(nodes: Nodes) -> None:
    shop = Shop(nodes, "expected_nodes = 3\n")
    await shop.start()
    await asyncio.gather(shop.till.kill(), shop.stock.kill())
    await follow(shop, "Two of three machines are gone")

    assert await eventually(lambda: add(shop.office, "alone", "majority"))


@pytest.mark.long
async def test_expired_nodes_serve_and_rejoin_and_an_ageing_node_renews_itself(nodes: Nodes) -> None:
    shop = Shop(nodes)
    await shop.start()
    for node, age_days in zip(shop.all, (400, 400, 300), strict=True):
        await node.kill()
        shop.certify(node, age_days=age_days)
    await asyncio.gather(*(node.start() for node in shop.all))
    assert await add(shop.till, "isolated")
    assert await warns(shop.till, "crdtmesh invite till")
    assert await eventually(lambda: warns(shop.stock, "can't be renewed automatically"))
    assert await logged("identity.needs_attention", shop.stock)
    assert not await has(shop.stock, "isolated")

    await follow(shop, "An expired certificate")

    async def is_renewed() -> bool:
        return (await status(shop.stock)).security.certificate_ends_s > time.time() + 360 * 86_400

    assert await eventually(lambda: has(shop.stock, "isolated"))
    assert await eventually(is_renewed)


@pytest.mark.long
async def test_overloaded_node_refuses_updates_says_so_and_recovers(nodes: Nodes) -> None:
    shop = Shop(nodes)
    await shop.start()
    operations = [Operation("add", (number,)) for number in range(60)]
    async with Client(shop.office.grpc) as client:

        async def is_refused() -> bool:
            update = partial(client.state.update, "test", type_name="ORSet", operations=operations, timeout=0.6)
            results = await asyncio.gather(*(update(f"cart-{each}") for each in range(1_000)), return_exceptions=True)
            return any(isinstance(result, MailboxFull) and result.outcome == "not_applied" for result in results)

        assert await eventually(is_refused)
    await follow(shop, "An overloaded node")

    assert await warns(shop.office, "refused for overload")
    assert await eventually(lambda: add(shop.office, "milk"))
