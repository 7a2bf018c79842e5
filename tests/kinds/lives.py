"""The ways in which an instance begins and ends, and a survey of the parts that show whether it exists."""

import asyncio
import itertools
from contextlib import suppress
from typing import NamedTuple

from crdtmesh.cli.state.restored_entries import Restorer
from crdtmesh.common.entry_keys import INSTANCE_SEPARATOR, RecordKind, split_entry_key
from crdtmesh.node.data.backup_entries import SavedEntry
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.sdk import ActorRef, System, action, listens, timer
from tests.kinds.actors import RUNS, SYSTEM, Called
from tests.kinds.table import FAMILIES

PERIOD_S = 600
TTL_S = 2 * PERIOD_S - 1  # an instance that began in the first second ends before the second occurrence
"""Ends just before an occurrence, because a turn that is running at the expiry would store the state again."""

WAYS_OUT = {
    "single-writer": ("client.delete", "ctx.delete", "expiry"),
    "CRDT": ("client.delete", "expiry"),
    "stateless": ("client.delete",),
    "concurrent": ("client.delete",),
}

_TRIGGERS = {"timer", "cron", "schedule", "subscription"}


class Living(Called):
    @action
    async def work(self, ctx, duration_s: float):
        await asyncio.sleep(duration_s)

    @action
    async def add_slowly(self, ctx, duration_s: float):
        await asyncio.sleep(duration_s)
        self.add(ctx)

    @timer(every=PERIOD_S)
    def on_timer(self, ctx):
        RUNS[ctx.ref, "timer"] += 1

    @timer(cron=f"*/{PERIOD_S // 60} * * * *")
    def on_cron(self, ctx):
        RUNS[ctx.ref, "cron"] += 1

    @listens("news")
    def on_message(self, ctx, text: str):
        RUNS[ctx.ref, "subscription"] += 1


class InterruptedRestorer(Restorer):
    """Stops after it has written a state, and before it records the instance."""

    async def _record(self, state, kind):
        raise InterruptedError


class LateRestorer(Restorer):
    """A call creates the instance after it was found missing, and before it is written."""

    async def _write(self, saved, live, operations):
        name, parent = split_entry_key(saved.key.key)
        for _ in range(2):
            await self.client.invoke(SYSTEM, name, "add", parent=parent)
        return await super()._write(saved, live, operations)


class Instance(NamedTuple):
    """An instance with its ways in and out. Its twin has the same name and another template."""

    family: str
    way_in: str
    way_out: str
    is_twin: bool = False

    @property
    def name(self):
        return f"{self.family}-{self.way_in}-{self.way_out}"

    @property
    def parent(self):
        return self.family + "-expiring" * (self.way_out == "expiry") + "-twin" * self.is_twin

    @property
    def is_stateful(self):
        return "state" in FAMILIES[self.family]

    @property
    def parts(self):
        """What `survey` finds while it exists. The first turn of a single-writer instance stores its initial state."""
        has_state = self.family == "single-writer" or (self.is_stateful and self.way_in != "spawn")
        return _TRIGGERS | ({"listed", "state"} if has_state else {"listed"})

    def request(self, method, *arguments, **options):
        return method(SYSTEM, self.name, *arguments, parent=self.parent, **options)

    async def begin(self, client):
        key = EntryKey(SYSTEM, f"{self.parent}{INSTANCE_SEPARATOR}{self.name}", "PNCounter")
        if self.way_in == "call":
            await self.request(client.invoke, "add")
        elif self.way_in == "spawn":
            await self.request(client.spawn)
        elif self.way_in == "revival":  # like a write that was concurrent with the end, this leaves only a state
            await client.counter(SYSTEM, key.key).increment()
        elif self.way_in == "repeated-restore":
            with suppress(InterruptedError):
                await self._restore_missing(InterruptedRestorer, client, key)
            await self._restore_missing(Restorer, client, key)
        elif self.way_in == "late-restore":
            await self._restore_missing(LateRestorer, client, key)
            assert 2 == await self.request(client.invoke, "count")
        else:
            result = await Restorer(client, "local", only_missing=False, is_dry_run=False).restore(self._saved(key))
            assert ("created", "") == (result.action, result.reason)

    async def _restore_missing(self, restorer, client, key):
        await restorer(client, "local", only_missing=True, is_dry_run=False).restore(self._saved(key))

    def _saved(self, key):
        has_ballot = self.family == "single-writer"
        return SavedEntry(
            key=key._replace(type_name="LWWRegister") if has_ballot else key,
            value={"count": 1} if has_ballot else 1,
            store=None,
            expires_ms=None,
            has_lifetime=self.way_out == "expiry",
            has_ballot=has_ballot,
            is_projection=False,
            record=RecordKind.NAMESAKE if self.is_twin else RecordKind.NAME,
        )

    async def end(self, client):
        """Deletes the instance, unless it is to expire."""
        if self.way_out == "client.delete":
            await self.request(client.delete)
        elif self.way_out == "ctx.delete":
            await self.request(client.invoke, "end")


def all_instances():
    """Returns an instance for each possible pair of ways. The disturbed restores get only one way out."""
    called = [Instance(family, "call", way_out) for family, ways in WAYS_OUT.items() for way_out in ways]
    spawned = [each._replace(way_in="spawn") for each in called]
    restored = [each._replace(way_in="restore") for each in called if each.is_stateful]
    repeated = [each._replace(way_in="repeated-restore") for each in restored if each.way_out == "client.delete"]
    late = [each._replace(way_in="late-restore") for each in repeated if each.family == "single-writer"]
    return [*called, *spawned, *restored, *repeated, *late, Instance("CRDT", "revival", "expiry")]


def system_of(instances, *, has_ttls=True):
    system = System(SYSTEM)
    for parent, instance in {each.parent: each for each in instances}.items():
        ttl = {"ttl": TTL_S} if has_ttls and instance.way_out == "expiry" else {}
        system.actor(parent, unnamed=True, **FAMILIES[instance.family], **ttl)(Living)
    return system


async def survey(cluster, instances):
    """Watches for one period, and returns the parts of each instance that has any."""
    client = cluster.client("n1")
    await cluster.advance(30)
    listed = await client.instances(SYSTEM)  # first, because a successful call would record a missing instance
    RUNS.clear()
    await cluster.advance(PERIOD_S)
    await client.publish(SYSTEM, "news", "text")
    await cluster.advance(1)
    seen = [*RUNS, *[(ref, "listed") for ref in listed]]
    seen += [
        (ActorRef(SYSTEM, each.actor, each.parent), "schedule")
        for each in await client.kept_calls()
        if each.action == "on_cron"
    ]
    found = {each: set() for each in instances}
    for instance, (ref, part) in itertools.product(instances, seen):
        if (ref.name, ref.parent) == (instance.name, instance.parent):
            found[instance].add(part)
    for instance in instances:
        if await instance.request(client.state.get) is not None:
            found[instance].add("state")
    return {instance: parts for instance, parts in found.items() if parts}
