"""The features of the Python SDK."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import Any, Final

from benchmarks.load import verify
from benchmarks.tenfold.actors import SYSTEM
from benchmarks.tenfold.meter import Run, count, in_lanes, until
from crdtmesh.sdk import HandlerError, Operation

DAY_S: Final = 86_400
_BATCH: Final = 100

# By type: the operations that add an element and remove it. They take its name, and a position in the entry.
_Edit = Callable[[str, int], Operation]
_COLLECTIONS: Final[dict[str, tuple[_Edit, _Edit]]] = {
    "ORSet": (lambda name, _: Operation("add", (name,)), lambda name, _: Operation("remove", (name,))),
    "RWSet": (lambda name, _: Operation("add", (name,)), lambda name, _: Operation("remove", (name,))),
    "LWWMap": (lambda name, at: Operation("put", (name, at)), lambda name, _: Operation("remove", (name,))),
    "PNCounterMap": (lambda name, _: Operation("increment", (name, 1)), lambda name, _: Operation("remove", (name,))),
    "ORMultiMap": (lambda name, at: Operation("add_binding", (name, at)), lambda name, _: Operation("remove", (name,))),
    "JsonDocument": (lambda name, at: Operation("set", ([name], at)), lambda name, _: Operation("delete", ([name],))),
    "Text": (lambda name, at: Operation("insert", (at, name[-1])), lambda _, at: Operation("delete", (at, 1))),
}


async def keys(run: Run) -> None:
    """Many small entries."""
    state, names = run.client.state, run.names()
    verify({1}, set(await run.each("update", names, lambda name: run.client.counter(SYSTEM, name).increment())))
    verify({1}, set(await run.each("get", names, lambda name: run.client.counter(SYSTEM, name).get())))
    async with run.row("list"):
        verify(run.size, await count(state.list(SYSTEM, run.tag)))
    async with run.row("open a live copy"), run.client.live(SYSTEM, run.tag) as copy:
        verify(run.size, len(copy))
    async with run.client.live(SYSTEM, run.tag) as copy, run.row("update beside a live copy"):
        await in_lanes(names, lambda name: run.client.counter(SYSTEM, name).increment(operation_id=name))
        await copy.sync()
        verify({2}, set(copy.values()))
    await run.probe("status", partial(_dead_letters, run), 0)
    verify({True}, set(await run.each("delete", names, lambda name: state.delete(SYSTEM, name, "PNCounter"))))
    await run.probe("first page after deletions", lambda: count(state.list(SYSTEM, run.tag)), 0)
    written = await run.each("set with a ttl", names, lambda name: run.client.register(SYSTEM, name, ttl=DAY_S).set(7))
    verify({7}, set(written))
    swaps = await run.each("compare-and-set", run.names("s"), lambda name: state.compare_and_set(SYSTEM, name, None, 1))
    verify({True}, {each.applied for each in swaps})


async def watches(run: Run) -> None:
    """One watch for each of many keys."""
    names = run.names()
    streams = {name: run.client.watch(SYSTEM, name, type_name="PNCounter") for name in names}

    async def next_value(name: str, kind: str) -> Any:
        while (event := await anext(streams[name])).kind != kind:
            pass
        return event.value

    async def change(name: str) -> Any:
        await run.client.counter(SYSTEM, name).increment()
        return await next_value(name, "changed")

    await run.each("open", names, partial(next_value, kind="complete"))
    verify({1}, set(await run.each("notify", names, change)))
    await run.each("close", streams.values(), lambda stream: stream.aclose())


async def collections(run: Run) -> None:
    """One large entry of each kind."""
    for type_name in _COLLECTIONS:
        await _collection(run, type_name)


async def _collection(run: Run, type_name: str) -> None:
    add, remove = _COLLECTIONS[type_name]
    key, names = run.tag + type_name, run.names()
    update = partial(run.client.state.update, SYSTEM, key, type_name, without_value=True)
    additions = [add(name, run.rng.randint(0, at)) for at, name in enumerate(names)]

    async def length() -> int:
        entry: Any = await run.client.state.get(SYSTEM, key, type_name)
        return len(entry.value)

    async def edit() -> None:
        at = run.rng.randrange(run.size)
        await update([add("extra", at)])
        await update([remove("extra", at)])

    async with run.row(f"{type_name}: fill in batches"):
        for first in range(0, run.size, _BATCH):
            await update(additions[first : first + _BATCH])
    await run.probe(f"{type_name}: add and remove one", edit, None)
    async with run.row(f"{type_name}: read"):
        verify(run.size, await length())
    removals = [remove(name, run.rng.randrange(run.size - at)) for at, name in enumerate(names[1:])]
    async with run.row(f"{type_name}: empty in batches"):
        for first in range(0, len(removals), _BATCH):
            await update(removals[first : first + _BATCH])
    verify(1, await length())


@dataclass
class Tree:
    """A row of `tables`."""

    id: str
    variety: str
    plot: int
    height: float
    note: str = ""


async def tables(run: Run) -> None:
    """Many rows of one table."""
    table = run.client.table(SYSTEM, f"{run.tag}trees", of=Tree)
    trees = [Tree(name, "Topaz", number // 10, run.rng.random()) for number, name in enumerate(run.names())]
    async with run.row("insert_many"):
        verify(run.size, await table.insert_many(trees))
    async with run.row("insert_many again"):
        verify(0, await table.insert_many(trees))
    async with run.row("where"):
        verify(10, await count(table.where(plot=1)))
    async with run.row("open a live copy"), run.client.live(SYSTEM, parent=f"{run.tag}trees") as copy:
        verify(run.size, len(copy))
    await run.probe("update", partial(table.update, trees[0].id, note="canker"), None)


async def locks(run: Run) -> None:
    """Many locks that are held together, and many programs that wait for one lock."""
    held = [run.client.lock(SYSTEM, name, ttl=600) for name in run.names()]
    verify(True, all(await run.each("acquire", held, lambda lock: lock.__aenter__())))
    async with run.deleting_row("release together"):
        await asyncio.gather(*(lock.__aexit__(None, None, None) for lock in held))
    verify(0, await count(run.client.state.list(SYSTEM, f"lock/{run.tag}")))

    async def take() -> int:
        async with run.client.lock(SYSTEM, f"{run.tag}one", ttl=600) as token:
            return token

    waiters = max(1, run.size // 3)
    async with run.row("take one in turn", waiters):
        verify(waiters, len(set(await asyncio.gather(*(take() for _ in range(waiters))))))


async def calls(run: Run) -> None:
    """Calls of one actor."""
    invoke, names = partial(run.client.invoke, SYSTEM), run.names()
    verify(set(names), set(await run.each("stateless", names, lambda name: invoke("desk", "echo", name))))
    counts = await run.each(
        "with an operation id", names, lambda name: invoke(run.tag, "scan", parent="parcel", operation_id=name)
    )
    verify(run.size, max(counts))
    put = partial(invoke, f"{run.tag}catalog", "put", parent="catalog")
    verify(run.size, max(await run.each("grow a CRDT state", names, put)))
    async with run.row("all at once"):
        verify(names, await asyncio.gather(*(invoke("desk", "echo", name) for name in names)))


async def instances(run: Run) -> None:
    """Many instances: plain ones, ones with schedules, and subscribers."""
    client = run.client
    for template in ("parcel", "van", "shelf"):
        names = run.names(template)
        async with run.row(f"{template}: spawn"):
            await spawn(run, template, names)
        if template == "shelf":
            async with run.row("shelf: one message to all"):
                await client.publish(SYSTEM, "stocktaking", keep=True)
                await until(0, partial(_waiting, run))
            verify(run.size, await count(client.state.list(SYSTEM, parent=template)))
        else:
            scan = partial(client.invoke, SYSTEM, action="scan", parent=template)
            verify({1}, set(await run.each(f"{template}: first call", names, scan)))
        await run.probe(f"{template}: status", partial(_dead_letters, run), 0)
        async with run.row(f"{template}: list"):
            verify(run.size, len(await client.instances(SYSTEM, parent=template)))
        async with run.deleting_row(f"{template}: delete"):
            await delete(run, template, names)


async def delayed_calls(run: Run) -> None:
    """Many calls that are not due, and many schedules of clients."""
    client, names = run.client, run.names()
    await run.each("send", names, partial(send_delayed, run))
    await run.probe("status", partial(_dead_letters, run), 0)
    await run.probe("pause and resume", partial(_pause_and_resume, run, "desk"), True)
    await run.probe("pause and resume an instance", partial(_pause_and_resume, run, "nobody"), True)
    async with run.row("list"):
        verify(run.size, len(await client.kept_calls(limit=run.size)))
    verify({True}, set(await run.each("cancel", names, partial(client.cancel_call, SYSTEM))))
    schedule = partial(client.schedule, SYSTEM, action="scan", parent="parcel", cron="0 3 29 2 *")
    await run.each("schedule", names, schedule)
    ids = [each.id for each in await client.kept_calls(limit=run.size)]
    async with run.deleting_row("drop a schedule"):
        verify([[True]] * run.size, await in_lanes(ids, client.drop_calls))


async def jobs(run: Run) -> None:
    """Jobs that run at once, that wait, and that fail."""
    client, names = run.client, run.names()
    submit = partial(client.submit, SYSTEM, "desk", "echo")

    async def round_trip(name: str) -> Any:
        return await (await submit(name)).result()

    async def fail(_: str) -> str:
        job = await client.submit(SYSTEM, "desk", "fail")
        with contextlib.suppress(HandlerError):
            await job.result()
        return job.id

    verify(set(names), set(await run.each("submit and wait", names, round_trip)))
    await client.pause_calls(SYSTEM, "desk")
    waiting = await run.each("submit while paused", names, submit)
    await run.probe("status", partial(_dead_letters, run), 0)
    await run.probe("pause and resume another actor", partial(_pause_and_resume, run, "parcel"), True)
    async with run.row("run a backlog"):
        await client.resume_calls(SYSTEM, "desk")
        verify(set(names), set(await in_lanes(waiting, lambda job: job.result())))
    ids = await run.each("fail", names, fail)
    await run.probe("status beside dead letters", partial(_dead_letters, run), run.size)
    async with run.deleting_row("drop a dead letter"):
        verify([[True]] * run.size, await in_lanes(ids, client.drop_calls))


async def messages(run: Run) -> None:
    """A backlog of durable messages."""
    client, names = run.client, run.names()
    await client.create_subscription(SYSTEM, run.tag, run.tag)
    await run.each("publish", names, partial(client.publish, SYSTEM, run.tag, keep=True))
    await run.probe("status", partial(_waiting, run), run.size)
    await run.probe("pause and resume", partial(_pause_and_resume, run, "nobody"), True)
    await run.probe("drop an unknown id", lambda: client.drop_calls("0123456789ab"), [False])
    received: set[str] = set()
    async with run.row("consume"), contextlib.aclosing(client.subscribe(SYSTEM, run.tag, name=run.tag)) as stream:
        while len(received) < run.size:
            message = await anext(stream)
            received.add(message.value)
            await message.accept()
        await until(0, partial(_waiting, run))
    verify(set(names), received)


async def histories(run: Run) -> None:
    """One long history, which a projection follows."""
    async with run.row("emit and project"):
        await book(run, [run.tag] * run.size)
    async with run.row("read"):
        verify(run.size, await count(run.client.history(SYSTEM, run.tag, parent="account")))
    last = partial(run.client.history, SYSTEM, run.tag, parent="account", after=run.size - 1)
    await run.probe("read the last event", lambda: count(last()), 1)


async def spawn(run: Run, template: str, names: list[str]) -> None:
    """Spawns instances in batches."""
    remaining = iter(names)
    while batch := list(islice(remaining, _BATCH)):
        await run.client.spawn(SYSTEM, *batch, parent=template)


async def delete(run: Run, template: str, names: list[str]) -> None:
    """Deletes instances in batches."""
    remaining = iter(names)
    while batch := list(islice(remaining, _BATCH)):
        verify([True] * len(batch), await run.client.delete(SYSTEM, *batch, parent=template))


async def book(run: Run, accounts: list[str]) -> None:
    """Makes each account emit an event, and waits until the projection has applied them."""
    total = partial(run.client.invoke, SYSTEM, "ledger", "total")
    before: int = await total()
    await in_lanes(accounts, lambda name: run.client.invoke(SYSTEM, name, "book", 1, parent="account"))
    await until(before + len(accounts), total)


async def send_delayed(run: Run, name: str) -> None:
    """Sends a call to an instance, with the instance's name as its id. It is due in a day or two."""
    delay_s = DAY_S * (1 + run.rng.random())
    await run.client.send(SYSTEM, name, "scan", parent="parcel", delay=delay_s, call_id=name)


async def _pause_and_resume(run: Run, actor: str) -> bool:
    paused = await run.client.pause_calls(SYSTEM, actor)
    return paused.has_changed and (await run.client.resume_calls(SYSTEM, actor)).has_changed


async def _waiting(run: Run) -> int:
    return sum(each.waiting + each.running for each in (await run.client.status()).work)


async def _dead_letters(run: Run) -> int:
    return sum(each.dead for each in (await run.client.status()).work)
