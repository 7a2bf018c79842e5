"""Subscriptions of actors: which actors receive the messages of a topic, on any node.

| Subscriber | Receives | From | Until |
|---|---|---|---|
| named actor | plain messages | a live node offers it | no live node does |
| named actor | durable messages | a host declares it | no live host of it names the topic, or it is deleted |
| instance of a template | both | it is spawned or called | its template's hosts drop the topic, or it is deleted |

A node *offers* an actor if it has a host for that actor.

A subscriber's waiting messages, its *backlog*, are stored under the name of the subscribing action. If a deployment
renames that action, the subscription is replaced and the former name is recorded. `current_action` can then direct the
old backlog to the new action. Actions that were declared together for one topic are recorded as *siblings*. Each
sibling has its own copy of every message, so the backlog of a removed action is never directed to a sibling.
"""

from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from itertools import permutations
from typing import Final, TypeAlias

from crdtmesh.crdts.core.base import Touched
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.hidden import mesh_kinds
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress, declared_as
from crdtmesh.runtime.definition import DEFAULT_ACTION, ActorDefinition, Channel
from crdtmesh.runtime.hazards import Hazard
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.registry.instances import Instances
from crdtmesh.runtime.topics.message_blocks import Group, topic_hash
from crdtmesh.runtime.topics.subscribers import Topic
from crdtmesh.runtime.topics.subscription_sets import SubscriptionSets

# When a subscribing action is renamed, the old and the new name are stored in one string, with this separator. The new
# name is empty if it is unknown.
_RENAMED_TO: Final = "\x1f"

# Two actions of one actor that subscribe to the same topic at the same time are *siblings*. The pair is stored as one
# string, with this separator, so that neither action is later mistaken for a new name of the other.
_SIBLING_OF: Final = "\x1f\x1f"

# Stands for all actions in such a pair. It is stored when an action is removed and its siblings stay. No action then
# inherits the waiting messages of the removed action, even if the siblings are renamed later.
_ALL: Final = "\x1fall"

# The most topics whose consumer groups are cached. Clients choose the topics, so the cache needs a bound.
_CACHED_TOPICS_MAX: Final = 4_096

InstanceTopic: TypeAlias = tuple[ActorAddress, str]
"""An instance of a template, and a topic that it subscribes to."""


