"""The hybrid logical clock, whose stamps order concurrent writes of last-writer-wins registers.

A stamp's time is `l << 16 | c`, where l is wall-clock milliseconds and c is a counter. The counter orders events within
one millisecond, and while the wall clock lags behind l. Incrementing the packed time carries from c into l. Physical
time is always passed as an argument. The order extends happened-before, but cannot detect concurrency; dots do that.

Source: Kulkarni et al. 2014, "Logical Physical Clocks".
"""

from typing import Final, NamedTuple

LOGICAL_BITS: Final = 16
TIME_MAX: Final = (1 << 63) - 1
"""Greatest packed time: 47 bits of milliseconds reach the year 6429.

The time saturates at this value instead of overflowing. A later write still replaces the values that it observed,
because its context supersedes their dots regardless of the stamps.
"""

DRIFT_MS_MAX: Final = 60_000
"""Default drift guard: how far a remote stamp may be ahead of the wall clock and still advance this clock.

If it is too small, the stamps of nodes with ordinary clock skew are reported as drift. If it is too large, one wrong
clock moves the stamps of all nodes into the future.
"""

BOUND_AHEAD_MS: Final = 2_000
BOUND_RENEWAL_MS: Final = 1_000
"""The persisted upper bound on stamps is set 2 s ahead and renewed when less than 1 s remains.

This limits renewals to about one write a second.
"""


class Stamp(NamedTuple):
    """A position in the total order of writes, compared as a tuple.

    Two stamps are equal only after an identity collision; the tie is then broken by the canonical bytes of the values,
    which registers store after the stamp.

    Attributes:
        time: packed time, `l << 16 | c`.
        replica_id: the 16 bytes of the writer.
    """

    time: int
    replica_id: bytes

    @property
    def physical_ms(self) -> int:
        """The wall-clock part, in milliseconds."""
        return self.time >> LOGICAL_BITS

    @property
    def logical(self) -> int:
        """The counter part."""
        return self.time & ((1 << LOGICAL_BITS) - 1)


class HybridClock:
    """The hybrid logical clock of one replica. Its stamps exceed all earlier stamps within the drift guard.

    Args:
        replica_id: 16 bytes, the last component of each stamp.
        drift_ms_max: see `DRIFT_MS_MAX`.
        bound_ms: the last upper bound on stamps that an earlier run of this node persisted, or 0 for a new node. Stamps
            continue above it, even if the wall clock was set back in the meantime.
    """

    __slots__ = ("_bound_ms", "_drift_ms_max", "_time", "replica_id")

    def __init__(self, replica_id: bytes, *, drift_ms_max: int = DRIFT_MS_MAX, bound_ms: int = 0) -> None:
        if drift_ms_max < 0 or bound_ms < 0:
            raise ValueError(f"drift_ms_max and bound_ms must be 0 or more, got {drift_ms_max} and {bound_ms}")
        self.replica_id: Final = replica_id
        self._drift_ms_max = drift_ms_max
        self._bound_ms = bound_ms
        self._time = min(bound_ms << LOGICAL_BITS, TIME_MAX)

    @property
    def time(self) -> int:
        """The clock's packed time. It never decreases, and ignores stamps beyond the drift guard."""
        return self._time

    @property
    def bound_ms(self) -> int:
        """The last bound that `renew_bound` returned, or the initial bound. The next run's clock starts from it."""
        return self._bound_ms

    def copy(self) -> HybridClock:
        """Returns an independent copy. To advance this clock to the copy's time later, call `observe`."""
        copied = HybridClock(self.replica_id, drift_ms_max=self._drift_ms_max, bound_ms=self._bound_ms)
        copied._time = self._time
        return copied

    def stamp(self, *, now_ms: int, after: Stamp | None = None) -> Stamp:
        """A new stamp for a local write.

        Args:
            now_ms: wall clock, in milliseconds since 1970.
            after: the stamp that is being overwritten. If it is beyond the drift guard, only the returned stamp exceeds
                it and this clock does not advance. A key with a far-future stamp thus stays writable without affecting
                other keys.
        """
        time = self._time = min(max(self._time + 1, now_ms << LOGICAL_BITS), TIME_MAX)
        if after is not None and after.time >= time:
            time = min(after.time + 1, TIME_MAX)
            if not self._is_ahead(time, now_ms):
                self._time = time
        return Stamp(time, self.replica_id)

    def observe(self, time: int, *, now_ms: int) -> bool:
        """Advances the clock to a remote stamp's time.

        Args:
            time: packed time of the remote stamp.
            now_ms: wall clock, in milliseconds since 1970.

        Returns:
            False if the stamp is ahead of the wall clock by more than the drift guard. The clock then does not advance,
            and the caller should record the drift. The write must still be joined, or replicas would diverge.
        """
        if self._is_ahead(time, now_ms):
            return False
        self._time = max(self._time, time, min(now_ms << LOGICAL_BITS, TIME_MAX))
        return True

    def latest_ms(self, now_ms: int) -> int:
        """Returns the later of the wall clock and this clock's time, in milliseconds."""
        return max(now_ms, self._time >> LOGICAL_BITS)

    def renew_bound(self, *, now_ms: int) -> int | None:
        """Renews `bound_ms` and returns it for the caller to persist. Returns None if the stored bound suffices.

        Returns:
            An upper bound on the physical time of this run's stamps, in milliseconds since 1970. It must reach the disk
            with the write. Pass it to the next run as `bound_ms`.
        """
        physical_ms = self.latest_ms(now_ms)
        if physical_ms + BOUND_RENEWAL_MS < self._bound_ms:
            return None
        self._bound_ms = physical_ms + BOUND_AHEAD_MS
        return self._bound_ms

    def _is_ahead(self, time: int, now_ms: int) -> bool:
        return time >> LOGICAL_BITS > now_ms + self._drift_ms_max
