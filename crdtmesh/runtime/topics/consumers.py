"""Competing consumers: which host of a consumer group gets the next durable message.

A consumer group is a subscribing action of an actor, with all hosts of that actor. The hosts share the messages if the
actor is named and stateless, and the action is not `in_order`. The node that delivers the group's messages then sends
each message to one host, on any reachable node. The call names the node and the host. Each node announces its consumers
as part of its *offer*, the description of an actor that it hosts.

Messages are assigned round-robin. A consumer is skipped while its *window*, the limit on its unacknowledged messages,
is full. It is also skipped if it has held messages for `STALLED_NS` without responding, and for `STALLED_NS` after a
delivery to it failed without a response. A consumer that never acknowledges therefore delays only the messages that it
already holds. If all consumers have stalled or failed, all of them get messages again.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from crdtmesh.common.call_metadata import CONSUMER_METADATA
from crdtmesh.common.levels import NODE_METADATA
from crdtmesh.runtime.definition import DEFAULT_ACTION, ActorDefinition, Kind, StateKind
from crdtmesh.runtime.hosts.hosts import Hosts
from crdtmesh.runtime.messages import ActorOffer
from crdtmesh.runtime.placement.remote_offers import RemoteOffers
from crdtmesh.runtime.topics.message_blocks import Group

WINDOW_MAX: Final = 64
"""The most unacknowledged messages that one consuming host may hold.

This equals the default number of turns that one actor may have in flight at a host (`window_max`).
"""

WINDOW_MIN: Final = 2
"""A consuming host may hold this many messages even if its group's shared in-flight limit is used up.

Otherwise slow hosts could take the whole limit and starve the others.
"""

WINDOW_MEAN: Final = 32
"""The most unacknowledged messages that the hosts of a consumer group may hold, as an average per host.

The group as a whole may always hold `WINDOW_MAX` messages. A single host may exceed the average, because a host on
another node has a longer round trip, and needs more messages in flight for the same throughput.
"""

GROUP_WINDOW_MAX: Final = 256
"""The most messages in flight for one consumer group, which equals the dispatcher's limit for one actor.

Each host may use only its equal share, so that hosts that never acknowledge cannot use up the limit.
"""

STALLED_NS: Final = 1_000_000_000

REBALANCE_NS: Final = 250_000_000
"""How long a message may wait at a busy consumer before it is recalled for an idle consumer."""


class Consumer(NamedTuple):
    """A host that shares a subscriber's messages with other hosts: its node's name, and that node's id for the host."""

    node: str
    host: int

    @property
    def metadata(self) -> Mapping[str, str]:
        """The metadata that routes a call to this consumer."""
        return {NODE_METADATA: self.node, CONSUMER_METADATA: str(self.host)}


def shared_actions(definition: ActorDefinition) -> list[str]:
    """Returns the subscribing actions whose messages are load-balanced over all hosts of the actor."""
    is_named = definition.kind is not Kind.TASK and not definition.has_instances and not definition.address.parent
    if definition.state is not StateKind.NONE or not is_named or definition.is_exclusive:
        return []
    return sorted({channel.action or DEFAULT_ACTION for channel in definition.channels} - definition.in_order)


def with_consumers(offer: ActorOffer, hosts: Hosts) -> ActorOffer:
    """Returns `offer` with a list of the local hosts that can take a share of the actor's messages.

    An offer describes an actor to the other nodes, which need this list to balance messages over all its hosts.
    """
    definition = hosts.definition(offer.address) if offer.channels else None
    actions = [] if definition is None else shared_actions(definition)
    if not actions:
        return offer
    return replace(
        offer,
        consumers=tuple((each, int(host.id)) for host in hosts.preferred(offer.address) for each in actions),
    )


