"""What happens to the shop. Each event follows the manual's procedure, and ends with all members running."""

from __future__ import annotations

import asyncio
import copy
import dataclasses
import functools
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from crdtmesh.sdk import CallError, RightsUnreachable
from tests.e2e.disks import HANGS_MS, is_ready
from tests.together.features import OUTAGE, SLOWNESS, TIMEOUT_S, Clients
from tests.together.findings import Finding, until
from tests.together.late_retries import late_retries
from tests.together.machines import Machine, variables_of
from tests.together.model import ACCOUNTS, DELETED_MEMBERS, DORMANT, LEDGERS, Release
from tests.together.nursery import REPLACE_AFTER_S
from tests.together.world import MACHINES_MAX, MACHINES_MIN, VOTERS_MAX, Backup, World, voters_at

BURST_CALLS = 300
KEPT_STOCK = 100
MISTAKEN_CALLS = 10
PATIENT = ("--timeout", "60")


@dataclass(frozen=True)
class Event:
    """Attributes:
    errors: the codes that clients may get meanwhile.
    loses_disk: clients write at `majority`, as the manual asks of those who want to survive that.
    holds_restored: the features of `RESTORED` start after the event, so the model knows what a backup holds.
    """

    happen: Callable[[World, Clients], Awaitable[None]]
    errors: frozenset[str] = OUTAGE
    is_possible: Callable[[World], bool] = lambda _: True
    loses_disk: bool = False
    holds_restored: bool = False


async def deploy(world: World, release: Release) -> None:
    """Replaces the hosts one by one. Every release here follows the guide, so `actors check` must call it safe."""
    old = world.model.release
    for number in {*old.actors} - {*release.actors}:
        await until("delete", functools.partial(world.first.client.delete, "shop", f"optional{number}"))
    await world.first.run("actors", "check", "tests.together.application:shop", *PATIENT, **variables_of(release))
    world.callers = dataclasses.replace(
        old, action_name=min(old.action_name, release.action_name), actor_name=min(old.actor_name, release.actor_name)
    )
    for machine in world.random.sample(world.machines, len(world.machines)):
        await machine.deploy(release)
        await asyncio.sleep(0.3)
    world.callers = world.model.release = release


def releasing(attribute: str, change: Callable, **options) -> Event:
    async def happen(world: World, _: Clients) -> None:
        model, old = world.model, world.model.release
        await deploy(world, dataclasses.replace(old, **{attribute: change(getattr(old, attribute))}))
        model.earlier = [] if attribute == "field_name" else [*model.earlier, old]  # a migration has no rollback
        if attribute == "fields" and model.release.fields:
            await mark(world, model.release.fields[-1])

    return Event(happen, **{"errors": SLOWNESS, **options})


def adding(attribute: str) -> Event:
    return releasing(attribute, lambda numbers: (*numbers, max(numbers, default=-1) + 1))


def removing(attribute: str) -> Event:
    def is_possible(world: World) -> bool:
        return bool(getattr(world.model.release, attribute))

    return releasing(attribute, lambda numbers: numbers[:-1], is_possible=is_possible)


def renaming(attribute: str, **options) -> Event:
    return releasing(attribute, lambda count: count + 1, **options)


async def mark(world: World, number: int) -> None:
    """Writes an optional field, which later releases must keep even if they lack it."""
    account = world.random.choice([each for each in ACCOUNTS if each != DORMANT])
    argument, parent = {"number": number, "value": next(world.numbers)}, world.callers.template
    await until("mark", lambda: world.first.client.invoke("shop", account, "mark", argument, parent=parent))
    world.model.extras[account][number] = argument["value"]


async def rollback(world: World, _: Clients) -> None:
    await deploy(world, world.model.earlier.pop())


async def migrate(world: World, _: Clients) -> None:
    model = world.model
    removed = {number for extras in model.extras.values() for number in extras} - {*model.release.fields}
    drops = [f"--drop=extra{number}" for number in removed]
    machine = world.random.choice(world.machines)
    await until("migrate", lambda: machine.run("actors", "migrate", "shop/", *drops, *PATIENT))
    for number in removed:
        model.drop(number)
    model.earlier.clear()


