"""`Retry`: the retry policy of an action. `RetryAfter`: a handler's request for a retry at its own time."""

from __future__ import annotations

import math
import time
from datetime import timedelta

from crdtmesh.common.durations import duration_ms
from crdtmesh.common.retry_policy import RETRY_AFTER, checked_policy
from crdtmesh.sdk.errors import DefinitionError, Refused

_MAX_BACKOFF_MS = 300_000


class Retry:
    """How an action is retried when it raises an exception as a job, a durable call or a subscriber.

        @action(retry=Retry(attempts=5, backoff="1s", max_backoff="5m", on=(ConnectionError,)))
        async def charge(self, ctx: Context, order: Order) -> Receipt: ...

    The pause doubles after each failed attempt, and is shortened by up to a quarter so that retries spread out. After
    the last attempt the task becomes a dead letter. `Refused` is never retried, and neither is a call whose caller
    waits for the result. `ctx.attempt` is the number of the attempt.

    Args:
        attempts: the most attempts, including the first.
        backoff: the first pause, in seconds or as text such as "500ms".
        max_backoff: the longest pause; by default five minutes, or `backoff` if that is longer.
        on: the exception classes to retry; any other exception makes a dead letter at once.
        repeat_calls: if True, the attempt after an exception makes its `ctx.actor` calls again, which suits a handler
            that undoes its calls. After a crash they are still deduplicated. If False, an identical write is applied
            once across all attempts. None is like False, but logs a warning when a write is skipped.

    Raises:
        DefinitionError: `attempts` is not from 1 to 1,000,000, a pause is negative or above 30 days, `max_backoff` is
            less than `backoff`, or `on` contains something that is not an exception class.
    """

    __slots__ = ("on", "policy", "repeat_calls")

    def __init__(
        self,
        attempts: int = 5,
        *,
        backoff: str | float | timedelta = "1s",
        max_backoff: str | float | timedelta | None = None,
        on: type[BaseException] | tuple[type[BaseException], ...] = Exception,
        repeat_calls: bool | None = None,
    ) -> None:
        self.repeat_calls = repeat_calls
        self.on = tuple(on) if isinstance(on, tuple | list) else (on,)
        if not self.on or not all(isinstance(each, type) and issubclass(each, BaseException) for each in self.on):
            raise DefinitionError(f"Retry: on must name exception classes, such as (ConnectionError,), got {on!r:.64}")
        try:
            first_ms = _milliseconds("backoff", backoff)
            last_ms = (
                max(first_ms, _MAX_BACKOFF_MS) if max_backoff is None else _milliseconds("max_backoff", max_backoff)
            )
            self.policy = checked_policy(attempts, first_ms, last_ms)
        except ValueError as error:
            raise DefinitionError(f"Retry: {error}") from None

    def __repr__(self) -> str:
        attempts, first_ms, last_ms, _ = self.policy
        return f"Retry({attempts}, backoff={first_ms / 1_000:g}, max_backoff={last_ms / 1_000:g}, on={self.on!r})"


class RetryAfter(Refused):
    """Raised by the handler of a job, a durable call or a durable message, to run again after a delay.

        if response.status == 429:
            raise RetryAfter(response.headers.get("Retry-After", 1))

    The turn is rolled back. The retry uses no attempt, and needs no `Retry` policy. If the delays of a task would add
    up to more than a day, it becomes a dead letter instead. A caller that waits for the result gets `Refused` with the
    reason "crdtmesh.retry_after" and the value `delay_ms`.
    """

    def __init__(self, delay: str | float | timedelta, /) -> None:
        """Creates the request.

        Args:
            delay: seconds, a text such as "5m", or the value of a `Retry-After` header, which may be a date. The
                retry waits for at least 0.1 s.

        Raises:
            ValueError: the delay is none of these.
        """
        from email.utils import mktime_tz, parsedate_tz  # slow to import, and rarely needed

        if isinstance(delay, str) and (date := parsedate_tz(delay)) is not None:
            delay = mktime_tz(date) - time.time()
        if isinstance(delay, timedelta):
            delay = delay.total_seconds()
        is_past = isinstance(delay, int | float) and delay < 0
        delay_ms = 0 if is_past else _milliseconds("RetryAfter: delay", delay)
        super().__init__(RETRY_AFTER, f"the handler asked for a retry after {delay_ms / 1_000:g} s", delay_ms=delay_ms)


def _milliseconds(name: str, length: object) -> int:
    if isinstance(length, timedelta):
        length = length.total_seconds()
    if isinstance(length, str):
        try:
            return 0 if length.strip() in {"0", "0s", "0ms"} else duration_ms(length)
        except ValueError as error:
            raise ValueError(f"{name}: {error}") from None
    if isinstance(length, bool) or not isinstance(length, int | float) or not 0 <= length < math.inf:
        raise ValueError(f"{name} must be 0 or more seconds, or a text such as '1s', got {length!r:.64}")
    return round(length * 1_000)
