"""Service options in a user's `.proto` file, with actor settings that SDKs omit from a registration.

service Sales {
option (spawn.actors.actor) = {
kind: PROJECTION, subjects: [{ actor: "cart", source_action: "put", action: "Sum" }]
};
}
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from crdtmesh.edge.adapters.projections import projected
from crdtmesh.runtime.definition import ActorDefinition, Kind, StateKind, check_definitions
from crdtmesh.runtime.errors import RegistrationRefused
from crdtmesh.wire.gen.spawn.actors.actor_pb2 import PROJECTION, ActorSettings, ProjectionSettings
from crdtmesh.wire.gen.spawn.actors.protocol_pb2 import RegistrationRequest

OptionOf = Callable[[str], Any]
"""Returns the option of an actor's service by the actor's name, or None if it has none."""


def with_options(request: RegistrationRequest, option_of: OptionOf) -> RegistrationRequest:
    """Returns a copy of an HTTP host's registration with the projection options of the contracts applied."""
    merged = RegistrationRequest()
    merged.CopyFrom(request)
    for name, actor in merged.actor_system.registry.actors.items():
        option = option_of(name)
        if option is None or not (option.kind == PROJECTION or option.sourceable):
            continue
        if option.kind == PROJECTION:
            actor.settings.kind = PROJECTION
        actor.settings.projection_settings.CopyFrom(_projection_settings(option))
    return merged


def with_option(definition: ActorDefinition, option: Any) -> ActorDefinition:
    """Returns the definition of a gRPC host's actor with the option of its service applied, if it has one.

    Such a host declares its state itself, and can declare sources and a history. These take precedence, because a
    projection would otherwise get its events twice. An option that does not fit is left to `option_warning`, so that
    the actor still serves its calls.
    """
    try:
        return definition if option is None else _applied(definition, option)
    except RegistrationRefused:
        return definition


def option_warning(definition: ActorDefinition, option: Any) -> str:
    """Returns why an option has no effect on a registered actor; empty if it has."""
    try:
        if _applied(definition, option) == definition:
            return ""
        reason = f"actor {definition.address} was registered before the .proto files changed; restart its host"
    except RegistrationRefused as error:
        reason = str(error)
    return f"a contract's subjects or sourceable have no effect: {reason}"


def _applied(definition: ActorDefinition, option: Any) -> ActorDefinition:
    """Returns the definition as a projection or a source. Raises `RegistrationRefused` if it cannot be one."""
    settings = ActorSettings(projection_settings=_projection_settings(option))
    actor = f"actor {definition.address}"
    if option.kind == PROJECTION and option.subjects:
        if definition.follows:
            return definition
        if definition.state is not StateKind.OPAQUE or definition.has_instances:
            raise RegistrationRefused(f"{actor}: a projection needs an opaque state, and cannot be a template or pool")
        for subject in option.subjects:
            if subject.action and subject.action not in definition.actions:
                raise RegistrationRefused(f"{actor} has no action {subject.action!r:.64}")
        projection = projected(replace(definition, kind=Kind.PROJECTION), settings)
        check_definitions([projection])
        return projection
    if not option.sourceable:
        return definition
    source = projected(definition, settings)
    if not source.history_ms:
        raise RegistrationRefused(
            f"{actor}: a source needs an opaque state, the placement owner, and writes at majority or all"
        )
    return source


def _projection_settings(option: Any) -> ProjectionSettings:
    settings = ProjectionSettings(sourceable=option.sourceable)
    for subject in option.subjects:
        settings.subjects.add().MergeFromString(subject.SerializeToString())
    settings.events_retention_strategy.MergeFromString(option.events_retention_strategy.SerializeToString())
    return settings
