"""The event `late_retries`: work takes effect, fails, and runs again after many other calls with ids."""

from __future__ import annotations

import asyncio
import functools

from crdtmesh.sdk import CallError, Client, KeptCall
from simulations.tasks.late_actors import ANNEX, FRONT, LEDGER, OTHERS_TO_DISPLACE, PRINTER, TILL
from tests.together.features import Clients
from tests.together.findings import Finding, until
from tests.together.world import World

CALLS_AT_ONCE = 40


async def late_retries(world: World, _: Clients) -> None:
    """Dead letters, postponed work, a route without a host and a client's retry must each be applied once."""
    operator, prefix = world.random.choice(world.machines), str(next(world.numbers))
    client = operator.client
    booked = [f"{kind}-{prefix}" for kind in ("client", "passed", "postponed", "reserved", "sold", "submitted")]
    by_client, passed, postponed, reserved, sold, submitted = booked
    await until("jam", functools.partial(client.invoke, "shop", PRINTER, "jam", True))
    await client.send("shop", FRONT, "pass_on", passed, delay=0)
    await client.send("shop", FRONT, "reserve", postponed, delay=0)
    await client.send("shop", FRONT, "reserve", reserved, delay=0)
    await client.send("shop", "late-durable", "sell", sold, parent=TILL, delay=0)
    await client.submit("shop", FRONT, "pass_on", submitted)
    await client.send("shop", FRONT, "archive", prefix, delay=0)
    await _sell(client, by_client)
    await until("first attempts", functools.partial(_has_applied, client, LEDGER, booked))

    await _displace_ids(client, prefix)
    await until("jam", functools.partial(client.invoke, "shop", PRINTER, "jam", False))
    outcome = await _sell(client, by_client)
    letters = [row for row in await _own_work(client) if row.phase == "given up"]
    # Until the upgrade gate has latched, a busy key forgets the id, and the retry can't learn what the route did.
    if outcome != ("applied" if world.has_new_commands else "unknown") or len(letters) != 4:
        raise Finding("late retries", f"the client's retry was {outcome}; dead letters: {letters}")
    await operator.run("calls", "retry", *[letter.id for letter in letters])
    async with world.random.choice(world.machines).hosting("annex"):
        await until("late work", functools.partial(_has_ended, client))
        await until("waiting route", functools.partial(_has_applied, client, ANNEX, [prefix]))
        await until("delete", functools.partial(client.delete, "shop", ANNEX))
    await until("late retries", functools.partial(_has_applied, client, LEDGER, booked))


async def _sell(client: Client, name: str) -> str:
    try:
        await client.invoke("shop", "late-client", "sell", name, parent=TILL, operation_id=name, timeout=60)
    except CallError as error:
        return error.outcome
    return "applied"


async def _displace_ids(client: Client, prefix: str) -> None:
    """Fills the ledger's window for the routes of tasks, and the one that nested calls share with clients' routes."""

    async def call(number: int) -> None:
        await until("traffic", functools.partial(client.send, "shop", FRONT, "pass_on", "", delay=0))
        sell = functools.partial(client.invoke, "shop", "late-other", "sell", "", parent=TILL)
        await until("traffic", functools.partial(sell, operation_id=f"{prefix}-{number}"))

    for start in range(0, OTHERS_TO_DISPLACE, CALLS_AT_ONCE):
        await asyncio.gather(*map(call, range(start, start + CALLS_AT_ONCE)))
    await until("traffic", functools.partial(_has_ended, client, "pass_on"))


async def _own_work(client: Client) -> list[KeptCall]:
    """Leaves out the clients' other work, of which some expires on purpose."""
    return [row for row in await client.kept_calls(limit=10_000) if row.actor.startswith("late-")]


async def _has_ended(client: Client, action: str = "") -> None:
    rows = await _own_work(client)
    if action:
        rows = [row for row in rows if row.action == action and row.phase != "given up"]
    assert not rows, rows


async def _has_applied(client: Client, actor: str, names: list[str]) -> None:
    applied = await client.invoke("shop", actor, "names")
    assert names == [name for name in applied if name in names], applied
