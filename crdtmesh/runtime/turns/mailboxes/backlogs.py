"""Bounds the mailboxes of a host by time, and shares the host fairly among them.

An ordinary call passes this module by. Once calls have waited for `CHECK_NS`, a periodic check puts them in a fair
order (`fair_order`), predicts when each will end, and refuses those that cannot meet their deadline. A call waits for
two things, and the slower decides: for its host to start turns (`start_window`), and for its actor's earlier turns.

Only a call in a mailbox is refused, so no turn of it has started. Hosts that do not report their starts are left alone,
because their backlog is in the host, where the node cannot measure it.
"""

from collections import deque
from collections.abc import Iterable
from itertools import islice, takewhile
from typing import Final

from crdtmesh.common.call_metadata import STREAM_METADATA
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.model.objects import Activation, CallSlots, Host, Turn
from crdtmesh.runtime.model.phases import TimedTask, TurnKind
from crdtmesh.runtime.model.queue_times import CALM_NS, CHECK_NS, QueueStats, Shedder, refusal_message
from crdtmesh.runtime.model.start_window import SIZE_INITIAL, ActionPaces, StartWindow
from crdtmesh.runtime.origins import Origin
from crdtmesh.runtime.turns.mailboxes.fair_order import FairOrder
from crdtmesh.runtime.turns.mailboxes.queue_advice import QueueAdvice
from crdtmesh.runtime.turns.replies.replies import Replies

# A check takes a few microseconds for each waiting call. This pause for each keeps it at a few percent of the loop.
_PAUSE_PER_CALL_NS: Final = 200_000

# An actor's turns in flight may take this fraction of a call's timeout. Further calls wait where they can be refused.
_PIPELINE_DIVISOR: Final = 4

# How much of a full mailbox is searched for a call to push out. In a fair order, the busiest caller's calls are last.
_SEARCHED_MAX: Final = 32

# A client that keeps a thousand quick calls in flight has a backlog, but no problem. While the host keeps up, the
# checks therefore wait for this fraction of a call's timeout, up to a limit.
_PATIENCE_DIVISOR: Final = 40
_PATIENCE_NS_MAX: Final = 200_000_000

_REQUESTS: Final = (TurnKind.HANDLER, TurnKind.READ, TurnKind.UPDATE)


class _Backlog:
    """The actors of one host that have more than one call, and the state of the checks.

    The host and each mailbox have their own shedder, because one slow actor proves nothing about the others.
    """

    def __init__(self, stats: QueueStats, now_ns: int) -> None:
        self.activations: dict[Activation, Shedder] = {}
        self.order = FairOrder()
        self.shedder = Shedder(stats)
        self.rests_ns = now_ns + CALM_NS

    def record_delay(self, activation: Activation, delay_ns: int, now_ns: int) -> None:
        """Records how long an actor's next call has waited, for its mailbox and, if it waits for that, its host."""
        if delay_ns >= CHECK_NS:
            self.activations[activation].record_delay(delay_ns, now_ns)
            if activation.is_blocked:
                self.shedder.record_delay(delay_ns, now_ns)


