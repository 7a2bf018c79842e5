"""Finds the handlers of projections that can get no event, because their source has none of their event classes."""

from collections.abc import Iterator
from typing import NamedTuple

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import ActorDefinition, Follow
from crdtmesh.runtime.registry.instances import Instances


class Unmatched(NamedTuple):
    """A handler, with the names of the event classes that it takes and of those that its source has."""

    actor: ActorAddress
    follow: Follow
    taken: tuple[str, ...]
    known: tuple[str, ...]


def unmatched_handlers(instances: Instances) -> list[Unmatched]:
    """Returns such handlers of this node's hosts. A source whose hosts do not list their event classes has none."""
    found = [each for projection in instances.hosts.projections() for each in _unmatched(instances, projection)]
    return list(dict.fromkeys(found))


def _unmatched(instances: Instances, projection: ActorDefinition) -> Iterator[Unmatched]:
    for follow in projection.follows:
        taken = projection.handler(follow.action).events
        known = instances.event_names(ActorAddress(projection.address.system, follow.source))
        if taken and known is not None and known.isdisjoint([*taken, *projection.event_subclasses]):
            yield Unmatched(projection.address, follow, taken, tuple(sorted(known)))
