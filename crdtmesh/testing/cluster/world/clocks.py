"""Clocks of one machine: a monotonic one that may drift, and a wall clock that may also jump or stand still.

They belong to the machine and outlive its processes. All arithmetic is on integers, so that no platform rounds
differently.
"""

from typing import Final

from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, Scheduler

WALL_BASE_MS: Final = 1_750_000_000_000
_MILLION: Final = 1_000_000


class MachineClock:
    """The clocks of one machine."""

    __slots__ = (
        "_drift_ppm",
        "_frozen_ms",
        "_latest_ms",
        "_offset_ms",
        "_own_ns",
        "_scheduler",
        "_since_ns",
        "_suspended_at_ns",
        "_suspended_ns",
    )

    def __init__(self, scheduler: Scheduler) -> None:
        self._scheduler = scheduler
        self._since_ns = scheduler.now_ns
        self._own_ns = scheduler.now_ns
        self._drift_ppm = 0
        self._offset_ms = 0
        self._frozen_ms: int | None = None
        self._latest_ms = 0
        self._suspended_ns = self._suspended_at_ns = 0

    def monotonic_ns(self) -> int:
        """Returns the monotonic time, which never decreases."""
        elapsed_ns = self._scheduler.now_ns - self._since_ns
        if elapsed_ns < 0:  # the machine is suspended
            return self._own_ns
        if self._drift_ppm:
            elapsed_ns += elapsed_ns * self._drift_ppm // _MILLION
        return self._own_ns + elapsed_ns

    def uptime_ns(self) -> int:
        """Returns the monotonic time plus the time for which the machine has been suspended."""
        return self.monotonic_ns() + self._suspended_ns - self._suspend_left_ns()

    def with_suspend_ns(self, duration_ns: int) -> int:
        """Adds the run's suspend to a monotonic duration that ends now, if it began before the suspend."""
        spans_suspend = self.monotonic_ns() - duration_ns <= self._suspended_at_ns
        return duration_ns + self._suspended_ns if spans_suspend else duration_ns

    def wall_ms(self) -> int:
        """Returns Unix milliseconds by this machine's wall clock."""
        if self._frozen_ms is not None:
            return self._frozen_ms
        return WALL_BASE_MS + self._offset_ms + self.uptime_ns() // MILLISECOND_NS

    def error_ms(self) -> int:
        """Returns how far the wall clock is ahead of the true time; negative if it is behind."""
        return self.wall_ms() - WALL_BASE_MS - self._scheduler.now_ns // MILLISECOND_NS

    def latest_ms(self) -> int:
        """Returns the highest time that the wall clock has shown so far."""
        self._latest_ms = max(self._latest_ms, self.wall_ms())
        return self._latest_ms

    def scheduled_ns(self, own_ns: int) -> int:
        """Returns the scheduler time at which the monotonic clock reaches `own_ns` at its current rate, rounded up."""
        ahead_ns = own_ns - self._own_ns
        if self._drift_ppm:
            ahead_ns = -(-ahead_ns * _MILLION // (_MILLION + self._drift_ppm))
        return self._since_ns + ahead_ns

    def drift(self, ppm: int) -> None:
        """Makes the clocks run faster by `ppm` parts per million, or slower if it is negative."""
        self._own_ns = self.monotonic_ns()
        self._since_ns = max(self._since_ns, self._scheduler.now_ns)
        self._drift_ppm = ppm

    def suspend(self, duration_ns: int) -> None:
        """Stops the monotonic clock for a while."""
        self._own_ns = self._suspended_at_ns = self.monotonic_ns()
        self._since_ns = self._scheduler.now_ns + duration_ns
        self._suspended_ns += duration_ns

    def resume(self) -> None:
        """Ends a suspend early."""
        left_ns = self._suspend_left_ns()
        self._since_ns -= left_ns
        self._suspended_ns -= left_ns

    def _suspend_left_ns(self) -> int:
        return max(0, self._since_ns - self._scheduler.now_ns)

    def jump(self, delta_ms: int) -> None:
        """Moves the wall clock."""
        self.latest_ms()
        self._offset_ms += delta_ms

    def freeze(self) -> None:
        """Stops the wall clock."""
        self._frozen_ms = self.wall_ms()

    def set_right(self) -> None:
        """Ends drift and freeze, and undoes jumps, as a time service does."""
        self.latest_ms()
        self.drift(0)
        self._offset_ms = 0
        self._frozen_ms = None
