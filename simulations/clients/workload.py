"""Clients of replicated state. Each makes one call at a time, and the history records every request and reply.

They use few keys and elements, so that calls conflict. A batch is one atomic update with several operations. A call
goes to an actor, or directly to the actor's state.
"""

import random
from collections.abc import Callable, Sequence
from typing import Final, Protocol

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS, Scheduler
from simulations.clients.history import Call, History, Route
from simulations.clients.mixes import BATCHED, LOOKALIKES, MIXES, Drawing
from simulations.clients.thinking import ThinkingClient
from simulations.runs.plan import BRIEF_PREFIX, WorkloadPlan

SYSTEM: Final = "shop"
COUNTER: Final = "PNCounter"

BATCH_MAX: Final = 4

UP_PREFIX: Final = "up-"
"""Key prefix of increment-only counters. Clients read these, because their valid values are easy to bound."""

EXPIRING_PREFIX: Final = "expiring-"
"""Key prefix of sets whose updates have a TTL, either very short or longer than any clock error."""

EXPIRING_KEYS: Final = 32
"""Large enough that some sets never get a long TTL."""

TTL_SHORT_MS_MAX: Final = 3_000
TTL_LONG_MS: Final = 100 * 86_400_000

LEVELS: Final = ("majority", "majority", "to(2)", "all")

TIMEOUT_NS_MIN: Final = 2 * SECOND_NS
TIMEOUT_NS_MAX: Final = 20 * SECOND_NS

Done = Callable[[Call], None]


def is_up_counter(key: EntryKey) -> bool:
    """Whether an entry is a counter that is only ever incremented."""
    return key.type_name == COUNTER and key.key.startswith(UP_PREFIX)


def is_expiring(key: EntryKey) -> bool:
    """Whether an entry is a set whose updates have a TTL."""
    return key.key.startswith(EXPIRING_PREFIX)


def has_actor(key: EntryKey) -> bool:
    """Whether an entry is the state of an actor too."""
    return not (is_expiring(key) or is_brief(key) or key.type_name == "Row")


def is_brief(key: EntryKey) -> bool:
    """Whether an entry is a set whose updates do not wait for the disk."""
    return key.key.startswith(BRIEF_PREFIX)


def actors_of(plan: WorkloadPlan) -> dict[str, str]:
    """Returns the data type of each actor that hosts offer, by name. There is one actor for each entry."""
    names = {f"{name}-{index}": name for name, _ in plan.mix if name != "Row" for index in range(plan.keys)}
    return names | {f"{UP_PREFIX}{index}": COUNTER for index in range(plan.keys)}


class Target(Protocol):
    """The mesh, as a client sees it."""

    @property
    def names(self) -> Sequence[str]:
        """Names of all nodes, up or down."""
        ...

    def submit(self, call: Call, done: Done) -> None:
        """Hands a call to its node. `done` is called once, with the outcome filled in."""
        ...


class Client(ThinkingClient):
    """A client of replicated state, whose calls are recorded in the history."""

    def __init__(
        self,
        number: int,
        plan: WorkloadPlan,
        *,
        rng: random.Random,
        scheduler: Scheduler,
        target: Target,
        history: History,
    ) -> None:
        super().__init__(plan, target, rng=rng, scheduler=scheduler)
        self._number = number
        self._plan = plan
        self._target = target
        self._history = history
        self._elements: tuple[PlainValue, ...] = (*LOOKALIKES, *(f"e{index}" for index in range(plan.elements)))
        self._kinds = ["up", "read", *(name for name, _ in plan.mix), "expiring", "brief"]
        self._weights = [plan.up_counter, plan.read, *(weight for _, weight in plan.mix), plan.expiring, plan.brief]

    def _call(self) -> None:
        rng = self._rng
        key, operations = self._draw()
        call = Call(
            number=len(self._history.calls),
            client=self._number,
            node=self._node,
            key=key,
            operations=operations,
            is_update=bool(operations),
            route=Route.ACTOR if rng.random() < self._plan.turns and has_actor(key) else Route.STATE,
            level=rng.choice(LEVELS) if operations and rng.random() < self._plan.levels else "local",
            timeout_ns=rng.randint(TIMEOUT_NS_MIN, TIMEOUT_NS_MAX),
            ttl_ms=rng.choice((rng.randint(1, TTL_SHORT_MS_MAX), TTL_LONG_MS)) if is_expiring(key) else None,
            invoked_ns=self._scheduler.now_ns,
        )
        self._history.calls.append(call)
        self._target.submit(call, self._think)

    def _draw(self) -> tuple[EntryKey, tuple[Operation, ...]]:
        rng, plan = self._rng, self._plan
        kind = rng.choices(self._kinds, self._weights)[0]
        index = rng.randrange(plan.keys)
        if kind == "read":
            return EntryKey(SYSTEM, f"{UP_PREFIX}{index}", COUNTER), ()
        drawing = Drawing(rng, self._elements, f"{self._number}.{len(self._history.calls)}", plan.padding)
        size = rng.randint(2, BATCH_MAX) if rng.random() < plan.batch else 1
        if kind == "up":
            amounts = [Operation("increment", (drawing.amount(),)) for _ in range(size)]
            return EntryKey(SYSTEM, f"{UP_PREFIX}{index}", COUNTER), tuple(amounts)
        if kind == "expiring":
            return EntryKey(SYSTEM, f"{EXPIRING_PREFIX}{rng.randrange(EXPIRING_KEYS)}", "ORSet"), (
                Operation("add", (drawing.value(),)),
            )
        if kind == "brief":
            return EntryKey(SYSTEM, f"{BRIEF_PREFIX}{index}", "ORSet"), (Operation("add", (drawing.value(),)),)
        mix = MIXES[kind]
        count = size if kind in BATCHED else 1
        return EntryKey(SYSTEM, f"{kind}-{index}", kind), tuple(mix(drawing) for _ in range(count))
