"""The actors that receive durable calls. No handler is idempotent, so every repeated execution shows.

| actor | state | hosts |
|---|---|---|
| `scorer`, and the instances of `share` | replicated | all |
| `porter` | none | all |
| `vault` | opaque: the numbers of its calls | all |
| `hermit` | replicated | the first node only, so it often has none |
| `relay` | none | all; it requests the calls of the others |
"""

import asyncio
from collections.abc import Callable
from typing import Any, Final

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.sdk.actors.context.context import Context
from crdtmesh.sdk.actors.decorators import action
from crdtmesh.sdk.actors.retry import Retry
from crdtmesh.sdk.actors.system import System
from crdtmesh.testing.cluster.world.scheduler import Scheduler
from simulations.clients.workload import SYSTEM
from simulations.tasks.history import Task, TaskHistory, TaskRun
from simulations.world.hosts import HandlerFailed

TALLY: Final = "scorer"
SHARE: Final = "share"
PORTER: Final = "porter"
VAULT: Final = "vault"
HERMIT: Final = "hermit"
RELAY: Final = "relay"
TARGETS: Final = (TALLY, f"{SHARE}-0", f"{SHARE}-1", PORTER, VAULT, HERMIT)

WORK: Final = "work"
FORWARD: Final = "forward"
NUMBERS: Final = "numbers"
ATTEMPTS: Final = 3


def address_of(target: str) -> ActorAddress:
    """Returns the address of one of the `TARGETS`."""
    return ActorAddress(SYSTEM, target, SHARE if target.startswith(SHARE) else "")


def call_id_of(task: Task) -> str:
    """Returns the call id with which a task is cancelled; empty for a task that is never cancelled."""
    return "" if task.cancel_ms is None else f"task-{task.number}"


def declare(
    system: System,
    node: str,
    task_history: TaskHistory,
    scheduler: Scheduler,
    *,
    has_hermit: bool,
    is_concurrent: bool,
    kill: Callable[[], object],
) -> None:
    """Adds the actors to a node's host; `kill` ends that host."""

    class Target:
        @action(name=WORK, retry=Retry(ATTEMPTS, backoff="200ms", on=HandlerFailed))
        async def work(self, ctx: Context[Any], number: int) -> None:
            task = task_history.tasks[number]
            run = TaskRun(node=node, began_ns=scheduler.now_ns, attempt=ctx.attempt, operation_id=ctx.operation_id)
            task.runs.append(run)
            if task.is_poison:
                scheduler.after(0, kill)
            if task.work_ms or task.is_poison:
                await asyncio.sleep(max(task.work_ms, 1) / 1_000)
            if ctx.attempt <= task.failing:
                run.has_raised = True
                raise HandlerFailed("drawn")
            if task.target == VAULT:
                ctx.state[NUMBERS] = [*ctx.state.get(NUMBERS, []), number]
            elif task.target != PORTER:
                ctx.state.increment()
            run.has_succeeded = True

    class Vault(Target):
        @action(name=FORWARD, retry=Retry(ATTEMPTS, backoff="200ms"))
        def forward(self, ctx: Context[Any], number: int) -> Any:
            del number
            return ctx.forward(VAULT, WORK)

    class Relay:
        @action(name=WORK)
        def work(self, ctx: Context[Any], number: int) -> None:
            task = task_history.tasks[number]
            _, name, parent = address_of(task.target)
            ctx.effect(name, WORK, number, parent=parent, delay=task.delay_ms / 1_000, call_id=call_id_of(task))

    system.actor(TALLY, *[HERMIT] * has_hermit, state="PNCounter")(Target)
    system.actor(SHARE, state="PNCounter", unnamed=True)(Target)
    system.actor(PORTER, concurrent=4 if is_concurrent else False)(Target)
    system.actor(VAULT, state=dict)(Vault)
    system.actor(RELAY)(Relay)
