"""A host with actors for tests, and the node's side of its stream."""

from __future__ import annotations

import asyncio
import contextvars
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Any

from crdtmesh.sdk import Context, Host, ORSet, PNCounter, System, action
from crdtmesh.wire import payloads, values
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb
from crdtmesh.wire.gen.spawn.actors import actor_pb2
from tests.waits import HANG_S

if TYPE_CHECKING:
    from tests.unit.crdtmesh.sdk.conftest import Node, Stream


ACTORS = {"list": 1, "stock": 2, "echo": 3, "stranger": 4}


ACTIONS = {
    name: index
    for index, name in enumerate(
        [
            "add",
            "add_slowly",
            "add_and_fail",
            "members",
            "sell",
            "say",
            "boom",
            "wait",
            "leak",
            "peek",
            "deadline",
            "unprintable",
            "assign",
            "panic",
        ],
        1,
    )
}


JSON = 1


class Panic(BaseException):
    """A BaseException like those that extension modules raise."""


class Mute(Exception):
    def __str__(self) -> str:
        raise RuntimeError("no words")


PANICS = {"panic": Panic("out of cheese"), "exit": SystemExit("usage: shop"), "mute": Mute()}


gates: dict[str, asyncio.Event] = {}


variable: contextvars.ContextVar[str] = contextvars.ContextVar("variable", default="clean")


def system() -> System:
    shops = System("shops")

    @shops.actor("list", state=ORSet)
    class ShoppingList:
        @action
        async def add(self, ctx: Context[ORSet[str]], item: str) -> list[str]:
            ctx.state.add(item)
            return sorted(ctx.state)

        @action
        async def add_slowly(self, ctx: Context[ORSet[str]], item: str) -> list[str]:
            ctx.state.add(item)
            await gates[item].wait()
            return sorted(ctx.state)

        @action
        async def add_and_fail(self, ctx: Context[ORSet[str]], item: str) -> None:
            ctx.state.add(item)
            await asyncio.sleep(0)
            raise ValueError(f"no {item} today")

        @action
        def members(self, ctx: Context[ORSet[str]]) -> list[str]:
            return sorted(ctx.state)

        @action
        async def deadline(self, ctx: Context[ORSet[str]], item: str) -> None:
            ctx.state.add(item)
            await asyncio.sleep(60)

        @action
        def assign(self, ctx: Context[Any], item: str) -> None:
            ctx.state.add(item)
            ctx.state = {item}

        @action
        def unprintable(self, ctx: Context[ORSet[str]], item: str) -> Any:
            ctx.state.add(item)
            return object()

    @shops.actor("stock", state=PNCounter)
    class Stock:
        @action
        def sell(self, ctx: Context[PNCounter], amount: int = 1) -> int:
            ctx.state.decrement(amount)
            return ctx.state.value

    @shops.actor("echo")
    class Echo:
        @action
        def say(self, ctx: Context, text: str) -> str:
            return text

        @action
        async def wait(self, ctx: Context, name: str) -> str:
            task = asyncio.current_task()
            async with asyncio.timeout(HANG_S):
                await gates[name].wait()
            assert task is asyncio.current_task()
            return name

        @action
        async def leak(self, ctx: Context) -> str:
            before = variable.get()
            variable.set("dirty")
            await asyncio.sleep(0)
            return f"{before} {variable.get()}"

        @action
        async def panic(self, ctx: Context, kind: str, is_late: bool) -> None:
            if is_late:
                await asyncio.sleep(0)
            raise PANICS[kind]

        @action
        def peek(self, ctx: Context) -> list[Any]:
            return [
                variable.get(),
                dict(ctx.metadata),
                ctx.caller and ctx.caller.name,
                ctx.actor,
                ctx.action,
                ctx.system,
            ]

    return shops


class HostDouble:
    """A running host, and the node's side of its stream."""

    def __init__(self, host: Host, stream: Stream, registration: Any) -> None:
        self.host = host
        self.stream = stream
        self.registration = registration
        self._urls = {0: ""}
        self._next = 0
        self._answers: dict[int, Any] = {}

    async def send(self, *calls: tuple[str, str, Any], timeout_ms: int = 0, **fields: Any) -> list[int]:
        """Sends one batch of turns, each as (actor, action, argument or ... for none), and returns their ids."""
        ids = list(range(self._next + 1, self._next + 1 + len(calls)))
        self._next += len(calls)
        await self.stream.send(
            pb.TurnBatch(
                turn=ids,
                actor=[ACTORS[actor] for actor, _, _ in calls],
                action=[ACTIONS[action] for _, action, _ in calls],
                type_url=[JSON if argument is not ... else 0 for _, _, argument in calls],
                payload=[payloads.encode(argument)[1] if argument is not ... else b"" for _, _, argument in calls],
                timeout_ms=[timeout_ms] * len(calls) if timeout_ms else [],
                **fields,
            )
        )
        return ids

    async def answer(self, turn: int) -> tuple[Any, list[tuple[str, Any]]] | str:
        """Result and operations of a turn, or the message of its failure."""
        while turn not in self._answers:
            batch = await self.stream.next()
            for binding in batch.bindings:
                self._urls[binding.handle] = binding.type_url
            count = len(batch.turn)
            for index, number in enumerate(batch.turn):
                url = self._urls[batch.type_url[index]] if batch.type_url else ""
                payload = batch.payload[index] if batch.payload else b""
                mutations = values.mutations_from_bytes(batch.mutations[index] if batch.mutations else b"")
                self._answers[number] = payloads.decode(url, payload), [(o.name, *o.arguments) for o in mutations]
            assert len(batch.type_url) in (0, count)
            for failure in batch.failures:
                self._answers[failure.turn] = ("unknown: " if failure.unknown_action else "") + failure.message
        return self._answers.pop(turn)

    async def call(self, actor: str, action_name: str, argument: Any = ..., **fields: Any) -> Any:
        (turn,) = await self.send((actor, action_name, argument), **fields)
        return await self.answer(turn)


@asynccontextmanager
async def running(node: Node) -> AsyncIterator[HostDouble]:
    gates.clear()
    host = Host(system(), node.address)
    task = asyncio.create_task(host.run())
    stream, registration = await node.accept_host()
    await bind(stream)
    double = HostDouble(host, stream, registration)
    yield double
    for gate in gates.values():
        gate.set()
    host.stop()
    while await double.stream.next() is not None:
        pass
    double.stream.close()
    async with asyncio.timeout(HANG_S):
        await task


async def bind(stream: Stream) -> None:
    """Binds the handles and sends the two stateful actors their states, as a node does before their first turn."""
    bindings = [
        pb.Binding(handle=handle, actor=actor_pb2.ActorId(system="shops", name=name)) for name, handle in ACTORS.items()
    ]
    bindings += [pb.Binding(handle=handle, action=name) for name, handle in ACTIONS.items()]
    bindings.append(pb.Binding(handle=JSON, type_url=payloads.JSON_TYPE_URL))
    await stream.send(pb.TurnBatch(bindings=bindings, states=[whole("list", ["bread"]), whole("stock", 10)]))


def whole(actor: str, value: Any) -> pb.StateUpdate:
    name = "ORSet" if actor == "list" else "PNCounter"
    return pb.StateUpdate(actor=ACTORS[actor], value=values.value_from_plain(name, value))


def change(added: list[Any], removed: list[Any]) -> pb.StateUpdate:
    return pb.StateUpdate(
        actor=ACTORS["list"],
        set=pb.SetChange(
            added=list(map(values.data_from_plain, added)), removed=list(map(values.data_from_plain, removed))
        ),
    )
