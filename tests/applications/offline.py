"""Adds work that expires, a per-node actor, a table and a stream.

These choices have their own random stream, so that the rest of a seed's application does not depend on them.
"""

import random
from dataclasses import replace

from tests.applications.program import (
    MAY_EXPIRE,
    OWN_NODE,
    PER_NODE,
    Actor,
    Application,
    Call,
    Fail,
    Policy,
    Work,
    Write,
)


def with_offline_work(application: Application, seed: int) -> Application:
    """Returns an application with the additions that its seed draws, which are often none."""
    rng = random.Random(f"offline {seed}")
    if rng.random() < 0.25:
        application = replace(application, works=tuple(_maybe_expiring(work, rng) for work in application.works))
    keeps_its_machines = application.join is None and not any(each.parting for each in application.operations)
    if keeps_its_machines and rng.random() < (0.5 if application.nodes > 1 else 0.1):
        application = _with_per_node_actor(application, rng)
    return replace(application, has_records=keeps_its_machines and rng.random() < 0.3)


def _maybe_expiring(work: Work, rng: random.Random) -> Work:
    if work.call.by not in MAY_EXPIRE or rng.random() < 0.3:
        return work
    return replace(work, call=replace(work.call, expires_s=rng.choice([1, 5, 60])))


def _with_per_node_actor(application: Application, rng: random.Random) -> Application:
    """Its work comes due around the times of a partition, and passes writes on to `z`."""
    works = []
    for number, at_s in enumerate((0, 1, 3, 12)):
        steps = (Write(), Call("durable", "z", f"g{number}_call", (Write(),)), *[Fail()] * (rng.random() < 0.3))
        call = Call(rng.choice(["durable", "delayed"]), "g", f"g{number}", steps, Policy())
        works.append(Work(call, at_s, node=rng.choice([OWN_NODE, f"n{application.nodes}"])))
    return replace(application, actors=(*application.actors, Actor("g", PER_NODE)), works=(*application.works, *works))
