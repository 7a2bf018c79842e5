"""Times of cron expressions, for every layer: when a schedule fires, in a time zone and over its clock changes.

`cronsim` reads the expression, in the dialect of Debian's cron, and is imported only when there is one to read. The
zones come from the system or, where that has none, from `tzdata`.
"""

from __future__ import annotations

from datetime import UTC, datetime, timedelta, tzinfo
from functools import lru_cache
from typing import TYPE_CHECKING, Final, Literal, NamedTuple

from crdtmesh.errors import MeshError

if TYPE_CHECKING:
    from cronsim import CronSim

EXPRESSION_CHARS_MAX: Final = 256
ZONE_CHARS_MAX: Final = 64

_SECOND_MS: Final = 1_000

# As crontab(5) has them.
_NAMED: Final = {
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
    "@monthly": "0 0 1 * *",
    "@weekly": "0 0 * * 0",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@hourly": "0 * * * *",
}


class CronInvalid(MeshError):
    """The text is no cron expression, or it never fires, or there is no such time zone; nothing was changed."""

    outcome: Literal["not_applied"] = "not_applied"


class CronTimes(NamedTuple):
    """When a schedule fires. Make it by `parse_cron`.

    Attributes:
        expression: minute, hour, day, month and weekday; a field of seconds may stand before them.
        zone: of whose clock it speaks, such as `Europe/Berlin`.
    """

    expression: str
    zone: str

    def after(self, time_ms: int) -> int | None:
        """The first time after one, in Unix milliseconds; None when there is none in the next 50 years."""
        return _after(self, time_ms)

    def latest(self, after_ms: int, until_ms: int) -> int | None:
        """The last time after one and not after another; None when there is none."""
        found = self.after(after_ms)
        if found is None or found > until_ms:
            return None
        following = self.after(found)
        if following is not None and following <= until_ms:
            # Many may have been missed. Backwards some times differ where clocks change, so two steps are taken.
            *_, begin = (tick for tick, _ in zip(self._ticks(until_ms, is_back=True), range(2), strict=False))
            following = max(following, self.after(_ms(begin) - _SECOND_MS) or 0)
        while following is not None and following <= until_ms:
            found, following = following, self.after(following)
        return found

    def text(self, time_ms: int) -> str:
        """A time by the clock of the zone, in ISO 8601."""
        return self._clock(time_ms).isoformat()

    def _clock(self, time_ms: int) -> datetime:
        return (datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=time_ms)).astimezone(_zone(self.zone))

    def _ticks(self, from_ms: int, *, is_back: bool = False) -> CronSim:
        from cronsim import CronSim

        return CronSim(self.expression, self._clock(from_ms), reverse=is_back)


@lru_cache(maxsize=1_024)  # thousands of schedules may have one expression, and be due together
def _after(times: CronTimes, time_ms: int) -> int | None:
    found = time_ms - time_ms % _SECOND_MS
    for tick in times._ticks(found):
        if (found := _ms(tick)) > time_ms:  # where clocks go back, an hour of them comes again
            return found
    return None


@lru_cache(maxsize=1_024)
def parse_cron(expression: str, zone: str = "") -> CronTimes:
    """Reads an expression as in a crontab, with names such as `@daily`; without a zone it speaks of UTC.

    Raises:
        CronInvalid: names the fault.
    """
    if not isinstance(expression, str) or not isinstance(zone, str):
        raise CronInvalid(f'cron: a text such as "0 6 * * *" expected, got {expression!r:.64} in zone {zone!r:.64}')
    fields = " ".join(_NAMED.get(expression.strip().lower(), expression).split())
    if len(fields) > EXPRESSION_CHARS_MAX:
        raise CronInvalid(f"cron: at most {EXPRESSION_CHARS_MAX} characters expected, got {len(fields)}")
    from cronsim import CronSimError

    times = CronTimes(fields, zone.strip() or "UTC")
    _zone(times.zone)
    try:
        first = times.after(0)
    except CronSimError as error:
        why = f"{error}, or one that never comes; minute, hour, day, month and weekday expected, such as '0 6 * * *'"
        raise CronInvalid(f"cron {expression!r:.64}: {why}") from None
    if first is None:
        raise CronInvalid(f"cron {expression!r:.64}: never fires; there is no such day")
    return times


@lru_cache(maxsize=1_024)
def _zone(name: str) -> tzinfo:
    if name == "UTC":
        return UTC
    from zoneinfo import ZoneInfo

    try:
        if len(name) <= ZONE_CHARS_MAX:
            return ZoneInfo(name)
    except (OSError, ValueError, KeyError):  # ZoneInfoNotFoundError is a KeyError; a directory is an OSError
        pass
    raise CronInvalid(f"zone {name!r:.64}: a time zone such as Europe/Berlin expected")


def _ms(tick: datetime) -> int:
    return int(tick.timestamp()) * _SECOND_MS
