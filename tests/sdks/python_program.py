"""The Python SDK as the program that `sdks/conformance/README.md` describes; its argument is a node's address."""

from __future__ import annotations

import asyncio
import contextlib
import json
import sys
import time
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

from crdtmesh.config.sources import own_endpoint
from crdtmesh.sdk import (
    BoundedCounter,
    CallError,
    Client,
    Context,
    EWFlag,
    GCounter,
    LWWMap,
    LWWRegister,
    Operation,
    ORSet,
    PNCounter,
    Refused,
    Retry,
    Session,
    System,
    action,
    evolves,
    listens,
    timer,
)
from crdtmesh.sdk.client.durable_calls import KeptCall
from crdtmesh.sdk.errors import LockLost, LockTaken, UnknownJob
from crdtmesh.sdk.host.host import Host
from crdtmesh.wire.payloads import PayloadError

SYSTEM = "conformance"

system = System(SYSTEM)


class Replicated:
    @action
    def do(self, ctx: Context[Any], operations: list[Any]) -> Any:
        for name, *arguments in operations:
            getattr(ctx.state, "discard" if isinstance(ctx.state, ORSet) and name == "remove" else name)(*arguments)
        return ctx.state

    @action
    def spoil(self, ctx: Context[Any], operations: list[Any]) -> None:
        self.do(ctx, operations)
        raise RuntimeError("spoiled")


for name, kind in {
    "pn": PNCounter,
    "grow": GCounter,
    "set": ORSet,
    "register": LWWRegister,
    "map": LWWMap,
    "flag": EWFlag,
    "stock": BoundedCounter,
}.items():
    system.actor(name, state=kind)(type(name, (Replicated,), {}))
system.actor("mirrored", state=PNCounter, write="to(2)")(type("mirrored", (Replicated,), {}))


@dataclass
class Lines:
    lines: list[str] = field(default_factory=list)


@dataclass
class BasketLine:
    item: str
    count: int | float


@evolves(upcast=lambda _, stored: {"lines": stored.pop("rows"), **stored})
@dataclass
class BasketState:
    lines: list[BasketLine] = field(default_factory=list)


@system.actor("basket", state=BasketState)
class Basket:
    @action
    def put(self, ctx: Context[BasketState], line: BasketLine) -> None:
        ctx.state.lines.insert(0, line)

    @action
    def more(self, ctx: Context[BasketState], index: int) -> None:
        ctx.state.lines[index].count += 1

    @action
    def spoil(self, ctx: Context[BasketState]) -> None:
        ctx.state.lines[0].count = float("nan")

    @action
    def items(self, ctx: Context[BasketState]) -> list[str]:
        return [line.item for line in ctx.state.lines]


@system.actor("notes", state=Lines)
class Notes:
    @action
    def write(self, ctx: Context[Lines], text: str) -> list[str]:
        ctx.state.lines.append(text)
        return ctx.state.lines

    @action
    def spoil(self, ctx: Context[Lines], text: str) -> None:
        ctx.state.lines.append(text)
        raise RuntimeError("spoiled")

    @action
    def long(self, ctx: Context[Lines], count: int) -> str:
        return "x" * count

    @action
    def close(self, ctx: Context[Lines], fails: bool) -> list[str]:
        ctx.delete()
        if fails:
            raise RuntimeError("spoiled")
        return ctx.state.lines


@system.actor("diary", state=Lines, unnamed=True)
class Diary(Notes):
    pass


@system.actor("memo", state=Lines, unnamed=True, ttl=0.5)
class Memo(Notes):
    pass


