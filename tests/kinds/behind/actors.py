"""The actors of the table. `RUNS` is the application's own ledger."""

from collections import Counter

from crdtmesh.sdk import Context, ORSet, PNCounter, Retry, System, action, follows, listens, timer

SHOP = "shop"
NEXT_MONTH_S = 30 * 86_400
COPIES = 3
"""Each cell acts under this many names, so that its entries meet several shards and owners."""

RUNS = Counter()
system = System(SHOP)


class Counts:
    @action
    def add(self, ctx: Context) -> int:
        ctx.state["count"] = ctx.state.get("count", 0) + 1
        return ctx.state["count"]


class Ticks:
    @timer(every=3.7)
    def tick(self, ctx: Context) -> None:
        RUNS["tick", ctx.ref.name] += 1


class Charges(Counts):
    @timer(every=3.7)
    def charge(self, ctx: Context) -> None:
        ctx.state["cents"] = ctx.state.get("cents", 0) + 1


class Tidies(Counts):
    @timer(every=3.7)
    def tidy(self, ctx: Context) -> None:
        ctx.state["tidied"] = ctx.state.get("tidied", 0) + 1


class Starts(Counts):
    @action
    def init(self, ctx: Context) -> None:
        ctx.state["starts"] = ctx.state.get("starts", 0) + 1


def following(source):
    class Follows:
        @follows(source, from_start=True)
        def count(self, ctx: Context, event) -> None:
            ctx.state["events"] = ctx.state.get("events", 0) + 1

    return Follows


def declare(name, *bases, **options):
    system.actor(name, **options)(type(name, bases, {}))


declare("order", Counts, unnamed=True, state=dict)
declare("quote", Counts, unnamed=True, state=dict)
declare("cart", Counts, unnamed=True, state=dict, write="local")
declare("table", Counts, unnamed=True, state=dict, placement="available")
declare("visit", Counts, unnamed=True, state=dict, ttl=35)
declare("diary", Counts, unnamed=True, state=dict, history=30)
declare("beacon", Ticks, unnamed=True)
declare("rental", Charges, unnamed=True, state=dict)
declare("rota", Tidies, unnamed=True, state=dict, write="local")
for copy in range(COPIES + 1):
    declare(f"InitOfALocalActor{copy}", Starts, state=dict, write="local")
    for name in (f"Projection{copy}", f"RebuildOfAProjection{copy}"):
        declare(f"source-{name}", Counts, state=dict, history=True)
        declare(name, following(f"source-{name}"), state=dict)


@system.actor("tally", unnamed=True, state=PNCounter)
class Tally:
    @action
    def add(self, ctx: Context) -> None:
        ctx.state.increment(1)

    @action
    def tell(self, ctx: Context, topic: str, name: str) -> None:
        ctx.state.increment(1)
        ctx.broadcast(topic, name, keep=True)

    @action
    def postpone(self, ctx: Context, name: str) -> None:
        ctx.effect("worker", "note", name, delay=NEXT_MONTH_S, call_id=name)

    @action
    def revoke(self, ctx: Context, name: str) -> None:
        ctx.cancel_call(name)


@system.actor("reader", unnamed=True)
class Reader:
    @listens("news")
    def hear(self, ctx: Context, name: str) -> None:
        RUNS["heard", name] += name == ctx.ref.name


@system.actor("inbox", unnamed=True, state=ORSet)
class Inbox:
    @action
    def add(self, ctx: Context) -> None:
        ctx.state.add("opened")

    @listens("mail")
    def hear(self, ctx: Context, name: str) -> None:
        if name == ctx.ref.name:
            ctx.state.add(name)


@system.actor("journal", unnamed=True, state=dict, history=True)
class Journal(Counts):
    pass


@system.actor("queue", unnamed=True)
@system.actor("worker")
class Worker:
    @action
    def note(self, ctx: Context, name: str) -> str:
        RUNS["note", name] += 1
        return "done"

    @action(retry=Retry(attempts=1))
    def fail_once(self, ctx: Context, name: str) -> None:
        RUNS["try", name] += 1
        if RUNS["try", name] == 1:
            raise ValueError("the first attempt fails")