async def restart(world: World, _: Clients, *, end: Callable[[Machine], Awaitable[None]]) -> None:
    machine = world.random.choice([*world.machines, world.office])
    await end(machine)
    await asyncio.sleep(world.random.choice((0, 1, 4)))
    await world.start(machine)


async def night(world: World, clients: Clients) -> None:
    """All machines are shut down or lose power. In the morning a bare majority starts, and must be able to sell."""
    for machine in world.machines:
        await trade(world, machine, clients, 10)
    end = world.random.choice((Machine.stop, Machine.stop, Machine.kill))
    machines = world.random.sample(world.machines, len(world.machines))
    for machine in (world.office, *machines):
        if machine is machines[-1]:
            voters = await voters_at(machine)
        await end(machine)
    machines.sort(key=lambda machine: machine.name not in voters)
    majority = len(voters) // 2 + 1
    await asyncio.gather(*map(world.start, machines[:majority]))
    if not world.is_old:
        await trade(world, machines[0], clients, -1)
    await asyncio.gather(*map(world.start, (world.office, *machines[majority:])))


async def trade(world: World, machine: Machine, clients: Clients, amount: int) -> None:
    counter, name = machine.client.counter("shop", "stock", kind="BoundedCounter"), f"trade-{next(world.numbers)}"
    change = counter.increment if amount > 0 else counter.decrement
    await until("stock of a majority", lambda: change(abs(amount), operation_id=name))
    clients.model.counts["stock"].record(amount, "applied")


async def keep_stock(world: World, _: Clients) -> None:
    """A till stops with `keep_stock`. A peer cannot sell its share meanwhile, and the till sells it when it is back."""
    till, peer = world.random.sample(world.machines, 2)
    name = f"kept-{next(world.numbers)}"  # a counter of its own, because the clients could use up the till's share
    at_till, at_peer = (each.client.counter("shop", name, kind="BoundedCounter") for each in (till, peer))

    async def is_delivered() -> None:
        await at_till.increment(KEPT_STOCK, operation_id=f"{name}-delivery")
        assert KEPT_STOCK == await at_peer.get()

    async def is_refused() -> None:
        try:
            await at_peer.decrement(KEPT_STOCK, operation_id=f"{name}-refused")
        except RightsUnreachable:
            return
        raise AssertionError(f"{peer.name} sold the share of {till.name}")

    await till.stop()
    await world.start(till, "--keep-stock")
    await world.agree_on_voters()
    await until("delivery", is_delivered)
    await till.stop()
    await until("kept stock", is_refused)
    await world.start(till)
    await until("sale of kept stock", lambda: at_till.decrement(KEPT_STOCK, operation_id=f"{name}-sale"))


async def serve_without(world: World, missing: Machine) -> None:
    """Waits until the other machines have taken over all single-writer actors."""
    client = world.random.choice(world.others(missing)).client

    async def check() -> None:
        await asyncio.gather(*(client.invoke("shop", name, "read", timeout=TIMEOUT_S) for name in LEDGERS))

    await until("failover", check)


async def partition(world: World, _: Clients) -> None:
    alone = world.random.choice(world.machines)
    alone.isolate_from(world.others(alone))
    for machine in world.others(alone):
        machine.isolate_from([alone])
    await asyncio.sleep(world.random.choice((1, 4, 13)))  # before a failover, after that of actors, and of jobs
    await serve_without(world, alone)
    for machine in world.machines:
        machine.isolate_from([])


async def runaway_queue(world: World, clients: Clients) -> None:
    """Queues stay paused through a fault. The mistaken calls of `slow` are dropped, and all other work must follow."""
    actors = ("slow", "worker", "outbox", "delayed", "topic")

    async def pause(actor: str) -> None:
        assert () == (await clients.any_client().pause_calls("shop", actor)).unreached

    for actor in actors:
        await until("pause", functools.partial(pause, actor))
    for number in range(MISTAKEN_CALLS):  # the model does not have them, so it reports any that runs
        await clients.any_client().send("shop", "slow", "record", f"mistake-{number}", delay=0, write="majority")
    await world.random.choice((partition, functools.partial(restart, end=Machine.kill)))(world, clients)
    operator = world.random.choice(world.machines)

    async def all_wait(count: int) -> None:
        for machine in world.machines:
            assert count == sum(row.waiting for row in (await machine.client.status()).work if row.actor == "slow")

    await until("paused work", functools.partial(all_wait, MISTAKEN_CALLS))
    await operator.run("calls", "drop", "--actor", "shop/slow", "--phase", "waiting", *PATIENT)
    await until("dropped work", functools.partial(all_wait, 0))
    for actor in actors:
        await operator.run("calls", "resume", "--actor", f"shop/{actor}", *PATIENT)


