"""The standard implementation of `Mutation`: gives mutators consecutive dots, and stamps from a hybrid clock."""

from collections.abc import Callable
from typing import Final

from crdtmesh.crdts.core.base import Predecessors
from crdtmesh.crdts.core.clock import HybridClock, Stamp
from crdtmesh.crdts.core.dots import DOT_BITS, N_MAX, Dot, ReplicaTable


class NewFormat:
    """The assumed answer of the upgrade gate, with which an update is computed.

    Asking the gate latches a sole node, so it is asked only afterwards, when no operation can be refused any more.
    """

    __slots__ = ("is_allowed", "is_asked")

    def __init__(self) -> None:
        self.is_allowed = True
        self.is_asked = False

    def ask(self) -> bool:
        """Returns the assumed answer, and records that the update depends on it."""
        self.is_asked = True
        return self.is_allowed

    def confirm(self, begin_new_format: Callable[[], bool]) -> bool:
        """Asks the gate if the update depends on it. Returns False if the update must be computed again."""
        if not self.is_asked:
            return True
        assumed, self.is_allowed, self.is_asked = self.is_allowed, begin_new_format(), False
        return assumed == self.is_allowed


class LocalMutation:
    """Allocates the consecutive dots and the stamps of one update.

    If the update fails, the caller resets `last_n`. The dots can be reused because no other replica has seen them.

    Args:
        table: the replica table that the dots refer to.
        replica: the local replica, as interned in `table`.
        last_n: number of the local replica's last dot, or 0 if it has issued none.
        clock: the local hybrid clock.
        now_ms: wall clock, in milliseconds since 1970.
        keeps_deleted: see `Mutation`.

    Attributes:
        new_format: what `may_use_new_format` returns, and whether a mutator has asked.
    """

    __slots__ = ("_clock", "keeps_deleted", "last_n", "new_format", "now_ms", "predecessors", "replica", "table")

    def __init__(
        self,
        table: ReplicaTable,
        replica: int,
        *,
        last_n: int,
        clock: HybridClock,
        now_ms: int,
        keeps_deleted: bool = False,
    ) -> None:
        self.table: Final = table
        self.replica: Final = replica
        self.last_n = last_n
        self._clock = clock
        self.now_ms = now_ms
        self.keeps_deleted: Final = keeps_deleted
        self.predecessors: Predecessors | None = None
        self.new_format = NewFormat()

    def next_dot(self) -> Dot:
        """Allocates the next dot.

        Raises:
            ValueError: the replica id has used up its 2**44 - 1 dots and must be replaced.
        """
        n = self.last_n + 1
        if n > N_MAX:
            raise ValueError(f"replica {self.replica} has issued all of its 2**44 - 1 dots; take a new replica id")
        self.last_n = n
        return self.replica << DOT_BITS | n

    def stamp(self, after: Stamp | None) -> Stamp:
        """Returns a stamp that is greater than `after` and than the clock's time."""
        # The clock may be shared by several replicas. The stamp must carry the replica id of its dot, because decoders
        # derive the stamp's id from the dot.
        return Stamp(self._clock.stamp(now_ms=self.now_ms, after=after).time, self.table.id_of(self.replica))

    def may_use_new_format(self) -> bool:
        """Returns whether the delta may have a format that the previous release would misread."""
        return self.new_format.ask()
