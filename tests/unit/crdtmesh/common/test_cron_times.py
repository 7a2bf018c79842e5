"""Times of cron expressions: over changes of clocks, after long pauses, and what is no expression."""

import random
from datetime import datetime
from zoneinfo import ZoneInfo

import pytest

from crdtmesh.common.cron_times import CronInvalid, parse_cron

HOUR_MS = 3_600_000


def ms(text: str, zone: str) -> int:
    return int(datetime.fromisoformat(text).replace(tzinfo=ZoneInfo(zone)).timestamp()) * 1_000


def shown(time_ms: int | None, zone: str) -> str:
    assert time_ms is not None
    return datetime.fromtimestamp(time_ms / 1_000, ZoneInfo(zone)).isoformat()


@pytest.mark.parametrize(
    ("expression", "zone", "start", "ticks"),
    [
        # In Berlin clocks go from 2:00 to 3:00 on 2026-03-29, and from 3:00 back to 2:00 on 2026-10-25.
        ("30 2 * * *", "Europe/Berlin", "2026-03-28T12:00", ["2026-03-29T03:00:00+02:00", "2026-03-30T02:30:00+02:00"]),
        ("30 2 * * *", "Europe/Berlin", "2026-10-24T12:00", ["2026-10-25T02:30:00+02:00", "2026-10-26T02:30:00+01:00"]),
        (
            "*/30 * * * *",
            "Europe/Berlin",
            "2026-10-25T01:45",
            [
                "2026-10-25T02:00:00+02:00",
                "2026-10-25T02:30:00+02:00",
                "2026-10-25T02:00:00+01:00",
                "2026-10-25T02:30:00+01:00",
                "2026-10-25T03:00:00+01:00",
            ],
        ),
        ("0 * * * *", "Europe/Berlin", "2026-03-29T01:30", ["2026-03-29T03:00:00+02:00", "2026-03-29T04:00:00+02:00"]),
        # In Lord Howe by half an hour; in Apia 2011-12-30 never was, so its time is when it would have ended.
        ("15 2 * * *", "Australia/Lord_Howe", "2026-10-03T12:00", ["2026-10-04T02:30:00+11:00"]),
        ("0 12 * * *", "Pacific/Apia", "2011-12-29T13:00", ["2011-12-31T00:00:00+14:00", "2011-12-31T12:00:00+14:00"]),
        ("@daily", "UTC", "2026-02-28T00:00", ["2026-03-01T00:00:00+00:00"]),
        ("0 0 29 2 *", "UTC", "2026-01-01T00:00", ["2028-02-29T00:00:00+00:00", "2032-02-29T00:00:00+00:00"]),
    ],
)
def test_clock_changes_neither_lose_nor_double_a_daily_time(
    expression: str, zone: str, start: str, ticks: list[str]
) -> None:
    times = parse_cron(expression, zone)
    time_ms = ms(start, zone)
    for tick in ticks:
        following = times.after(time_ms)
        assert tick == shown(following, zone)
        assert following is not None
        assert following == times.latest(time_ms, following + 1)
        time_ms = following


@pytest.mark.parametrize("expression", ["30 2 * * *", "*/20 * * * *", "0 */3 * * *", "5 1-3 * * *", "* * 1 * * *"])
@pytest.mark.parametrize("zone", ["Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "UTC"])
def test_the_latest_of_many_is_the_one_that_counting_finds(expression: str, zone: str) -> None:
    times, rng = parse_cron(expression, zone), random.Random(7)
    for change in ("2026-03-08T02:00", "2026-03-29T02:00", "2026-10-04T02:00", "2026-10-25T02:00", "2026-11-01T02:00"):
        after_ms = ms(change, "UTC") - rng.randrange(30 * HOUR_MS)
        until_ms = after_ms + rng.randrange(60 * HOUR_MS)
        if expression.count("*") > 4:
            until_ms = after_ms + rng.randrange(60_000)
        found, following = None, times.after(after_ms)
        while following is not None and following <= until_ms:
            found, following = following, times.after(following)
        assert found == times.latest(after_ms, until_ms)


@pytest.mark.parametrize(
    ("expression", "zone", "words"),
    [
        ("0 0 30 2 *", "", "never comes"),
        ("0 0 31 4,6 *", "", "never comes"),
        ("0 25 * * *", "", "Bad hour"),
        ("every day", "", "Wrong number of fields"),
        ("", "", "Wrong number of fields"),
        ("0 6 * * *", "Europe/Atlantis", "time zone"),
        ("0 6 * * *", "Europe", "time zone"),
        ("0 6 * * *", "../UTC", "time zone"),
        ("0 6 * * *", "x" * 500, "time zone"),
        (" ".join(["0," * 200 + "0", "6 * * *"]), "", "characters"),
    ],
)
def test_what_never_fires_or_is_no_zone_is_refused_with_its_cause(expression: str, zone: str, words: str) -> None:
    with pytest.raises(CronInvalid, match=words):
        parse_cron(expression, zone)


def test_spaces_of_people_say_nothing() -> None:
    assert parse_cron("0 6 * * *", "Europe/Berlin") == parse_cron("  0\t6 *  * *\n", " Europe/Berlin ")