class Channels:
    """The actors' subscriptions to topics, as far as this node knows them.

    Args:
        has_backlog: returns whether messages are stored for a consumer group.
        has_waiting: returns whether any of them have this `topic_in`.

    Attributes:
        durable: the subscriptions of named actors to durable messages.
    """

    def __init__(
        self,
        kernel: Kernel,
        instances: Instances,
        *,
        has_backlog: Callable[[Group], bool],
        has_waiting: Callable[[Group, str], bool],
    ) -> None:
        self._kernel = kernel
        self._instances = instances
        self._hosts = instances.hosts
        self._remote_offers = instances.remote_offers
        self.durable = SubscriptionSets(kernel, mesh_kinds.SUBSCRIBERS)
        self._of_instances = SubscriptionSets(kernel, mesh_kinds.SUBSCRIBED_INSTANCES)
        self._former = SubscriptionSets(kernel, mesh_kinds.FORMER_SUBSCRIBERS)
        self._has_backlog = has_backlog
        self._has_waiting = has_waiting
        # A cache of each declared actor's channels, by `topic_hash`, with the declaration that it was built from.
        self._by_hash: dict[ActorAddress, tuple[object, dict[str, list[Channel]]]] = {}
        # A cache of the subscriptions of the named actors that have a host on any live node; None if it must be
        # rebuilt.
        self._offered: dict[Topic, dict[ActorAddress, list[str]]] | None = None
        # The actors that peers have offered with topics, and whose stored subscriptions have not arrived. An offer ends
        # in a partition too, so they get durable messages until their node withdraws the offer.
        self._announced: dict[ActorAddress, tuple[Channel, ...]] = {}
        self._groups: dict[Topic, list[Group]] = {}
        self._subscribers: dict[Topic, list[Group]] = {}
        self._groups_version = 0
        # Actors whose stored subscriptions may differ from their local definition, and so must be reconciled. The value
        # is True if a host has just declared that definition.
        self._unsettled: dict[ActorAddress, bool] = {}

    # --- lookups

    def subscribers(self, system: str, topic: str) -> list[Group]:
        """Returns the actors that get a non-durable message, each with its action. Do not change the list."""
        self._drop_outdated()
        key = Topic(system, topic)
        found = self._subscribers.get(key)
        if found is None:
            found = self._subscribers[key] = self._subscribers_of(key)
        return found + self._provisional_groups(system, topic) if self._instances.subscribing else found

    def _subscribers_of(self, topic: Topic) -> list[Group]:
        found = [Group(actor, action) for actor, actions in self._offers_of(topic).items() for action in actions]
        for actor, action in self._instances_of(topic):
            found.append(Group(actor, self.current_action(Group(actor, action or DEFAULT_ACTION))))
        return list(dict.fromkeys(found))

    def _drop_outdated(self) -> None:
        """Empties the caches of the topics if a stored subscription has changed, or if they are full."""
        version = self.durable.version + self._of_instances.version + self._former.version
        if version != self._groups_version or len(self._groups) + len(self._subscribers) >= _CACHED_TOPICS_MAX:
            self._groups, self._subscribers, self._groups_version = {}, {}, version

    def groups(self, system: str, topic: str, action: str = "") -> list[Group]:
        """Returns the subscribers (consumer groups) that each get a copy of a durable message on this topic.

        If the publisher has named an `action`, it replaces each subscriber's own action.
        """
        self._drop_outdated()
        found = self._groups.get(Topic(system, topic))
        if found is None:
            found = self._groups[Topic(system, topic)] = self._groups_of(Topic(system, topic))
        if self._instances.subscribing:
            found = found + self._provisional_groups(system, topic)
        if not action:
            return found
        aliases = self._instances.aliases
        return list(dict.fromkeys(Group(group.actor, aliases.action(group.actor, action)) for group in found))

    def _provisional_groups(self, system: str, topic: str) -> list[Group]:
        """Returns a topic's subscribers among the instances whose first call has not ended yet."""
        found: dict[Group, None] = {}
        for definition in self._instances.provisional_subscribers():
            instance = definition.address
            if instance.system != system or topic in self.instance_topics(instance):
                continue
            for channel in definition.channels:
                if channel.topic == topic:
                    found[Group(instance, channel.action or DEFAULT_ACTION)] = None
        return list(found)

    def _groups_of(self, topic: Topic) -> list[Group]:
        stored = [*self.durable.of_topic(topic), *self._instances_of(topic)]
        actors = {group.actor for group in stored}
        # Nodes announce the actors that they host, with their topics. That announcement may arrive before the actor's
        # stored subscription, so include the announced subscribers too.
        for actor, actions in self._offers_of(topic).items():
            if actor not in actors:
                stored += [Group(actor, action) for action in actions]
        for actor, channels in self._announced.items():
            if actor.system == topic.system and not (self._hosts.has_host(actor) or self._remote_offers.nodes(actor)):
                stored += [Group(actor, each.action) for each in channels if each.topic == topic.name]
        found: dict[Group, Group] = {}
        for actor, action in stored:
            group = Group(actor, action or DEFAULT_ACTION)
            found.setdefault(Group(actor, self.current_action(group)), group)
        return list(found.values())

    def _instances_of(self, topic: Topic) -> list[Group]:
        """Returns the instances that subscribe to a topic, without the subscriptions that their template has dropped.

        Dropped subscriptions stay stored, so that a rollback restores them without activating every instance. An
        instance that has been idle since its template moved the topic to other actions is returned with those actions.
        """
        groups = list(self._of_instances.of_topic(topic))
        declared = [Group(declared_as(actor), action or DEFAULT_ACTION) for actor, action in groups]
        dropped = {each for each in set(declared) if self._is_dropped(each, topic.name)}
        successors = {each: self._successors(each, topic.name) for each in set(declared)}
        found: list[Group] = []
        for group, template in zip(groups, declared, strict=True):
            # Each node has its own version of a per-node actor, so the live hosts do not speak for an absent one.
            is_per_node = self._instances.per_node.includes(template.actor)
            if template in dropped and not is_per_node:
                continue
            actions = [] if is_per_node else successors[template]
            if actions and self.current_action(Group(group.actor, template.action)) not in actions:
                found += [Group(group.actor, action) for action in actions]
            else:  # a renamed action keeps its backlog, and so its order
                found.append(group)
        return found

    def _successors(self, template: Group, topic: str) -> list[str]:
        """Returns the actions of a template that now subscribe to a topic, if no live host does with this action.

        They come from one release, because two releases may have different names for the same subscriber.
        """
        offer = self._instances.described(template.actor)
        if offer is None or template.action in self._live_actions(template.actor, topic):
            return []
        return [each.action or DEFAULT_ACTION for each in offer.channels if each.topic == topic]

    def _live_channels(self, template: ActorAddress) -> list[tuple[Channel, ...]]:
        """Returns the subscriptions that a template declares at each of its live hosts."""
        local = [definition.channels for _, definition in self._hosts.declared(template)]
        return local + [offer.channels for offer in self._remote_offers.by_node(template).values()]

    def _live_actions(self, template: ActorAddress, topic: str) -> set[str]:
        """Returns the actions with which any live host of a template subscribes to a topic."""
        declared = self._live_channels(template)
        return {each.action or DEFAULT_ACTION for channels in declared for each in channels if each.topic == topic}

    def _is_dropped(self, template: Group, topic: str) -> bool:
        """Whether the current code of a template has dropped an action's subscription to a topic.

        That is so if the template has live hosts, and none subscribes with this action or with a possible new name of
        it.
        """
        has_hosts = bool(self._live_channels(template.actor))
        actions = self._live_actions(template.actor, topic)
        return has_hosts and all(self._is_sibling(template, topic, other) for other in actions)

    def _is_sibling(self, group: Group, topic: str, other: str) -> bool:
        """Whether the action `other` is known to be a separate subscriber of a topic, and not `group.action` renamed.

        That is so if the actor once declared both actions at the same time, and no such renaming is recorded.
        """
        records = self._former.of_actor(declared_as(group.actor))
        return (
            Channel(topic, f"{group.action}{_SIBLING_OF}{other}") in records
            and Channel(topic, f"{group.action}{_RENAMED_TO}{other}") not in records
        )

    def _offers_of(self, topic: Topic) -> dict[ActorAddress, list[str]]:
        if self._offered is None:
            self._offered = {}
            for actor, channels in (*self._remote_offers.channels(), *self._hosts.channels()):
                actions: dict[str, list[str]] = {}
                for name, action in dict.fromkeys(channels):
                    actions.setdefault(name, []).append(action)
                for name, of_topic in actions.items():  # a local definition replaces that of another node
                    self._offered.setdefault(Topic(actor.system, name), {})[actor] = of_topic
        return self._offered.get(topic, {})

    def current_action(self, group: Group) -> str:
        """Returns the action that now gets a consumer group's messages: `group.action`, or its new name if renamed."""
        actor, action = group
        named = declared_as(actor)
        offer = self._instances.described(actor if self._instances.per_node.includes(named) else named)
        if offer is None or action in offer.actions:
            return action
        known = (*self.durable.of_actor(actor), *self._of_instances.of_actor(actor), *self._former.of_actor(named))
        topics, successors = set[str](), set[str]()
        for topic, stored in known:
            before, _, after = stored.partition(_RENAMED_TO)
            if (before or DEFAULT_ACTION) == action:
                topics.add(topic)
                successors.add(after)
        channels = [(each.topic, each.action or DEFAULT_ACTION) for each in offer.channels if each.topic in topics]
        candidates = {other for _, other in channels if other in successors} or {
            other
            for topic, other in channels
            if not self._is_sibling(group, topic, other) and not self._is_sibling(group, topic, _ALL)
        }
        return candidates.pop() if len(candidates) == 1 else action

    def heir_of(self, group: Group, hashed: str) -> str:
        """Returns the action to which a topic has moved from a consumer group; empty unless there is exactly one.

        An action that has had the topic at the same time as the group is no heir, because it has its own copies.
        """
        channels = self._declared(declared_as(group.actor)).get(hashed, [])
        actions = {each.action or DEFAULT_ACTION for each in channels}
        if not actions or group.action in actions or self._is_sibling(group, channels[0].topic, _ALL):
            return ""
        heirs = [other for other in actions if not self._is_sibling(group, channels[0].topic, other)]
        return heirs[0] if len(heirs) == 1 else ""

    def _declared(self, actor: ActorAddress) -> dict[str, list[Channel]]:
        offer = self._instances.described(actor)
        if offer is None:
            return {}
        source, by_hash = self._by_hash.get(actor, (None, {}))
        if source is not offer.channels:
            by_hash = {}
            for channel in offer.channels:
                by_hash.setdefault(topic_hash(channel.topic), []).append(channel)
            self._by_hash[actor] = offer.channels, by_hash
        return by_hash

    def topics_of(self, group: Group) -> list[str]:
        """Returns the topics from which a consumer group (an actor and its action) gets durable messages."""
        channels = (*self.durable.of_actor(group.actor), *self._of_instances.of_actor(group.actor))
        return sorted({topic for topic, action in channels if (action or DEFAULT_ACTION) == group.action})

    def instance_topics(self, instance: ActorAddress) -> set[str]:
        """Returns the topics for which an instance of a template has a stored subscription."""
        return {each.topic for each in self._of_instances.of_actor(instance)}

    def largest_topic_size(self, actor: ActorAddress) -> int:
        """Returns the most stored subscriptions that any of an actor's topics has. Complexity: O(its topics)."""
        channels = (*self.durable.of_actor(actor), *self._of_instances.of_actor(actor))
        topics = [Topic(actor.system, channel.topic) for channel in channels]
        sizes = [len(self.durable.of_topic(topic)) + len(self._of_instances.of_topic(topic)) for topic in topics]
        return max(sizes, default=0)

    # --- changes

    def names_changed(self) -> None:
        """Drops the cached subscribers of all topics, because the actors hosted here or on other nodes have changed."""
        self._offered, self._groups, self._subscribers = None, {}, {}
        self._by_hash = {}
        offers = self._remote_offers
        for actor in list(self._announced):
            if offers.nodes(actor) or not offers.ever_offered(actor):
                del self._announced[actor]
        for actor, channels in offers.channels():
            if not self.durable.of_actor(actor):
                self._announced[actor] = channels

    def changed(self, key: EntryKey, touched: Touched) -> bool:
        """Updates the subscriptions after an internal (`_mesh`) entry has changed.

        Returns True if the records of renamed actions have changed. Waiting messages may then belong to another action.
        """
        self._of_instances.changed(key, touched)
        version = self._former.version
        self._former.changed(key, touched)
        for actor, (topic, action) in self.durable.changed(key, touched):
            self._announced.pop(actor, None)
            if self._hosts.has_host(actor):
                self._unsettled.setdefault(actor, False)
            has_ended = Channel(topic, action) not in self.durable.of_actor(actor)
            if has_ended and self._has_backlog(Group(actor, action or DEFAULT_ACTION)):
                # stored data: 0.2.0 ended the subscription of a renamed action without recording the old name. Record
                # it here, so that the backlog can be passed on to the new action.
                with suppress(ReplicationError):
                    self._record_former(actor, topic, [action], [])
            if has_ended and self._hosts.has_host(actor):
                with suppress(ReplicationError):
                    self._restore(actor, Channel(topic, action))
        return version != self._former.version

    def _restore(self, actor: ActorAddress, ended: Channel) -> None:
        """Restores a subscription that another node has removed, although a local host still declares it.

        The other node runs a different version of the actor. It did not know of the local host yet, for example because
        it had just started. A subscription that was replaced by another action is not restored, because that action
        gets the messages.
        """
        definition = self._hosts.definition(actor)
        if definition is None or ended not in definition.channels:
            return
        has_other_release = any(ended not in each.channels for each in self._remote_offers.by_node(actor).values())
        stored = [each for each in self.durable.of_actor(actor) if each.topic == ended.topic]
        if has_other_release and all(each in definition.channels for each in stored):
            self.durable.change(actor, ended.topic, add=[ended.action])

    def spawned(self, instance: ActorAddress) -> list[InstanceTopic]:
        """Subscribes a spawned instance to its template's topics, even if only another node hosts the template.

        Existing subscriptions stay as they are. The next activation updates them from the definition that it runs.
        Returns the subscriptions to all of the template's topics, whether they are new or not.

        Raises:
            ReplicationError: the node is read-only, or a topic has too many subscriptions.
        """
        template = declared_as(instance)
        remote = None if self._hosts.has_host(template) else self._remote_offers.offer(template)
        offer = remote or self._hosts.definition(template)
        channels = () if offer is None else offer.channels
        topics = {each.topic for each in channels}
        for topic in sorted(topics - self.instance_topics(instance)):
            self._replace(self._of_instances, instance, channels, topic)
        return [(instance, topic) for topic in sorted(topics)]

    def renew(self, instance: ActorAddress) -> None:
        """Adds an instance's subscriptions again, so that they survive a removal that has not arrived."""
        for channel in list(self._of_instances.of_actor(instance)):
            self._of_instances.change(instance, channel.topic, add=[channel.action])

    def activated(self, definition: ActorDefinition, now_ns: int) -> None:
        """Subscribes an instance of a template to its declared topics, when the instance is activated."""
        if definition.channels and definition.address.parent:
            with suppress(ReplicationError):  # a read-only node reports the error in its reply to the call
                for topic in dict.fromkeys(channel.topic for channel in definition.channels):
                    self._replace(self._of_instances, definition.address, definition.channels, topic)

    def declared(self, definitions: Iterable[ActorDefinition]) -> None:
        """Stores the durable subscriptions of the named actors that a host has declared."""
        for definition in definitions:
            if not definition.is_template and (definition.channels or self.durable.of_actor(definition.address)):
                self._unsettled[definition.address] = True
            elif definition.is_per_node:
                self._subscribe_own(definition)
        self.offers_changed()

    def _subscribe_own(self, definition: ActorDefinition) -> None:
        """Makes the subscriptions of this node's instance of a per-node actor equal to the declared ones."""
        own = self._instances.per_node.own(definition.address)
        with suppress(ReplicationError):
            for topic in sorted(self.instance_topics(own).union(each.topic for each in definition.channels)):
                self._replace(self._of_instances, own, definition.channels, topic)

    def offers_changed(self) -> None:
        """Updates the stored subscriptions of the actors whose local definition may differ from them.

        Complexity: O(such actors).
        """
        with suppress(ReplicationError):
            for actor, is_new in list(self._unsettled.items()):
                definition = self._hosts.definition(actor) if self._hosts.has_host(actor) else None
                if definition is None or self._settle(definition, is_new=is_new):
                    del self._unsettled[actor]
                else:
                    self._unsettled[actor] = False

    def _settle(self, definition: ActorDefinition, *, is_new: bool) -> bool:
        """Updates an actor's stored subscriptions to match its definition.

        Returns False if a subscription that the definition lacks has to stay, because a host on another node still
        declares it.
        """
        actor, is_settled = definition.address, True
        offered = {each for offer in self._remote_offers.by_node(actor).values() for each in offer.channels}
        stored, wanted = list(self.durable.of_actor(actor)), {channel.topic for channel in definition.channels}
        for topic in sorted(wanted.union(channel.topic for channel in stored)):
            is_offered = any(
                each.topic == topic and each in offered and each not in definition.channels for each in stored
            )
            is_renamed = is_new and any(each.topic == topic and each not in stored for each in definition.channels)
            if is_offered and not is_renamed:
                is_settled = False
            else:
                self._replace(self.durable, actor, definition.channels, topic)
        return is_settled

    def _replace(self, sets: SubscriptionSets, actor: ActorAddress, declared: Iterable[Channel], topic: str) -> None:
        """Makes an actor's stored subscriptions to a topic equal to its declared subscriptions."""
        stored = [each.action for each in sets.of_actor(actor) if each.topic == topic]
        wanted = [each.action for each in declared if each.topic == topic]
        ended, begun = [each for each in stored if each not in wanted], [each for each in wanted if each not in stored]
        names = sorted({each or DEFAULT_ACTION for each in wanted})
        siblings = list(permutations(names, 2))
        siblings += [
            (action, _ALL)
            for action in [each or DEFAULT_ACTION for each in ended]
            if names and all(self._is_sibling(Group(actor, action), topic, other) for other in names)
        ]
        self._record(actor, topic, [f"{one}{_SIBLING_OF}{other}" for one, other in siblings])
        if ended and wanted:
            self._record_former(actor, topic, ended, begun)
        if ended and begun:
            self._report_moves(actor, topic_hash(topic), ended)
        if ended or begun:
            # Add all wanted actions, not only the new ones. During a deployment two nodes may remove each other's
            # actions concurrently, which would otherwise leave the actor without a subscription.
            sets.change(actor, topic, add=wanted, remove=ended)

    def _report_moves(self, actor: ActorAddress, hashed: str, ended: list[str]) -> None:
        """Warns of each action that has lost a topic, if no other action takes its waiting messages."""
        for stored in ended:
            action = stored or DEFAULT_ACTION
            group = Group(actor, action)
            is_stranded = self._has_waiting(group, hashed) and not self.heir_of(group, hashed)
            if (is_stranded or self._has_waiting(group, "")) and self.current_action(group) == action:
                self._kernel.warn(Hazard.TOPIC_MOVED, actor, action)

    def _record_former(self, actor: ActorAddress, topic: str, ended: Collection[str], begun: list[str]) -> None:
        successor = begun[0] or DEFAULT_ACTION if len(ended) == len(begun) == 1 else ""
        self._record(actor, topic, [f"{action}{_RENAMED_TO}{successor}" for action in ended])

    def _record(self, actor: ActorAddress, topic: str, names: list[str]) -> None:
        known = self._former.of_actor(declared_as(actor))
        if any(Channel(topic, name) not in known for name in names):
            self._former.change(declared_as(actor), topic, add=names)

    def end(self, actor: ActorAddress, topic: str = "") -> bool:
        """Ends an actor's stored subscriptions to a topic, or to all topics. Returns whether there were any.

        Raises:
            ReplicationError: the node is read-only.
        """
        self._announced.pop(actor, None)
        self._groups = {}
        self._former.end(actor, topic)
        if not actor.parent and self._hosts.has_host(actor):  # an instance subscribes again when it is next activated
            self._unsettled.setdefault(actor, False)
        return self._of_instances.end(actor, topic) | self.durable.end(actor, topic)
