"""Cron expressions across daylight saving changes and long pauses, and invalid expressions."""

import random
from datetime import datetime, timedelta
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
        # Lord Howe shifts by half an hour. Apia skipped 2011-12-30, so that day's occurrence fires when the gap ends.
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
def test_latest_occurrence_matches_a_linear_search(expression: str, zone: str) -> None:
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
        ("0 0 12 * * ? 2030", "", "leave out the year"),
        ("0 12 * * ? *", "", "leave out the last field"),
        ("@reboot", "", "init"),
        ("@fortnightly", "", "@daily"),
        ("@every", "", "such as 90s"),
        ("@every 500ms", "", "use a timer"),
        ("0 25-2 * * *", "", "Bad hour"),
        ("CRON_TZ=Asia/Tokyo 0 6 * * *", "Europe/Berlin", "name only one"),
        ("CRON_TZ= 0 6 * * *", "", "time zone"),
        ("0 6 * * *", "Europe/Atlantis", "time zone"),
        ("0 6 * * *", "Europe", "time zone"),
        ("0 6 * * *", "../UTC", "time zone"),
        ("0 6 * * *", "x" * 500, "time zone"),
        (" ".join(["0," * 200 + "0", "6 * * *"]), "", "characters"),
    ],
)
def test_impossible_schedule_or_unknown_zone_is_refused_with_its_cause(expression: str, zone: str, words: str) -> None:
    with pytest.raises(CronInvalid, match=words):
        parse_cron(expression, zone)


def test_extra_whitespace_is_ignored() -> None:
    assert parse_cron("0 6 * * *", "Europe/Berlin") == parse_cron("  0\t6 *  * *\n", " Europe/Berlin ")


@pytest.mark.parametrize(
    ("written", "stored", "zone"),
    [
        ("0 6 ? * MON", "0 6 * * MON", "UTC"),
        ("0 0 6 1 * ?", "0 0 6 1 * *", "UTC"),
        ("0 6 * * sat-sun", "0 6 * * 6,0", "UTC"),
        ("0 6 * * 7-2", "0 6 * * 0-2", "UTC"),
        ("0 6 * * 5-7", "0 6 * * 5-7", "UTC"),
        ("0 12,22-2 * NOV-FEB MON-FRI", "0 12,22-23,0-2 * 11-12,1-2 MON-FRI", "UTC"),
        ("0 21-4/2 * * *", "0 21,23,1,3 * * *", "UTC"),
        ("CRON_TZ=Asia/Tokyo 0 6 * * *", "0 6 * * *", "Asia/Tokyo"),
        ('TZ="Asia/Tokyo"\n@daily', "0 0 * * *", "Asia/Tokyo"),
        ("@every 1m30s", "@every 90s", "UTC"),
    ],
)
def test_expression_is_stored_in_one_dialect(written, stored, zone):
    assert (stored, zone) == parse_cron(written, "UTC") == parse_cron(stored, zone)


def test_interval_occurs_at_its_multiples():
    times = parse_cron("@every 90s")
    assert (90_000, 180_000, 900_000) == (times.after(0), times.after(90_000), times.latest(0, 989_999))


@pytest.mark.parametrize("expression", ["30 2 * * *", "0 */2 * * *", "*/15 * * * *", "*/15 2 * * *", "0,45 0-3 * * *"])
@pytest.mark.parametrize(
    ("zone", "day"),
    [
        ("Europe/Berlin", "2027-03-28"),
        ("Europe/Berlin", "2027-10-31"),
        ("Pacific/Chatham", "2027-04-04"),
        ("Pacific/Chatham", "2027-09-26"),
        ("Australia/Lord_Howe", "2027-04-04"),
        ("America/Havana", "2027-11-07"),
        ("Antarctica/Troll", "2027-10-31"),
    ],
)
def test_occurrences_around_a_clock_change_match_a_scan_of_the_clock(expression, zone, day):
    def matches(wall):
        time_ms = ms(wall.isoformat(), "UTC")
        return parse_cron(expression).after(time_ms - 1) == time_ms

    step, begin = timedelta(minutes=15), ms(day, zone) - 6 * HOUR_MS
    instants = range(begin, begin + 18 * HOUR_MS, 900_000)
    walls = [datetime.fromtimestamp(each / 1_000, ZoneInfo(zone)).replace(tzinfo=None) for each in instants]
    expected = []
    for number, wall in enumerate(walls[1:], 1):
        highest = max(walls[:number])
        passed = [highest + step * count for count in range(1, (wall - highest) // step + 1)]
        if any(map(matches, [wall] if "*" in "".join(expression.split()[:2]) else passed)):
            expected.append(instants[number])
    for times in (parse_cron(expression, zone), parse_cron(f"0 {expression}", zone)):
        for now in instants:
            assert max((each for each in expected if each <= now), default=None) == times.latest(begin, now)
            assert now >= max(expected, default=0) or min(each for each in expected if each > now) == times.after(now)
