"""Counters, metrics and logs of an agent, made from the events of its SWIM state machine."""

import collections
import logging
import time
from dataclasses import dataclass, field

from gossip.errors import RejectReason
from gossip.identity import Endpoint
from gossip.metrics import MetricsHook, samples
from gossip.outputs import (
    Event,
    MemberChange,
    MemberEvent,
    NameConflict,
    PacketRejected,
    ProbeFinished,
    ProbeOutcome,
    Refuted,
)

_LOG = logging.getLogger("gossip.agent")

_REJECT_LOG_INTERVAL_S = 10.0

# Members cause these in normal operation, so they are logged as information.
_ORDINARY = frozenset(
    {
        RejectReason.NAME_CONFLICT,  # a member has changed its address
        RejectReason.WRONG_NAME,  # this node has got a member's former address
        RejectReason.UNKNOWN_TARGET,  # this node has restarted, and does not know all members yet
        RejectReason.STREAM_TIMEOUT,  # a member has lost its power or network within an exchange
    }
)


@dataclass(slots=True)
class Counters:
    """Counts since the start; they only grow."""

    packets_received: int = 0
    packets_sent: int = 0
    bytes_received: int = 0
    bytes_sent: int = 0
    refutations: int = 0
    name_conflicts: int = 0
    events_dropped: int = 0
    rejected: collections.Counter[RejectReason] = field(default_factory=collections.Counter)
    probes: collections.Counter[ProbeOutcome] = field(default_factory=collections.Counter)
    changes: collections.Counter[MemberChange] = field(default_factory=collections.Counter)


class Recorder:
    """Keeps the counters, calls the metrics hook, and writes the log.

    Args:
        metrics: called with each measured value; None measures nothing.
    """

    def __init__(self, metrics: MetricsHook | None) -> None:
        self._metrics = metrics
        self._log_after: dict[RejectReason, float] = {}
        self.counters = Counters()

    def record(self, event: Event, *, local_health: int) -> None:
        """Records one event, with the current local health score."""
        self._count(event)
        if self._metrics is not None:
            for sample in samples(event, local_health=local_health):
                self._metrics(*sample)

    def _count(self, event: Event) -> None:
        counters = self.counters
        match event:
            case MemberEvent(change, member, _):
                counters.changes[change] += 1
                _LOG.info("member.%s name=%.64r endpoint=%s", change.value, member.name, member.endpoint)
            case PacketRejected(reason, source, detail):
                counters.rejected[reason] += 1
                self._log_rejected(reason, source, detail)
            case ProbeFinished(_, outcome, _, _):
                counters.probes[outcome] += 1
            case Refuted():
                counters.refutations += 1
            case NameConflict(name, holder, claimant):
                counters.name_conflicts += 1
                detail = f"{name[:64]!r} is held by {holder}"
                self._log_rejected(RejectReason.NAME_CONFLICT, claimant, detail)
            case _:
                pass

    def _log_rejected(self, reason: RejectReason, source: Endpoint | None, detail: str) -> None:
        """Logs at most one line per reason and interval, because any sender can cause rejections."""
        now = time.monotonic()
        if now >= self._log_after.get(reason, 0.0):
            self._log_after[reason] = now + _REJECT_LOG_INTERVAL_S
            level = logging.INFO if reason in _ORDINARY else logging.WARNING
            _LOG.log(level, "packet.rejected reason=%s source=%s detail=%.256r", reason.value, source, detail)
