"""Named subscriptions: shared groups, subscriptions without a reader, and full backlogs.

| subscription | topic | readers |
|---|---|---|
| `shared` | `parcels` | three that acknowledge; in some runs a fourth that never does, until the faults are over |
| `late-N` | `letters` | created while messages are published; one reader after the faults |

The backlog limit is small in some runs, so `letters` fills up. A message must reach each subscription that was
acknowledged before it was published, and no subscription if it was refused.
"""

from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from crdtmesh.edge.grpc_api.actors.pubsub import subscription_of
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.runtime.workflow import Broadcast
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from crdtmesh.wire import payloads
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2
from simulations.clients.workload import SYSTEM
from simulations.messages.clients import NodeClient
from simulations.messages.conditions import Conditions
from simulations.messages.readers import Reader
from simulations.world.edge import Aborted, EdgeContext
from simulations.world.node import SimulatedNode
from simulations.world.workloads import Workload

PARCELS: Final = "parcels"
LETTERS: Final = "letters"
SHARED: Final = "shared"
READERS: Final = 3
LATE_MAX: Final = 6
LATE_EVERY_NS: Final = 3 * SECOND_NS

# In a run without faults: how long a message may wait for a reader, and the least share of each of three readers.
DELAY_NS_MAX: Final = 3 * SECOND_NS
SHARE_MIN: Final = 0.2
SHARED_MIN: Final = 20


@dataclass(slots=True)
class Published:
    """One durable message of a client.

    Attributes:
        due: the subscriptions that must get it if it is acknowledged.
        got: by subscription, the reader and the time of each acknowledgement.
        is_held: the reader that never acknowledges got it.
    """

    topic: str
    node: str
    invoked_ns: int
    due: set[str] = field(default_factory=set)
    is_acknowledged: bool = False
    is_refused: bool = False
    is_held: bool = False
    got: dict[str, list[tuple[Reader, int]]] = field(default_factory=dict)


