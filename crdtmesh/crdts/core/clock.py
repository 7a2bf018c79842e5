"""The hybrid logical clock, whose stamps order concurrent writes of last-writer-wins registers.

A stamp's time is `l << 16 | c`, where l is wall-clock milliseconds and c is a counter. The counter orders events within
one millisecond, and while the wall clock lags behind l. Incrementing the packed time carries from c into l. Physical
time is always passed as an argument. The order extends happened-before, but cannot detect concurrency; dots do that.

Source: Kulkarni et al. 2014, "Logical Physical Clocks".
"""

from typing import Final, NamedTuple

LOGICAL_BITS: Final = 16
TIME_MAX: Final = (1 << 63) - 1
"""Greatest packed time: 47 bits of milliseconds reach the year 6429. A time at the top stays there instead of
overflowing; a later write still replaces what it observed, since its context supersedes the old dot whatever the
stamps say."""

DRIFT_MS_MAX: Final = 60_000
"""Default for how far a remote stamp may be ahead of the wall clock and still advance this clock. Too small: skewed but
honest nodes make everyone's counter run. Too large: one wrong clock drags all stamps into the future."""

BOUND_AHEAD_MS: Final = 2_000
BOUND_RENEWAL_MS: Final = 1_000
"""A persisted bound promises 2 s; it is renewed when less than 1 s of it is left, so about one write a second at
most."""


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
    """The clock of one replica id. Every stamp is greater than all stamps it issued or observed before.

    Args:
        replica_id: 16 bytes, the last component of each stamp.
        drift_ms_max: see `DRIFT_MS_MAX`.
        bound_ms: the last bound that an earlier run of this node persisted; stamps continue above it, even if the
            wall clock was set back meanwhile. 0 for a new node.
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
        """The packed time of the last stamp issued or observed."""
        return self._time

    @property
    def bound_ms(self) -> int:
        """The last bound that was to be persisted: the next run begins there."""
        return self._bound_ms

    def copy(self) -> "HybridClock":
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
            False if the stamp is ahead of the wall clock by more than the drift guard: then the clock did not
            advance, and the caller should count it. The write itself must be joined all the same, or replicas would
            diverge.
        """
        if self._is_ahead(time, now_ms):
            return False
        self._time = max(self._time, time, min(now_ms << LOGICAL_BITS, TIME_MAX))
        return True

    def latest_ms(self, now_ms: int) -> int:
        """The wall clock, or the time of the last stamp where that is later: the wall clock was set back since."""
        return max(now_ms, self._time >> LOGICAL_BITS)

    def renew_bound(self, *, now_ms: int) -> int | None:
        """Returns the bound to persist no later than the next write, or None if the stored bound suffices.

        Returns:
            Milliseconds since 1970: no stamp of this run has l above it, once it is on disk with the write. Hand it
            to the next run as `bound_ms`.
        """
        physical_ms = self.latest_ms(now_ms)
        if physical_ms + BOUND_RENEWAL_MS < self._bound_ms:
            return None
        self._bound_ms = physical_ms + BOUND_AHEAD_MS
        return self._bound_ms

    def _is_ahead(self, time: int, now_ms: int) -> bool:
        return time >> LOGICAL_BITS > now_ms + self._drift_ms_max
