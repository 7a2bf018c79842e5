"""Best-effort quorum reads, called *refreshes*, of the opaque states without a ballot at a node that has returned."""

from collections.abc import Hashable
from typing import Final

from crdtmesh.replication.levels import MAJORITY
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.registry.kernel import Kernel
from crdtmesh.runtime.registry.phases import TimedTask
from crdtmesh.runtime.registry.records import Activation

# How long the states without a ballot wait for the first links after a restart or a sleep. It is short because the node
# may be offline, and then these actors must still run.
_FIRST_LINKS_NS: Final = 2_000_000_000

# How often that wait is compared with the deadlines of the waiting calls. They are scanned only without a majority,
# and no refresh lasts longer than a load's timeout.
_REFRESH_CHECK_NS: Final = 50_000_000


class StateRefreshes:
    """The activations that wait for a refresh. They use the local state if it fails."""

    def __init__(self, kernel: Kernel, load_timeout_ns: int) -> None:
        self._kernel = kernel
        self._replica = kernel.replica
        self._load_timeout_ns = load_timeout_ns
        self._tickets = 0
        self._first_links_until_ns: int | None = None
        self._waiting: dict[Hashable, Activation] = {}

    def begin(self, activation: Activation, key: EntryKey, now_ns: int) -> bool:
        """Starts a quorum read of an opaque state without a ballot, if this node has returned and is still behind.

        The actor moves back here at once, and its next turn would replace all that it has written elsewhere. Waiting
        for the whole catch-up instead could take minutes.
        """
        activation.claim.needs_reload = False
        timeout_ns = self._timeout_ns(now_ns) if activation.definition.overwrites_locally else 0
        if not timeout_ns:
            return False
        self._tickets += 1
        ticket = ("refresh", self._tickets)
        self._waiting[ticket] = activation
        self._kernel.timers.arm_by(TimedTask.RESUME, now_ns + _REFRESH_CHECK_NS)
        self._replica.read_at(key, level=MAJORITY, ticket=ticket, timeout_ns=timeout_ns, now_ns=now_ns)
        return True

    def _timeout_ns(self, now_ns: int) -> int:
        """Returns how long a refresh may wait for a majority; 0 if the local state is to be used at once."""
        lease = self._replica.lease
        if lease.is_catching_up(now_ns):
            return self._load_timeout_ns
        if not lease.awaits_first_majority:
            return 0
        # The wait begins with the first activation, because a node starts its hosts before it contacts its peers.
        if self._first_links_until_ns is None:
            self._first_links_until_ns = now_ns + _FIRST_LINKS_NS
        return max(0, self._first_links_until_ns - now_ns)

    def slept(self) -> None:
        """Allows another wait for the first links, as after a restart."""
        self._first_links_until_ns = None

    def abandon(self, now_ns: int) -> list[Activation]:
        """Ends each refresh that has used half of a call's time, unless a majority answers. Returns their activations.

        These actors work offline, so a call with a short timeout must not fail for lack of a majority.
        """
        lease = self._replica.lease
        if now_ns < lease.until_ns or lease.is_catching_up(now_ns):
            return []
        tickets = [
            ticket
            for ticket, activation in self._waiting.items()
            if any(turn.deadline_ns - now_ns <= now_ns - turn.queued_ns for turn in activation.mailbox)
        ]
        return [self._waiting.pop(ticket) for ticket in tickets]

    def end(self, ticket: Hashable) -> Activation | None:
        """Ends a refresh and returns its activation; None if the ticket belongs to no waiting refresh."""
        return self._waiting.pop(ticket, None)

    def next_ns(self) -> int | None:
        """Returns when to call `abandon`; None if no activation waits."""
        return self._kernel.now_ns + _REFRESH_CHECK_NS if self._waiting else None
