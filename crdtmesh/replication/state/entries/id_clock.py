"""The clock by which operation ids expire (`operation_ids`).

An id that expires early lets a retry apply twice, while an id that expires late does no harm. This clock therefore
errs only toward the past. It follows the wall clock backward at once, but follows a forward jump only after every id
from before the jump has had its full lifetime on the monotonic clock. That holds even if all nodes' clocks jump.
"""

from typing import Final

from crdtmesh.replication.state.entries.operation_ids import OPERATION_ID_MS

_MS_NS: Final = 1_000_000
_WINDOW_NS: Final = OPERATION_ID_MS * _MS_NS
_NO_OFFSET: Final = 1 << 61


class IdClock:
    """The monotonic clock, plus the lowest offset of the wall clock from it in the last one or two id lifetimes."""

    def __init__(self, now_ns: int) -> None:
        self._started_ns: Final = now_ns
        # The lowest offsets, in milliseconds, of the current window and of the window before it.
        self._offset = self._previous_offset = _NO_OFFSET
        self._window_end_ns = now_ns

    def read_ms(self, now_ns: int, wall_ms: int, *, is_confirmed: bool) -> int:
        """Records a reading of the wall clock, and returns the time up to which ids have expired.

        `is_confirmed` says whether a majority of the voters has contributed to `wall_ms`. Without that, a node that has
        just started expires no id, because it has no earlier reading that would reveal a jump.
        """
        if now_ns >= self._window_end_ns:
            self._previous_offset = self._offset if now_ns < self._window_end_ns + _WINDOW_NS else _NO_OFFSET
            self._offset, self._window_end_ns = _NO_OFFSET, now_ns + _WINDOW_NS
        monotonic_ms = now_ns // _MS_NS
        self._offset = min(self._offset, wall_ms - monotonic_ms)
        if not is_confirmed and now_ns < self._started_ns + _WINDOW_NS:
            return 0
        return monotonic_ms + min(self._offset, self._previous_offset)
