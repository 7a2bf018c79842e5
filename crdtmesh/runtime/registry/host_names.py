"""Translates between stored names (`aliases`) and the names that one host's release uses.

The node does this so that no SDK has to: a host sees only the names that it has declared.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import ActorDefinition, Follow
from crdtmesh.runtime.errors import RegistrationRefused
from crdtmesh.runtime.messages import TurnColumns
from crdtmesh.runtime.registry.aliases import Alias, redeclared


class HostNames:
    """The names of one release.

    Args:
        declared: the definitions as the host has sent them.
        stored: the stored name for each alias.

    Attributes:
        definitions: the definitions with stored names.
        own: the host's name for each stored name, where the two differ.

    Raises:
        RegistrationRefused: two of the declared names have the same stored name.
    """

    def __init__(self, declared: Sequence[ActorDefinition], stored: Mapping[Alias, str]) -> None:
        self._stored = stored
        self.own: dict[Alias, str] = {}
        self.definitions = declared
        if not stored:
            return
        names: dict[Alias, str] = {}
        for definition in declared:
            system, name, _ = definition.address
            actor = self._claim(names, Alias(system, "", name))
            for action in sorted(definition.actions):
                self._claim(names, Alias(system, actor, action))
        self.own = {key: name for key, name in names.items() if key.name != name}
        self.definitions = [self._with_stored_names(definition) for definition in declared]

    def _claim(self, names: dict[Alias, str], declared: Alias) -> str:
        """Enters a declared name in `names` under its stored name, and returns the stored name."""
        stored = self._stored_name(*declared)
        other = names.setdefault(declared._replace(name=stored), declared.name)
        if other != declared.name:
            raise RegistrationRefused(
                f"{described(declared)}: was= has made {other!r} another name for it, and this release declares both; "
                "declare only one of them"
            )
        return stored

    def _stored_name(self, system: str, actor: str, name: str) -> str:
        return self._stored.get(Alias(system, actor, name), name)

    def _with_stored_names(self, definition: ActorDefinition) -> ActorDefinition:
        system = definition.address.system
        actor = self._stored_name(system, "", definition.address.name)

        def stored(action: str) -> str:
            return self._stored_name(system, actor, action)

        def followed(follow: Follow) -> Follow:
            source = self._stored_name(system, "", follow.source)
            routes = tuple((self._stored_name(system, source, theirs), stored(ours)) for theirs, ours in follow.routes)
            return follow._replace(action=stored(follow.action), source=source, routes=routes)

        return replace(
            definition,
            address=ActorAddress(system, actor),
            actions=frozenset(map(stored, definition.actions)),
            channels=tuple(each._replace(action=stored(each.action)) for each in definition.channels),
            timers=tuple((stored(action), period_ms) for action, period_ms in definition.timers),
            crons=tuple((stored(action), times) for action, times in definition.crons),
            cron_expiries=tuple((stored(action), times, ms) for action, times, ms in definition.cron_expiries),
            in_order=frozenset(map(stored, definition.in_order)),
            event_only=frozenset(map(stored, definition.event_only)),
            follows=tuple(map(followed, definition.follows)),
            handlers=tuple(each._replace(action=stored(each.action)) for each in definition.handlers),
            limits=tuple((stored(action), limit) for action, limit in definition.limits),
            rates=tuple((stored(action), rate) for action, rate in definition.rates),
            retries=tuple((stored(action), policy) for action, policy in definition.retries),
        )

    def actor(self, stored: ActorAddress) -> ActorAddress:
        """Returns an actor's address as the host knows it."""
        name = self.own.get(Alias(stored.system, "", stored.parent or stored.name))
        return stored if name is None else redeclared(stored, name)

    def action(self, actor: ActorAddress, action: str) -> str:
        """Returns the host's name for an action. Both arguments have stored names."""
        return self.own.get(Alias(actor.system, actor.parent or actor.name, action), action)

    def translate(self, batch: TurnColumns) -> None:
        """Replaces the stored names in a batch for the host."""
        batch.actions = list(map(self.action, batch.actors, batch.actions))
        batch.actors = list(map(self.actor, batch.actors))
        batch.released = list(map(self.actor, batch.released))
        batch.states = [update._replace(actor=self.actor(update.actor)) for update in batch.states]
        for index, (turn, extra) in enumerate(batch.extras):
            if extra.caller is not None:
                batch.extras[index] = turn, extra._replace(caller=self.actor(extra.caller))


def described(name: Alias) -> str:
    """Returns an actor or an action as the subject of an error message."""
    if name.actor:
        return f"action {name.name!r} of actor {name.system}/{name.actor}"
    return f"actor {name.system}/{name.name}"