async def burst(world: World, clients: Clients) -> None:
    """Six times as many calls as the actor can serve before their deadline. A refused call must leave no trace."""

    async def call(name: str) -> None:
        outcome = await clients.attempt(lambda at: at.invoke("shop", "slow", "record", name, timeout=1), attempts=1)
        clients.record(name, outcome, "slow")

    await asyncio.gather(*(call(f"b{next(world.numbers)}") for _ in range(BURST_CALLS)))


async def hanging_disk(world: World, _: Clients) -> None:
    machine = world.random.choice(world.machines)

    async def is_health_true() -> None:
        try:
            await machine.client.register("shop", "probe", timeout=1).set(next(world.numbers))
        except CallError:
            assert not await is_ready(machine), f"{machine.name} reports ready, and serves nothing"
        else:
            raise AssertionError(f"{machine.name} acknowledged a write without its disk")

    machine.delay_syncs(HANGS_MS)
    try:
        await until("readiness", is_health_true)
        await serve_without(world, machine)
    finally:
        machine.delay_syncs(0)


async def backup(world: World, _: Clients) -> None:
    file = world.folder / f"{next(world.numbers)}.backup"
    await world.random.choice(world.machines).run("backup", str(file))
    world.backup = Backup(file, copy.deepcopy(world.model))


async def restore(world: World, _: Clients) -> None:
    machine = world.random.choice(world.machines)
    await machine.kill()
    machine.erase("data")
    await machine.run("restore", str(world.backup.file))
    await world.start(machine)


def can_restore_state(world: World) -> bool:
    """The command refuses a selection that the backup lacks, as that of a shop's first step does."""
    saved = world.backup
    return bool(saved and not world.is_old and all(saved.model.books[name].sure for name in ("prices", "members")))


async def state_restore(world: World, _: Clients) -> None:
    """Somebody deletes the members, and the operator also takes the accounts and prices from the backup."""
    machine, saved = world.random.choice(world.machines), world.backup
    for name in sorted(saved.model.books["members"].sure)[:DELETED_MEMBERS]:
        await until("delete", functools.partial(machine.client.state.delete, "shop", f"member/{name}", write="all"))
    for selection in (("shop/prices", "--prefix=shop/member/"), ("--prefix=shop/", "--parent", world.callers.template)):
        await until(
            "restore", functools.partial(machine.run, "state", "restore", str(saved.file), *selection, *PATIENT)
        )
    world.model.restore(saved.model)


async def add_node(world: World, _: Clients) -> None:
    if len(world.machines) == MACHINES_MAX:
        leaving = world.random.choice(world.machines[1:])
        await leaving.leave()
        world.machines.remove(leaving)
    await world.add()


async def spare_machine(world: World) -> Machine:
    """Returns a machine that the mesh can lose."""
    if len(world.machines) == MACHINES_MIN:
        await world.add()
        await world.agree_on_voters()
    return world.random.choice(world.machines[1:])


async def remove_node(world: World, _: Clients) -> None:
    machine = await spare_machine(world)
    await machine.kill()
    world.machines.remove(machine)
    await until("remove", lambda: world.first.client.remove_member(machine.name))


async def replace_node(world: World, _: Clients) -> None:
    machine = world.random.choice(world.machines[1:])
    await machine.kill()
    machine.erase("data", "identity")
    await world.invite(machine)
    await world.start(machine)


async def revoke_node(world: World, _: Clients) -> None:
    machine = await spare_machine(world)
    await until("revoke", lambda: world.first.run("members", "revoke", machine.name, *PATIENT))
    world.machines.remove(machine)
    await machine.kill()


