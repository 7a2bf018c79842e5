"""Both sides of a partition begin one `Text`, in each way that a program can. No acknowledged word is lost."""

import asyncio

import pytest

from crdtmesh.sdk import Context, Operation, ORMap, System, Text, action
from crdtmesh.testing import SimulatedCluster, simulated

pytestmark = pytest.mark.filterwarnings("ignore::crdtmesh.testing.SimulationWarning")

system = System("home")


@system.actor("list", unnamed=True, state=Text)
class List:
    @action
    def init(self, ctx: Context) -> None:
        if not ctx.state.value:
            ctx.state.set("Title ")

    @action
    def add(self, ctx: Context, word: str) -> None:
        ctx.state.append(f"{word} ")

    @action
    def show(self, ctx: Context) -> str:
        return ctx.state.value


@system.actor("pages", state=ORMap)
class Pages:
    @action
    def add(self, ctx: Context, word: str) -> None:
        ctx.state["monday", Text].append(f"{word} ")

    @action
    def show(self, ctx: Context) -> str:
        return ctx.state["monday", Text].value


def text(client, **options):
    return client.text("home", "note", **options)


async def nothing(client):
    pass


async def old(client):
    await text(client).insert(0, "old ")


async def expiring(client):
    await text(client, ttl=10).insert(0, "old ")


async def deleted(client):
    await old(client)
    await client.state.delete("home", "note")


async def insert(client, word):
    await text(client).insert(0, f"{word} ")


async def create_and_insert(client, word):
    await text(client).create()
    await insert(client, word)


async def clear_old_and_insert(client, word):
    operations = [Operation("clear")] if "old" in await text(client).get() else []
    await client.state.update("home", "note", "Text", [*operations, Operation("insert", (0, f"{word} "))])


def read(client):
    return text(client).get()


def actor(name, **options):
    return (
        lambda client, word: client.invoke("home", name, "add", word, **options),
        lambda client: client.invoke("home", name, "show", **options),
    )


CASES = {
    "first inserts": (nothing, insert, read, []),
    "each node calls create": (nothing, create_and_insert, read, []),
    "after a deletion": (deleted, insert, read, []),
    "each node clears": (old, clear_old_and_insert, read, []),
    "after an expiry": (expiring, insert, read, []),
    "in a map": (nothing, *actor("pages"), []),
    "init sets a title": (nothing, *actor("weekend", parent="list"), ["Title"]),
}


@pytest.mark.slow
@pytest.mark.parametrize("case", CASES)
def test_both_sides_of_a_partition_keep_their_first_words(case):
    prepare, write, show, title = CASES[case]

    @simulated(system, seeds=[1])
    async def run(cluster: SimulatedCluster) -> None:
        await prepare(cluster.client("n1"))
        await asyncio.sleep(5)
        cluster.partition("n1")
        await asyncio.sleep(20)
        for node, word in (("n1", "milk"), ("n2", "eggs")):
            await write(cluster.client(node), word)
            await asyncio.sleep(2)
        await cluster.recover()
        await asyncio.sleep(30)
        [value] = {await show(cluster.client(node)) for node in ("n1", "n2", "n3")}
        assert value.split() in ([*title, "milk", "eggs"], [*title, "eggs", "milk"])

    run()
