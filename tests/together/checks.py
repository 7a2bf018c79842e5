"""What must hold once an event has settled. Each check is repeated until it passes."""

from __future__ import annotations

import datetime as dt
import time

from crdtmesh.sdk import SoldOut
from tests.e2e.disks import is_ready
from tests.together.findings import until
from tests.together.model import ACCOUNTS, DELETED_MEMBERS, LEDGERS, Count
from tests.together.readers import States, call_all, compare
from tests.together.world import World

RESTOCK = 10
# Younger guests are left to the next step's check, so that a step need not wait for them.
GUEST_AGE_S = 8


async def work_is_done(world: World) -> None:
    rows = await world.first.client.kept_calls()
    if expired := [row.id for row in rows if row.actor == "perishable" and row.phase == "given up"]:
        await world.first.client.drop_calls(*expired)
    for machine in world.machines:
        work = (await machine.client.status()).work
        assert not (left := [row for row in work if row.actor != "clock" or row.dead]), f"{machine.name}: {left}"


async def books(world: World) -> States:
    """Calls at every node return what the model predicts. Returns the states."""
    model, client = world.model, world.first.client
    states = await call_all(world, client, "read")
    ids = {name: states[name]["ids"] for name in (*LEDGERS, *ACCOUNTS)}
    ids["prices"] = (await client.invoke("shop", "prices", "read"))["ids"]
    ids["board"] = await board(world)
    ids["office"] = (await world.office.client.invoke("office", "office", "read"))["ids"]
    differences = [f"{name}: {each}" for name in ids for each in model.books[name].differences(ids[name])]
    differences += [f"takings: {each}" for each in model.counts["takings"].differences(states["takings"])]
    assert not differences, differences
    assert {*ids["nested"]} == {*ids["replies"]}, "a job has no reply"
    compare({name: model.account(name, ids[name]) for name in ACCOUNTS}, states)
    for machine in world.machines[1:]:
        compare(states, await call_all(world, machine.client, "read"))
    for name, stored in ids.items():
        model.books[name].sure.update(stored)
    model.counts["takings"] = Count(states["takings"], states["takings"])
    return states


async def board(world: World) -> list[str]:
    """No node's `init` has reset the tax. Returns the other names on the board."""
    client = world.first.client
    if not (world.model.tax or world.is_old):
        await client.invoke("shop", "board", "put", {"name": "tax", "value": 19}, write="all")
        world.model.tax = 19
    names = dict(await client.invoke("shop", "board", "read"))
    assert world.model.tax == names.pop("tax"), "init has reset the tax"
    return [*names]


async def histories(world: World) -> None:
    """Each sale is one event, and the projection has applied each account's events in their order."""
    client = world.random.choice(world.machines).client
    audit = (await client.invoke("shop", "audit", "read"))["ids"]
    for name in ACCOUNTS:
        events = [event async for event in client.history("shop", name, parent=world.callers.template)]
        sales = [event.value["sale"] for event in events if event.name == "Sold"]
        assert not (found := [*world.model.books[f"history of {name}"].differences(sales)]), f"{name}: {found}"
        assert [*range(1, len(events) + 1)] == [event.place for event in events], f"{name}: sequence numbers"
        assert sales == [sale for sale in audit if sale in sales], f"{name}: the projection differs"


async def expiry(world: World) -> None:
    for machine in world.machines:
        assert not (left := [entry.key async for entry in machine.client.state.list("shop", "session/")]), left
        members = [entry async for entry in machine.client.state.list("shop", "member/")]
        assert not (found := [*world.model.books["members"].differences(entry.value for entry in members)]), found
    for entry in members[:DELETED_MEMBERS] + members[-1:]:
        assert (await machine.client.state.get("shop", entry.key)).expires_at, f"{entry.key} never expires"


async def table(world: World) -> None:
    """Every node has each edit, in a whole row."""
    for machine in world.machines:
        rows = [entry.value async for entry in machine.client.state.list("shop", parent="parcels")]
        assert not (fragments := [row for row in rows if row.keys() != {"id", "note"}]), fragments
        packed = [row["id"] for row in rows if row["note"] == "packed"]
        if world.has_new_commands:  # the previous release has no queries
            selected = await machine.client.table("shop", "parcels").select(("note", "=", "packed"))
            assert sorted(packed) == sorted(row["id"] for row in selected), f"{machine.name}: the query differs"
        assert not (found := [*world.model.books["parcels"].differences(packed)]), f"{machine.name}: {found}"


