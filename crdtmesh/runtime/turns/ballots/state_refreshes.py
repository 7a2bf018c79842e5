"""Best-effort quorum reads, called *refreshes*, of the opaque states without a ballot at a node that has returned."""

from collections.abc import Hashable
from typing import NamedTuple

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.quorum.lease.lease import LeaseState
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.model.objects import Activation, Turn
from crdtmesh.runtime.model.phases import TimedTask
from crdtmesh.runtime.standing.rules import Refresh
from crdtmesh.runtime.standing.view import CHECK_NS


class _Waiting(NamedTuple):
    activation: Activation
    key: EntryKey
    until_ns: int
    is_read: bool = False


class StateRefreshes:
    """The activations that wait for a refresh. They use the local state only if no source owes them more."""

    def __init__(self, kernel: Kernel, load_timeout_ns: int) -> None:
        self._kernel = kernel
        self._replica = kernel.replica
        self._load_timeout_ns = load_timeout_ns
        self._tickets = 0
        self._waiting: dict[Hashable, _Waiting] = {}

    def begin(self, activation: Activation, key: EntryKey, now_ns: int) -> bool:
        """Starts a quorum read of an opaque state without a ballot, if this node has returned and is still behind.

        The actor moves back here at once, and its next turn would replace all that it has written elsewhere. Waiting
        for the whole catch-up instead could take minutes.
        """
        activation.claim.needs_reload = False
        may_replace = activation.definition.overwrites_locally or self._replica.would_empty(key)
        if not may_replace or self._kernel.standing.refresh(key) is Refresh.NONE:
            return False
        self._read(activation, key, now_ns)
        return True

    def _read(self, activation: Activation, key: EntryKey, now_ns: int) -> None:
        self._tickets += 1
        ticket, timeout_ns = ("refresh", self._tickets), self._load_timeout_ns
        self._waiting[ticket] = _Waiting(activation, key, now_ns + timeout_ns)
        self._kernel.timers.arm_by(TimedTask.RESUME, now_ns + CHECK_NS)
        level = self._kernel.standing.read_level
        self._replica.read_at(key, level=level, ticket=ticket, timeout_ns=timeout_ns, now_ns=now_ns)

    def abandon(self, now_ns: int) -> list[Activation]:
        """Ends each refresh that is no longer needed or has used half of a call's time. Returns their activations.

        These actors work offline, so a call with a short timeout fails only while a majority answers and may still
        have a newer state. It never fails for the sake of a further peer.
        """
        tickets = [ticket for ticket, refresh in self._waiting.items() if self._is_over(refresh, now_ns)]
        return [self._waiting.pop(ticket).activation for ticket in tickets]

    def _is_over(self, refresh: _Waiting, now_ns: int) -> bool:
        standing = self._kernel.standing
        if not refresh.is_read and standing.is_owed(refresh.key):
            return False
        if refresh.until_ns <= now_ns or standing.refresh(refresh.key) is Refresh.NONE:
            return True
        is_caught_up = refresh.is_read or self._replica.lease.state is LeaseState.CURRENT
        if standing.is_read_prompt and not is_caught_up:
            return False
        return any(_is_half_over(turn, now_ns) for turn in refresh.activation.mailbox)

    def end(self, ticket: Hashable, *, is_read: bool) -> Activation | None:
        """Handles the end of a read. Returns its activation, unless that still waits for a source outside the read."""
        refresh = self._waiting.get(ticket)
        if refresh is None:
            return None
        if not is_read and self._kernel.standing.is_owed(refresh.key):
            if refresh.until_ns <= self._kernel.now_ns:  # a read that was refused at once is not repeated
                self._read(self._waiting.pop(ticket).activation, refresh.key, self._kernel.now_ns)
            return None
        if self._kernel.standing.refresh(refresh.key) is Refresh.AWAIT:
            self._waiting[ticket] = refresh._replace(is_read=True)
            return None
        return self._waiting.pop(ticket).activation

    def next_ns(self) -> int | None:
        """Returns when to call `abandon`; None if no activation waits."""
        return self._kernel.now_ns + CHECK_NS if self._waiting else None


def _is_half_over(turn: Turn, now_ns: int) -> bool:
    return turn.deadline_ns - now_ns <= now_ns - turn.queued_ns
