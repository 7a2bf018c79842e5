"""`Retry`: the retry policy of an action. `RetryAfter`: a handler's request for a retry at its own time."""

import math
import time
from contextlib import suppress
from datetime import UTC, datetime
lazy from email.utils import mktime_tz, parsedate_tz

from crdtmesh.common.durations import Duration, seconds
from crdtmesh.common.retry_policy import RETRY_AFTER, checked_policy
from crdtmesh.crdts import errors as crdt_errors
from crdtmesh.sdk.errors import DefinitionError, Refused, RightsUnreachable

_MAX_BACKOFF_MS = 300_000

# A server may send any number of digits. Every delay above a day makes a dead letter, so a longer one changes nothing.
_DELAY_S_MAX = 10**12


class Retry:
    """How an action is retried when it raises an exception as a job, a durable call or a subscriber.

        @action(retry=Retry(attempts=5, backoff="1s", max_backoff="5m", on=(ConnectionError,)))
        async def charge(self, ctx: Context, order: Order) -> Receipt: ...

    The pause doubles after each failed attempt, and is shortened by up to a quarter so that retries spread out. After
    the last attempt the task becomes a dead letter. `Refused` is not retried, and neither is a call whose caller
    waits for the result. `ctx.attempt` is the number of the attempt.

    Args:
        attempts: the most attempts, including the first.
        backoff: the first pause, in seconds or as text such as "500ms".
        max_backoff: the longest pause; by default five minutes, or `backoff` if that is longer.
        on: the exception classes to retry; any other exception makes a dead letter at once. If it names
            `RightsUnreachable` itself, a sale whose stock is at an absent node is retried too, although that is a
            refusal. The whole handler then runs again. A base class such as `Exception` is not enough. A handler that
            calls the stock's actor should also name `Undone`, which it gets if an earlier sale was refused.
        repeat_calls: if True, the attempt after an exception makes its `ctx.actor` calls again, which suits a handler
            that undoes its calls. So does a stateless actor's pipe or forward. After a crash they are still
            deduplicated. If False, an identical write is applied once across all attempts. None is like False, but logs
            a warning when a write is skipped.

    Raises:
        DefinitionError: `attempts` is not from 1 to 1,000,000, a pause is negative or above 30 days, `max_backoff` is
            less than `backoff`, or `on` contains something that is not an exception class.
    """

    __slots__ = ("on", "policy", "repeat_calls")

    def __init__(
        self,
        attempts: int = 5,
        *,
        backoff: Duration = "1s",
        max_backoff: Duration | None = None,
        on: type[BaseException] | tuple[type[BaseException], ...] = Exception,
        repeat_calls: bool | None = None,
    ) -> None:
        self.repeat_calls = repeat_calls
        self.on = tuple(on) if isinstance(on, tuple | list) else (on,)
        if not self.on or not all(isinstance(each, type) and issubclass(each, BaseException) for each in self.on):
            raise DefinitionError(f"Retry: on must name exception classes, such as (ConnectionError,), got {on!r:.64}")
        try:
            first_ms = declared_ms("backoff", backoff)
            last_ms = max(first_ms, _MAX_BACKOFF_MS) if max_backoff is None else declared_ms("max_backoff", max_backoff)
            policy = checked_policy(attempts, first_ms, last_ms)
        except ValueError as error:
            raise DefinitionError(f"Retry: {error}") from None
        is_named = RightsUnreachable in self.on or crdt_errors.RightsUnreachable in self.on
        self.policy = policy._replace(retries_unreachable=is_named)

    def __repr__(self) -> str:
        attempts, first_ms, last_ms, *_ = self.policy
        return f"Retry({attempts}, backoff={first_ms / 1_000:g}, max_backoff={last_ms / 1_000:g}, on={self.on!r})"


class RetryAfter(Refused):
    """Raised by the handler of a job, a durable call or a durable message, to run again after a delay.

        if response.status == 429:
            raise RetryAfter(response.headers.get("Retry-After", 1))

    The turn is rolled back. The retry uses no attempt, and needs no `Retry` policy. If the delays of a task would add
    up to more than a day, it becomes a dead letter instead. A caller that waits for the result gets `Refused` with the
    reason "crdtmesh.retry_after" and the value `delay_ms`.
    """

    def __init__(self, delay: Duration | bytes, /) -> None:
        """Creates the request.

        Args:
            delay: a duration, or the value of a `Retry-After` header, which may be a date, also in the past. The
                retry waits for at least 0.1 s.

        Raises:
            ValueError: the delay is none of these.
        """
        asked = _from_header(delay) if isinstance(delay, str | bytes) else delay
        delay_s = _checked_seconds("RetryAfter: delay", asked)
        delay_ms = round(1_000 * min(max(delay_s, 0), _DELAY_S_MAX))
        super().__init__(RETRY_AFTER, f"the handler asked for a retry after {delay_ms / 1_000:g} s", delay_ms=delay_ms)


def _from_header(value: str | bytes) -> float | str:
    """Returns the seconds that a `Retry-After` header asks for, or the text itself if it has no number or date."""
    text = value.decode(errors="replace") if isinstance(value, bytes) else value
    with suppress(ValueError):  # clients join the values of a repeated header with commas
        return max(map(float, text.split(",")))
    with suppress(ValueError, OverflowError):
        if (date := parsedate_tz(text)) is not None:
            return mktime_tz(date) - time.time()
        at = datetime.fromisoformat(text.strip())
        return at.replace(tzinfo=at.tzinfo or UTC).timestamp() - time.time()
    return text


def _checked_seconds(name: str, length: object) -> float:
    """Like `seconds`, but raises `ValueError` for anything that is no length of time."""
    with suppress(TypeError):
        if not isinstance(length, bool) and not math.isnan(length_s := seconds(name, length)):
            return length_s
    raise ValueError(f"{name} must be seconds, a text such as '1s' or a timedelta, got {length!r:.64}")


def declared_ms(name: str, length: object) -> int:
    """Converts a duration of a declaration to milliseconds. Raises `ValueError` unless it is finite and 0 or more."""
    length_s = _checked_seconds(name, length)
    if not 0 <= length_s < math.inf:
        raise ValueError(f"{name} must be 0 or more seconds, got {length!r:.64}")
    return round(length_s * 1_000)