async def stream(world: World) -> None:
    """Every node has each record once."""
    for machine in world.machines:
        scans = [record.value async for record in machine.client.stream("shop", "scans").read()]
        assert not (found := [*world.model.books["scans"].differences(scans)]), f"{machine.name}: {found}"


async def offline_work(world: World) -> None:
    """Each call of the per-node actor has run once at its node, and no expired call has run."""
    if world.model.release.has_offline_work:
        client = world.random.choice(world.machines).client
        gateway = await client.invoke("shop", "gateway", "read", node=world.first.name)
        assert not (found := [*world.model.books["gateway"].differences(gateway["ids"])]), found
        assert [] == (await client.invoke("shop", "perishable", "read"))["ids"], "expired calls have run"


async def instance_ttl(world: World) -> None:
    regular = await world.first.client.invoke("shop", "rita", "read", parent="regular")
    assert not (found := [*world.model.books["rita"].differences(regular["ids"])]), found
    for machine in world.machines:
        guests = [each.name for each in await machine.client.instances("shop", parent="guest")]
        guests += [
            entry.key.removeprefix("guest\x1f") async for entry in machine.client.state.list("shop", "guest\x1f")
        ]
        old = [name for name in guests if int(name.partition("-")[0]) < time.monotonic() - GUEST_AGE_S]
        assert not old, f"{machine.name} still has {old}"


async def cron(world: World) -> None:
    ticks = [*map(dt.datetime.fromisoformat, (await world.first.client.invoke("shop", "clock", "read"))["ids"])]
    assert len({*ticks}) == len(ticks), f"an occurrence ran twice: {ticks}"
    assert ticks, "no occurrence has run"
    assert dt.datetime.now(dt.UTC) - max(ticks) < dt.timedelta(seconds=5), f"the last occurrence is {max(ticks)}"


async def optional_parts(world: World) -> None:
    """The actions and actors that the release has added work."""
    client, release = world.random.choice(world.machines).client, world.model.release
    for number in release.actions:
        assert number == await client.invoke("shop", ACCOUNTS[0], f"optional{number}", parent=release.template)
    for number in release.actors:
        await client.invoke("shop", f"optional{number}", "record", "used")


async def stock(world: World) -> None:
    """All nodes have the model's count, and one node can sell all of it and no more. Then each gets a delivery."""
    counters = [machine.client.counter("shop", "stock", kind="BoundedCounter") for machine in world.machines]
    values = {await counter.get() for counter in counters}
    assert 1 == len(values), f"the nodes count {values}"
    value, seller = values.pop(), world.random.choice(counters)
    assert not (found := [*world.model.counts["stock"].differences(value)]), found
    world.model.counts["stock"] = count = Count(value, value)
    if world.is_old:
        return

    async def change(operation, amount: int) -> None:
        name = f"stocktaking-{next(world.numbers)}"

        async def attempt() -> None:
            await free_stranded_stock(world)
            await operation(abs(amount), operation_id=name)

        await until("stranded stock", attempt)
        count.record(amount, "applied")

    await change(seller.decrement, -value)
    try:
        await seller.decrement(1)
    except SoldOut:
        for counter in counters:
            await change(counter.increment, RESTOCK)
    else:
        raise AssertionError("more was sold than there is")


async def free_stranded_stock(world: World) -> None:
    """Does what the warning says, and only if there is one."""
    if world.has_new_commands and any("state reclaim" in each for each in (await world.first.client.status()).warnings):
        await world.first.run("state", "reclaim")


async def health(world: World) -> None:
    await free_stranded_stock(world)
    for machine in (*world.machines, world.office):
        assert await is_ready(machine), f"{machine.name} is not ready"
        warnings = (await machine.client.status()).warnings
        assert world.is_old or not warnings, f"{machine.name}: {warnings}"