@system.actor("runner")
class Runner:
    @action
    async def nest(self, ctx: Context, calls: list[Any]) -> list[Any]:
        return [await getattr(ctx.actor(SYSTEM, actor), name)(argument) for actor, name, argument in calls]

    @action
    async def insist(self, ctx: Context, calls: list[Any]) -> list[Any]:
        results = []
        for actor, name, argument, timeout in calls:
            try:
                results.append(
                    await getattr(ctx.actor(SYSTEM, actor, timeout=timeout, operation_id="it"), name)(argument)
                )
            except CallError as error:
                results.append(error.outcome)
        return results

    @action(retry=Retry(attempts=2, backoff=0.001))
    async def flaky(self, ctx: Context, calls: list[Any]) -> list[Any]:
        results = await self.nest(ctx, calls)
        if ctx.attempt == 1:
            raise RuntimeError("the first attempt fails")
        return results

    @action(retry=Retry(attempts=2, backoff=0.001, repeat_calls=True))
    async def repeat(self, ctx: Context, calls: list[Any]) -> list[Any]:
        return await self.flaky(ctx, calls)


@system.actor("crowd", concurrent=3)
class Crowd(Runner):
    def __init__(self) -> None:
        self.running: list[None] = []
        self.counts = {0}
        self.seconds: list[float] = []

    @action
    def wait(self, ctx: Context, seconds: float) -> None:
        self.running.append(None)
        self.counts.add(len(self.running))
        time.sleep(seconds)
        self.running.pop()

    @action
    def peak(self, ctx: Context) -> int:
        return max(self.counts)

    @listens("line", in_order=True)
    def line(self, ctx: Context, seconds: float) -> None:
        time.sleep(seconds)
        self.seconds.append(seconds)

    @action
    def lined(self, ctx: Context) -> list[float]:
        return self.seconds


@system.actor("clerk", state=Lines)
class Clerk:
    @action
    def order(self, ctx: Context[Lines], number: str, item: str) -> None:
        ctx.broadcast("deliveries", item, keep=True, answers="told", message_id=number)

    @listens("deliveries", in_order=True)
    def deliver(self, ctx: Context[Lines], item: str) -> str:
        ctx.state.lines.append(item)
        return f"took {item}"

    @action
    def told(self, ctx: Context[Lines], answer: str) -> None:
        ctx.state.lines.append(f"{ctx.message_id}: {answer}")

    @action
    def film(self, ctx: Context[Lines], name: str) -> str:
        return ctx.submit("plain", "work", name, job_id=f"film-{name}")

    @action
    def read(self, ctx: Context[Lines]) -> list[str]:
        return ctx.state.lines


@system.actor("plain")
class Plain:
    @action
    async def work(self, ctx: Context, value: Any) -> Any:
        ctx.progress(0.5, "half")
        await asyncio.sleep(0.8)
        return value

    @action
    def echo(self, ctx: Context, value: Any = None) -> Any:
        return value

    @action
    def fail(self, ctx: Context, message: str) -> None:
        raise RuntimeError(message)

    @action
    def refuse(self, ctx: Context, reason: str, message: str, values: dict[str, Any]) -> None:
        raise Refused(reason, message, **values)

    @action
    def panic(self, ctx: Context) -> None:
        sys.exit("out of here")

    @action
    async def wait(self, ctx: Context, seconds: float) -> str:
        await asyncio.sleep(seconds)
        return "waited"

    @action
    def long(self, ctx: Context, count: int) -> str:
        return "x" * count

    @action
    def price(self, ctx: Context, item: str, count: int = 1) -> float:
        return float(len(item) * count)


