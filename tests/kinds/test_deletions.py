"""Deletions of many actors, and deletions at a node that lacks the state."""

import asyncio
from dataclasses import dataclass
from functools import partial
from unittest import mock

import pytest

from crdtmesh.cli.actors import rebuild
from crdtmesh.sdk import ActorRef, CallTimeout, System, action, applies
from crdtmesh.sdk.client.migration import Migration
from tests.kinds.actors import SYSTEM, Called, Subject, release, simulate, triggered
from tests.kinds.lives import Instance, system_of
from tests.kinds.table import KINDS, Kind

pytestmark = pytest.mark.slow

SINGLE_WRITER = Kind("single-writer", is_instance=True)


async def needs_majority(request):
    try:
        await request
    except CallTimeout:
        return True
    return False


@pytest.mark.long
@pytest.mark.parametrize("earlier_calls", [0, 30], ids=["new client", "fast path"])
def test_only_a_state_that_is_written_at_a_majority_cannot_be_deleted_offline(earlier_calls):
    async def scenario(cluster):
        office, till = cluster.client("n1"), cluster.client("n3")
        for _ in range(earlier_calls):
            await till.state.delete(SYSTEM, "absent", "PNCounter")
        cluster.partition("n3")
        await cluster.advance(15)
        for kind in KINDS:
            await Subject(office, kind).invoke("add")
        await office.counter(SYSTEM, "sales").increment()
        expected = [kind.family in ("single-writer", "history") for kind in KINDS]
        for delete in (till.delete, till.state.delete, partial(till.state.delete, type_name="LWWRegister")):
            requests = [delete(SYSTEM, kind.name, parent=kind.parent) for kind in KINDS]
            assert expected == await asyncio.gather(*map(needs_majority, requests))
        for type_name in ("", "PNCounter"):
            assert not await till.state.delete(SYSTEM, "sales", type_name)
            assert await needs_majority(till.state.delete(SYSTEM, "sales", type_name, write="majority", timeout=2))

    simulate(scenario, release(Called), nodes=3)


@pytest.mark.long
def test_deletion_that_waits_for_a_partition_to_heal_removes_what_the_majority_wrote():
    async def scenario(cluster):
        office, till = cluster.client("n1"), cluster.client("n3")
        cluster.partition("n3")
        await cluster.advance(15)
        await Subject(office, SINGLE_WRITER).invoke("add")
        for key in ("typed", "untyped"):
            await office.counter(SYSTEM, key).increment()
        cluster.heal()
        assert [[True], True, True] == await asyncio.gather(
            Subject(till, SINGLE_WRITER).request("delete"),
            till.state.delete(SYSTEM, "typed", "PNCounter", write="majority"),
            till.state.delete(SYSTEM, "untyped", write="majority"),
        )
        await cluster.advance(20)
        await office.publish(SYSTEM, "news", "message")
        await cluster.advance(1)
        assert [] == [entry.key async for entry in office.state.list(SYSTEM)]
        assert [] == await office.instances(SYSTEM)

    simulate(scenario, release(triggered(), [SINGLE_WRITER]), nodes=3)


@pytest.mark.long
def test_busy_client_deletes_entries_that_its_node_lacks():
    async def scenario(cluster):
        office, till = cluster.client("n1"), cluster.client("n3")
        for _ in range(30):  # after a few calls, the SDK uses the node's fast path
            await till.state.delete(SYSTEM, "absent", "PNCounter")
        cluster.partition("n3")
        await cluster.advance(15)
        await Subject(office, SINGLE_WRITER).invoke("add")
        await office.counter(SYSTEM, "sales", write="majority").increment()
        cluster.heal()
        assert [True, True] == await asyncio.gather(
            till.state.delete(SYSTEM, SINGLE_WRITER.name, "LWWRegister", parent=SINGLE_WRITER.parent),
            till.state.delete(SYSTEM, "sales", "PNCounter", write="majority"),
        )
        assert [] == [entry.key async for entry in office.state.list(SYSTEM, read="majority")]

    simulate(scenario, release(Called, [SINGLE_WRITER]), nodes=3)


