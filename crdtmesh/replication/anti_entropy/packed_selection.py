"""Selects the entries of a large repair that are sent whole, as their rows (`state.entries.packed_block`).

An entry qualifies if its row is small, and if this replica has applied all its events that the peer lacks. Entries that
a multi-key event ties together, such as a key with its expiry time and its operation ids, go into one block or into
none. The repair session sends all other entries as differences.
"""

from collections import deque
from itertools import islice
from typing import Final

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import N_MAX, Dot
from crdtmesh.replication.options import KEYS_PER_EVENT_MAX, ReplicationOptions
from crdtmesh.replication.pacing import RANGES_PER_ENTRY, ROWS_PER_ENTRY
from crdtmesh.replication.state.entries.events import covers
from crdtmesh.replication.state.entries.packed_block import RANGES_MAX, ROW_BYTES_MAX, ROWS_MAX, PackedBlock, ranges_of
from crdtmesh.replication.state.shards.multi_key_events import Run
from crdtmesh.replication.state.shards.shard import Shard

# Limits on a group of tied entries, on its dot ranges, and on those of each entry. They bound the amount by which a
# block's last group exceeds the target size. The rows that `UpdateMany` writes in one event fit.
_TIED_MAX: Final = KEYS_PER_EVENT_MAX
_TIED_RANGES_MAX: Final = 4_096
_TIED_BYTES_MAX: Final = 48 * 1024
_ENTRY_RANGES_MAX: Final = 256

# Every block repeats the applied set. While this replica is itself being repaired, that set may have a gap for each
# key, so above this many intervals only the first interval of each replica id is sent.
_APPLIED_INTERVALS_MAX: Final = 256


class PackedSelection:
    """Builds the next block of a repair session.

    Args:
        dots: for each entry number, the known dots that the peer lacks.

    Attributes:
        rows: the selected rows, by entry number.
        spans: the multi-key events among them.
        work: the cost of the selection, in small entries (`pacing`).
    """

    def __init__(self, shard: Shard, dots: dict[int, list[Run]]) -> None:
        self._shard: Final = shard
        self._dots: Final = dots
        self._is_all_applied: Final = shard.known.issubset(shard.applied)
        self._runs: Final[list[tuple[Dot, Dot, int]]] = []
        self._size_bytes = 0
        self._refused: Final[set[int]] = set()
        self.rows: Final[dict[int, bytes]] = {}
        self.spans: Final[dict[Run, None]] = {}
        self.work = 0

    def fill(self, candidates: deque[int], sent: set[int], options: ReplicationOptions) -> list[int]:
        """Takes one step's entries from `candidates`, except those in `sent`. Returns those that do not qualify."""
        rows, runs = self.rows, self._runs
        count_max = min(options.step_entries * ROWS_PER_ENTRY, ROWS_MAX - _TIED_MAX)
        ranges_max = min(options.step_entries * RANGES_PER_ENTRY, RANGES_MAX - _TIED_RANGES_MAX)
        has_spans = bool(self._shard.spans)
        others: list[int] = []
        if self._is_all_applied and not has_spans:
            self._fill_at_once(candidates, sent, count_max, ranges_max, options.repair_chunk_bytes)
        while candidates and len(rows) + len(others) < count_max:
            if self._size_bytes >= options.repair_chunk_bytes or len(runs) >= ranges_max:
                break
            number = candidates.popleft()
            if number in sent or number in rows:
                continue
            if not (self._add_tied(number) if has_spans else self._add_alone(number)):
                others.append(number)
        self.work = max(1, len(rows) // ROWS_PER_ENTRY, len(runs) // RANGES_PER_ENTRY)
        return others

    def _fill_at_once(
        self, candidates: deque[int], sent: set[int], count_max: int, ranges_max: int, bytes_max: int
    ) -> None:
        """Takes a step's candidates without a check of each, if all qualify and fit. None of them may be tied."""
        numbers = list(islice(candidates, count_max))
        dots = [self._dots.get(number, []) for number in numbers]
        if not numbers or not sent.isdisjoint(numbers) or not all(dots) or max(map(len, dots)) > _ENTRY_RANGES_MAX:
            return
        runs = [(first, last + 1, position) for position, each in enumerate(dots) for first, last in each]
        if len(runs) > ranges_max:
            return
        rows, size_bytes = self.rows, 0
        for number in numbers:
            row = self._shard.entries.small_row(number, ROW_BYTES_MAX)
            size_bytes += len(row or b"")
            if row is None or size_bytes > bytes_max:
                rows.clear()
                return
            rows[number] = row
        self._size_bytes = size_bytes
        self._runs.extend(runs)
        for _ in numbers:
            candidates.popleft()

    def block(self) -> PackedBlock:
        """Returns the block of the selected rows."""
        return PackedBlock(_shortened(self._shard.applied), list(self.rows.values()), ranges_of(self._runs))

    def _add_alone(self, number: int) -> bool:
        """Adds an entry that is tied to no other. Returns False if it does not qualify."""
        row = self._row(number)
        if row is not None:
            self._add(number, row)
        return row is not None

    def _add_tied(self, number: int) -> bool:
        """Adds an entry and all that are tied to it. Returns False, and adds none, if one of them does not qualify."""
        tied = [number]
        if number not in self._refused and self._add_group(tied):
            return True
        self._refused.update(tied)  # each of them would repeat the search
        return False

    def _add_group(self, tied: list[int]) -> bool:
        shard, members = self._shard, set(tied)
        rows: list[bytes] = []
        spans: dict[Run, None] = {}
        ranges = 0
        span = (0, 0)
        for number in tied:  # the list grows during the iteration
            row = self._row(number)
            if row is None:
                return False
            rows.append(row)
            for first, last in self._dots[number]:
                ranges += 1
                if span[0] <= first and last <= span[1]:
                    continue
                for span in shard.spans.within(first, last):
                    if span not in spans:
                        spans[span] = None
                        others = dict.fromkeys(shard.owner_numbers(*span))
                        tied.extend([other for other in others if other not in members and other not in self.rows])
                        members.update(others)
            if len(tied) > _TIED_MAX or ranges > _TIED_RANGES_MAX:
                return False
        if sum(map(len, rows)) > _TIED_BYTES_MAX:
            return False
        for member, data in zip(tied, rows, strict=True):
            self._add(member, data)
        self.spans.update(spans)
        return True

    def _row(self, number: int) -> bytes | None:
        runs = self._dots.get(number)
        if not runs or len(runs) > _ENTRY_RANGES_MAX:
            return None
        if not self._is_all_applied:
            for first, last in runs:
                if not covers(self._shard.applied, first, last):
                    return None
        return self._shard.entries.small_row(number, ROW_BYTES_MAX)

    def _add(self, number: int, row: bytes) -> None:
        position = len(self.rows)
        for first, last in self._dots[number]:
            self._runs.append((first, last + 1, position))
        self.rows[number] = row
        self._size_bytes += len(row)


def _shortened(applied: CausalContext) -> CausalContext:
    """Returns the applied set, or a subset with few intervals."""
    bounds = applied.bounds
    if len(bounds) <= 2 * _APPLIED_INTERVALS_MAX:
        return applied
    shortened = applied.copy()
    starts = [at for at in range(0, len(bounds), 2) if bounds[at] & N_MAX == 1]
    shortened.bounds = [bound for at in starts for bound in bounds[at : at + 2]]
    return shortened
