"""The actors of `sdks/conformance/values.json`."""

import asyncio
import contextlib
import json
import sys
from dataclasses import asdict, dataclass, field

from google.protobuf import json_format
from payments_pb2 import Payment

from crdtmesh.sdk import Context, Refused, System, action, listens
from crdtmesh.sdk.host.host import Host

NAME, ADDRESS = sys.argv[1:]
system = System("values")


@dataclass
class Line:
    dish_name: str
    kilos: float


@dataclass
class Bill:
    guest_name: str = ""
    amount_cents: int = 0
    tax_rate: float = 0
    is_paid: bool = False
    note: str | None = None
    lines: list[Line] = field(default_factory=list)
    fee_cents: dict[str, int] = field(default_factory=dict)


def parse_bill(text):
    fields = json.loads(text)
    return Bill(**fields | {"lines": [Line(**line) for line in fields["lines"]]})


def declare_peer(name, kind, parse, show):
    @system.actor(name, concurrent=True)
    class Peer:
        @action
        def show(self, ctx: Context, value: kind) -> str:
            return show(value)

        @action
        def make(self, ctx: Context, text: str) -> kind:
            return parse(text)

        @action
        async def argument(self, ctx: Context, peer: str, text: str) -> str:
            return await ctx.client.invoke("values", peer, "show", parse(text))

        @action
        async def reply(self, ctx: Context, peer: str, text: str) -> str:
            return show(await ctx.client.invoke("values", peer, "make", text, returns=kind))

        @action
        async def result(self, ctx: Context, peer: str, text: str) -> str:
            job = await ctx.client.submit("values", peer, "make", text, returns=kind)
            return show(await job.result())

        @action
        def publish(self, ctx: Context, topic: str, text: str) -> None:
            ctx.broadcast(topic, parse(text), keep=True)

        @action
        async def receive(self, ctx: Context, topic: str, name: str) -> str:
            async with contextlib.aclosing(ctx.client.subscribe("values", topic, name=name, returns=kind)) as messages:
                return show((await anext(messages)).value)


def declare_store(name, kind, show):
    @system.actor(name, state=kind)
    class Store:
        @listens(name)
        def put(self, ctx: Context, value: kind) -> None:
            ctx.state = value

        @action
        def spoil(self, ctx: Context) -> None:
            ctx.state = kind()
            raise Refused("spoiled")

        @action
        def show(self, ctx: Context) -> str:
            return show(ctx.state)


def declare(name, kind, parse, show):
    declare_peer(name, kind, parse, show)
    declare_store(f"{name}-store", kind, show)


async def main():
    declare(f"{NAME}-record", Bill, parse_bill, lambda bill: json.dumps(asdict(bill)))
    declare(f"{NAME}-message", Payment, lambda text: json_format.Parse(text, Payment()), json_format.MessageToJson)
    host = Host(system, ADDRESS)
    running = asyncio.create_task(host.run())
    while not (host.is_serving or running.done()):
        await asyncio.wait([running], timeout=0.02)
    print("serving", flush=True)
    await running


asyncio.run(main())
