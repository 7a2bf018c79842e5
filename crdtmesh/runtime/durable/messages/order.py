"""Decides when an ordered subscriber must wait, because an earlier message from the same node may be missing.

A message may arrive by a push while its predecessor is still waiting for anti-entropy. Two checks detect that, both
based on *runs*, the lifetimes of a node's process:

- Within one run, the publishing node numbers its replication events in each shard, so a gap is visible.
- A gap at the end of the previous run is not visible. Before the first message of each run, this node therefore catches
  up with all linked peers.

A message waits as long as a linked peer has the missing events. Otherwise it waits for `MISSING_NS_MAX` from its
arrival, because a node that has lost its disk may have written events that exist nowhere. That time starts again if the
peer that has the events becomes unreachable, so that a short partition during a slow repair does not break the order.
"""

from collections import deque
from collections.abc import Callable, Collection
from typing import Final

from crdtmesh.crdts.core.dots import DOT_BITS, Dot
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.placement.remote_offers import RemoteOffers

GAP_RECHECK_NS: Final = 100_000_000
"""How often a message that waits for a possibly missing predecessor is checked again."""

MISSING_NS_MAX: Final = 15_000_000_000

# This node remembers which publishing processes have no missing messages, overall and per shard. This is the most
# records of each kind, at about 200 bytes each. Forgetting them is safe, because the next message at worst waits again.
_SOURCES_MAX: Final = 16_384


class MessageOrder:
    """Holds back a message while an earlier message from the same node may be missing, to keep deliveries in order.

    Args:
        linked: returns the peers that this node has links to.
    """

    def __init__(self, kernel: Kernel, remote_offers: RemoteOffers, linked: Callable[[], Collection[str]]) -> None:
        self._kernel = kernel
        self._replica = kernel.replica
        self._remote_offers = remote_offers
        self._linked = linked
        # Both are keyed by system, shard and publishing process. `_complete` is the dot up to which all replication
        # events have arrived or timed out. `_late` has the arrival time and dot of the messages after a gap.
        self._complete: dict[tuple[str, int, int], Dot] = {}
        self._late: dict[tuple[str, int, int], deque[tuple[int, Dot]]] = {}
        # The keys of `_late` for which a linked peer had events of the first gap at the last check.
        self._repairable: set[tuple[str, int, int]] = set()
        # A restarted node's messages must wait for the messages that it published before the restart. `_arrived_ns` has
        # the arrival time of each publishing process's first message, by replica id. `_cleared` has the processes whose
        # wait is over, because the earlier messages have arrived or `MISSING_NS_MAX` has passed.
        self._arrived_ns: dict[bytes, int] = {}
        self._cleared: set[bytes] = set()
        # Before delivering a publishing process's first message, this node fetches its peers' writes. `_round` is the
        # latest such catch-up round, and `_covered` has the processes whose first message arrived before it began.
        self._round = 0
        self._covered: set[bytes] = set()

    def arrived(self, block: EntryKey, dot: Dot) -> None:
        """Records a message's arrival, from which its wait for missing predecessors is timed.

        The wait thus overlaps with the delivery of earlier messages, instead of starting when this message is next.
        """
        if len(self._arrived_ns) >= _SOURCES_MAX:
            self._arrived_ns, self._cleared, self._covered = {}, set(), set()
        self._arrived_ns.setdefault(self._replica.writer_of(block, dot), self._kernel.now_ns)
        self._has_gap(block, dot)

    def must_wait(self, block: EntryKey, dot: Dot) -> bool:
        """Returns whether the message with this dot must wait, because an earlier message may not have arrived."""
        has_gap = self._has_gap(block, dot)  # always checked, so that the two waits overlap
        return self._lacks_earlier_run(self._replica.writer_of(block, dot)) or has_gap

    def _lacks_earlier_run(self, run: bytes) -> bool:
        kernel = self._kernel
        if run in self._cleared or run == self._replica.replica_id or run in kernel.earlier_runs:
            return False
        arrived_ns = self._arrived_ns.setdefault(run, kernel.now_ns)
        if run not in self._covered:
            self._round, self._covered = kernel.lease.begin_catch_up(), set(self._arrived_ns)
        linked = self._linked()
        may_wait = kernel.now_ns < arrived_ns + MISSING_NS_MAX or kernel.lease.was_interrupted_within(MISSING_NS_MAX)
        # A read-only peer does not answer catch-up requests, so it is left out. A voter that does not count toward
        # quorum yet does not answer either, so the wait for it has a time limit.
        working = [peer for peer in linked if peer not in self._remote_offers.read_only]
        if not may_wait:
            working = [peer for peer in working if kernel.lease.can_catch_up_with(peer)]
        if not kernel.lease.has_caught_up_with(self._round, working):
            return kernel.lease.is_current or may_wait
        others = (kernel.lease.voters | self._remote_offers.live) - {kernel.placement.node}
        if may_wait and any(node not in linked for node in others):
            return True  # an unlinked node may be the publisher, and have the earlier messages
        self._cleared.add(run)
        return False

    def _has_gap(self, block: EntryKey, dot: Dot) -> bool:
        """Whether this node still waits for a replication event that the same process wrote earlier in this shard.

        Also records when a gap was first seen, and up to which dot the wait is over.
        """
        now_ns = self._kernel.now_ns
        source = block.system, self._replica.shard_of(block), dot >> DOT_BITS
        before = self._complete.get(source, dot >> DOT_BITS << DOT_BITS)
        if dot > before and self._replica.has_all_between(block, before + 1, dot):
            before = dot
            if source in self._late and self._late[source][-1][1] <= dot:
                del self._late[source]
                self._repairable.discard(source)
        elif dot > before:
            late = self._late.setdefault(source, deque())
            if not late or (late[-1][1] < dot and now_ns > late[-1][0] + GAP_RECHECK_NS):
                late.append((now_ns, dot))
            elif late[-1][1] < dot:
                late[-1] = late[-1][0], dot
            while late and not self._waits_for_first_gap(block, source, before):
                before = max(before, late.popleft()[1])
                self._repairable.discard(source)
            if not late:
                del self._late[source]
        if len(self._complete) >= _SOURCES_MAX:
            self._complete.clear()
        self._complete[source] = before
        return dot > before

    def _waits_for_first_gap(self, block: EntryKey, source: tuple[str, int, int], before: Dot) -> bool:
        """Whether this node still waits for an event between `before` and the first message in `_late[source]`.

        Restarts the wait of all these messages if a linked peer had such an event at the last check, and none has now.
        """
        now_ns, late = self._kernel.now_ns, self._late[source]
        dot = late[0][1]
        if dot <= before or self._replica.has_all_between(block, before + 1, dot):
            return False
        if self._replica.awaits_between(block, before + 1, dot):
            self._repairable.add(source)
            return True
        if source in self._repairable:
            self._repairable.remove(source)
            for _ in range(len(late)):
                late.append((now_ns, late.popleft()[1]))
        # Gaps are not checked while a queue's new owner catches up, so `_repairable` misses a link that fails then.
        if self._kernel.lease.was_interrupted_within(MISSING_NS_MAX):
            return True
        return now_ns < late[0][0] + GAP_RECHECK_NS + MISSING_NS_MAX
