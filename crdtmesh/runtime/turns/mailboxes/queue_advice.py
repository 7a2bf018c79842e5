"""Explains why calls have waited: for a nested call, or for a stateless actor that lacks the option `concurrent`."""

from typing import Final

from crdtmesh.common.call_metadata import WAITING_METADATA
from crdtmesh.runtime.address import ActorAddress, declared_as
from crdtmesh.runtime.definition import ActorDefinition, Kind, StateKind
from crdtmesh.runtime.events import CallsQueued
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.messages import ActorOffer
from crdtmesh.runtime.model.objects import Activation, Turn
from crdtmesh.runtime.model.phases import TurnKind
from crdtmesh.runtime.origins import Origin
from crdtmesh.runtime.registry.instances import Instances

_LOG_INTERVAL_NS: Final = 60_000_000_000

# A caller's deadline passes a little before that of the node that runs its call, which then sees a cancellation. One
# in the last tenth of the timeout counts as a timeout.
_LATE_DIVISOR: Final = 10

# A job may call any number of actors, and a message has space for a few.
_CALLED_MAX: Final = 3

_SERIAL: Final = "takes one call at a time; if its calls may overlap, declare it with the option `concurrent`"


class QueueAdvice:
    """Extends the error of such a call, and logs the advice once a minute for each declared actor."""

    def __init__(self, kernel: Kernel, instances: Instances) -> None:
        self._kernel = kernel
        self._instances = instances
        self._logged_ns: dict[ActorAddress, int] = {}

    def for_queue(self, activation: Activation) -> str:
        """Returns the end of the error for a call that an activation's queue has failed; empty if no option helps."""
        definition, slots = activation.definition, activation.slots
        if slots is not None and slots.is_full and slots.waiting:
            advice = f"runs {slots.limit} calls at once on this host; raise its option `concurrent`, or add hosts"
        elif slots is None and activation.host.starts is not None and _could_overlap(definition):
            advice = _SERIAL
        else:
            return ""
        actor, now_ns = declared_as(definition.address), self._kernel.now_ns
        if actor not in self._logged_ns or now_ns >= self._logged_ns[actor] + _LOG_INTERVAL_NS:
            self._logged_ns[actor] = now_ns
            message = f"calls fail while they wait for actor {actor}, which {advice}"
            self._kernel.emit(CallsQueued(actor, (activation.host.id,), message))
        return f"; actor {actor} {advice}"

    def for_timeout(self, turn: Turn) -> str:
        """Returns the end of the error for a call whose deadline has passed."""
        return _awaited_actors(turn) + self._for_backlog(turn)

    def _for_backlog(self, turn: Turn) -> str:
        """Like `for_queue`, for a call whose deadline has passed. A slow call that was alone gets no advice."""
        if turn.kind is not TurnKind.HANDLER or turn.origin is Origin.TASK:  # a task's timeout starts with its turn
            return ""
        if turn.is_stream_step:  # it waits for an event, and not in a queue
            return ""
        if turn.peer is not None:  # only the peer knows whether the call has waited, and it logs that
            offer = self._instances.described(turn.actor)
            is_serial = offer is not None and not offer.concurrent_actions and _could_overlap(offer)
            return f"; actor {declared_as(turn.actor)} {_SERIAL}" if is_serial else ""
        activation = turn.activation
        if activation is None:
            return ""
        if activation.parent is not None:
            return self.for_queue(activation.parent)
        has_backlog = activation.paces is not None or len(activation.in_flight) + len(activation.mailbox) > 1
        return self.for_queue(activation) if has_backlog else ""

    def cancelled(self, turn: Turn) -> None:
        """Logs the advice if a caller has given up on a queued call shortly before its deadline."""
        left_ns = turn.deadline_ns - self._kernel.now_ns
        if turn.activation is not None and left_ns * _LATE_DIVISOR < turn.deadline_ns - turn.queued_ns:
            self._for_backlog(turn)


def record_nested_call(waiting: Turn | None, target: ActorAddress) -> None:
    """Records that a turn calls an actor. That outlasts the call, which may time out just before the turn does."""
    if waiting is not None and target not in waiting.called:
        waiting.called = (target, *waiting.called)[:_CALLED_MAX]


def _awaited_actors(turn: Turn) -> str:
    """Names the actors for which a call may have waited, because nothing detects calls that cross."""
    activation = turn.activation
    running = activation.in_flight[0] if activation is not None and activation.in_flight else turn
    if running.called:
        targets = ", ".join([str(target)[:256] for target in running.called])
        return f"; actor {running.actor} may be waiting for its call of {targets}"
    return f"; the call waited for actor {turn.actor}" if WAITING_METADATA in turn.metadata else ""


def _could_overlap(actor: ActorDefinition | ActorOffer) -> bool:
    return actor.state is StateKind.NONE and actor.kind in (Kind.NAMED, Kind.UNNAMED)