def consumers_of(
    group: Group, node: str, hosts: Hosts, remote_offers: RemoteOffers, linked: Collection[str]
) -> list[Consumer]:
    """Returns the reachable hosts that share a consumer group's messages; [] if its messages are not load-balanced."""
    definition = hosts.definition(group.actor)
    if definition is None or group.action not in shared_actions(definition):
        return []
    remote = [
        Consumer(name, host) for name, host in remote_offers.consumers(group.actor, group.action) if name in linked
    ]
    return [*(Consumer(node, host.id) for host in hosts.preferred(group.actor)), *remote]


class Balancer:
    """Distributes a consumer group's messages over its hosts, round-robin and within each host's in-flight limit.

    It runs on the node that delivers the group's messages, and is truthy while any message is in flight.
    """

    def __init__(self) -> None:
        self._position = 0
        self._held: dict[Consumer, int] = {}
        # How many of these messages each host already held at the last `take_overloaded`.
        self._old: dict[Consumer, int] = {}
        # A host counts as stalled from `_stalled_ns` on, unless it responds before then. If a delivery fails without a
        # response, the host is avoided until `_avoided_ns`.
        self._stalled_ns: dict[Consumer, int] = {}
        self._avoided_ns: dict[Consumer, int] = {}
        # `offer` sets these fields for `assign`: the consumers that may get messages, the in-flight limit of each, and
        # how many more messages their shared limit allows.
        self._active: list[Consumer] = []
        self._window = self._spare = 0

    def __bool__(self) -> bool:
        return bool(self._held)

    def offer(self, consumers: Sequence[Consumer], *, now_ns: int) -> int:
        """Sets the current consumers, and returns how many more messages they accept. Complexity: O(consumers)."""
        self._avoided_ns = {each: until_ns for each, until_ns in self._avoided_ns.items() if until_ns > now_ns}
        working = [each for each in consumers if self._stalled_ns.get(each, now_ns + 1) > now_ns]
        self._active = [each for each in working if each not in self._avoided_ns] or list(consumers)
        self._window = max(1, min(WINDOW_MAX, GROUP_WINDOW_MAX // max(1, len(consumers))))
        held = [self._held.get(each, 0) for each in self._active]
        self._spare = max(WINDOW_MAX, WINDOW_MEAN * len(held)) - sum(held)
        free, assured = (sum(max(0, most - each) for each in held) for most in (self._window, WINDOW_MIN))
        return min(free, max(self._spare, assured))

    def assign(self, *, now_ns: int) -> Consumer | None:
        """Chooses the host for the next message, and counts the message as in flight. None if there are no hosts."""
        active = self._active
        if not active:
            return None
        most = self._window if self._spare > 0 else min(self._window, WINDOW_MIN)
        consumer = active[0]
        for _ in active:
            self._position += 1
            consumer = active[self._position % len(active)]
            if self._held.get(consumer, 0) < most:
                break
        self._spare -= 1
        self._held[consumer] = self._held.get(consumer, 0) + 1
        self._stalled_ns.setdefault(consumer, now_ns + STALLED_NS)
        return consumer

    def ended(self, consumer: Consumer, *, has_answered: bool, now_ns: int) -> None:
        """Records that a delivery to a host has ended. `has_answered` is True if its handler returned or raised."""
        self._held[consumer] -= 1
        if consumer in self._old:
            self._old[consumer] -= 1
        if not has_answered:
            self._avoided_ns[consumer] = now_ns + STALLED_NS
        if not self._held[consumer]:
            del self._held[consumer], self._stalled_ns[consumer]
        elif has_answered:
            self._stalled_ns[consumer] = now_ns + STALLED_NS

    def take_overloaded(self, consumers: Sequence[Consumer], *, now_ns: int) -> list[Consumer]:
        """Returns the hosts that still hold several messages from before the previous call, if another host is idle."""
        old, self._old = self._old, dict(self._held)
        if any(each not in self._held and self._avoided_ns.get(each, 0) <= now_ns for each in consumers):
            return [each for each, count in old.items() if count > 1]
        return []
