"""Entries and instances that look expired at a node that has missed something, or whose clock is slow."""

import asyncio

import pytest

from crdtmesh.sdk import CallError, Operation
from tests.applications.machines import outcome, simulate
from tests.kinds.behind.states import shop, timed

pytestmark = pytest.mark.long


async def miss_extension(cluster, leave, key="cart"):
    """Milk expires at 40 s as far as n1 knows, and at 320 s in truth. Returns at 50 s."""
    await cluster.client("n2").set("shop", key, ttl=40, write="all").add("milk")
    leave("n1")
    await cluster.advance(20)
    await cluster.client("n2").set("shop", key, ttl=300, write="majority").add("bread")
    await cluster.advance(30)


async def settled(cluster, key="cart"):
    await cluster.recover()
    await cluster.advance(20)
    first, *rest = [set(await cluster.client(name).set("shop", key).get()) for name in cluster.names]
    assert all(first == each for each in rest)
    return first


@pytest.mark.parametrize("how", ["local", "majority", "large", "action"])
def test_update_at_a_restarted_node_keeps_an_extended_entry(how):
    async def scenario(cluster):
        key = "board" if how == "action" else "cart"
        await miss_extension(cluster, cluster.crash, key)
        cluster.delay_links(50)
        cluster.restart("n1")
        client = cluster.client("n1")
        if how == "action":
            while not (await client.status()).hosts:
                await cluster.advance(0.01)
            await cluster.advance(0.02)
            await client.invoke("shop", key, "add", "tea")
        else:
            adds = [Operation("add", ("tea",))] * (100 if how == "large" else 1)
            await client.state.update(
                "shop", key, "ORSet", adds, ttl=300, write="majority" if how == "majority" else None
            )
        assert {"milk", "bread", "tea"} == await settled(cluster, key)

    simulate(scenario, shop)


@pytest.mark.parametrize("key", ["cart", "audit"])
def test_failed_majority_write_in_a_partition_empties_nothing(key):
    async def scenario(cluster):
        await miss_extension(cluster, cluster.partition, key)
        client = cluster.client("n1")
        with pytest.raises(CallError):
            await (
                client.set("shop", key, write="majority").add("tea")
                if key == "cart"
                else client.invoke("shop", key, "add", "tea")
            )
        assert {"milk", "bread"} <= await settled(cluster, key)

    simulate(scenario, shop)


def test_action_that_only_reads_in_a_partition_empties_nothing():
    async def scenario(cluster):
        await miss_extension(cluster, cluster.partition, "board")
        await cluster.client("n1").invoke("shop", "board", "items")
        assert {"milk", "bread"} == await settled(cluster, "board")

    simulate(scenario, shop)


def test_init_at_a_majority_empties_nothing_at_a_node_that_restarts_offline():
    async def scenario(cluster):
        await miss_extension(cluster, cluster.partition, "vault")
        cluster.restart("n1")
        await cluster.wait(15)
        await outcome(cluster.client("n1").invoke("shop", "vault", "items"))
        assert {"milk", "bread"} <= await settled(cluster, "vault")

    simulate(scenario, shop)


@pytest.mark.parametrize("writes", [False, True])
def test_instance_with_an_explicit_ttl_starts_again_and_only_its_write_empties_it(writes):
    async def scenario(cluster):
        def call(node, *arguments, parent="session" if writes else "visit"):
            return cluster.client(node).invoke("shop", "ann", *arguments, parent=parent)

        def touch(ttl):
            parent = "session" if writes else "visit"
            return cluster.client("n2").state.update("shop", "ann", "ORSet", [], parent=parent, ttl=ttl)

        await call("n1", "add", "old")
        await cluster.wait(1)
        await touch(10)
        await cluster.wait(1)
        cluster.partition("n1")
        await touch(300)
        await cluster.wait(12)
        if writes:
            assert ["new", "opened"] == await call("n1", "add", "new")
            assert ["new", "opened"] == await call("n1", "items")
        else:
            assert [] == await call("n1", "items")
            await cluster.recover()
            await cluster.wait(5)
            assert ["old"] == await call("n1", "items")

    simulate(scenario, shop)


@pytest.mark.parametrize("fault", ["voter down", "partitioned", "restarted", "restarted offline"])
def test_rate_limiter_starts_again(fault):
    """Wrong: continuing a doubtful entry, or demanding a read before every update."""

    async def scenario(cluster):
        await cluster.client("n1").counter("shop", "hits", ttl=20, write="all").increment(10)
        if fault in ("partitioned", "restarted offline"):
            cluster.partition("n1")
        if fault != "partitioned":
            cluster.crash("n3" if fault == "voter down" else "n1")
        await cluster.advance(40)
        if fault.startswith("restarted"):
            cluster.delay_links(50)
            cluster.restart("n1")
        client = cluster.client("n1")
        await client.status()
        count, took_s = await timed(client.counter("shop", "hits", ttl=300, timeout=1).increment(1))
        assert 1 == count
        assert fault.startswith("restarted") or took_s < 0.1
        await cluster.recover()
        await cluster.advance(20)
        assert 1 == await cluster.client("n2").counter("shop", "hits").get()

    simulate(scenario, shop)


