"""Cron schedules when a zone's rules change or cannot be read."""

import errno
import struct
import zoneinfo
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from crdtmesh.common import cron_times, zone_rules
from crdtmesh.common.cron_times import CronInvalid, CronTimes, parse_cron
from crdtmesh.runtime.durable.calls.scheduled_calls import RECHECK_NS
from crdtmesh.runtime.durable.schedules.cron_progress import CronProgress, encode_bucket, read_bucket
from crdtmesh.runtime.durable.schedules.cron_schedule import CronSchedule
from tests.unit.crdtmesh.runtime.durable.helpers import restart
from tests.unit.crdtmesh.runtime.durable.schedules.cron_schedules_helpers import (
    DAY_MS,
    MINUTE_MS,
    REPORT,
    after,
    agreeing,
    reporting,
    scheduled,
    ticks,
)
from tests.unit.crdtmesh.runtime.mesh import MS_NS

TOWN = "Europe/Vaduz"
HOUR_MS = 60 * MINUTE_MS


def clear_caches() -> None:
    for cached in (cron_times._zone, cron_times._after, parse_cron, cron_times.parse_stored_cron):
        cached.cache_clear()


@pytest.fixture
def install(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[[str, int], None]]:
    """Returns a function that gives a zone one fixed offset in minutes, as of the next start."""

    def write(name: str, offset_minutes: int) -> None:
        write_zone(tmp_path / "zoneinfo" / name, offset_minutes)
        monkeypatch.setattr(zone_rules, "_PACKAGE", tmp_path)
        clear_caches()

    yield write
    clear_caches()


def write_zone(path: Path, offset_minutes: int) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    rules = struct.pack(">6llbb", 0, 0, 0, 0, 1, 4, offset_minutes * 60, 0, 0)
    path.write_bytes(b"TZif" + bytes(16) + rules + b"TWN\0")


@pytest.mark.parametrize("name", ["Asia/Tokyo", "Japan", "posix/Asia/Tokyo", "right/Asia/Tokyo"])
def test_rules_come_from_the_package_whatever_the_system_has(tmp_path, monkeypatch, name):
    write_zone(tmp_path / name, 60)
    monkeypatch.setattr(zoneinfo, "TZPATH", (str(tmp_path),))
    assert timedelta(hours=9) == zone_rules.load_zone(name).utcoffset(datetime(2026, 1, 1, tzinfo=UTC))


@pytest.mark.parametrize("name", ["../zoneinfo/UTC", "/UTC", "Asia", "Asia//Tokyo", "tzdata.zi", "a\0b"])
def test_name_of_no_zone_is_refused(name):
    with pytest.raises(CronInvalid, match="a time zone such as"):
        parse_cron("@daily", name)


@pytest.mark.parametrize(
    ("expression", "shift_minutes", "has_offsets", "later_runs"),
    [
        *[("0 6 * * *", shift, True, 0) for shift in (-240, -120, -60, -30, 0, 60)],
        ("0 */6 * * *", -60, True, 0),
        ("0 6,9 * * *", 60, True, 1),
        ("0 5,6 * * *", -60, True, 0),
        ("0 * * * *", -60, True, 5),
        ("0 6 * * *", -120, False, 0),  # stored data: progress without offsets
    ],
)
def test_occurrence_runs_once_when_the_rules_change(
    install, monkeypatch, expression, shift_minutes, has_offsets, later_runs
):
    install(TOWN, 0)
    if not has_offsets:
        monkeypatch.setattr(CronTimes, "offset_s", lambda *_: None)
    node = agreeing()
    host = node.connect(reporting(""))
    scheduled(node, CronSchedule(REPORT, "echo", parse_cron(expression, TOWN), by="anna", last_ms=node.wall_ms))
    after(node, DAY_MS - node.wall_ms % DAY_MS + 6 * HOUR_MS)
    assert ticks(host)
    after(node, MINUTE_MS)
    monkeypatch.undo()
    install(TOWN, shift_minutes)
    restart(node, now_ns=node.now_ns)
    host = node.connect(reporting(""))
    runs = 0
    for _ in range(10):
        after(node, HOUR_MS // 2)
        runs += ticks(host)
    assert later_runs == runs
    after(node, DAY_MS)
    assert 1 == ticks(host)


@pytest.mark.parametrize("offsets", [(None, None), (None, 0), (-25_200, 3_600)])
def test_bucket_keeps_its_format_unless_it_has_an_offset(offsets):
    taken = {bytes([number]) * 8: CronProgress(5_000, 4_000, each) for number, each in enumerate(offsets, 1)}
    assert taken == read_bucket(encode_bucket(taken))
    assert (offsets == (None, None)) == (len(encode_bucket(taken)) == 48)


def test_unreadable_schedule_is_reported_and_resumes_with_its_progress(install, monkeypatch):
    def no_descriptor(name):
        raise OSError(errno.EMFILE, "Too many open files")

    node = agreeing()
    host = node.connect(reporting(""))
    scheduled(node, CronSchedule(REPORT, "echo", parse_cron("@daily", "Asia/Tokyo"), by="anna", last_ms=node.wall_ms))
    after(node, DAY_MS)
    assert 1 == ticks(host)
    with monkeypatch.context() as shortage:
        shortage.setattr("crdtmesh.common.cron_times.load_zone", no_descriptor)
        clear_caches()
        restart(node, now_ns=node.now_ns)
        host = node.connect(reporting(""))
        after(node, MINUTE_MS)
        reason = "zone 'Asia/Tokyo': its rules cannot be read: Too many open files"
        assert [(REPORT, reason)] == node.runtime.crons.unreadable()
    after(node, RECHECK_NS // MS_NS)
    assert [] == node.runtime.crons.unreadable()
    assert 0 == ticks(host)
    after(node, DAY_MS)
    assert 1 == ticks(host)


@pytest.mark.parametrize(
    ("expression", "remedy"),
    [
        ("*/90 * * * *", "@every 90m"),
        ("*/61 * * * * *", "@every 61s"),
        ("TZ=Asia/Tokyo 0 */36 * * *", "@every 36h"),
        ("0 0 */45 * *", "@every 45d"),
        ("0 0 1 */18 *", "list the months"),
        ("0 0 * * */14", "@every 14d"),
        ("5,50-10/90 * * * *", "@every 90m"),
    ],
)
def test_new_schedule_with_a_step_beyond_its_field_is_refused(expression, remedy):
    with pytest.raises(CronInvalid, match=remedy):
        parse_cron(expression)


@pytest.mark.parametrize("expression", ["*/60 * * * *", "0 */24 * * *", "*/60 0 0 */31 */12 *", "0 0 * * */7"])
def test_step_of_the_whole_field_is_valid(expression):
    assert expression == parse_cron(expression).expression


def test_stored_schedule_with_a_step_beyond_its_field_keeps_running():
    node = agreeing()
    host = node.connect(reporting(""))
    scheduled(node, CronSchedule(REPORT, "echo", CronTimes("*/90 * * * *", "UTC"), by="anna", last_ms=node.wall_ms))
    after(node, HOUR_MS)
    assert 1 == ticks(host)
