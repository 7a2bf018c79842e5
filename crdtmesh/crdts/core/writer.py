"""The encoding half of the codec. See `codec` for the message format."""

from bisect import bisect_right
from collections.abc import Iterable, Sequence
from typing import Final

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import DOT_BITS, N_MAX, Dot, ReplicaTable
from crdtmesh.crdts.core.gil_yield import pause
from crdtmesh.crdts.core.scalars import pack_flat, pack_header, pack_scalar

FORMAT: Final = 2
"""First item of each message. Another number is refused, since its meaning can't be guessed."""

ONE_DOT: Final = -1
"""In place of a context's number of replicas: the context is one dot."""

_SMALL: Final = tuple(pack_scalar(n) for n in range(128))
"""Packed small integers, which most counts and ranks are: a look-up takes a fifth of the time of packing."""

_ONE_DOT_OF_FIRST: Final = pack_flat((ONE_DOT, 0))
"""How the context of one dot of a message's first replica begins."""

_SHORT_HEADS: Final = tuple(pack_header(count) + _SMALL[FORMAT] for count in range(16))
"""The first byte of a message of so few items."""

_JOINED_MAX: Final = 4_096
"""Pieces that are joined in one call: those of a long map would keep other threads waiting for 50 ms."""


class Writer:
    """Writes one message. Replica ids are collected on the way and put in front by `finish`.

    Args:
        table: the table of all dots that will be written.
    """

    __slots__ = ("_bounds", "_more", "_pieces", "_replicas", "_shifts", "_table")

    def __init__(self, table: ReplicaTable) -> None:
        self._table = table
        # Packed scalars; `_more` is how many there are beyond one for each piece.
        self._pieces: list[bytes] = []
        self._more = 0
        self._replicas: dict[int, int] = {}
        # The context written last: its intervals, and what to add to a dot of each for its rank.
        self._bounds: list[Dot] = []
        self._shifts: list[int] = []

    def integer(self, number: int) -> None:
        """Write an integer of at most 64 bits."""
        self._pieces.append(_SMALL[number] if 0 <= number < 128 else pack_scalar(number))

    def integers(self, numbers: Sequence[int]) -> None:
        """Write integers of at most 64 bits, at a fraction of the time that one by one would take."""
        self._pieces.append(pack_flat(numbers))
        self._more += len(numbers) - 1

    def text(self, text: str) -> None:
        """Write a string."""
        self._pieces.append(pack_scalar(text))

    def binary(self, data: bytes) -> None:
        """Write bytes as they are."""
        self._pieces.append(pack_scalar(data))

    def value(self, canonical: bytes) -> None:
        """Write a plain value that is already in canonical bytes."""
        self._pieces.append(canonical)

    def values(self, canonical: Sequence[bytes]) -> None:
        """Write many plain values that are already in canonical bytes."""
        self._pieces += canonical

    def packed(self, items: Sequence[bytes]) -> None:
        """Write many items that are packed already."""
        if items:
            self._pieces.append(b"".join(items))
            self._more += len(items) - 1

    def replica(self, replica: int) -> None:
        """Write an interned replica, as its place among the ids of the message."""
        self.integer(self.place(replica))

    def place(self, replica: int) -> int:
        """The place of an interned replica among the ids of the message, as `integers` takes it."""
        return self._replicas.setdefault(replica, len(self._replicas))

    def context(self, context: CausalContext) -> None:
        """Write a context. The dots written from here on must be in it, until the next context."""
        bounds = self._bounds = context.bounds
        if len(bounds) == 2 and bounds[1] - bounds[0] == 1:
            dot = bounds[0]
            self._shifts = [-dot]
            replicas = self._replicas
            place = replicas.setdefault(dot >> DOT_BITS, len(replicas))
            self._pieces += (
                pack_flat((ONE_DOT, place)) if place else _ONE_DOT_OF_FIRST,
                pack_scalar((dot & N_MAX) - 1),
            )
            self._more += 1
        elif len(bounds) == 4 and bounds[0] >> DOT_BITS == bounds[2] >> DOT_BITS:
            first, stop, second, end = bounds  # what `_intervals` does, unrolled: most writes supersede one dot
            place = self.place(first >> DOT_BITS)
            self._shifts = [-first, stop - first - second]
            self.integers((1, place, 1, (first & N_MAX) - 1, stop - first - 1, second - stop - 1, end - second - 1))
        elif bounds and bounds[0] >> DOT_BITS == bounds[-1] >> DOT_BITS:
            self.integers((1, *self._intervals(bounds, 0)))
        else:
            self._context_of_replicas(context)

    def _context_of_replicas(self, context: CausalContext) -> None:
        replicas = sorted(context.replicas(), key=self._table.id_of)
        numbers = [len(replicas)]
        shifts: dict[Dot, int] = {}
        rank = 0
        for replica in replicas:
            bounds = context.bounds_of(replica)
            if len(bounds) == 2:  # what `_intervals` does, unrolled: most replicas have one
                first, stop = bounds
                numbers += (self.place(replica), 0, (first & N_MAX) - 1, stop - first - 1)
                shifts[first] = rank - first
                rank += stop - first
                continue
            numbers += self._intervals(bounds, rank)
            shifts.update(zip(bounds[::2], self._shifts, strict=True))
            rank = bounds[-1] + self._shifts[-1]
        self._shifts = [shifts[start] for start in context.bounds[::2]]
        self.integers(numbers)

    def _intervals(self, bounds: list[Dot], rank: int) -> list[int]:
        """Place, number of intervals less one, and each interval of a replica; ranks begin with the one given."""
        base = bounds[0] >> DOT_BITS << DOT_BITS
        numbers = [self.place(base >> DOT_BITS), (len(bounds) >> 1) - 1]
        shifts = self._shifts = []
        least = base + 1  # the smallest dot that the next interval could start with
        for at in range(0, len(bounds), 2):
            first, stop = bounds[at], bounds[at + 1]
            numbers.append(first - least)
            numbers.append(stop - first - 1)
            shifts.append(rank - first)
            rank += stop - first
            least = stop + 1
        return numbers

    def rank(self, dot: Dot) -> int:
        """The rank of a dot in the context written last: the canonical order of dots.

        Raises:
            ValueError: the dot is not in that context; a store was paired with a context that does not speak for it.
        """
        at = bisect_right(self._bounds, dot)
        if not at & 1:
            raise ValueError(f"dot {dot >> DOT_BITS}:{dot & N_MAX} is not in the context that was written")
        return dot + self._shifts[at >> 1]

    def ranks(self, dots: Sequence[Dot]) -> list[int]:
        """The ranks of many dots; those of one interval take the time of C."""
        at = bisect_right(self._bounds, min(dots)) if dots else 0
        if not at & 1 or max(dots) >= self._bounds[at]:
            return [self.rank(dot) for dot in dots]
        shift = self._shifts[at >> 1]
        return [dot + shift for dot in dots]

    def ranked(self, dots: Iterable[Dot]) -> list[tuple[int, Dot]]:
        """Dots with their ranks, in canonical order."""
        return sorted([(self.rank(dot), dot) for dot in dots])

    def dot(self, dot: Dot) -> None:
        """Write a dot of the context written last."""
        self.integer(self.rank(dot))

    def dots(self, dots: int | frozenset[Dot]) -> None:
        """Write a dot set that is not empty: one dot as its rank, several as minus their number and their ranks."""
        if type(dots) is int:
            self.integer(self.rank(dots))
            return
        assert not isinstance(dots, int)
        self.integer(-len(dots))
        self.integers(sorted(map(self.rank, dots)))

    def dot_sets(self, dot_sets: Sequence[int | frozenset[Dot]]) -> None:
        """Write many dot sets: a column of what `dots` begins with, then the ranks of those with several."""
        rank = self.rank
        dots = [each for each in dot_sets if isinstance(each, int)]
        if len(self._shifts) == 1 and len(dots) == len(dot_sets):
            shift = self._shifts[0]
            for outermost in (min(dots), max(dots)) if dots else ():
                rank(outermost)
            self.integers([dot + shift for dot in dots])
            return
        self.integers([rank(each) if isinstance(each, int) else -len(each) for each in dot_sets])
        for each in dot_sets:
            if not isinstance(each, int):
                self.integers(sorted(map(rank, each)))

    def value_and_dots(self, canonical: bytes, dots: int | frozenset[Dot]) -> None:
        """Write a column of one value and one of its dots, with their length: what most deltas of sets hold."""
        self._pieces += (_SMALL[1], canonical)
        bounds = self._bounds
        if len(bounds) == 2 and type(dots) is int and bounds[0] <= dots < bounds[1]:
            rank = dots - bounds[0]
            self._pieces.append(_SMALL[rank] if rank < 128 else pack_scalar(rank))
        else:
            self.dots(dots)

    @property
    def table(self) -> ReplicaTable:
        """The table of all dots that are written."""
        return self._table

    def finish(self) -> bytes:
        """The message."""
        pieces = self._pieces
        count = len(pieces) + self._more + 2
        head = _SHORT_HEADS[count] if count < 16 else pack_header(count) + _SMALL[FORMAT]
        if len(pieces) > _JOINED_MAX:
            pieces = _joined(pieces)
        return b"".join((head, pack_scalar(self._table.ids_of(self._replicas)), *pieces))


def _joined(pieces: list[bytes]) -> list[bytes]:
    """The same bytes in few pieces."""
    few = []
    for at in range(0, len(pieces), _JOINED_MAX):
        pause()
        few.append(b"".join(pieces[at : at + _JOINED_MAX]))
    return few
