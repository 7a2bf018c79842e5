"""Takes back prefetched tasks: durable calls and messages that were sent to a host and have not started.

Only the host knows whether a handler has started, so the node asks, and the host *returns* a task by failing it with
`no_host`. That failure is transient, and costs no attempt. A host or peer that ignores the request runs the task.

Tasks are recalled when a node or a host stops, when their queue is paused, and when a consumer has a backlog while
another consumer of its group is idle.
"""

from collections.abc import Iterable
from typing import Final

from crdtmesh.runtime.durable.messages.source import DurableMessages
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.model.objects import Host, Turn
from crdtmesh.runtime.model.phases import TurnPhase
from crdtmesh.runtime.origins import Origin
from crdtmesh.runtime.routing.peer_requests import PeerRequests, Received, Request, RequestKind, Response
from crdtmesh.runtime.topics.consumers import Consumer
from crdtmesh.runtime.topics.message_blocks import Group
from crdtmesh.runtime.turns.dispatch import Turns

_NUMBER_BYTES: Final = 8

# Nothing depends on a peer's response, but a node that stops waits for all its requests.
_TIMEOUT_MS: Final = 1_000


class Recalls:
    """Recalls tasks from the hosts of this node and of its peers."""

    def __init__(self, kernel: Kernel, turns: Turns, requests: PeerRequests, messages: DurableMessages) -> None:
        self._kernel = kernel
        self._turns = turns
        self._requests = requests
        self._messages = messages

    def in_flight(self, host: Host | None = None) -> list[Turn]:
        """Returns the unanswered tasks of this node, or of one host. Complexity: O(calls in flight)."""
        tasks = [turn for turn in self._kernel.live.values() if turn.origin is Origin.TASK and turn.caller is not None]
        if host is None:
            return tasks
        return [turn for turn in tasks if turn.activation is not None and turn.activation.host is host]

    def stop(self, host: Host | None = None) -> None:
        """Starts no further task on this node, or on one host, and recalls those that have not started."""
        if host is None:
            self._kernel.takes_tasks = False
        else:
            host.takes_tasks = False
        self.recall(self.in_flight(host))

    def rebalance(self, *, now_ns: int) -> None:
        """Recalls the messages of consumers that have a backlog while another consumer of their group is idle."""
        for group, consumer in self._messages.take_overloaded(now_ns):
            self.recall([turn for turn in self.in_flight() if _is_delivery(turn, group, consumer)])

    def asked(self, request: Received) -> Response:
        """Executes a peer's `RECALL`. A peer can recall only its own tasks."""
        payload = request.payload
        for start in range(0, len(payload), _NUMBER_BYTES):
            task = request.peer.caller.calls.get(int.from_bytes(payload[start : start + _NUMBER_BYTES], "big"))
            if task is not None:
                self._turns.recall(task)
        return Response()

    def recall(self, tasks: Iterable[Turn]) -> None:
        """Recalls tasks from the hosts or peers that have them."""
        by_peer: dict[str, list[bytes]] = {}
        for turn in tasks:
            if turn.peer is None or turn.phase is not TurnPhase.DISPATCHED:
                self._turns.recall(turn)
            elif not turn.is_recalled:
                turn.is_recalled = True
                by_peer.setdefault(turn.peer.name, []).append(turn.number.to_bytes(_NUMBER_BYTES, "big"))
        for peer, numbers in by_peer.items():
            self._requests.ask(peer, Request(RequestKind.RECALL, b"".join(numbers)), timeout_ms=_TIMEOUT_MS)


def _is_delivery(turn: Turn, group: Group, consumer: Consumer) -> bool:
    extra = turn.extra
    if extra is None or Group(turn.actor, turn.action) != group:
        return False
    return all(extra.metadata.get(key) == text for key, text in consumer.metadata.items())
