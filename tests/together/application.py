"""The application under test: a shop in every release that `Release` describes, and its head office."""

import asyncio
import json
import os
from dataclasses import dataclass, field, make_dataclass
from decimal import Decimal

from crdtmesh.sdk import (
    CallError,
    Context,
    JsonDocument,
    LWWMap,
    PNCounter,
    Refused,
    Retry,
    System,
    action,
    applies,
    evolves,
    follows,
    listens,
    timer,
)
from simulations.tasks import late_actors
from tests.together.model import EXTRA_DEFAULT, Release


@dataclass
class Ids:
    ids: list[str] = field(default_factory=list)


@dataclass
class Sold:
    sale: str
    amount: Decimal


@dataclass
class Marked:
    number: int
    value: int


@dataclass
class Product:
    name: str
    cents: int = 95


class Ledger:
    """No handler is idempotent, so every repeat shows."""

    @action
    def record(self, ctx: Context[Ids], name: str) -> None:
        ctx.state.ids.append(name)

    @action
    def read(self, ctx: Context[Ids]) -> Ids:
        return ctx.state


class Slow(Ledger):
    @action
    async def record(self, ctx: Context[Ids], name: str) -> None:
        await asyncio.sleep(0.02)
        ctx.state.ids.append(name)


class Subscriber(Ledger):
    @listens("news")
    def receive_news(self, ctx: Context[Ids], name: str) -> None:
        ctx.state.ids.append(name)


class Clock(Ledger):
    @timer(cron="@every 2s")
    def strike(self, ctx: Context[Ids]) -> None:
        ctx.state.ids = [*ctx.state.ids[-100:], ctx.metadata["crdtmesh.tick"]]


class Till(Ledger):
    @action
    def order(self, ctx: Context[Ids], name: str) -> None:
        ctx.effect("outbox", "record", name, keep=True)

    @action
    def export(self, ctx: Context[Ids], name: str) -> None:
        ctx.effect("office", "record", name, system="office", keep=True)

    @action
    def charge(self, ctx: Context[Ids], name: str) -> None:
        ctx.submit("worker", "work", name, answers="charged")

    @action
    def charged(self, ctx: Context[Ids], name: str | None) -> None:
        ctx.state.ids.append(name or f"a job failed: {ctx.error}")


class Desk(Ledger):
    @action
    def pass_on(self, ctx: Context[Ids], name: str):
        ctx.state.ids.append(name)
        return ctx.forward("routed", "record")


class Routed(Ledger):
    @action
    def record(self, ctx: Context[Ids], name: str) -> None:
        if "fail" in ctx.metadata:
            raise Refused("closed")
        ctx.state.ids.append(name)


class Worker:
    @action(retry=Retry(attempts=100, backoff="200ms", max_backoff="1s"))
    async def work(self, ctx: Context, name: str) -> str:
        await ctx.actor("shop", "nested").record(name)
        await asyncio.sleep(0.5)  # so that events interrupt jobs that have written
        return name


class Front:
    """A concurrent actor, which reports the outcome of its nested call."""

    @action
    async def take(self, ctx: Context, name: str) -> str:
        await asyncio.sleep(0.1)  # so that calls overlap, and events interrupt them
        try:
            await ctx.actor("shop", "fronted", timeout=2).record(name)
        except CallError as error:
            return error.outcome
        return "applied"


class Gateway(Ledger):
    @action
    def record(self, ctx: Context[Ids], name: str) -> None:
        ctx.state.ids.append(name if ctx.node_name == ctx.ref.name else f"{name} at {ctx.node_name}")


class Perishable(Ledger):
    """Its calls expire before their first retry, so they record nothing."""

    @action(retry=Retry(attempts=100, backoff="4s"))
    def record(self, ctx: Context[Ids], name: str) -> None:
        if ctx.attempt == 1:
            raise ConnectionError("the valve does not answer")
        ctx.state.ids.append(name)


class Takings:
    @action
    def add(self, ctx: Context[PNCounter], amount: int) -> None:
        ctx.state.increment(amount)

    @action
    def read(self, ctx: Context[PNCounter]) -> int:
        return ctx.state.value