async def voters_max(world: World, _: Clients) -> None:
    """A rolling restart switches the setting on or off."""
    if not world.is_limited:
        await spare_machine(world)
    world.is_limited = not world.is_limited
    for machine in world.random.sample(world.machines, len(world.machines)):
        await machine.stop()
        await world.start(machine)


async def evening(world: World, _: Clients) -> None:
    """Two of three voters are shut down. Only the first can hand its vote over, so the rest keeps a majority."""
    await spare_machine(world)
    voters = await voters_at(world.first)
    stopping = world.random.sample([machine for machine in world.machines if machine.name in voters], 2)
    for machine in stopping:
        await machine.stop()
    staying = [machine for machine in world.machines if machine not in stopping]

    async def check() -> None:
        found = await voters_at(staying[0])
        assert VOTERS_MAX == len(found), f"the voters are {found}"
        assert {machine.name for machine in staying} <= found, f"the voters are {found}"
        await staying[0].client.state.swap("shop", "evening", next(world.numbers))

    await until("handover", check)
    await asyncio.gather(*map(world.start, stopping))


async def voter_outage(world: World, _: Clients) -> None:
    """A voter loses power, and is replaced after a while. It returns as a member without a vote."""
    await spare_machine(world)
    voters = await voters_at(world.first)
    machine = world.random.choice([each for each in world.machines[1:] if each.name in voters])
    began_s = time.monotonic()
    await machine.kill()

    async def check() -> None:
        found = await voters_at(world.first)
        assert {each.name for each in world.others(machine)} == found, f"the voters are {found}"

    await until("replacement", check)
    if time.monotonic() < began_s + REPLACE_AFTER_S:
        raise Finding("replacement", f"{machine.name} was replaced too early")
    await world.start(machine)


async def upgrade(world: World, _: Clients) -> None:
    for machine in world.random.sample(world.machines, len(world.machines)):
        await machine.stop()
        machine.nursery = world.versions.tested
        await world.start(machine)
        await world.agree_on_voters()
    world.is_old = False


EVENTS: dict[str, Event] = {
    **{f"add_{kind}": adding(f"{kind}s") for kind in ("field", "action", "actor")},
    **{f"remove_{kind}": removing(f"{kind}s") for kind in ("field", "action", "actor")},
    "rename_field": renaming("field_name", errors=SLOWNESS | {"handler_error"}),  # old hosts refuse a migrated state
    "rename_action": renaming("action_name"),
    "rename_actor": renaming("actor_name"),
    "rollback": Event(rollback, SLOWNESS, lambda world: bool(world.model.earlier)),
    "migrate": Event(migrate, SLOWNESS, lambda world: world.has_new_commands),
    "stop": Event(functools.partial(restart, end=Machine.stop)),
    "crash": Event(functools.partial(restart, end=Machine.kill)),
    "night": Event(night),
    "keep_stock": Event(keep_stock, OUTAGE, lambda world: world.has_new_commands),
    "partition": Event(partition),
    "runaway_queue": Event(runaway_queue, OUTAGE, lambda world: world.has_new_commands),
    "late_retries": Event(late_retries, SLOWNESS, lambda world: world.has_new_commands),
    "burst": Event(burst, SLOWNESS),
    "hanging_disk": Event(hanging_disk, OUTAGE, lambda world: world.versions.can_hang_disks and not world.is_old),
    "backup": Event(backup, SLOWNESS, holds_restored=True),
    "restore": Event(restore, OUTAGE, lambda world: bool(world.backup), loses_disk=True),
    "state_restore": Event(state_restore, SLOWNESS, can_restore_state, holds_restored=True),
    "add_node": Event(add_node),
    "remove_node": Event(remove_node, loses_disk=True),
    "replace_node": Event(replace_node, loses_disk=True),
    "revoke_node": Event(revoke_node, loses_disk=True),
    "voters_max": Event(voters_max, OUTAGE, lambda world: world.has_new_commands),
    "evening": Event(evening, OUTAGE, lambda world: world.is_limited),
    "voter_outage": Event(voter_outage, OUTAGE, lambda world: world.is_limited),
    "upgrade": Event(upgrade, OUTAGE, lambda world: world.is_old),
}
