"""Names the features that an application combines, so that a run can report the pairs that it has missed."""

import itertools
from collections.abc import Collection

from tests.applications.generator import CATCHES, FAILURES, OPERATIONS
from tests.applications.program import (
    EFFECTS,
    EVERY_NODE,
    FAULTS,
    KINDS,
    LONG_PARTITION_S,
    NAMINGS,
    NESTED,
    ORIGINS,
    PER_NODE,
    ROUTES,
    SENDINGS,
    Actor,
    Application,
    Call,
    Delete,
    Fail,
    Fault,
    Read,
    Wait,
    Work,
    Write,
)

FEATURES = frozenset(
    {
        *KINDS,
        *ORIGINS,
        *NESTED,
        *ROUTES,
        *FAILURES,
        *FAULTS,
        *[f"catch: {catch}" for catch in CATCHES],
        *[f"operator: {kind}" for kind in OPERATIONS],
        *["event", "instance", "ttl", "remote", "write", "delete", "wait", "policy", "repeat_calls", "timeout"],
        *["small limits", "three nodes", "read", "equal calls", "every node", "join", "outage in a join"],
        *["return", "slow return"],
        *SENDINGS,
        *NAMINGS,
        "long partition",
        *[PER_NODE, "expires", "table and stream"],
    }
)

# One call makes the whole tree of a work, so a tree cannot have two ways that only clients use.
_ONLY_AT_THE_ROOT = frozenset(ORIGINS) - frozenset(EFFECTS)


def all_pairs() -> set[tuple[str, str]]:
    """Returns the pairs of features that one work can combine."""
    pairs = itertools.combinations(sorted(FEATURES), 2)
    return {pair for pair in pairs if not (set(pair) <= _ONLY_AT_THE_ROOT or set(pair) <= set(SENDINGS))}


def pairs_of(application: Application, ran: Collection[str]) -> set[tuple[str, str]]:
    """Returns the pairs of features that met in one work. Only the actions in `ran` count."""
    shared = {f"operator: {operation.kind}" for operation in application.operations}
    shared |= _named({"small limits": application.has_small_limits, "three nodes": application.nodes > 1})
    shared |= _named({"join": application.join, "outage in a join": application.join and application.join.outage})
    shared |= _named(
        {"return": application.absence, "slow return": application.absence and application.absence.backlog_s}
    )
    shared |= _named({"table and stream": application.has_records})
    shared |= _named({"long partition": any(each.duration_s == LONG_PARTITION_S for each in application.operations)})
    features = {work.call.action: shared | _sending_of(work) for work in application.works}
    for call, _, work in application.places():
        if call.action in ran:
            features[work.call.action] |= _features_of(call, application.actor(call.actor))
    return {pair for found in features.values() for pair in itertools.combinations(sorted(found), 2)}


def _sending_of(work: Work) -> set[str]:
    return {work.sending} | _named({"every node": work.node == EVERY_NODE})


def _features_of(call: Call, actor: Actor) -> set[str]:
    features = {call.by, call.naming, actor.kind, f"catch: {call.catch}"}
    features |= _named({"instance": actor.is_template, "ttl": actor.ttl_s, "remote": actor.is_remote})
    features |= _named({"policy": call.policy, "repeat_calls": call.repeats_calls, "timeout": call.timeout_s})
    features |= _named({"equal calls": call.times > 1, "expires": call.expires_s})
    for step in call.steps:
        match step:
            case Fail(how=name) | Fault(kind=name):
                features.add(name)
            case Write() | Read() | Delete() | Wait():
                features.add(type(step).__name__.lower())
    return features & FEATURES


def _named(conditions: dict[str, object]) -> set[str]:
    return {name for name, holds in conditions.items() if holds}