@pytest.mark.long
@pytest.mark.parametrize("nodes", [1, 3])
def test_deletion_in_a_system_without_entries_finds_nothing(nodes):
    async def scenario(cluster):
        client = cluster.client()
        assert [False, False] == await client.delete(SYSTEM, "ann", "x" * 5_000, parent=SINGLE_WRITER.parent)
        assert not await client.state.delete(SYSTEM, "ann", parent=SINGLE_WRITER.parent)
        assert not await client.state.delete("other", "key", write="majority")
        assert not await client.state.delete("other", "key", "ORSet", write="majority")

    simulate(scenario, release(Called, [SINGLE_WRITER]), nodes)


def test_many_names_share_their_commits_and_a_repeated_name_is_found_once():
    names = [f"cart-{number}" for number in range(100)]

    async def scenario(cluster):
        client = cluster.client()
        await asyncio.gather(*[client.invoke(SYSTEM, name, "add", parent=SINGLE_WRITER.parent) for name in names])
        began = cluster.now
        for name in names[:20]:
            await client.delete(SYSTEM, name)
        between = cluster.now
        found = await client.delete(SYSTEM, names[20], *names)
        assert [True] + [False] * 21 + [True] * 79 == found
        assert cluster.now - between < between - began  # in simulated time
        assert [] == await client.instances(SYSTEM)

    simulate(scenario, release(Called, [SINGLE_WRITER]), nodes=1)


@pytest.mark.long
def test_namesake_stays_deleted_if_it_is_deleted_just_after_both_were_created():
    deleted, other = pair = [Instance("stateless", "call", "client.delete", is_twin) for is_twin in (False, True)]

    async def scenario(cluster):
        client = cluster.client("n1")
        for name in map(str, range(20)):
            await asyncio.gather(*[client.invoke(SYSTEM, name, "add", parent=each.parent) for each in pair])
            await client.delete(SYSTEM, name, parent=deleted.parent)
        await cluster.advance(10)
        assert [other.parent] * 20 == [each.parent for each in await client.instances(SYSTEM)]

    simulate(scenario, system_of(pair), nodes=3)


@dataclass
class Tally:
    count: int = 0


class Sourced:
    @action
    def add(self, ctx):
        ctx.emit(Tally(1))

    @applies
    def added(self, state, event: Tally):
        state.count += event.count


async def rebuild_all(client, parent):
    await rebuild._rebuild_actors(client, ActorRef(SYSTEM, parent), force=False, timeout_s=10, output="json")


async def migrate_all(client, parent):
    migration = Migration(client, SYSTEM, ["unused"], is_dry_run=False, failed=print, progressed=print)
    await migration.run(*await migration.select(parent))
    assert 0 == migration.failed_count


@pytest.mark.sampled(1)
@pytest.mark.parametrize("nodes", [1, 3])
@pytest.mark.parametrize("command", [rebuild_all, migrate_all])
def test_command_for_a_template_does_not_recreate_an_instance_that_is_deleted_after_its_listing(command, nodes):
    system = System(SYSTEM)
    system.actor("cart", unnamed=True, state=Tally, history="9d")(Sourced)

    async def scenario(cluster):
        client = cluster.client("n1")
        invoke = client.invoke

        async def invoke_after_deletion(*arguments, **options):
            await cluster.client(cluster.names[-1]).delete(SYSTEM, "bob", parent="cart")
            return await invoke(*arguments, **options)

        for name in ("ann", "bob"):
            await invoke(SYSTEM, name, "add", parent="cart")
        await cluster.advance(1)
        with mock.patch.object(client, "invoke", invoke_after_deletion):
            await command(client, "cart")
        await cluster.advance(5)
        assert ["ann"] == [each.name for each in await client.instances(SYSTEM)]
        assert await client.state.get(SYSTEM, "bob", parent="cart") is None

    simulate(scenario, system, nodes)
