"""Load shedding by deadline: predicts the wait in a queue, and decides which calls cannot make it.

Every queue that is bounded by time uses these rules: the mailboxes of a host, the requests of a stream, and the large
updates. A wrong refusal fails a call that would have succeeded, whereas a missed refusal only delays an error. So a
prediction alone refuses nothing: a few slow turns, as with a cold cache, say little about those after them. A call is
refused only once its queue has really kept a call waiting for nearly as long as this call's timeout.
"""

from collections import deque
from typing import Final

CHECK_NS: Final = 25_000_000
"""A queue in which a call has waited this long has a *backlog*. It is checked at about this interval."""

CALM_NS: Final = 1_000_000_000
"""How long a queue counts as overloaded after a refusal. Under a lasting overload, refusals are far more frequent."""

# A pace is the lowest of the last few samples, so that one slow call or a pause of the process does not raise it.
_SAMPLE_NS: Final = 50_000_000
_SAMPLES_MIN: Final = 3
_SAMPLES_MAX: Final = 8

_MS_NS: Final = 1_000_000


class Pace:
    """Measures how long a busy queue takes for each item.

    Attributes:
        item_ns: the estimate; 0 until there are enough samples.
        longest_ns: the highest of the last few samples.
    """

    def __init__(self) -> None:
        self.item_ns = self.longest_ns = 0
        self._samples: deque[int] = deque(maxlen=_SAMPLES_MAX)
        self._elapsed_ns = 0
        self._count = 0

    def record(self, count: int, elapsed_ns: int) -> None:
        """Records that `count` items were served in a period in which the queue was never idle."""
        self._count += count
        self._elapsed_ns += elapsed_ns
        if self._elapsed_ns >= _SAMPLE_NS and self._count:
            self._samples.append(self._elapsed_ns // self._count)
            self._count = self._elapsed_ns = 0
            self.longest_ns = max(self._samples)
            if len(self._samples) >= _SAMPLES_MIN:
                self.item_ns = min(self._samples)

    def at_most(self, other_ns: int) -> int:
        """Returns the estimate. Without one, returns `other_ns`, or less if the few measurements so far are lower."""
        if self.item_ns:
            return self.item_ns
        return min([other_ns, *self._samples, self._elapsed_ns // self._count if self._count else other_ns])


class QueueStats:
    """The delay and the refusals of all queues of a node, for `status` and the metrics.

    Attributes:
        refused_count: the calls that were refused since the node started.
        refused_ns, refusal: when the last of them was refused, and its error message.
    """

    def __init__(self) -> None:
        self.refused_count = 0
        self.refused_ns = 0
        self.refusal = ""
        self._delay_ns = 0
        self._delay_ends_ns = 0

    def record_delay(self, delay_ns: int, now_ns: int) -> None:
        """Records how long the oldest call of one queue has waited."""
        if delay_ns >= self.delay_ns(now_ns):
            self._delay_ns, self._delay_ends_ns = delay_ns, now_ns + CALM_NS

    def delay_ns(self, now_ns: int) -> int:
        """Returns the longest delay of about the last second; 0 if no queue had a backlog."""
        return self._delay_ns if now_ns < self._delay_ends_ns else 0


class Shedder:
    """Decides which calls one queue refuses."""

    def __init__(self, stats: QueueStats) -> None:
        self._stats = stats
        self._overloaded_until_ns = 0
        self._delay_ns = 0
        self._delay_ends_ns = 0

    def record_delay(self, delay_ns: int, now_ns: int) -> None:
        """Records how long a call has waited in the queue."""
        self._stats.record_delay(delay_ns, now_ns)
        self.record_evidence(delay_ns, now_ns)

    def record_evidence(self, delay_ns: int, now_ns: int) -> None:
        """Records that the queue has made a call take at least this long."""
        if delay_ns >= self._proven_delay_ns(now_ns):
            self._delay_ns = delay_ns
            self._delay_ends_ns = now_ns + CALM_NS

    def _proven_delay_ns(self, now_ns: int) -> int:
        """Returns the longest recent delay. It holds while the queue refuses calls, because refusals shorten it."""
        return self._delay_ns if now_ns < self._delay_ends_ns else 0

    def is_overloaded(self, now_ns: int) -> bool:
        """Whether the queue has refused a call within `CALM_NS`."""
        return now_ns < self._overloaded_until_ns

    def is_too_late(self, wait_ns: int, *, left_ns: int, timeout_ns: int, now_ns: int) -> bool:
        """Whether to refuse a call that is predicted to end in `wait_ns`, and has `left_ns` of its timeout left.

        The first refusal needs a clear case, so that a burst which fits its deadlines survives a poor estimate. From
        then on a call must fit with a margin. Otherwise the queue would settle at the length at which each call just
        fits, and half of the served calls would end too late.
        """
        margin_ns = timeout_ns // 10 + CHECK_NS
        waited_ns = timeout_ns - left_ns
        if max(waited_ns, self._proven_delay_ns(now_ns)) + margin_ns < timeout_ns:
            return False
        if not self.is_overloaded(now_ns):
            return 2 * wait_ns > 3 * left_ns
        return wait_ns > 0 and wait_ns + margin_ns > left_ns

    def record_refusals(self, count: int, message: str, now_ns: int) -> None:
        """Records that calls were refused with this message."""
        self._overloaded_until_ns = now_ns + CALM_NS
        if now_ns < self._delay_ends_ns:
            self._delay_ends_ns = now_ns + CALM_NS
        self._stats.refused_count += count
        self._stats.refused_ns, self._stats.refusal = now_ns, message


def refusal_message(what: str, wait_ns: int, left_ns: int) -> str:
    """Returns the error message for a refused call. `what` names the overloaded part."""
    return (
        f"{what} is overloaded: the call would take about {wait_ns // _MS_NS} ms, and has "
        f"{max(0, left_ns) // _MS_NS} ms left; retry later"
    )