class Prices:
    @action
    def put(self, ctx: Context[LWWMap[Product]], name: str) -> None:
        ctx.state[name] = Product(name)

    @action
    def read(self, ctx: Context[LWWMap[Product]]) -> Ids:
        return Ids(sorted(product.name for product in ctx.state.values()))


class Board:
    """Its timer activates it on every node. If that happened on an empty replica, `init` would reset the tax."""

    @action
    def init(self, ctx: Context[JsonDocument]) -> None:
        if "tax" not in ctx.state.value:
            ctx.state["tax"] = 0

    @timer(every=2)
    def read(self, ctx: Context[JsonDocument]) -> dict:
        return ctx.state.value

    @action
    def put(self, ctx: Context[JsonDocument], name: str, value: int = 1) -> None:
        ctx.state[name] = value


def account_class(release: Release) -> type:
    def renaming(number: int):
        def rename(_: str, stored: dict) -> dict:
            points = stored.pop(f"points{number}")
            return {**stored, f"points{number + 1}": points}

        return rename

    fields = [("total", Decimal, Decimal("0.00")), (release.points, int, 0)]
    fields += [(f"extra{number}", int, EXTRA_DEFAULT) for number in release.fields]
    state = make_dataclass("Account", fields, bases=(Ids,), namespace={"__module__": __name__})
    upcasters = [renaming(number) for number in range(release.field_name)]
    return evolves(upcast=upcasters)(state) if upcasters else state


def account_actor(release: Release) -> type:
    class Customer:
        @action
        def mark(self, ctx: Context, number: int, value: int) -> None:
            ctx.emit(Marked(number, value))

        @action
        def read(self, ctx: Context):
            return ctx.state

        @applies
        def sold(self, state, event: Sold) -> None:
            state.ids.append(event.sale)
            state.total += event.amount
            setattr(state, release.points, getattr(state, release.points) + 1)

        @applies
        def marked(self, state, event: Marked) -> None:
            setattr(state, f"extra{event.number}", event.value)

    def buy(self, ctx: Context, sale: str, amount: Decimal) -> None:
        ctx.emit(Sold(sale, amount))

    def optional(number: int):
        return lambda self, ctx: number

    def declare(name: str, function, **options) -> None:
        function.__name__ = name
        setattr(Customer, name, action(**options)(function))

    declare(release.action, buy, was=[f"buy{number}" for number in range(release.action_name)])
    for number in release.actions:
        declare(f"optional{number}", optional(number))
    return Customer


def shop_of(release: Release) -> System:
    class Audit(Ledger):
        @follows(release.template, from_start=True)
        def count(self, ctx: Context[Ids], event: Sold) -> None:
            ctx.state.ids.append(event.sale)

    system = System("shop")
    optional = [f"optional{number}" for number in release.actors]
    system.actor("direct", "outbox", "delayed", "nested", "fronted", *optional, state=Ids)(Ledger)
    for name, actor in {"slow": Slow, "topic": Subscriber, "clock": Clock, "replies": Till, "audit": Audit}.items():
        system.actor(name, state=Ids)(actor)
    system.actor("board", state=JsonDocument)(Board)
    system.actor("desk", state=Ids)(Desk)
    system.actor("routed", state=Ids)(Routed)
    system.actor("worker", concurrent=2)(Worker)
    system.actor("front", concurrent=2)(Front)
    for name, ttl_s in {"guest": 1, "regular": 86_400}.items():
        system.actor(name, unnamed=True, state=Ids, ttl=ttl_s)(Ledger)
    system.actor("takings", state=PNCounter)(Takings)
    system.actor("prices", state=LWWMap[Product])(Prices)
    was = [f"account{number}" for number in range(release.actor_name)]
    template = system.actor(release.template, unnamed=True, state=account_class(release), history="90d", was=was)
    template(account_actor(release))
    if release.has_offline_work:
        system.actor("gateway", per_node=True, state=Ids)(Gateway)
        system.actor("perishable", state=Ids)(Perishable)
    late_actors.declare(system)
    return system


shop = shop_of(Release(**json.loads(os.environ.get("TOGETHER_RELEASE", "{}"))))
office = System("office")
office.actor("office", state=Ids)(Ledger)
annex = System("shop")
late_actors.declare_annex(annex)
