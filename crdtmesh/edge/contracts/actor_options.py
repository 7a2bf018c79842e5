"""Options of a contract's services: the settings of actors that released SDKs leave out of a registration.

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
"""By the name of an actor, the option of its service; None without one."""


def with_options(request: RegistrationRequest, option_of: OptionOf) -> RegistrationRequest:
    """A registration with the contract's options: which actors follow others, and which are followed."""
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
