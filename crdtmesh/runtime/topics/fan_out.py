"""Turns a plain message into one call for each subscribing actor. The calls of a large topic wait in the `Pacer`."""

from collections.abc import Callable
from functools import partial
from typing import Final

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import DEFAULT_ACTION
from crdtmesh.runtime.events import MessagesDropped
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.messages import CallExtra
from crdtmesh.runtime.model.objects import Turn
from crdtmesh.runtime.routing.pacer import Pacer, Start
from crdtmesh.runtime.topics.channels import Channels
from crdtmesh.runtime.workflow import Broadcast

UNPACED_MAX: Final = 128
"""The most subscribers whose calls all start at once, which takes under 0.1 s."""

BACKLOG_BYTES_MAX: Final = 256 << 20
"""The limit on the waiting messages, which is about a million calls. `calls_max` calls of any size always fit."""

_CALL_BYTES: Final = 256
"""What a waiting call takes at most, beside its share of the payload."""

_OVERFLOW_SHOWN_NS: Final = 3_600_000_000_000


class FanOut:
    """Delivers the plain messages that are published at this node to actors.

    Args:
        call: makes the one-way call of a message to an action of an actor, and returns its turn.
    """

    def __init__(
        self,
        kernel: Kernel,
        channels: Channels,
        pacer: Pacer,
        call: Callable[[Broadcast, CallExtra, str, ActorAddress], Turn | None],
    ) -> None:
        self._kernel = kernel
        self._channels = channels
        self._pacer = pacer
        self._call = call
        self._overflow_count = 0
        self._overflow_ns = 0

    def send(self, system: str, broadcast: Broadcast, extra: CallExtra) -> str | None:
        """Starts or queues a message's calls. If the backlog is full, no actor gets it, and the reason is returned."""
        subscribers = self._channels.subscribers(system, broadcast.channel)
        if len(subscribers) <= UNPACED_MAX:
            for actor, action in subscribers:
                self._call(broadcast, extra, _action(broadcast, action), actor)
            return None
        pacer = self._pacer
        if pacer.size_bytes >= BACKLOG_BYTES_MAX and pacer.message_count >= self._kernel.options.calls_max:
            return self._overflow(len(subscribers))
        extra = extra._replace(is_paced=True)
        size_bytes = _CALL_BYTES + len(broadcast.payload) // len(subscribers)
        starts: dict[str, Start] = {}
        for actor, action in subscribers:
            if action not in starts:
                starts[action] = Start(partial(self._call, broadcast, extra, _action(broadcast, action)), size_bytes)
            pacer.add(actor, starts[action])
        return None

    def _overflow(self, subscriber_count: int) -> str:
        self._overflow_count = self.recent_overflows() + 1
        self._overflow_ns = self._kernel.now_ns
        self._kernel.emit(MessagesDropped(subscriber_count))
        return f"{self._pacer.message_count} calls of earlier messages wait at this node; publish later"

    def recent_overflows(self) -> int:
        """Returns how many messages have found the backlog full; 0 after an hour without any."""
        return self._overflow_count if self._kernel.now_ns < self._overflow_ns + _OVERFLOW_SHOWN_NS else 0


def _action(broadcast: Broadcast, subscribed: str) -> str:
    return broadcast.action or subscribed or DEFAULT_ACTION
