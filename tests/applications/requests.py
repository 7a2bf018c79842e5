"""Adds tasks that run twice, and so request their work twice: on both sides of a long partition, or in a late retry.

These choices have their own random stream, so that the rest of a seed's application does not depend on them.
"""

import random
from dataclasses import replace

from tests.applications.program import (
    LONG_PARTITION_S,
    NAMINGS,
    PARTINGS,
    Actor,
    Application,
    Call,
    Fail,
    Operation,
    Policy,
    Work,
    Write,
)

POSTPONED = "p_named"
"""The action of the named call that an operator postpones during a long partition."""


def with_repeated_requests(application: Application, seed: int) -> Application:
    """Returns an application with the additions that its seed draws, which are often none."""
    rng = random.Random(f"requests {seed}")
    partition = next((each for each in application.operations if each.kind == "partition"), None)
    if partition is not None and rng.random() < 0.4:
        application = _with_long_partition(application, partition, rng)
    return _with_named_call(application, rng) if rng.random() < 0.15 else application


def requests(prefix: str, worker: str) -> tuple[Call, ...]:
    """Returns steps that write to `z` by a durable call, a message, and a job of the stateless `worker`."""
    return (
        Call("durable", "z", f"{prefix}_call", (Write(),)),
        Call("message", "z", f"{prefix}_message", (Write(),)),
        Call("job", worker, f"{prefix}_job", (Call("durable", "z", f"{prefix}_of_job", (Write(),)),), Policy()),
    )


def _with_long_partition(application: Application, partition: Operation, rng: random.Random) -> Application:
    """The task has reached all nodes when its own node is partitioned, and is due after that."""
    front = Actor("p", rng.choice(["stateless", "concurrent", "set"]), is_template=rng.random() < 0.5)
    worker = Actor("q", "stateless")
    node = rng.choice(["n1", "n2"])  # work that waits for the remote host of n3 would keep time from being skipped
    at_s, parting = rng.choice([0.9, 1.01, 1.9]), rng.choice(["", *PARTINGS])
    steps = requests("p", worker.name)
    if parting == "postponement":
        steps += (Call("delayed", "z", POSTPONED, (Write(),), naming="replace"),)
    work = Work(Call("delayed", front.name, "p_task", steps), node=node)
    long = replace(partition, target=node, at_s=at_s, duration_s=LONG_PARTITION_S, parting=parting)
    return replace(
        application,
        actors=(*application.actors, front, worker),
        works=(*application.works, work),
        operations=tuple(long if each is partition else each for each in application.operations),
    )


def _with_named_call(application: Application, rng: random.Random) -> Application:
    """The task's turn commits and its forward fails, so its retry finds the named call of the first attempt."""
    front = Actor("r", rng.choice(["stateless", "concurrent"]))
    steps = (
        *requests("r", front.name),
        Call("delayed", "z", "r_named", (Write(),), naming=rng.choice(NAMINGS)),
        Call("forward", "z", "r_route", (Fail(rng.choice(["error", "retry in 1h", "retry in 1h"])),)),
    )
    work = Work(Call(rng.choice(["durable", "job", "message"]), front.name, "r_task", steps, Policy()))
    return replace(application, actors=(*application.actors, front), works=(*application.works, work))
