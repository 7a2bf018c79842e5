"""Subscriptions of actors: which actors listen to a topic, on any node.

A named actor listens by its declaration, as long as a live node offers it. An instance of a template listens from its
first activation on, whether it is active or not: that is written into the system `_mesh`, one add-wins set for each
topic, so every node knows it.

Kept messages wait for named actors that are away, too. So these are written down in sets of their own when a host
offers them, and stay until no live host of the actor names the topic any more, or somebody ends the subscription.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Final, NamedTuple

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import MESH_SYSTEM, ActorDefinition, Channel
from crdtmesh.runtime.messaging.message_blocks import Group
from crdtmesh.runtime.registry.instances import Instances
from crdtmesh.runtime.registry.kernel import Kernel

DEFAULT_ACTION: Final = "receive"
"""The action that a message runs where neither the message nor the subscription names one."""

# No name has this character, so these keys are nobody else's.
_PREFIX: Final = "channel\x1f"
_LASTING: Final = "listener\x1f"
_TYPE: Final = "ORSet"


class _Topic(NamedTuple):
    system: str
    topic: str


class Channels:
    """The subscriptions that this node knows."""

    def __init__(self, kernel: Kernel, instances: Instances) -> None:
        self._kernel = kernel
        self._replica = kernel.replica
        self._instances = instances
        # Of named actors; None when it is to be made anew.
        self._index: dict[_Topic, dict[ActorAddress, str]] | None = None

    def names_changed(self) -> None:
        """Hosts here or other nodes offer other actors than before."""
        self._index = None

    def activated(self, definition: ActorDefinition, now_ns: int) -> None:
        """An actor came into memory."""
        if definition.channels:
            with suppress(ReplicationError):  # a node that is read-only says so in the reply to the call itself
                self.subscribe(definition, wall_ms=self._kernel.wall_ms)

    def subscribe(self, definition: ActorDefinition, *, wall_ms: int) -> None:
        """An instance was activated: from here on it listens.

        Raises:
            ReplicationError: the node is read-only.
        """
        system, name, parent = definition.address
        if not parent:
            return
        for topic, action in definition.channels:
            element = [parent, name, action]
            key = _key(system, topic)
            view = self._replica.read(key)
            known = () if view is None else view.value()
            if not isinstance(known, tuple) or tuple(element) not in known:
                self._replica.update(key, [Operation("add", (element,))], ticket=None, wall_ms=wall_ms)

    def unsubscribe(self, instance: ActorAddress, *, wall_ms: int) -> None:
        """A deleted instance listens no more. Complexity: O(subscriptions of its system).

        Raises:
            ReplicationError: the node is read-only.
        """
        system, name, parent = instance
        for view in list(self._replica.entries(MESH_SYSTEM, f"{_PREFIX}{system}\x1f")):
            value = view.value()
            for element in value if isinstance(value, tuple) else ():
                match element:
                    case (str(of), str(called), str()) if (of, called) == (parent, name):
                        self._replica.update(view.key, [Operation("remove", (element,))], ticket=None, wall_ms=wall_ms)

    def subscribers(self, system: str, topic: str) -> Iterator[tuple[ActorAddress, str]]:
        """The actors that listen, and the action of each. Complexity: O(subscribers)."""
        if self._index is None:
            self._index = self._indexed()
        yield from self._index.get(_Topic(system, topic), {}).items()
        yield from self._listed(_key(system, topic), system)

    # --- of kept messages

    def groups(self, system: str, topic: str, action: str = "") -> list[Group]:
        """Whom a kept message waits for; an action that is not empty overrules theirs."""
        found = [*self.subscribers(system, topic), *self._listed(_key(system, topic, _LASTING), system)]
        return list(dict.fromkeys(Group(actor, action or own or DEFAULT_ACTION) for actor, own in found))

    def offers_changed(self) -> None:
        """Has the actors that this node offers listen to the topics that they name now, and to no others of before."""
        if not self._kernel.keeps_work:
            return
        with suppress(ReplicationError):
            for actor, channels in self._instances.hosts.channels():
                for topic, action in channels:
                    self.listen(actor, topic, action)
            for key in list(self._replica.keys(MESH_SYSTEM, _LASTING, _TYPE)):
                system, _, topic = key.key.removeprefix(_LASTING).partition("\x1f")
                for actor, action in list(self._listed(key, system)):
                    if self._instances.hosts.has_host(actor) and not self._is_named(actor, Channel(topic, action)):
                        self.end(actor, topic)

    def listen(self, actor: ActorAddress, topic: str, action: str) -> None:
        """Kept messages of a topic wait for an actor from now on.

        Raises:
            ReplicationError: the node is read-only.
        """
        key = _key(actor.system, topic, _LASTING)
        if (actor, action) not in list(self._listed(key, actor.system)):  # compiled generators have no `in`
            element = [actor.parent, actor.name, action]
            self._replica.update(key, [Operation("add", (element,))], ticket=None, wall_ms=self._kernel.wall_ms)

    def end(self, actor: ActorAddress, topic: str = "") -> bool:
        """They don't any more, or those of no topic; whether they did.

        Raises:
            ReplicationError: the node is read-only.
        """
        if topic:
            return self._end(actor, _key(actor.system, topic, _LASTING))
        keys = list(self._replica.keys(MESH_SYSTEM, f"{_LASTING}{actor.system}\x1f", _TYPE))
        return sum(self._end(actor, key) for key in keys) > 0

    def _end(self, actor: ActorAddress, key: EntryKey) -> bool:
        elements = [
            [each.parent, each.name, action] for each, action in self._listed(key, actor.system) if each == actor
        ]
        operations = [Operation("remove", (element,)) for element in elements]
        if operations:
            self._replica.update(key, operations, ticket=None, wall_ms=self._kernel.wall_ms)
        return bool(operations)

    def _is_named(self, actor: ActorAddress, channel: Channel) -> bool:
        """Whether a host here, or on another live node, has an actor listen to a topic."""
        offer = self._instances.remote_offers.offer(actor)
        definition = self._instances.hosts.definition(actor)
        return any(each is not None and channel in each.channels for each in (offer, definition))

    def _listed(self, key: EntryKey, system: str) -> Iterator[tuple[ActorAddress, str]]:
        """The actors in a set of listeners, and the action of each."""
        view = self._replica.read(key)
        value = () if view is None else view.value()
        for element in value if isinstance(value, tuple) else ():
            match element:
                case (str(parent), str(name), str(action)):
                    yield ActorAddress(system, name, parent), action

    def _indexed(self) -> dict[_Topic, dict[ActorAddress, str]]:
        index: dict[_Topic, dict[ActorAddress, str]] = {}
        offered = [*self._instances.remote_offers.channels(), *self._instances.hosts.channels()]
        for address, channels in offered:
            _add(index, address, channels)
        return index


def _add(index: dict[_Topic, dict[ActorAddress, str]], address: ActorAddress, channels: Iterable[Channel]) -> None:
    for topic, action in channels:
        index.setdefault(_Topic(address.system, topic), {})[address] = action


def _key(system: str, topic: str, prefix: str = _PREFIX) -> EntryKey:
    return EntryKey(MESH_SYSTEM, f"{prefix}{system}\x1f{topic}", _TYPE)