class Backlogs:
    """The backlogs of a node's hosts.

    Attributes:
        stats: the queue delay and the refusals of the node.
    """

    def __init__(self, kernel: Kernel, replies: Replies, advice: QueueAdvice) -> None:
        self._advice = advice
        self._kernel = kernel
        self._replies = replies
        self._by_host: dict[Host, _Backlog] = {}
        self._next_ns = 0
        self.stats = QueueStats()

    def watch(self, activation: Activation) -> None:
        """Includes an activation in the checks, until it has no backlog."""
        host, now_ns = activation.host, self._kernel.now_ns
        if host.starts is None:
            return
        if host not in self._by_host:
            self._by_host[host] = _Backlog(self.stats, now_ns)
        shedder, paces, slots = Shedder(self.stats), ActionPaces(), activation.slots
        if slots is not None:
            slots.shedder = slots.shedder or shedder
            shedder, paces = slots.shedder, slots.paces
        self._by_host[host].activations[activation] = shedder
        activation.paces = paces
        self._kernel.timers.arm_by(TimedTask.SHED, max(self._next_ns, now_ns + CHECK_NS))

    def make_room(self, activation: Activation, turn: Turn) -> bool:
        """Frees a place in a full mailbox by refusing the last call of a far busier caller. Returns whether it did."""
        backlog, mailbox = self._by_host.get(activation.host), activation.mailbox
        busier = len(mailbox) if turn.caller is None else 2 * len(turn.caller.calls)
        if backlog is None or busier >= len(mailbox):
            return False
        for other in list(islice(reversed(mailbox), _SEARCHED_MAX)):
            if other.caller is not None and len(other.caller.calls) > busier and _is_refusable(other):
                mailbox.remove(other)
                message = f"{len(mailbox)} calls wait for actor {other.actor} (mailbox_max); call later"
                self._refuse(backlog, backlog.shedder, other, message)
                return True
        return False

    def check(self, *, now_ns: int) -> None:
        """Orders and bounds the backlog of each host."""
        count = 0
        for host, backlog in list(self._by_host.items()):
            starts = host.starts
            assert starts is not None
            count += self._check_host(host, starts, backlog, now_ns)
            if now_ns >= backlog.rests_ns:
                backlog.rests_ns = now_ns + CALM_NS
                starts.rest()
                if not backlog.activations and starts.size <= SIZE_INITIAL:
                    del self._by_host[host]
        self._next_ns = now_ns + max(CHECK_NS, min(count * _PAUSE_PER_CALL_NS, CALM_NS // 2))

    def next_ns(self) -> int | None:
        """Returns when `check` should be called; None if no host has had a backlog recently."""
        backlogs = self._by_host.values()
        return min([self._next_ns if each.activations else each.rests_ns for each in backlogs], default=None)

    def _check_host(self, host: Host, starts: StartWindow, backlog: _Backlog, now_ns: int) -> int:
        """Checks one host. Returns the number of waiting calls."""
        delay_ns = 0
        for activation in list(backlog.activations):
            calls = activation.in_flight or activation.mailbox
            if not activation.mailbox and len(calls) < 2:
                del backlog.activations[activation]
                activation.paces = None
                activation.window_max = host.window_max
            elif activation.paces is not None and now_ns - calls[0].queued_ns >= _patience_ns(calls[0], host):
                own_delay_ns = _delay_ns(activation, now_ns)
                backlog.record_delay(activation, own_delay_ns, now_ns)
                delay_ns = max(delay_ns, own_delay_ns)
                activation.paces.since_ns = activation.paces.since_ns or now_ns
                _limit_pipeline(activation, activation.paces)
        # Calls can be late before they wait for a whole timeout. That is overload only if at least half is waiting.
        backlog.shedder.record_evidence(min(starts.slowest_ns, 2 * delay_ns), now_ns)
        starts.slowest_ns = 0
        if delay_ns < CHECK_NS:
            backlog.order = FairOrder()
            return len(backlog.activations)
        backlog.rests_ns = now_ns + CALM_NS
        waiting = [turn for activation in backlog.activations for turn in activation.mailbox]
        self._shed(host, starts, backlog, _arranged(backlog.order.sorted(waiting, now_ns)), now_ns)
        return len(waiting)

    def _shed(self, host: Host, starts: StartWindow, backlog: _Backlog, turns: list[Turn], now_ns: int) -> None:
        """Refuses the turns that would end too late, and rebuilds the mailboxes and the host's queue from the rest."""
        blocked = dict.fromkeys(host.blocked)
        host.blocked = deque([each for each in blocked if each not in backlog.activations])
        host_ns = unstarted_ns = starts.paces.remaining_ns(list(starts.unstarted), now_ns)
        actors_ns = _running_ns(backlog.activations, now_ns)
        for emptied in backlog.activations:
            emptied.mailbox.clear()
        for turn in turns:
            activation = turn.activation
            assert activation is not None
            paces = activation.paces
            assert paces is not None
            host_ends_ns = host_ns + starts.paces.cost_ns(turn.handler) if activation in blocked else 0
            actor_ends_ns = actors_ns[_queue_of(activation)] + paces.cost_ns(turn.handler)
            wait_ns, left_ns = max(host_ends_ns, actor_ends_ns), turn.deadline_ns - now_ns
            timeout_ns = turn.deadline_ns - turn.queued_ns
            if activation in blocked and backlog.shedder.is_overloaded(now_ns):
                # A turn may end long after its start: handlers share the processors in Go, or suspend. If the queue
                # left no time for that, the host would spend itself on calls that all end too late.
                latency_ns = min(starts.latencies.longest_ns(turn.handler), timeout_ns // 2)
                wait_ns = max(wait_ns, host_ns - unstarted_ns + latency_ns)
            shedder = backlog.shedder if activation in blocked else backlog.activations[activation]
            is_late = shedder.is_too_late(wait_ns, left_ns=left_ns, timeout_ns=timeout_ns, now_ns=now_ns)
            if is_late and _is_refusable(turn):
                what = f"actor {turn.actor}" if actor_ends_ns > host_ends_ns else f"the host of actor {turn.actor}"
                self._refuse(backlog, shedder, turn, refusal_message(what, wait_ns, left_ns))
                continue
            activation.mailbox.append(turn)
            actors_ns[_queue_of(activation)] = actor_ends_ns
            if activation in blocked:
                host_ns = host_ends_ns
                host.blocked.append(activation)
        for activation in blocked:
            activation.is_blocked = bool(activation.mailbox)

    def _refuse(self, backlog: _Backlog, shedder: Shedder, turn: Turn, message: str) -> None:
        backlog.order.forget(turn)
        if turn.activation is not None:
            message += self._advice.for_queue(turn.activation)
        shedder.record_refusals(1, message, self._kernel.now_ns)
        self._replies.fail(turn, ErrorCode.MAILBOX_FULL, Outcome.NOT_APPLIED, message)


def _patience_ns(turn: Turn, host: Host) -> int:
    """Returns how long an actor's oldest call may take before the actor's backlog is measured and checked."""
    if host.blocked:
        return CHECK_NS
    return min((turn.deadline_ns - turn.queued_ns) // _PATIENCE_DIVISOR, _PATIENCE_NS_MAX)


def _queue_of(activation: Activation) -> Activation | CallSlots:
    """Returns what an actor's calls wait for. The instances of a concurrent template wait for the same slots."""
    return activation.slots or activation


def _running_ns(activations: Iterable[Activation], now_ns: int) -> dict[Activation | CallSlots, int]:
    """Returns how long the turns in flight will still occupy each queue in which calls wait."""
    found: dict[Activation | CallSlots, int] = {}
    for activation in activations:
        queue, paces = _queue_of(activation), activation.paces
        if activation.mailbox and paces is not None and queue not in found:
            found[queue] = paces.remaining_ns([each.handler for each in _running(activation)], now_ns)
    return found


def _running(activation: Activation) -> list[Turn]:
    """Returns an actor's turns in flight, including those that run concurrently."""
    if not activation.runs_concurrently:
        return list(activation.in_flight)
    if activation.slots is not None:
        return list(activation.slots.running.values())
    handler = activation.mailbox[0].handler
    return [turn for own in activation.host.concurrent.get(handler, ()) for turn in own.in_flight]


def _delay_ns(activation: Activation, now_ns: int) -> int:
    """Returns how long the actor's next call has waited, at its host or in the mailbox."""
    in_flight = activation.in_flight
    return now_ns - (in_flight[1] if len(in_flight) > 1 else activation.mailbox[0]).queued_ns


def _limit_pipeline(activation: Activation, paces: ActionPaces) -> None:
    """Limits the turns in flight of a slow actor, by the pace and the timeout of its latest call."""
    latest = (activation.mailbox or activation.in_flight)[-1]
    cost_ns = paces.cost_ns(latest.handler)
    activation.window_max = activation.host.window_max
    if cost_ns and _is_refusable(latest):
        fitting = (latest.deadline_ns - latest.queued_ns) // (_PIPELINE_DIVISOR * cost_ns)
        activation.window_max = max(1, min(activation.window_max, fitting))


def _arranged(turns: list[Turn]) -> list[Turn]:
    """Corrects a fair order where a mailbox must keep its own.

    Calls of different callers may pass each other, because none of them has a reply yet. A one-way call has been
    acknowledged, and a command refers to the calls before it. From the first of these on, a mailbox keeps its order.
    """
    by_activation: dict[Activation, list[Turn]] = {}
    for turn in turns:
        assert turn.activation is not None
        by_activation.setdefault(turn.activation, []).append(turn)
    mailboxes: dict[Activation | None, deque[Turn]] = {}
    for activation, fair in by_activation.items():
        movable = set(takewhile(lambda turn: turn.kind in _REQUESTS and not turn.is_one_way, activation.mailbox))
        fixed = [turn for turn in activation.mailbox if turn not in movable]
        mailboxes[activation] = deque([turn for turn in fair if turn in movable] + fixed)
    return [mailboxes[turn.activation].popleft() for turn in turns]


def _is_refusable(turn: Turn) -> bool:
    """Whether a caller waits for this call and can retry it, and nothing of the call has run.

    That excludes durable work, the node's own calls, a pipe or forward, and the later items of a stream.
    """
    caller = turn.caller
    if caller is None or caller.is_node or turn.is_one_way or turn.kind not in _REQUESTS:
        return False
    is_request = turn.origin is Origin.PLAIN or turn.origin is Origin.NESTED
    return is_request and turn.metadata.get(STREAM_METADATA, "open:").startswith("open:")