def test_removed_item_stays_removed_and_no_count_doubles():
    """Wrong: writing the emptied value back once the extension arrives."""

    async def scenario(cluster):
        till, office = cluster.client("n1"), cluster.client("n2")
        await office.set("shop", "cart", ttl=30, write="all").add("milk")
        await office.counter("shop", "sum", ttl=30, write="all").increment(10)
        cluster.partition("n1")
        await office.set("shop", "cart", ttl=300).remove("milk")
        await office.counter("shop", "sum", ttl=300).increment(1)
        await cluster.advance(40)
        await till.set("shop", "cart", ttl=300).add("tea")
        await till.counter("shop", "sum", ttl=300).increment(1)
        await cluster.recover()
        await cluster.advance(30)
        assert ({"tea"}, 12) == (set(await office.set("shop", "cart").get()), await office.counter("shop", "sum").get())

    simulate(scenario, shop)


def test_actor_starts_from_an_empty_state_after_a_read():
    """Wrong: leaving an expired state in place, and then showing it to a turn."""

    async def scenario(cluster):
        client = cluster.client("n1")
        await client.set("shop", "board", ttl=20, write="all").add("old")
        assert ["old"] == await client.invoke("shop", "board", "items")
        cluster.partition("n1")
        await cluster.advance(30)
        assert [] == await client.invoke("shop", "board", "items")
        added = await asyncio.gather(*(client.invoke("shop", "board", "add", item) for item in "ab"))
        assert [["a"], ["a", "b"]] == added
        await cluster.recover()
        await cluster.advance(40)
        assert ["a", "b"] == await cluster.client("n2").invoke("shop", "board", "items")

    simulate(scenario, shop)


def test_majority_actor_is_readable_offline_after_its_expiry():
    """Wrong: demanding a quorum read before each turn of such an actor."""

    async def scenario(cluster):
        client = cluster.client("n1")
        await client.set("shop", "audit", ttl=10).add("old")
        cluster.partition("n1")
        await cluster.advance(15)
        assert [] == await client.invoke("shop", "audit", "items", timeout=1)

    simulate(scenario, shop)


@pytest.mark.parametrize("first", ["update", "delete"])
def test_offline_write_does_not_wait_behind_a_majority_request(first):
    """Wrong: one strict queue for each key."""

    async def scenario(cluster):
        client = cluster.client("n1")
        await client.set("shop", "cart", ttl=20).add("old")
        cluster.partition("n1")
        await cluster.advance(40)
        strict = client.set("shop", "cart", write="majority")
        waiting = asyncio.ensure_future(strict.add("x") if first == "update" else strict.delete())
        await cluster.advance(0.2)
        _, took_s = await timed(client.set("shop", "cart").add("tea"))
        assert took_s < 0.1
        with pytest.raises(CallError):
            await waiting
        await cluster.recover()
        await cluster.advance(30)
        assert await cluster.client("n2").set("shop", "cart").contains("tea")

    simulate(scenario, shop)


def test_updates_that_are_sent_together_keep_their_order():
    """Wrong: letting later updates overtake one that waits for its read."""

    async def scenario(cluster):
        client = cluster.client("n1")
        await client.set("shop", "cart", ttl=5).add("old")
        await cluster.advance(5.5)
        cluster.delay_links(50)
        adding = asyncio.ensure_future(client.set("shop", "cart", write="majority").add("tea"))
        await cluster.advance(0.02)
        await client.set("shop", "cart").remove("tea")
        await adding
        assert not await client.set("shop", "cart").get()

    simulate(scenario, shop)


@pytest.mark.parametrize("has_state", [False, True])
@pytest.mark.parametrize("clock", ["slow", "set back"])
def test_offline_spawn_of_an_expired_instance_lasts(clock, has_state):
    async def scenario(cluster):
        office = cluster.client("n2")
        await (
            office.invoke("shop", "ann", "add", "x", parent="visit")
            if has_state
            else office.spawn("shop", "ann", parent="visit")
        )
        cluster.skew("n1", -200 if clock == "slow" else 0)
        await cluster.advance(200)
        cluster.partition("n1")
        await cluster.advance(70)
        if clock == "set back":
            cluster.skew("n1", -200)
        await cluster.advance(60)
        await cluster.client("n1").spawn("shop", "ann", parent="visit")
        await cluster.recover()
        await cluster.advance(90)
        assert 1 == len(await office.instances("shop", parent="visit"))

    simulate(scenario, shop)


@pytest.mark.parametrize("end", ["deleted", "expired", "unused"])
def test_offline_spawn_of_a_living_instance_has_no_effect(end):
    """Wrong: writing a record, an undated deadline or an incarnation at every offline spawn."""

    async def scenario(cluster):
        office = cluster.client("n2")
        await (
            office.spawn("shop", "ann", parent="visit")
            if end == "unused"
            else office.invoke("shop", "ann", "add", "x", parent="visit")
        )
        await cluster.advance(100)
        cluster.partition("n1")
        await cluster.advance(100)
        await cluster.client("n1").spawn("shop", "ann", parent="visit")
        if end == "deleted":
            await office.delete("shop", "ann", parent="visit")
        await cluster.recover()
        await cluster.advance(40 if end == "deleted" else 160)
        assert [] == await office.instances("shop", parent="visit")

    simulate(scenario, shop)
