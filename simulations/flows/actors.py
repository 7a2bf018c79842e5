"""Actor definitions of workflows. A *flow* is one client's call and the effects that its first handler requests.

| actor | state | does | where |
|---|---|---|---|
| `clerk` | replicated | requests effects, a broadcast, a pipe or a forward | on every node with a host |
| `runner` | none | runs what the clerk requests, and subscribes | at its owner |
| `page` | replicated | listens, with the default action | on every node with a host |
| `fan`, its instances `fan-N` | replicated | listen from their first call on | on every node with a host |

The clerk's requests to the runner mostly cross nodes. One actor gets all of them, so their order can be checked.
"""

from typing import Any, Final

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.sdk.actors.context.context import Context
from crdtmesh.sdk.actors.decorators import action, listens
from crdtmesh.sdk.actors.system import System
from crdtmesh.testing.cluster.world.scheduler import Scheduler
from simulations.clients.workload import SYSTEM
from simulations.flows.history import FlowHistory, Part, Step, Way
from simulations.world.hosts import HandlerFailed

TOPIC: Final = "news"
CLERK: Final = ActorAddress(SYSTEM, "clerk")
RUNNER: Final = ActorAddress(SYSTEM, "runner")
PAGE: Final = ActorAddress(SYSTEM, "page")
FAN: Final = "fan"
SET: Final = "ORSet"


def fan(index: int) -> ActorAddress:
    """Returns the address of a subscribing instance."""
    return ActorAddress(SYSTEM, f"{FAN}-{index}", FAN)


def piped(number: int) -> int:
    """Returns the clerk's result for a number, which always differs from the argument."""
    return -number - 1


class FlowHandlers:
    """The handlers on one host."""

    def __init__(self, node: str, *, flow_history: FlowHistory, scheduler: Scheduler) -> None:
        self._node = node
        self._flow_history = flow_history
        self._scheduler = scheduler

    def note(self, ctx: Context[Any], flow: int, part: Part, index: int = 0) -> None:
        """Records a run of a handler."""
        now_ns = self._scheduler.now_ns
        step = Step(flow=flow, actor=ctx.actor, part=part, index=index, node=self._node, at_ns=now_ns)
        self._flow_history.steps.append(step)

    def begin(self, ctx: Context[Any], number: int) -> Any:
        """Handles a client's call, and requests the effects that its `Flow` specifies."""
        flow = self._flow_history.flows[number]
        self.note(ctx, number, Part.BEGIN)
        if flow.is_stored:
            ctx.state.add(str(number))
        for index in range(flow.effects):
            ctx.effect(RUNNER.name, Part.EFFECT, [number, index])
        if flow.broadcasts:
            ctx.broadcast(TOPIC, number)
        if flow.fails:
            raise HandlerFailed("drawn")
        if flow.way is Way.PIPE:
            return ctx.pipe(RUNNER.name, Part.FINISH, piped(number))
        if flow.way is Way.NONE:
            return piped(number)
        return ctx.forward(RUNNER.name, Part.AGAIN if flow.way is Way.RING else Part.FINISH)

    def declare(self, system: System) -> None:
        """Declares the actors on a host."""
        handlers = self

        class Clerk:
            @action(name=Part.BEGIN)
            def begin(self, ctx: Context[Any], number: int) -> Any:
                return handlers.begin(ctx, number)

        class Runner:
            @action(name=Part.EFFECT)
            def effect(self, ctx: Context[Any], which: list[int]) -> None:
                handlers.note(ctx, which[0], Part.EFFECT, which[1])

            @listens(TOPIC)
            @action(name=Part.HEAR)
            def hear(self, ctx: Context[Any], number: int) -> None:
                handlers.note(ctx, number, Part.HEAR)

            @action(name=Part.FINISH)
            def finish(self, ctx: Context[Any], given: int) -> list[int]:
                handlers.note(ctx, max(given, piped(given)), Part.FINISH)
                return [given]

            @action(name=Part.AGAIN)
            def again(self, ctx: Context[Any], number: int) -> Any:
                handlers.note(ctx, number, Part.AGAIN)
                return ctx.forward(RUNNER.name, Part.AGAIN)

        class Page:
            @action(name=Part.RECEIVE)
            def receive(self, ctx: Context[Any], number: int) -> None:
                handlers.note(ctx, number, Part.RECEIVE)

        class Fan(Page):
            @action(name=Part.JOIN)
            def join(self, ctx: Context[Any], number: int) -> None:
                handlers.note(ctx, number, Part.JOIN)

        system.actor(CLERK.name, state=SET)(Clerk)
        system.actor(RUNNER.name)(Runner)
        system.actor(PAGE.name, state=SET, channels=[TOPIC])(Page)
        system.actor(FAN, state=SET, channels=[TOPIC], unnamed=True)(Fan)
