"""Actor definitions of the workload. Each actor writes the numbers of the calls that it was given into its state.

| actor | state | written | where |
|---|---|---|---|
| `ledger-N` | opaque, with a history | at a majority | at its owner |
| `diary-0` | opaque | at `local` | at its owner |
| `pool-0` | opaque | at `local` | at another node too when its owner is unreachable |
| `peace-0` | opaque | at a majority, with an action that merges the losing value | at its owner |
| `cart`, its instances `cart-N` | opaque | at a majority | at its owner |
| `clock`, its instances `clock-N` | opaque, with a timer | at a majority | at its owner |
| `shelf` | replicated | at `local` | on every node with a host |
| `gong` | opaque | at a majority | at its owner |
| `chime` | opaque, with schedules | at a majority | at its owner |

The gong gets only delayed calls from the turns of other actors, and stores the numbers of their calls. The chime is
called only by its schedules, and stores the times of their occurrences.
"""

import asyncio
import random
from datetime import UTC, datetime
from typing import Any, Final

from crdtmesh.common.call_metadata import TICK_METADATA
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.sdk.actors.context.context import Context
from crdtmesh.sdk.actors.decorators import action, timer
from crdtmesh.sdk.actors.system import System
from crdtmesh.testing.cluster.world.clocks import WALL_BASE_MS, MachineClock
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS, Scheduler
from simulations.actors.history import ActorHistory, TimerRun, TurnRun
from simulations.clients.workload import SYSTEM
from simulations.runs.plan import ActorPlan
from simulations.world.hosts import HandlerFailed

NOTE: Final = "note"
"""The action of all of them."""

NUMBERS: Final = "numbers"

CART: Final = "cart"
CLOCK: Final = "clock"
DIARY: Final = "diary-0"
POOL: Final = "pool-0"
SHELF: Final = "shelf"
GONG: Final = "gong"
RING: Final = "ring"
RESOLVER: Final = "peace-0"
CHIME: Final = "chime"

MINUTES_MAX: Final = 3


def ticks_of(ticking_ns: int) -> list[str]:
    """Returns cron expressions that together fire every two seconds, from the start of a run."""
    first_s = WALL_BASE_MS // 1_000
    last_s = min(first_s + ticking_ns // SECOND_NS, first_s + MINUTES_MAX * 60)
    minutes = range(first_s // 60, last_s // 60 + 1) if ticking_ns else ()
    return [
        f"{max(first_s - minute * 60, 0)}-{min(last_s - minute * 60, 59)}/2 "
        f"{datetime.fromtimestamp(minute * 60, UTC):%M %H %d %m} *"
        for minute in minutes
    ]


LEDGER: Final = "ledger-"


def addresses(plan: ActorPlan) -> list[ActorAddress]:
    """The actors that clients call."""
    named = [
        *(f"ledger-{index}" for index in range(plan.ledgers)),
        DIARY,
        POOL,
        RESOLVER,
        *[SHELF] * bool(plan.outbox_share),
    ]
    spawned = [(f"{kind}-{index}", kind) for kind in (CART, CLOCK) for index in range(plan.ledgers)]
    return [*(ActorAddress(SYSTEM, name) for name in named), *(ActorAddress(SYSTEM, *pair) for pair in spawned)]


class ActorHandlers:
    """The actor handlers on one host, with their shared state."""

    def __init__(
        self,
        node: str,
        *,
        plan: ActorPlan,
        actor_history: ActorHistory,
        rng: random.Random,
        scheduler: Scheduler,
        clock: MachineClock,
    ) -> None:
        self.node = node
        self._plan = plan
        self._actor_history = actor_history
        self._rng = rng
        self._scheduler = scheduler
        self._clock = clock

    async def note(self, ctx: Context[Any], number: int) -> int:
        """Appends a number to the state and returns the count."""
        plan, rng = self._plan, self._rng
        is_shelf = ctx.actor == SHELF
        numbers = [int(text) for text in ctx.state] if is_shelf else ctx.state.get(NUMBERS, [])
        run = TurnRun(
            call_number=number,
            name=ctx.actor,
            node=self.node,
            began_ns=self._scheduler.now_ns,
            wall_ms=self._clock.wall_ms(),
            seen=frozenset(numbers),
        )
        self._actor_history.runs.append(run)
        if rng.random() < plan.turns_waiting:
            await asyncio.sleep(rng.randint(0, plan.handler_ns_max) / SECOND_NS)
        if is_shelf:
            ctx.state.add(str(number))
        else:
            ctx.state[NUMBERS] = [*numbers, number]
        if (call := self._actor_history.calls[number]).rings:
            due_ms = self._clock.wall_ms() + number % 2 * 1_000
            call.rings_ms = max(call.rings_ms, due_ms)
            ctx.effect(GONG, RING, number, at=datetime.fromtimestamp(due_ms / 1_000, UTC))
        if rng.random() < plan.turns_failing:
            raise HandlerFailed("drawn")
        return len(numbers)

    def beat(self, name: str) -> None:
        """Records that a timer fired."""
        self._actor_history.timer_runs.append(TimerRun(name=name, node=self.node, at_ns=self._scheduler.now_ns))

    def declare(self, system: System, plan: ActorPlan) -> None:
        """Declares the actors on a host."""
        handlers = self

        class Ledger:
            @action(name=NOTE)
            async def note(self, ctx: Context[Any], number: int) -> int:
                return await handlers.note(ctx, number)

        class Gong:
            @action(name=RING)
            def ring(self, ctx: Context[Any], number: int) -> None:
                ctx.state[NUMBERS] = [*ctx.state.get(NUMBERS, []), number]

        class Resolver(Ledger):
            @action
            def resolve(self, ctx: Context[Any], loser: dict[str, Any]) -> None:
                numbers = ctx.state.get(NUMBERS, [])
                ctx.state[NUMBERS] = [*numbers, *(item for item in loser.get(NUMBERS, []) if item not in numbers)]

        class Clock(Ledger):
            @timer(every=plan.timer_ms / 1_000)
            def tick(self, ctx: Context[Any]) -> None:
                handlers.beat(ctx.actor)

        system.actor(*(f"ledger-{index}" for index in range(plan.ledgers)), state=dict, history="90d")(Ledger)
        system.actor(DIARY, state=dict, write="local")(Ledger)
        system.actor(POOL, state=dict, write="local", placement="available")(Ledger)
        system.actor(RESOLVER, state=dict)(Resolver)
        system.actor(CART, state=dict, unnamed=True, history="90d")(Ledger)
        system.actor(CLOCK, state=dict, unnamed=True)(Clock)

        class Chime:
            @action
            def strike(self, ctx: Context[Any]) -> None:
                tick_s = int(datetime.fromisoformat(ctx.metadata[TICK_METADATA]).timestamp())
                ctx.state[NUMBERS] = [*ctx.state.get(NUMBERS, []), tick_s]

        if ticks := ticks_of(plan.ticking_ns):
            for expression in ticks:
                timer(cron=expression)(Chime.strike)
            system.actor(CHIME, state=dict)(Chime)
        if plan.outbox_share:
            system.actor(SHELF, state="ORSet")(Ledger)
            system.actor(GONG, state=dict)(Gong)
