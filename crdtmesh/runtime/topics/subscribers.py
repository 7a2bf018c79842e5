"""Subscriptions of clients: which clients of this node, and which other nodes, subscribe to a topic.

Each node announces the topics that its clients subscribe to. A publisher's node sends one copy of a message to each
node with subscribers, and that node delivers it to its own clients. Delivery is at most once: a message is not sent
later to a node that is unreachable now.
"""

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from crdtmesh.runtime.definition import check_name
from crdtmesh.runtime.errors import SubscriptionRefused
from crdtmesh.runtime.messages import CallerId, ChannelMessage

# The most clients that may be subscribed at one node. Their topic names are replicated to every node, where they take
# up to 256 KiB.
SUBSCRIBERS_MAX: Final = 1_024


class Topic(NamedTuple):
    """A topic within an actor system."""

    system: str
    name: str


class Subscribers:
    """The subscribed clients of this node, and the other nodes that have subscribed clients."""

    def __init__(self) -> None:
        # Dicts are used as ordered sets.
        self._here: dict[Topic, dict[CallerId, None]] = {}
        self._topic_of: dict[CallerId, Topic] = {}
        self._nodes: dict[Topic, tuple[str, ...]] = {}
        self._messages: list[tuple[CallerId, ChannelMessage]] = []

    def add(self, subscriber: CallerId, topic: Topic) -> bool:
        """Subscribes a client of this node. Returns True if it is the topic's first subscriber here.

        Raises:
            RegistrationRefused: the name of the system or the topic is invalid.
            SubscriptionRefused: this node has too many subscribers.
        """
        check_name("actor system", topic.system)
        check_name("topic", topic.name)
        if len(self._topic_of) >= SUBSCRIBERS_MAX:
            raise SubscriptionRefused(f"this node already has {SUBSCRIBERS_MAX} subscribers; use another node")
        clients = self._here.setdefault(topic, {})
        clients[subscriber] = None
        self._topic_of[subscriber] = topic
        return len(clients) == 1

    def remove(self, subscriber: CallerId) -> bool:
        """Unsubscribes a client. Returns True if it was the topic's last subscriber here."""
        topic = self._topic_of.pop(subscriber, None)
        if topic is None:
            return False
        clients = self._here[topic]
        del clients[subscriber]
        if not clients:
            del self._here[topic]
        return not clients

    def topics(self) -> Sequence[Topic]:
        """Returns the topics that this node's clients subscribe to, sorted."""
        return sorted(self._here)

    def remote_offers_changed(self, topics: Mapping[str, Sequence[Topic]]) -> None:
        """Replaces the topics that the clients of each other live node subscribe to."""
        nodes: dict[Topic, list[str]] = {}
        for node in sorted(topics):
            for topic in topics[node]:
                nodes.setdefault(topic, []).append(node)
        self._nodes = {topic: tuple(names) for topic, names in nodes.items()}

    def nodes(self, topic: Topic) -> tuple[str, ...]:
        """Returns the other nodes that have a subscriber of a topic."""
        return self._nodes.get(topic, ())

    def deliver(self, topic: Topic, message: ChannelMessage) -> None:
        """Queues a message for this node's subscribers of a topic. Complexity: O(subscribers)."""
        for subscriber in self._here.get(topic, ()):
            self._messages.append((subscriber, message))

    def take(self) -> list[tuple[CallerId, ChannelMessage]]:
        """Returns and clears the queued messages."""
        messages, self._messages = self._messages, []
        return messages