class SubscriptionWork(Workload):
    """The publishers and readers, and the checks."""

    def __init__(self, conditions: Conditions) -> None:
        self._conditions = conditions
        self._scheduler = conditions.scheduler
        self._published: list[Published] = []
        self._late: list[str] = []
        # The subscriptions that were acknowledged while a connected majority existed, and when it was last missing.
        self._confirmed: list[str] = []
        self._minority_ns = -1
        self._next_late_ns = 0
        self._is_running = True
        self._readers = [self._reader(PARCELS, SHARED, number) for number in range(READERS)]
        self._stuck = self._reader(PARCELS, SHARED, READERS) if conditions.plan.has_stuck_reader else None
        self._clients = [
            NodeClient(conditions, ("publisher", number), self._publish) for number in range(conditions.plan.clients)
        ]
        self._clients.append(NodeClient(conditions, ("subscriber", 0), self._subscribe))
        conditions.sample(self._note_majority)

    def _reader(self, topic: str, name: str, number: int) -> Reader:
        first = actors_pb2.ConsumeBatch(topic=topic, name=name, takes_batches=True)
        return Reader(self._conditions, first, self._got, self._conditions.streams.stream("reader", name, number))

    def _got(self, reader: Reader, number: int) -> bool:
        message = self._published[number]
        if reader is self._stuck:
            message.is_held = True
            return False
        message.got.setdefault(reader.name, []).append((reader, self._scheduler.now_ns))
        return True

    def _note_majority(self) -> None:
        if len(self._conditions.ready()) < len(self._conditions.mesh.names) - 1:
            self._minority_ns = self._scheduler.now_ns

    def _had_majority(self, since_ns: int) -> bool:
        """Returns whether a connected majority has existed since shortly before a time."""
        self._note_majority()
        is_connected = self._conditions.only_restarts and len(self._conditions.mesh.names) > 2
        return is_connected and (self._minority_ns < 0 or self._minority_ns + 5 * SECOND_NS < since_ns)

    async def _subscribe(self, node: SimulatedNode, _: PendingCalls) -> None:
        if not self._is_running:
            return  # the node was paused until after `stop`, so this subscription would get no reader
        began_ns = self._scheduler.now_ns
        if not self._conditions.is_member(node) or len(self._late) >= LATE_MAX or began_ns < self._next_late_ns:
            return
        self._next_late_ns = began_ns + LATE_EVERY_NS
        self._late.append(name := f"late-{len(self._late)}")
        request = actors_pb2.CreateSubscriptionRequest(topic=LETTERS, name=name)
        try:
            await node.calls.edge.actors.CreateSubscription(request, EdgeContext())
        except Aborted:
            return
        if self._had_majority(began_ns):
            self._confirmed.append(name)
        for other in self._conditions.ready():
            self._publish_at_once(other)

    def _publish_at_once(self, node: SimulatedNode) -> None:
        """Publishes to the topic `letters` at a moment when a node is likely to lack a subscription."""
        if self._is_running:
            node.loop.call_soon(lambda: node.loop.create_task(self._send(node, LETTERS)))

    async def _publish(self, node: SimulatedNode, _: PendingCalls) -> None:
        await self._send(node, PARCELS if len(self._published) % 2 else LETTERS)

    async def _send(self, node: SimulatedNode, topic: str) -> None:
        number, now_ns = len(self._published), self._scheduler.now_ns
        message = Published(topic, node.name, now_ns)
        self._published.append(message)
        request = actors_pb2.PublishRequest(topic=message.topic, keep=True)
        request.value.type_url, request.value.value = payloads.encode(number)
        known = {
            group.actor for group in node.engine.runtime.reports.groups(SYSTEM, Broadcast(message.topic, "", "", b""))
        }
        names = self._late if message.topic == LETTERS else [SHARED]
        message.due = {name for name in names if subscription_of(SYSTEM, message.topic, name) in known}
        confirmed = set(self._confirmed) if message.topic == LETTERS else set()
        try:
            await node.calls.edge.actors.Publish(request, EdgeContext())
        except Aborted as error:
            message.is_refused = error.is_certain
            return
        message.is_acknowledged = True
        if self._had_majority(now_ns) and self._conditions.is_member(node):
            message.due |= confirmed

    def opened(self, node: SimulatedNode) -> None:
        """Applies the run's backlog limit, and publishes in the node's first moment."""
        node.engine.runtime._messages.limits.count_max = self._conditions.plan.backlog_max
        node.when_ready(lambda: self._publish_at_once(node))

    def start(self) -> None:
        """Starts the clients and the readers."""
        for each in self._programs():
            each.start()

    def _programs(self) -> list[NodeClient | Reader]:
        return [*self._clients, *self._readers, *([] if self._stuck is None else [self._stuck])]

    def stop(self) -> None:
        """Stops the clients, and starts the readers of the late subscriptions."""
        self._is_running = False
        for client in self._clients:
            client.stop()
        if self._stuck is not None:
            self._stuck.leave()
        for name in self._late:
            self._readers.append(self._reader(LETTERS, name, 0))
            self._readers[-1].start()

    def lost(self, node: SimulatedNode) -> None:
        """Ends the calls and streams at a node that has crashed."""
        for each in self._programs():
            each.lost(node)

    def unfinished(self) -> list[str]:
        """Returns the acknowledged messages that have not been delivered yet."""
        return list(self._lost())[:3] if self._conditions.is_whole else []

    def verdict(self, *, was_fault_free: bool) -> list[str]:
        """Returns the broken guarantees."""
        found = [*self._lost(), *(self._unshared() if was_fault_free else ())]
        for number, message in enumerate(self._published):
            if message.is_refused and message.got:
                found.append(f"message {number} was refused as not applied, but reached {sorted(message.got)}")
            if was_fault_free and any(len(times) > 1 for times in message.got.values()):
                found.append(f"message {number} was acknowledged twice in a run without faults")
        return [f"subscriptions: {text}" for text in found[:5]]

    def counted(self) -> Mapping[str, int]:
        """Returns counts for the report."""
        return {
            "subscription.checked": sum(len(each.due) for _, each in self._acknowledged()),
            "subscription.refused": sum(each.is_refused for each in self._published),
        }

    def _acknowledged(self) -> list[tuple[int, Published]]:
        history, now_ns = self._conditions.history, self._scheduler.now_ns
        messages = [(number, each) for number, each in enumerate(self._published) if each.is_acknowledged]
        return [(n, each) for n, each in messages if not history.wipes_between(each.node, each.invoked_ns, now_ns)]

    def _lost(self) -> Iterator[str]:
        for number, message in self._acknowledged():
            for name in sorted(message.due - message.got.keys()):
                yield f"message {number} was acknowledged by {message.node} and never reached {name}"

    def _unshared(self) -> Iterator[str]:
        """Checks that the readers of the shared group got similar shares, without waiting for the stuck reader."""
        shares = Counter[Reader]()
        since_ns = max(reader.opened_ns or 0 for reader in self._readers[:READERS]) + DELAY_NS_MAX
        for number, message in self._acknowledged():
            if message.invoked_ns >= since_ns and SHARED in message.got and not message.is_held:
                reader, at_ns = message.got[SHARED][0]
                shares[reader] += 1
                if at_ns - message.invoked_ns > DELAY_NS_MAX:
                    yield f"message {number} waited although the group had idle readers"
        counts = [shares[reader] for reader in self._readers[:READERS]]
        if sum(counts) >= SHARED_MIN and min(counts) < SHARE_MIN * sum(counts):
            yield f"the readers of one group got {counts} messages"
