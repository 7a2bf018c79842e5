"""A shop with tills and an office, for the ordinary programs beside the waits of a node that is behind."""

import asyncio
from collections import Counter

from crdtmesh.sdk import CallError, Context, PNCounter, Retry, System, action, listens, timer
from tests.applications.machines import outcome, simulate

SHOP = "shop"
SLOW_BYTES_PER_S = 250_000
RUNS = Counter()
samples = []
packed = []
system = System(SHOP)


@system.actor("till", unnamed=True, state=PNCounter)
class Till:
    @action
    def sell(self, ctx: Context) -> None:
        ctx.state.increment(1)

    @action
    def sell_with_receipt(self, ctx: Context) -> None:
        ctx.state.increment(1)
        ctx.broadcast("receipts", None, keep=True)


@system.actor("tab", unnamed=True, state=dict, write="local")
class Tab:
    @action
    def add(self, ctx: Context) -> int:
        ctx.state["count"] = ctx.state.get("count", 0) + 1
        return ctx.state["count"]


system.actor("account", unnamed=True, state=dict)(type("Account", (), {"add": Tab.add}))


@system.actor("rota", state=dict, write="local")
class Rota:
    @timer(every=5)
    def tidy(self, ctx: Context) -> None:
        ctx.state["tidied"] = ctx.state.get("tidied", 0) + 1
        RUNS["tidy"] += 1


@system.actor("printer")
class Printer:
    @listens("receipts")
    def show(self, ctx: Context) -> None:
        RUNS["printed"] += 1

    @action
    def work(self, ctx: Context) -> str:
        return "done"

    @action(retry=Retry(attempts=1))
    def jam(self, ctx: Context) -> None:
        raise ValueError("out of paper")


@system.actor("sensor", unnamed=True, state=PNCounter)
class Sensor:
    @timer(every=1)
    def sample(self, ctx: Context) -> None:
        samples.append(now())


@system.actor("scales", unnamed=True)
class Scales:
    @action
    def weigh(self, ctx: Context) -> str:
        return ctx.node_name


@system.actor("order", unnamed=True, state=PNCounter)
class Order:
    @action
    def place(self, ctx: Context) -> None:
        ctx.state.increment(1)
        ctx.effect(f"for-{ctx.ref.name}", "pack", parent="parcel", keep=True)


@system.actor("parcel", unnamed=True)
class Parcel:
    @action
    def pack(self, ctx: Context) -> None:
        packed.append(ctx.ref.name)


def play(scenario, **options):
    RUNS.clear()
    return simulate(scenario, system, **options)


def now():
    return asyncio.get_running_loop().time()


async def seconds(call):
    began = now()
    await call
    return now() - began


async def return_with_backlog(cluster, megabytes, system_name=SHOP, node="n3"):
    cluster.stop(node)
    await cluster.wait(5)
    await cluster.store("n1", megabytes, system_name)
    await cluster.wait(2)
    cluster.limit_links(SLOW_BYTES_PER_S)
    await cluster.bring_back(node)


async def longest_pause(cluster, request, duration_s):
    """Repeats a request, and returns the longest time without a success."""
    began = last = now()
    longest = 0
    while now() < began + duration_s:
        if not isinstance(await outcome(request()), CallError):
            longest, last = max(longest, now() - last), now()
        await cluster.wait(1)
    return round(max(longest, now() - last), 1)


async def pauses(cluster, requests, duration_s):
    found = await asyncio.gather(*[longest_pause(cluster, each, duration_s) for each in requests.values()])
    return dict(zip(requests, found, strict=True))


def receipt(client, till="till1"):
    return lambda: client.actor(Till, till).sell_with_receipt()


async def ordinary_requests(client):
    """Returns the seconds of each request that consults the directory."""
    requests = {
        "spawn": client.spawn(SHOP, "till1", parent="till"),
        "publish": client.publish(SHOP, "receipts", keep=True),
        "delete": client.delete(SHOP, "paid", parent="tab"),
        "local actor": client.actor(Tab, "open").add(),
        "named call": client.send(SHOP, "printer", "work", delay=3_600, call_id="reminder"),
    }
    return dict(zip(requests, await asyncio.gather(*map(seconds, requests.values())), strict=True))


async def prepare_till(cluster, node):
    client = cluster.client(node)
    await client.spawn(SHOP, "till1", parent="till")
    await client.counter(SHOP, "milk", kind="BoundedCounter").increment(500)
    await cluster.wait(1)
    return client


def instant_requests(client):
    return {
        "update": lambda: client.counter(SHOP, "sales").increment(),
        "read": lambda: client.state.get(SHOP, "sales", "PNCounter"),
        "stock": lambda: client.counter(SHOP, "milk", kind="BoundedCounter").decrement(1),
        "CRDT actor": lambda: client.actor(Till, "till1").sell(),
        "CRDT actor by its bare name": lambda: client.invoke(SHOP, "till1", "sell"),
        "new order": lambda: client.spawn(SHOP, f"order{now()}", parent="tab"),
    }


async def add_till(cluster, name):
    cluster.add(name, votes=False)
    await cluster.wait(6)
    client = await prepare_till(cluster, name)
    await cluster.wait(20)
    return client


async def client_at(cluster, node, timeout_s):
    client = cluster.client(node, timeout=timeout_s)
    await client.members(timeout=10)
    return client


async def failures(cluster, request, count, every_s=1):
    """Makes a request at a fixed rate, as the visitors of a web service do, and returns how many have failed."""
    calls = []
    for number in range(count):
        calls.append(asyncio.ensure_future(outcome(request(number))))
        await cluster.wait(every_s)
    errors = [each for each in await asyncio.gather(*calls) if isinstance(each, CallError)]
    return len(errors)


def spawn_and_sell(client):
    async def request(_):
        await client.spawn(SHOP, "till1", parent="till")
        await client.invoke(SHOP, "till1", "sell")

    return request


async def look_up_nobody(client):
    error = await outcome(client.invoke(SHOP, "nobody", "sell"))
    if error.code != "unknown_actor":
        raise error
