"""Member status in the Serf layer: alive, leaving, left or failed, decided by intents (join and leave announcements).

SWIM reports that a member is gone. The member counts as having *left* only if there is also a leave intent for it.
Intents carry a Lamport time, and the later intent wins. An intent for a member that is not known yet is buffered until
the member appears.
"""

import enum
from dataclasses import dataclass

from gossip.identity import NodeName
from gossip.serf.clock import LamportClock
from gossip.serf.messages import Intent

INTENTS_WAITING_MAX = 1_024
"""Maximum number of buffered intents for unknown members. A new member becomes known within about a second."""

INTENT_LIFE_NS = 300 * 1_000_000_000
"""How long an intent for an unknown member is buffered, as in Serf."""


class Status(enum.IntEnum):
    """The Serf status of a member. The values are those of the wire protocol."""

    ALIVE = 1
    LEAVING = 2
    LEFT = 3
    FAILED = 4


@dataclass(slots=True)
class _MemberStatus:
    status: Status
    time: int


class MemberStatuses:
    """The status of every member.

    Args:
        clock: the Lamport clock that orders join and leave announcements (intents).
        members_max: the most statuses to keep. At the limit, the failed or departed member that joined first is
            dropped.
    """

    def __init__(self, name: NodeName, clock: LamportClock, *, members_max: int) -> None:
        self._name = name
        self._clock = clock
        self._members_max = members_max
        self._statuses: dict[NodeName, _MemberStatus] = {name: _MemberStatus(Status.ALIVE, 0)}
        self._waiting: dict[NodeName, tuple[Intent, int]] = {}

    def status(self, name: NodeName) -> Status | None:
        """The status of a member; None if it is not known."""
        entry = self._statuses.get(name)
        return None if entry is None else entry.status

    def times(self) -> dict[NodeName, int]:
        """The Lamport time of each member's last join or leave intent."""
        return {name: entry.time for name, entry in self._statuses.items()}

    def left(self) -> tuple[NodeName, ...]:
        """Members that left or are leaving."""
        gone = (Status.LEFT, Status.LEAVING)
        return tuple(name for name, entry in self._statuses.items() if entry.status in gone)

    def set_own(self, status: Status, time: int) -> None:
        """Sets this node's own status."""
        self._statuses[self._name] = _MemberStatus(status, time)

    def on_present(self, name: NodeName, *, now_ns: int) -> None:
        """Marks a member as alive after SWIM reported its join, and applies any buffered intent."""
        entry = self._statuses.pop(name, None)
        entry = _MemberStatus(Status.ALIVE, 0) if entry is None else _MemberStatus(Status.ALIVE, entry.time)
        self._make_room()
        self._statuses[name] = entry
        waiting = self._waiting.pop(name, None)
        if waiting is not None and now_ns - waiting[1] < INTENT_LIFE_NS:
            self._apply(entry, waiting[0])

    def on_gone(self, name: NodeName) -> None:
        """Marks a member that SWIM reported gone: as left if it had announced that, otherwise as failed."""
        entry = self._statuses.get(name)
        if entry is not None:
            entry.status = Status.LEFT if entry.status is Status.LEAVING else Status.FAILED

    def on_intent(self, intent: Intent, *, now_ns: int) -> bool:
        """Applies a join or leave intent about another node. Returns True if it is new and should be rebroadcast."""
        self._clock.witness(intent.time)
        entry = self._statuses.get(intent.node)
        if entry is None:
            return self._keep(intent, now_ns)
        if intent.time <= entry.time:
            return False
        self._apply(entry, intent)
        if intent.is_prune and entry.status is Status.LEFT:
            del self._statuses[intent.node]
        return True

    def _apply(self, entry: _MemberStatus, intent: Intent) -> None:
        if intent.time <= entry.time:
            return
        entry.time = intent.time
        if not intent.is_leave:
            entry.status = Status.ALIVE if entry.status is Status.LEAVING else entry.status
        elif entry.status is Status.ALIVE:
            entry.status = Status.LEAVING
        elif entry.status is Status.FAILED:
            entry.status = Status.LEFT

    def _keep(self, intent: Intent, now_ns: int) -> bool:
        known = self._waiting.get(intent.node)
        if known is not None and known[0].time >= intent.time:
            return False
        if len(self._waiting) >= INTENTS_WAITING_MAX:
            self._waiting = {
                n: intent_at for n, intent_at in self._waiting.items() if now_ns - intent_at[1] < INTENT_LIFE_NS
            }
            if len(self._waiting) >= INTENTS_WAITING_MAX:
                return False
        self._waiting[intent.node] = (intent, now_ns)
        return True

    def _make_room(self) -> None:
        if len(self._statuses) < self._members_max:
            return
        gone = (n for n, s in self._statuses.items() if s.status in (Status.LEFT, Status.FAILED) and n != self._name)
        oldest = next(gone, None)
        if oldest is not None:
            del self._statuses[oldest]
