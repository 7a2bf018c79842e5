"""An index for counters with many totals, so that a read or an update does not visit all of them.

Folding normally leaves one total for each machine. A counter has many if it is older than folding, or while an absent
member delays folding. The index is a snapshot, which copies share, plus the few totals that were replaced since.
"""

from __future__ import annotations

from typing import Any, Final

from crdtmesh.crdts.core.base import Delta, Predecessors
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dot_funs import slots
from crdtmesh.crdts.core.dots import DOT_BITS, Dot
from crdtmesh.crdts.core.stores import absorb_dot_fun

SCANNED_MAX: Final = 16
"""A counter with at most this many totals is a plain dict, which is scanned."""


class Snapshot:
    """The totals of a counter at one time.

    Attributes:
        dots: the live dots of each replica.
        payloads: the newest payload of each replica.
        summary: what the counter's type has computed from `payloads`; None until then.
        folded_for: predecessors for which nothing is left to fold.
    """

    __slots__ = ("dots", "folded_for", "payloads", "summary")

    def __init__(self, store: dict[Dot, Any]) -> None:
        self.dots: dict[int, list[Dot]] = {}
        for dot in store:
            self.dots.setdefault(dot >> DOT_BITS, []).append(dot)
        self.payloads = slots(store)
        self.summary: Any = None
        self.folded_for: Predecessors | None = None


class Totals(dict[Dot, Any]):
    """The store of a counter with many totals. Only `absorb` may change it."""

    __slots__ = ("_replaced", "_snapshot")

    def __init__(self, store: dict[Dot, Any]) -> None:
        super().__init__(store)
        self._snapshot: Snapshot | None = None
        self._replaced: dict[int, Dot] = {}

    def copy(self) -> Totals:
        """Returns an independent store that shares the snapshot."""
        copied = Totals(self)
        copied._snapshot = self.snapshot()
        copied._replaced = self._replaced.copy()
        return copied

    def snapshot(self) -> Snapshot:
        """Returns the snapshot, and takes a new one if a replica has gained or lost its total since the last."""
        if self._snapshot is None:
            self._snapshot = Snapshot(self)
        return self._snapshot

    def drop_snapshot(self) -> None:
        """Makes the next use take a new snapshot."""
        self._snapshot = None
        self._replaced = {}

    def changes(self) -> list[tuple[Any, Any]]:
        """Returns the payloads that were replaced since the snapshot, each with its replacement."""
        before = self.snapshot().payloads
        return [(before[replica], self[dot]) for replica, dot in self._replaced.items()]

    def dots_of(self, replica: int) -> list[Dot]:
        """Returns the live dots of a replica."""
        dot = self._replaced.get(replica)
        return list(self.snapshot().dots.get(replica, ())) if dot is None else [dot]

    def foldable(self, predecessors: Predecessors) -> list[Dot]:
        """Returns the live dots of the predecessors."""
        snapshot = self.snapshot()
        if snapshot.folded_for is predecessors:
            return []
        found = [dot for replica in sorted(predecessors.replicas) for dot in self.dots_of(replica)]
        if not found:
            snapshot.folded_for = predecessors
        return found

    def absorb(self, context: CausalContext, delta: Delta[Any]) -> bool:
        """Joins a delta in place, and returns whether the store changed."""
        count = len(self)
        if not absorb_dot_fun(self, context, delta.store, delta.context):
            return False
        if self._snapshot is not None and len(delta.store) == 1 and len(self) == count:
            [dot] = delta.store
            before = self.dots_of(dot >> DOT_BITS)
            if len(before) == 1 and before[0] not in self:
                self._replaced[dot >> DOT_BITS] = dot
                return True
        self.drop_snapshot()
        return True
