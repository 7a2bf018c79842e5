"""Cron schedules: which node claims an occurrence, what it stores, and how missed occurrences are handled."""

from zoneinfo import available_timezones

import pytest

from crdtmesh.common.cron_times import parse_cron
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import OPAQUE_TYPE, Kind
from crdtmesh.runtime.durable.calls.outbox_relay import OutboxRelay
from crdtmesh.runtime.durable.calls.scheduled_calls import RECHECK_NS, ScheduledCalls
from crdtmesh.runtime.durable.schedules.cron_progress import (
    CRON_BUCKETS,
    CRON_MARK,
    bucket_of,
    is_bucket,
    name_in_bucket,
    read_bucket,
)
from crdtmesh.runtime.durable.schedules.cron_schedule import CronSchedule
from crdtmesh.runtime.durable.schedules.cron_schedules import CHANGES_IN_FLIGHT_MAX, CLAIM_TIMEOUT_MS, ORPHAN_TIMEOUT_NS
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.events import OneWayCallFailed
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.runtime.state.history.reading import tail_in
from crdtmesh.runtime.state.linearizable_registers import found_in
from crdtmesh.runtime.state.opaque_state import OpaqueState, current
from tests.unit.crdtmesh.runtime.durable.delivery.stand_ins_helpers import two_voters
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
from tests.unit.crdtmesh.runtime.mesh import CALLER, ECHO, MS_NS, SYSTEM, TYPE_URL, Node, definition, run


