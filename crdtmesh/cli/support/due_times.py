"""`--at` and `--delay`: when a delayed call or a job is due."""

import re
from datetime import UTC, datetime, timedelta
from typing import Final

import click

from crdtmesh.cli.support.client import seconds_or_zero
from crdtmesh.errors import ConfigError
lazy from crdtmesh.sdk.transport.times import DELAY_S_MAX

at_option: Final = click.option(
    "--at", metavar="TIME", help="Run it at this time: ISO 8601, in local time unless it has a zone."
)
delay_option: Final = click.option(
    "--delay", metavar="TIME", help="Run it after this delay: 90 (seconds), 15m, 12h, 7d."
)

_UTC_SUFFIX: Final = re.compile(r" ?(UTC|GMT|Z)$")

# `fromisoformat` takes any character between the date and the time, so it would read some Unix times as dates.
_UNIX_TIME: Final = re.compile(r"\d{9,}(\.\d*)?")

# A time that a script has just computed may be slightly in the past, which needs no warning.
_PAST_TOLERANCE: Final = timedelta(minutes=1)


def parse_due(at: str | None, delay: str | None) -> tuple[datetime | None, float | None]:
    """Parses `--at` and `--delay` into the SDK's `at` and `delay`. Warns about a time that is probably a mistake.

    Raises:
        ConfigError: both options are given, or one is invalid.
    """
    if at is not None and delay is not None:
        raise ConfigError("--at and --delay exclude each other")
    return None if at is None else _parse_time(at), None if delay is None else _parse_delay(delay)


def _parse_delay(text: str) -> float:

    delay_s = seconds_or_zero("--delay", text)
    if delay_s > DELAY_S_MAX:
        raise ConfigError(f"--delay: expected at most {DELAY_S_MAX / 86_400:g}d, got {text!r:.64}; use --at instead")
    return delay_s


def _parse_time(text: str) -> datetime:
    invalid = ConfigError(f"--at: expected a time such as 2030-12-31T18:00 or 2030-12-31T17:00Z, got {text!r:.64}")
    bare = _UTC_SUFFIX.sub("Z", text.strip().upper())
    if _UNIX_TIME.fullmatch(bare):
        raise invalid
    try:
        written = datetime.fromisoformat(bare)
        time = datetime.fromtimestamp(written.timestamp(), UTC).astimezone()
    except ValueError, OverflowError, OSError:
        raise invalid from None
    shown = time.isoformat(" ", "seconds")
    if time < datetime.now(UTC) - _PAST_TOLERANCE:
        click.echo(f"warning: --at {shown} is in the past, which means now", err=True)
    elif written.tzinfo is None and abs(time.replace(tzinfo=None) - written) > timedelta(seconds=1):
        click.echo(f"warning: the clocks skip this time when they change; using {shown}", err=True)
    return time