@system.actor("asker")
class Asker:
    @action
    def effect(self, ctx: Context, actor: str, action: str, argument: Any, delay: float | None = None) -> str:
        ctx.effect(actor, action, argument, delay=delay)
        return "asked"

    @action
    def spoil(self, ctx: Context, actor: str, action: str, argument: Any) -> None:
        ctx.effect(actor, action, argument)
        raise RuntimeError("spoiled")

    @action
    def broadcast(self, ctx: Context, topic: str, message: Any, keep: bool = False) -> None:
        ctx.broadcast(topic, message, keep=keep)

    @action
    def pipe(self, ctx: Context, actor: str, action: str, result: Any) -> Any:
        return ctx.pipe(actor, action, result)

    @action
    def forward(self, ctx: Context, actor: str, action: str) -> Any:
        return ctx.forward(actor, action)

    @action
    async def ask(self, ctx: Context, actor: str, action: str, argument: Any) -> Any:
        async with Client(sys.argv[1]) as client:
            return await client.invoke(SYSTEM, actor, action, argument)

    @action
    def who(self, ctx: Context, argument: Any) -> Any:
        caller = None if ctx.caller is None else str(ctx.caller)
        return {"caller": caller, "note": ctx.metadata.get("note"), "argument": argument}


@system.actor("heard", state=ORSet)
class Heard:
    @listens("news")
    def hear(self, ctx: Context[ORSet[str]], message: str) -> None:
        ctx.state.add(message)


@system.actor("ticking", state=EWFlag)
class Ticking:
    @timer(every=0.5)
    def tick(self, ctx: Context[EWFlag]) -> None:
        if not ctx.state.value:
            ctx.state.enable()


@system.actor("bell", state=EWFlag)
class Bell:
    @timer(cron="* * * * * *")
    def ring(self, ctx: Context[EWFlag]) -> None:
        if not ctx.state.value:
            ctx.state.enable()