def test_schedule_makes_its_call_at_each_occurrence() -> None:
    node = agreeing()
    host = node.connect(reporting())
    after(node, 1)
    seen = []
    for _ in range(6):
        after(node, MINUTE_MS // 2)
        seen.append(ticks(host))
    assert [0, 1, 0, 1, 0, 1] == seen


def test_only_the_latest_missed_occurrence_runs() -> None:
    node = agreeing()
    host = node.connect(reporting())
    after(node, 1)
    node.lose(host)
    after(node, 10 * MINUTE_MS)
    host = node.connect(reporting())
    after(node, RECHECK_NS // MS_NS)
    assert 1 == ticks(host)
    after(node, MINUTE_MS // 2)
    assert 0 == ticks(host)


def test_occurrence_is_skipped_while_the_previous_call_is_in_flight() -> None:
    node = agreeing()
    host = node.connect(reporting())
    after(node, 1)
    after(node, MINUTE_MS)
    (turn,) = host.take()
    after(node, 5 * MINUTE_MS)
    assert [] == host.take()
    host.answer([(turn.number, TYPE_URL, b"", ())], [])
    after(node, MINUTE_MS // 2)
    assert [] == host.take()
    after(node, MINUTE_MS // 2)
    assert 1 == ticks(host)


def test_missing_majority_blocks_occurrences_and_is_reported() -> None:
    node = agreeing()
    host = node.connect(reporting())
    after(node, 1)
    node.enlist("b", "c")
    for _ in range(4):
        after(node, MINUTE_MS)
    assert 0 == ticks(host)
    failures = [event for event in node.events if isinstance(event, OneWayCallFailed)]
    assert [REPORT] == [event.actor for event in failures], "once, not at each tick"
    (told,) = node.runtime.crons.problems.values()
    assert "2" in told


def test_schedule_ends_when_its_actor_no_longer_declares_it() -> None:
    node = agreeing()
    node.connect(reporting())
    after(node, 1)
    assert 1 == len(list(node.runtime.crons))
    host = node.connect(reporting("0 6 * * *"))
    after(node, 1)
    (found,) = node.runtime.crons
    assert "0 6 * * *" == found.times.expression
    node.connect(reporting(""))
    after(node, 1)
    assert [] == list(node.runtime.crons)
    after(node, 2 * MINUTE_MS)
    assert 0 == ticks(host)


def test_declared_schedule_ends_after_a_day_without_a_host() -> None:
    node = agreeing()
    host = node.connect(reporting())
    after(node, 1)
    node.lose(host)
    host = node.connect(definition(ECHO))
    after(node, MINUTE_MS)
    assert 1 == len(list(node.runtime.crons))
    for _ in range(2):
        after(node, ORPHAN_TIMEOUT_NS // MS_NS)
    assert [] == list(node.runtime.crons)
    assert 0 == ticks(host)


@pytest.mark.long
@pytest.mark.slow
def test_schedules_that_are_due_together_share_writes() -> None:
    node = agreeing()
    host = node.connect(reporting("", kind=Kind.UNNAMED))
    people = [REPORT._replace(name=f"p{number}", parent="report") for number in range(4 * CRON_BUCKETS)]
    scheduled(node, *(CronSchedule(person, "echo", parse_cron("* * * * *"), by="anna") for person in people))
    for _ in range(3):
        after(node, MINUTE_MS)
        assert len(people) == ticks(host)
    marked = node.replica.marked(OPAQUE_TYPE, CRON_MARK)
    buckets = [entry for key in marked if is_bucket(key) and (entry := node.replica.written(key)) is not None]
    assert 0 < len(buckets) <= CRON_BUCKETS
    assert max(entry.version for entry in buckets) <= 3 * 3, "each minute at most a ballot, the ticks, and their calls"


def test_a_schedule_that_has_ended_leaves_its_bucket() -> None:
    node = agreeing()
    host = node.connect(reporting(""))
    made: dict[EntryKey, CronSchedule] = {}
    for zone in sorted(available_timezones()):
        schedule = CronSchedule(REPORT, "echo", parse_cron("* * * * *", zone), by="anna")
        if (other := made.setdefault(bucket_of(schedule.key), schedule)) is not schedule:
            break
    scheduled(node, schedule, other)
    after(node, MINUTE_MS)
    assert 2 == ticks(host)
    node.runtime.crons.change(schedule.key, None)
    after(node, 1)
    after(node, MINUTE_MS)
    assert 1 == ticks(host)
    entry = node.replica.written(bucket_of(schedule.key))
    assert entry is not None
    assert {name_in_bucket(other.key)} == read_bucket(found_in(current(entry.store)).value).keys()


def test_instances_have_schedules_once_they_were_called() -> None:
    node = agreeing()
    host = node.connect(reporting(kind=Kind.UNNAMED))
    after(node, MINUTE_MS)
    assert 0 == ticks(host)
    node.call(REPORT._replace(name="mary", parent="report"), "echo")
    ticks(host)
    after(node, 1)
    after(node, MINUTE_MS)
    assert 1 == ticks(host)


@pytest.mark.parametrize("is_declared_meanwhile", [False, True])
def test_schedule_goes_on_after_a_clock_that_was_a_day_ahead_is_corrected(is_declared_meanwhile):
    node = agreeing()
    host = None if is_declared_meanwhile else node.connect(reporting())
    after(node, 1)
    node.wall_ms += DAY_MS
    host = host or node.connect(reporting())
    for _ in range(2):
        after(node, MINUTE_MS)
        ticks(host)
    node.wall_ms -= DAY_MS
    assert node.runtime.next_deadline_ns() <= node.now_ns + MINUTE_MS * MS_NS
    after(node, 1_000 + MINUTE_MS)
    ticks(host)
    seen = []
    for _ in range(3):
        after(node, MINUTE_MS)
        seen.append(ticks(host))
    assert [1, 1, 1] == seen


def test_clock_that_goes_back_by_an_hour_repeats_no_occurrence():
    node = agreeing()
    host = node.connect(reporting())
    after(node, 1)
    after(node, MINUTE_MS)
    assert 1 == ticks(host)
    node.wall_ms -= 60 * MINUTE_MS
    after(node, 59 * MINUTE_MS)
    assert 0 == ticks(host)


def test_schedule_goes_on_if_the_clock_is_set_back_while_an_occurrence_is_postponed():
    node = agreeing()
    host = node.connect(reporting())
    after(node, 1)
    node.lose(host)
    after(node, MINUTE_MS)
    node.wall_ms -= MINUTE_MS // 2
    after(node, RECHECK_NS // MS_NS)
    host = node.connect(reporting())
    after(node, MINUTE_MS // 2)
    assert 1 == ticks(host)


def test_next_occurrence_stays_scheduled_if_another_node_claims_one_just_before_it_is_due_here():
    schedules, key = ScheduledCalls(Node().replica, "run"), EntryKey(SYSTEM, "report", OPAQUE_TYPE)
    for at_ms in (1_000, 1_000, 2_000):
        schedules.schedule_at(at_ms, key)
    assert [[key], [key], []] == [list(schedules.due(now_ns=0, now_ms=now_ms)) for now_ms in (1_000, 2_000, 3_000)]


def test_interval_schedule_raises_the_store_format():
    node = agreeing()
    host = node.connect(reporting("@every 90s"))
    after(node, 1)
    after(node, 90_000)
    assert 1 == ticks(host)


@pytest.mark.parametrize(
    ("period_ms", "up_ms", "down_ms", "runs"),
    [
        (12_000, 6_000, 1_000, [0, 1, 0, 1, 0]),
        (12_000, 4_000, 8_000, [0, 1, 1, 1]),
        (DAY_MS, DAY_MS - MINUTE_MS, 2 * MINUTE_MS, [0, 1, 1, 1, 1]),
    ],
)
@pytest.mark.parametrize("is_stateful", [False, True])
def test_restarts_do_not_starve_an_interval_timer(is_stateful, period_ms, up_ms, down_ms, runs):
    node, seen = agreeing(), []
    for _ in runs:
        host = node.connect(definition(REPORT, timers=(("echo", period_ms),), is_eager=True, is_stateful=is_stateful))
        after(node, 1)
        count = ticks(host)
        after(node, up_ms)
        seen.append(count + ticks(host))
        node.lose(host)
        node.runtime._scheduler.end(REPORT)  # as a restart does
        after(node, down_ms)
    assert runs == seen


def test_restarts_do_not_starve_an_interval_timer_that_began_under_a_fast_clock():
    node, seen = agreeing(), []
    for error_ms in (DAY_MS, -DAY_MS, 0):
        node.wall_ms += error_ms
        host = node.connect(definition(REPORT, timers=(("echo", 12_000),), is_eager=True))
        after(node, 1)
        after(node, 7_000)
        seen.append(ticks(host))
        node.lose(host)
        node.runtime._scheduler.end(REPORT)  # as a restart does
    assert [0, 0, 1] == seen


def test_occurrence_that_was_claimed_just_before_a_crash_runs_when_a_host_returns_late(monkeypatch):
    node = agreeing()
    node.connect(reporting("0 * * * *"))
    after(node, 1)
    with monkeypatch.context() as patch:
        patch.setattr(OutboxRelay, "_move", lambda *_: False)  # the node stops before it relays the call
        after(node, 60 * MINUTE_MS - node.wall_ms % (60 * MINUTE_MS))
    restart(node)
    after(node, MINUTE_MS)
    host = node.connect(reporting("0 * * * *"))
    after(node, MINUTE_MS)
    assert 1 == ticks(host)


def test_schedule_continues_if_its_actor_is_called_while_it_is_being_stopped():
    node = agreeing()
    host = node.connect(reporting())
    after(node, 1)
    node.is_disk_held = True
    node.runtime.at(node.now_ns, node.wall_ms).stop(CALLER, 900, REPORT)
    node.call(REPORT, "echo")
    after(node, 1)
    node.is_disk_held = False
    node.sync()
    assert 1 == ticks(host)
    after(node, 10_000)
    after(node, MINUTE_MS)
    assert 1 == ticks(host)


def test_schedule_of_a_stopped_actor_stays_removed():
    node = agreeing()
    host = node.connect(reporting())
    after(node, 1)
    node.runtime.at(node.now_ns, node.wall_ms).stop(CALLER, 900, REPORT)
    for _ in range(3):
        after(node, MINUTE_MS)
    assert (0, []) == (ticks(host), list(node.runtime.crons))


@pytest.mark.stand_in
@pytest.mark.parametrize("is_deleted", [False, True])
def test_failed_removal_of_a_declared_schedule_is_retried(monkeypatch, is_deleted):
    node, instance = agreeing(), REPORT._replace(name="mary", parent="report")
    host = node.connect(reporting(kind=Kind.UNNAMED))
    node.call(instance, "echo")
    ticks(host)
    after(node, 1)
    assert 1 == len(list(node.runtime.crons))
    failure = CallFailure(0, ErrorCode.TIMEOUT, Outcome.NOT_APPLIED, "no majority")
    with monkeypatch.context() as patch:
        patch.setattr(node.runtime.crons, "write", lambda *_, done: done(failure))
        if is_deleted:
            node.runtime.at(node.now_ns, node.wall_ms).forget(instance)
        else:
            node.connect(reporting("", kind=Kind.UNNAMED))
        after(node, 1)
    after(node, 10_000)
    assert [] == list(node.runtime.crons)


def test_creating_the_same_schedule_again_succeeds():
    node = agreeing()
    node.connect(reporting(""))
    for _ in range(2):
        scheduled(node, CronSchedule(REPORT, "echo", parse_cron("0 6 * * *"), by="anna"))
        assert node.reply(node.calls)


def test_schedule_ends_if_its_instance_is_deleted_while_the_schedule_is_being_created():
    node, instance = agreeing(), REPORT._replace(name="mary", parent="report")
    host = node.connect(reporting(kind=Kind.UNNAMED))
    node.call(instance, "echo")
    ticks(host)
    node.is_disk_held = True
    after(node, 1)
    node.runtime.at(node.now_ns, node.wall_ms).forget(instance)
    node.is_disk_held = False
    node.sync()
    after(node, 10_000)
    assert [] == list(node.runtime.crons)


@pytest.mark.slow
def test_failed_claim_is_retried_soon_on_an_idle_node(monkeypatch) -> None:
    a, b = two_voters()
    run(MINUTE_MS - a.wall_ms % MINUTE_MS, a, b)
    host = a.connect(reporting())
    run(MINUTE_MS - 1_000, a, b)
    with monkeypatch.context() as patch:  # the claim's requests are lost, but the lease is renewed
        patch.setattr(a.replica._quorum.coordinator._sender, "read", lambda peer, read: None)
        run(CLAIM_TIMEOUT_MS + 2_000, a, b)
    assert a.runtime.crons.problems
    run(10_000, a, b)
    assert 1 == ticks(host)


def spawned(node: Node, count: int) -> list[ActorAddress]:
    instances = [REPORT._replace(name=f"p{number}", parent="report") for number in range(count)]
    node.runtime.at(node.now_ns, node.wall_ms).spawn(instances)
    after(node, 1)
    return instances


def release_disk(node: Node) -> None:
    node.is_disk_held = False
    node.sync()
    after(node, 1)


@pytest.mark.parametrize("history_ms", [0, DAY_MS])
def test_schedule_of_a_single_writer_instance_is_not_taken_for_its_state(history_ms):
    node = agreeing()
    initial = OpaqueState(TYPE_URL)
    host = node.connect(reporting(kind=Kind.UNNAMED, is_stateful=True, initial=initial, history_ms=history_ms))
    spawned(node, 1)
    (schedule,) = node.runtime.crons
    assert 0 == tail_in(node.replica, schedule.key).last
    after(node, MINUTE_MS)
    assert 1 == ticks(host)


def test_schedules_are_written_a_few_at_a_time_and_miss_no_occurrence_while_they_wait():
    node = agreeing()
    host = node.connect(reporting(kind=Kind.UNNAMED))
    after(node, MINUTE_MS - 500)
    node.is_disk_held = True
    instances = spawned(node, CHANGES_IN_FLIGHT_MAX + 3)
    assert CHANGES_IN_FLIGHT_MAX == node.runtime.reports.call_count
    after(node, 1_000)
    node.runtime.forget(instances.pop())
    release_disk(node)
    after(node, 1)
    assert sorted(instances) == sorted(turn.actor for turn in host.take())


def test_schedule_that_cannot_be_stored_is_reported_until_its_instance_is_deleted():
    node = agreeing()
    node.connect(reporting(kind=Kind.UNNAMED))
    node.enlist("b", "c")
    (instance,) = spawned(node, 1)
    after(node, CLAIM_TIMEOUT_MS)
    assert [instance] == [schedule.actor for schedule, _ in node.runtime.crons.unstored()]
    node.runtime.forget(instance)
    assert [] == node.runtime.crons.unstored()


def test_schedule_survives_two_short_absences_of_its_host_that_are_a_day_apart():
    node = agreeing()
    for _ in range(2):
        host = node.connect(reporting())
        after(node, 1)
        after(node, ORPHAN_TIMEOUT_NS // MS_NS)
        ticks(host)
        node.lose(host)
        after(node, MINUTE_MS)
    assert 1 == len(list(node.runtime.crons))
