"""Service options in a user's `.proto` file, with actor settings that Spawn's SDKs omit from a registration.

service Sales {
option (spawn.actors.actor) = {
kind: PROJECTION, subjects: [{ actor: "cart", source_action: "put", action: "Sum" }]
};
}
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from crdtmesh.wire.gen.spawn.actors.actor_pb2 import PROJECTION, ProjectionSettings
from crdtmesh.wire.gen.spawn.actors.protocol_pb2 import RegistrationRequest

OptionOf = Callable[[str], Any]
"""Returns the option of an actor's service by the actor's name, or None if it has none."""


def with_options(request: RegistrationRequest, option_of: OptionOf) -> RegistrationRequest:
    """Returns a copy of a registration with the projection options from the user's `.proto` files applied."""
    merged = RegistrationRequest()
    merged.CopyFrom(request)
    for name, actor in merged.actor_system.registry.actors.items():
        option = option_of(name)
        if option is None or not (option.kind == PROJECTION or option.sourceable):
            continue
        if option.kind == PROJECTION:
            actor.settings.kind = PROJECTION
        settings = ProjectionSettings(sourceable=option.sourceable)
        for subject in option.subjects:
            settings.subjects.add().MergeFromString(subject.SerializeToString())
        settings.events_retention_strategy.MergeFromString(option.events_retention_strategy.SerializeToString())
        actor.settings.projection_settings.CopyFrom(settings)
    return merged
