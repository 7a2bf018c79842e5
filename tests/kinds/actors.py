"""One actor class with every trigger, declared as each kind of actor."""

import asyncio
from collections import Counter
from datetime import UTC, datetime

from crdtmesh.sdk import Retry, RetryAfter, System, action, follows, listens, timer
from crdtmesh.testing.cluster.runs import play
from tests.kinds.table import COLUMNS, FAMILIES, KINDS, PER_NODE

SYSTEM = "shop"
PERIOD_S = 600
INITIAL_COUNT = 100

RUNS = Counter()
"""How often each actor has run each trigger in the current simulation."""

RETRIED_ERRORS = {
    "named": ConnectionError,
    "requested": lambda: RetryAfter(0.1),
    "named in a group": lambda: ExceptionGroup("tasks", [ConnectionError()]),
    "requested in a group": lambda: ExceptionGroup("tasks", [RetryAfter(0.1)]),
}


def count_in(state):
    return state.get("count", 0) if isinstance(state, dict) else getattr(state, "value", 0)


class Called:
    is_ready = False

    def record(self, ctx, trigger):
        RUNS[ctx.actor.removesuffix("-renamed"), trigger if self.is_ready else "before init"] += 1

    @action
    async def init(self, ctx):
        await asyncio.sleep(0.01)
        self.is_ready = True

    @action
    def add(self, ctx):
        if isinstance(ctx.state, dict):
            ctx.state["count"] = count_in(ctx.state) + 1
        elif ctx.state is not None:
            ctx.state.increment()

    @action
    def count(self, ctx):
        return count_in(ctx.state)

    @action
    def note(self, ctx, trigger: str):
        self.record(ctx, trigger)
        return ctx.node_name

    @action(retry=Retry(attempts=3, backoff="100ms", on=ConnectionError))
    def fail_once(self, ctx, error: str):
        self.record(ctx, "attempt")
        RUNS[ctx.operation_id] += 1  # `ctx.attempt` does not count a requested retry
        if RUNS[ctx.operation_id] == 1:
            failure = RETRIED_ERRORS[error]()
            raise failure

    @action
    def fail_in_year(self, ctx, year: int):
        ctx.effect(ctx.actor, "fail_once", "named", at=datetime(year, 1, 1, tzinfo=UTC))

    @action
    def remind(self, ctx):
        for _ in range(2):  # the second replaces the first
            ctx.effect(ctx.actor, "note", "reminder", delay=1, call_id=f"reminder-{ctx.actor}")

    @action
    def cancel_reminder(self, ctx):
        ctx.cancel_call(f"reminder-{ctx.actor}")

    @action(retry=Retry(attempts=3, backoff="100ms"))
    def set_deadline(self, ctx, at_s: float):
        call_id = f"deadline-{ctx.actor}"
        ctx.cancel_call(call_id)
        ctx.effect(ctx.actor, "note", "deadline", at=datetime.fromtimestamp(at_s, UTC), call_id=call_id)
        return ctx.pipe("worker", "fail_first", ctx.actor)  # a stateless turn then runs again

    @action
    def pipe(self, ctx, text: str):
        return ctx.pipe("worker", "echo", text.upper())

    @action
    def forward(self, ctx, text: str):
        return ctx.forward("worker", "echo")

    @action
    def submit(self, ctx):
        ctx.submit("worker", "echo", "job reply", answers="note")
        ctx.submit("worker", "do_nothing", job_id=ctx.actor, answers="forward_outcome")

    @action
    def forward_outcome(self, ctx, result: int | None):
        return ctx.forward("worker", "take_outcome")

    @action
    def ask(self, ctx):
        ctx.broadcast("questions", "message reply", keep=True, answers="note")

    @action
    def end(self, ctx):
        ctx.delete()


class Projection(Called):
    @action
    async def init(self, ctx):
        await super().init(ctx)
        if ctx.state is not None:
            ctx.state.setdefault("count", INITIAL_COUNT)

    @follows("ledger")
    def on_event(self, ctx, event):
        self.record(ctx, "event")


class Worker:
    @listens("questions")
    def echo(self, ctx, text: str):
        return text

    @action
    def do_nothing(self, ctx):
        pass

    @action
    def take_outcome(self, ctx, result: int | None):
        RUNS[ctx.job_id, "forwarded outcome"] += 1

    @action
    def fail_first(self, ctx, source: str):
        RUNS[source, "pipe attempt"] += 1
        if RUNS[source, "pipe attempt"] == 1:
            raise ConnectionError

    @action
    def pipe_to(self, ctx, name: str, parent: str):
        return ctx.pipe(name, "note", "piped", parent=parent)


def triggered(period_s=PERIOD_S, suffix=""):
    """Returns a class with timers and subscriptions. A suffix renames their actions."""

    def named(name):
        return action(name=name + suffix, was=[name] if suffix else [])

    class Triggered(Called):
        @timer(every=period_s)
        @named("on_timer")
        def on_timer(self, ctx):
            self.record(ctx, "timer")

        @timer(cron=f"*/{period_s // 60} * * * *")
        @named("on_cron")
        def on_cron(self, ctx):
            self.record(ctx, "cron")

        @listens("news", in_order=True)
        @named("on_message")
        def on_message(self, ctx, trigger: str):
            self.record(ctx, trigger)

    return Triggered


class MovedTopic(triggered()):
    """The method that had the topic "news" now has another topic."""

    @listens("weather")
    def on_message(self, ctx, trigger: str):
        self.record(ctx, "weather")

    @listens("news", in_order=True)
    def on_news(self, ctx, trigger: str):
        self.record(ctx, trigger)


class RenamedSubscriber(Called):
    """The method of the topic "news" has another name, without `was=`."""

    @listens("news", in_order=True)
    def on_news(self, ctx, trigger: str):
        self.record(ctx, trigger)


def release(actor_class, kinds=KINDS, suffix="", **options):
    """Returns a system that declares a class as each of these kinds. A suffix renames the actors."""
    system = System(SYSTEM)
    system.actor("worker")(Worker)
    system.actor("ledger", **FAMILIES["history"])(Called)
    for kind in kinds:
        name = kind.parent or kind.name
        settings = {**COLUMNS[kind.family], **options, "was": [name] if suffix else []}
        system.actor(name + suffix, unnamed=kind.is_instance and kind != PER_NODE, **settings)(actor_class)
    return system


def simulate(scenario, system, nodes):
    """Runs a scenario on a simulated cluster without faults, and raises its error."""
    RUNS.clear()
    run = play(scenario, [system], seed=1, count=nodes)
    print(*run.log, sep="\n")
    if run.error:
        raise run.error


class Subject:
    """A client's view of the actor of one kind."""

    def __init__(self, client, kind):
        self.client = client
        self.kind = kind

    def request(self, method, *arguments, **options):
        """Calls a method of the client that takes an actor's address."""
        return getattr(self.client, method)(SYSTEM, self.kind.name, *arguments, parent=self.kind.parent, **options)

    def invoke(self, action, *arguments, **options):
        return self.request("invoke", action, *arguments, **options)

    def runs(self, trigger):
        return RUNS[self.kind.name, trigger]

    async def is_listed(self):
        return [self.kind.name] == [each.name for each in await self.client.instances(SYSTEM, parent=self.kind.parent)]