class Program:
    """Executes the commands that arrive on standard input."""

    def __init__(self, client: Client, host: Host, hosting: asyncio.Task[None]) -> None:
        self._client = client
        self._host = host
        self._hosting = hosting
        self._sessions: dict[str, Session] = {}
        self._watches: dict[str, AsyncIterator[Any]] = {}
        self._shown: dict[str, Any] = {}
        self._locks: dict[str, tuple[asyncio.Task[None], asyncio.Event]] = {}
        self._tokens: dict[str, int] = {}

    async def answer(self, line: bytes) -> None:
        command = json.loads(line)
        try:
            found: dict[str, Any] = {"gives": await getattr(self, "_" + command["do"])(**command)}
        except CallError as error:
            found = {"fails": {"code": error.code, "outcome": error.outcome, "message": str(error)}}
            if isinstance(error, Refused):
                found["fails"] |= {"reason": error.reason, "values": {**error.values}}
        except PayloadError as error:
            found = {"fails": {"code": "invalid_request", "outcome": "not_applied", "message": str(error)}}
        except LockTaken as error:
            found = {"fails": {"code": "lock_taken", "outcome": "not_applied", "message": str(error)}}
        except LockLost as error:
            found = {"fails": {"code": "lock_lost", "outcome": "unknown", "message": str(error)}}
        except TimeoutError:
            found = {"fails": {"code": "cancelled", "outcome": "unknown", "message": "cancelled"}}
        print(json.dumps({"id": command["id"], **found}), flush=True)

    async def _call(
        self, actor: str, action: str, argument: Any = None, cancel_after: float | None = None, **options: Any
    ) -> Any:
        chosen = {name: options[name] for name in ("timeout", "operation_id", "metadata") if name in options}
        async with asyncio.timeout(cancel_after):
            return await self._client.invoke(SYSTEM, actor, action, argument, **chosen)

    async def _everywhere(self, actor: str, action: str, argument: Any, **_: Any) -> list[Any]:
        return [*(await self._client.everywhere(SYSTEM, actor, action, argument)).values()]

    async def _job(self, actor: str, action: str, argument: Any, **_: Any) -> dict[str, Any]:
        job = await self._client.submit(SYSTEM, actor, action, argument, result_ttl="1h")
        steps = [[*step] async for step in job.progress()]
        return {"steps": steps, "answer": await self._client.job(job.id).result()}

    async def _rerun(self, actor: str, action: str, argument: Any, **_: Any) -> list[bool]:
        job = await self._client.submit(SYSTEM, actor, action, argument, priority=-5)
        await asyncio.gather(job.result(), return_exceptions=True)
        is_retried = await job.retry()
        await asyncio.gather(job.result(), return_exceptions=True)
        await self._client.drop_calls(job.id)
        (unknown,) = await asyncio.gather(self._client.job("nobody's").cancel(), return_exceptions=True)
        return [is_retried, isinstance(unknown, UnknownJob)]

    async def _status(self, actor: str, action: str, argument: Any, **_: Any) -> dict[str, Any]:
        job = await self._client.submit(SYSTEM, actor, action, argument)
        await asyncio.gather(job.result(), return_exceptions=True)
        status = await job.status()
        code = status.error.code if status.error else ""
        return {"phase": status.phase, "actor": status.actor, "attempt": status.attempt, "code": code}

    async def _spawn(self, actor: str, template: str, **_: Any) -> None:
        await self._client.spawn(SYSTEM, actor, parent=template)

    async def _stop_actor(self, actor: str, template: str, **_: Any) -> bool:
        return (await self._client.stop(SYSTEM, actor, parent=template))[0]

    async def _delete_actor(self, actor: str, template: str, **_: Any) -> bool:
        return (await self._client.delete(SYSTEM, actor, parent=template))[0]

    async def _read(self, actor: str, template: str, **_: Any) -> Any:
        return await self._get(f"{template}\x1f{actor}")

    async def _await_line(self, actor: str, template: str, line: str, **_: Any) -> Any:
        async with contextlib.aclosing(self._client.watch(SYSTEM, f"{template}\x1f{actor}")) as events:
            return await anext(event.value async for event in events if event.value and line in event.value["lines"])

    async def _result(self, job: str, **_: Any) -> Any:
        return await self._client.job(job).result()

    async def _listed(self, actor: str, action: str) -> list[KeptCall]:
        return [call for call in await self._client.kept_calls() if (call.actor, call.action) == (actor, action)]

    async def _kept(self, actor: str, action: str, **_: Any) -> list[list[str]]:
        return [[call.kind, call.phase] for call in await self._listed(actor, action)]

    async def _retry(self, actor: str, action: str, **_: Any) -> list[bool]:
        return await self._client.retry_calls(*(call.id for call in await self._listed(actor, action)))

    async def _drop(self, actor: str, action: str, **_: Any) -> list[bool]:
        return await self._client.drop_calls(*(call.id for call in await self._listed(actor, action)))

    async def _schedule(self, actor: str, action: str, argument: Any, cron: str, zone: str, **_: Any) -> bool:
        due = await self._client.schedule(SYSTEM, actor, action, argument, cron=cron, zone=zone)
        return due > datetime.now(UTC)

    async def _send(self, actor: str, action: str, argument: Any, delay: float | None = None, **_: Any) -> None:
        await self._client.send(SYSTEM, actor, action, argument, delay=delay)

    async def _subscribe(self, topic: str, **_: Any) -> Any:
        async with contextlib.aclosing(self._client.subscribe(SYSTEM, topic)) as messages:
            message = await anext(messages)
            return {"value": message.value, "publisher": str(message.publisher)}

    async def _publish(self, topic: str, message: Any, waits: bool, **_: Any) -> None:
        await self._client.publish(SYSTEM, topic, message, keep=waits)

    async def _consume(self, topic: str, name: str, **_: Any) -> Any:
        async with contextlib.aclosing(self._client.subscribe(SYSTEM, topic, name=name)) as messages:
            message = await anext(messages)
            await message.accept()
            return {"value": message.value, "publisher": str(message.publisher) if message.publisher.name else ""}

    async def _create_subscription(self, topic: str, name: str, **_: Any) -> bool:
        return await self._client.create_subscription(SYSTEM, topic, name)

    async def _unsubscribe(self, topic: str, name: str, **_: Any) -> bool:
        return await self._client.unsubscribe(SYSTEM, topic, name)

    async def _many(self, actor: str, action: str, argument: Any, count: int, at_once: int, **_: Any) -> None:
        async def some() -> None:
            for _ in range(count // at_once):
                await self._client.invoke(SYSTEM, actor, action, argument)

        await asyncio.gather(*(some() for _ in range(at_once)))

    async def _update(
        self, key: str, operations: list[Any], operation_id: str = "", session: str = "", **options: Any
    ) -> Any:
        found = [Operation(name, tuple(arguments)) for name, *arguments in operations]
        _, value = await self._client.state.update(
            SYSTEM, key, options["type"], found, operation_id=operation_id, session=self._session(session)
        )
        return value

    async def _get(self, key: str, session: str = "", **_: Any) -> Any:
        entry = await self._client.state.get(SYSTEM, key, session=self._session(session))
        return None if entry is None else entry.value

    async def _delete(self, key: str, **_: Any) -> bool:
        return await self._client.state.delete(SYSTEM, key)

    async def _swap(self, key: str, value: Any, operation_id: str = "", **options: Any) -> Any:
        terms: Any = {"operation_id": operation_id}
        if "expected" in options:
            found = await self._client.state.compare_and_set(SYSTEM, key, options["expected"], value, **terms)
        else:
            found = await self._client.state.swap(SYSTEM, key, value, **terms)
        return {"applied": found.applied, "value": found.value, "previous": found.previous}

    async def _lock(self, name: str, ttl: float = 15.0, wait: float | None = None, **_: Any) -> bool:
        taken, release = asyncio.get_running_loop().create_future(), asyncio.Event()

        async def hold() -> None:
            async with self._client.lock(SYSTEM, name, ttl=ttl, wait=wait) as token:
                taken.set_result(token)
                await release.wait()

        holding = asyncio.create_task(hold())
        await asyncio.wait({holding, taken}, return_when=asyncio.FIRST_COMPLETED)
        if not taken.done():
            await holding
        self._locks[name] = holding, release
        former, self._tokens[name] = self._tokens.get(name, 0), taken.result()
        return self._tokens[name] > former

    async def _unlock(self, name: str, **_: Any) -> None:
        holding, release = self._locks[name]
        release.set()
        await holding

    async def _lose(self, name: str, **_: Any) -> None:
        await self._locks[name][0]

    async def _sync(self, **_: Any) -> None:
        await self._client.sync()

    async def _ticket(self, keys: list[str], call: bool, **_: Any) -> str:
        return await self._client.ticket(*keys, call=call)

    async def _watch(self, key: str, **_: Any) -> Any:
        self._watches[key] = self._client.watch(SYSTEM, key)
        return await self._next(key)

    async def _next(self, key: str, **_: Any) -> Any:
        async for event in self._watches[key]:
            if event.kind not in ("snapshot", "complete") and event.value != self._shown.get(key, ...):
                self._shown[key] = event.value
                break
        return self._shown[key]

    async def _leave(self, **_: Any) -> None:
        self._host.stop()
        await self._hosting

    async def _close(self, **_: Any) -> None:
        await self._client.close()

    def _session(self, name: str) -> Session | None:
        return self._sessions.setdefault(name, Session()) if name else None


async def lines() -> AsyncIterator[bytes]:
    reader = asyncio.StreamReader(limit=2**26)
    make: Callable[[], asyncio.StreamReaderProtocol] = lambda: asyncio.StreamReaderProtocol(reader)  # noqa: E731
    await asyncio.get_running_loop().connect_read_pipe(make, sys.stdin)
    while line := await reader.readline():
        yield line


async def main(address: str) -> None:
    host = Host(system, address)
    hosting = asyncio.create_task(host.run())
    await host.registered.wait()
    async with Client(address) as client, asyncio.TaskGroup() as commands:
        program = Program(client, host, hosting)
        print('{"ready": true}', flush=True)
        async for line in lines():
            commands.create_task(program.answer(line))
    host.stop()
    await hosting


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1] or own_endpoint()))
