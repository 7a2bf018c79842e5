"""Stored subscriptions: one add-wins set for each topic, in the internal system `_mesh`, indexed by topic and actor.

key      PREFIX system topic
ORSet    [parent, name, action], ...
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Final

from crdtmesh.crdts.core.base import WHOLE, Touched
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import decode
from crdtmesh.replication.hidden import mesh_kinds
from crdtmesh.replication.hidden.kind import HiddenKind
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import MESH_SYSTEM, Channel
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.topics.message_blocks import Group
from crdtmesh.runtime.topics.subscribers import Topic

_TYPE: Final = mesh_kinds.SUBSCRIBERS.type_name
_SEPARATOR: Final = "\x1f"


class SubscriptionSets:
    """One kind of subscriptions, stored as an ORSet for each topic. Looking up and changing a subscription take O(1).

    Attributes:
        version: grows with every change.
    """

    def __init__(self, kernel: Kernel, kind: HiddenKind) -> None:
        self._kernel = kernel
        self._prefix = kind.prefix
        self._by_topic: dict[Topic, dict[bytes, Group]] = {}
        self._by_actor: dict[ActorAddress, dict[Channel, None]] = {}
        self.version = 0
        for key in sorted(kernel.replica.keys(MESH_SYSTEM, self._prefix, _TYPE)):
            self.changed(key, WHOLE)

    def of_topic(self, topic: Topic) -> Collection[Group]:
        """Returns the subscribers of a topic. An empty action stands for the default action."""
        return self._by_topic.get(topic, {}).values()

    def of_actor(self, actor: ActorAddress) -> Collection[Channel]:
        """Returns the subscriptions of an actor."""
        return self._by_actor.get(actor, {}).keys()

    def changed(self, key: EntryKey, touched: Touched) -> list[tuple[ActorAddress, Channel]]:
        """Updates the index if a changed entry is one of these sets. Returns the subscriptions that began or ended."""
        if key.type_name != _TYPE or not key.key.startswith(self._prefix):
            return []
        system, _, name = key.key.removeprefix(self._prefix).partition(_SEPARATOR)
        view = self._kernel.replica.read(key)
        stored: Mapping[bytes, object] = {} if view is None else view.store.keys
        known = self._by_topic.setdefault(Topic(system, name), {})
        changes: list[tuple[ActorAddress, Channel]] = []
        for element in sorted({*stored, *known} if touched is WHOLE else touched):
            group = _group_in(element, system) if (element in stored) != (element in known) else None
            if group is None:
                continue
            channel, channels = Channel(name, group.action), self._by_actor.setdefault(group.actor, {})
            if element in stored:
                known[element], channels[channel] = group, None
            else:
                del known[element], channels[channel]
            if not channels:
                del self._by_actor[group.actor]
            changes.append((group.actor, channel))
        if not known:
            del self._by_topic[Topic(system, name)]
        self.version += len(changes)
        for actor, _ in changes:
            if actor.parent and actor not in self._by_actor:
                self._kernel.upward.unsubscribed(actor, self._kernel.now_ns)
        return changes

    def change(self, actor: ActorAddress, topic: str, *, add: Iterable[str] = (), remove: Iterable[str] = ()) -> None:
        """Atomically adds and removes subscriptions of an actor to one topic, by their actions.

        Raises:
            ReplicationError: the node is read-only, or the topic has too many subscriptions.
        """
        key = EntryKey(MESH_SYSTEM, f"{self._prefix}{actor.system}{_SEPARATOR}{topic}", _TYPE)
        operations = [Operation("remove", ([actor.parent, actor.name, action],)) for action in remove]
        operations += [Operation("add", ([actor.parent, actor.name, action],)) for action in add]
        with self._kernel.replica.ahead():
            result = self._kernel.replica.update(key, operations, ticket=None, wall_ms=self._kernel.wall_ms)
        self.changed(key, result.touched)

    def end(self, actor: ActorAddress, topic: str = "") -> bool:
        """Removes an actor's subscriptions to a topic, or to all topics. Returns whether there were any.

        Raises:
            ReplicationError: the node is read-only.
        """
        channels = [channel for channel in self.of_actor(actor) if topic in ("", channel.topic)]
        for channel in channels:
            self.change(actor, channel.topic, remove=[channel.action])
        return bool(channels)


def _group_in(element: bytes, system: str) -> Group | None:
    match decode(element):
        case (str(parent), str(name), str(action)):
            return Group(ActorAddress(system, name, parent), action)
    return None
