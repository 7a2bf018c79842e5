"""Spawn's projections: actors that consume the states that result from other actors' actions.

Spawn delivers all events of a source in one order. Each source is therefore followed only once, however many of its
actions the projection subscribes to.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from crdtmesh.common.levels import LevelKind
from crdtmesh.runtime.definition import ActorDefinition, Follow, Kind, StateKind
from crdtmesh.runtime.errors import RegistrationRefused
from crdtmesh.wire.gen.spawn.actors.actor_pb2 import ActorSettings, EventsRetentionStrategy

DAY_MS: Final = 24 * 3_600_000
"""The default retention of events, as in Spawn."""

_FOREVER_MS: Final = 100 * 366 * DAY_MS


def projected(definition: ActorDefinition, settings: ActorSettings) -> ActorDefinition:
    """Returns the definition as a projection or as a source if Spawn's settings make it one, or else unchanged.

    Raises:
        RegistrationRefused: the start time of a source is out of range.
    """
    projection = settings.projection_settings
    if definition.kind is Kind.PROJECTION and projection.subjects:
        routes: dict[str, dict[str, str]] = {}
        since_ms: dict[str, int] = {}
        for subject in projection.subjects:
            routes.setdefault(subject.actor, {}).setdefault(subject.source_action, subject.action)
            try:
                at_ms = subject.start_time.ToMilliseconds()
            except ValueError as error:
                raise RegistrationRefused(f"actor {definition.address.name!r:.64}: start_time: {error}") from None
            since_ms[subject.actor] = min(at_ms, since_ms.get(subject.actor, at_ms))
        follows = [
            Follow("", source, from_start=True, routes=tuple(actions.items()), since_ms=since_ms[source])
            for source, actions in routes.items()
        ]
        return replace(definition, kind=Kind.NAMED, is_stateful=True, follows=(*definition.follows, *follows))
    level = definition.write_level
    is_agreed = not definition.is_available and (level is None or level.kind in (LevelKind.MAJORITY, LevelKind.ALL))
    if projection.sourceable and definition.state is StateKind.OPAQUE and is_agreed and not definition.history_ms:
        retention_ms = _retention_ms(projection.events_retention_strategy)
        return replace(definition, history_ms=retention_ms, records_states=True)
    return definition


def _retention_ms(strategy: EventsRetentionStrategy) -> int:
    if strategy.WhichOneof("strategy") == "infinite" and strategy.infinite:
        return _FOREVER_MS
    return strategy.duration_ms if strategy.duration_ms > 0 else DAY_MS
