"""Decides what the names in an operator's selector of work mean."""

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.announcements import Announcements
from crdtmesh.runtime.kernel.pauses import Selector
from crdtmesh.runtime.runtime import Runtime


def resolve_selector(asked: Selector, runtime: Runtime, announcements: Announcements) -> Selector:
    """Returns a selector with stored names, and with `is_declared` set if it names a declared actor or a template."""
    instances = runtime.instances
    if asked.parent and asked.actor:
        actor = instances.aliases.actor(ActorAddress(asked.system, asked.actor, asked.parent))
        return Selector(actor.system, actor.name, instances.aliases.action(actor, asked.action), actor.parent)
    actor = instances.aliases.actor(ActorAddress(asked.system, asked.actor or asked.parent))
    systems = (
        {actor.system}
        if actor.system
        else {each.address.system for each, _ in announcements.actors(runtime.reports.offers())}
    )
    is_declared = bool(asked.parent) or any(instances.kind(actor._replace(system=each)) is not None for each in systems)
    action = instances.aliases.action(instances.canonical(actor), asked.action)
    return Selector(actor.system, actor.name, action, is_declared=is_declared)
