"""The lease: when a node is current, what it may do without a majority, and the voters' median clock."""

import pytest

from crdtmesh.replication.quorum.lease.lease import LeaseState
from crdtmesh.replication.quorum.lease.voter_clock import READING_NS, WAKING_NS, VoterClock
from tests.unit.crdtmesh.replication.mesh import LIST, Mesh, add
from tests.unit.crdtmesh.replication.quorum.coordinator.writes_helpers import cut, voting

YEAR_MS = 365 * 24 * 3_600_000
NOW_MS = 1_700_000_000_000


def holding(names: str) -> Mesh:
    mesh = voting(names)
    for name in names:
        mesh[name].replica.lease.hold(is_held=True, now_ns=mesh.now_ns)
    run(mesh, 1)
    return mesh


def run(mesh: Mesh, seconds: int) -> None:
    for _ in range(2 * seconds):
        mesh.advance(0.5)
        mesh.drain()


def states(mesh: Mesh) -> list[LeaseState]:
    return [node.replica.lease.state for node in mesh.nodes.values()]


def test_single_voter_is_always_current() -> None:
    mesh = holding("a")
    run(mesh, 20)
    assert [LeaseState.CURRENT] == states(mesh)


def test_minority_waits_for_the_grace_period_and_is_then_isolated() -> None:
    mesh = holding("abc")
    assert [LeaseState.CURRENT] * 3 == states(mesh)
    cut(mesh, "a", "bc")
    run(mesh, 11)
    assert [LeaseState.WAITING, LeaseState.CURRENT, LeaseState.CURRENT] == states(mesh)
    run(mesh, 2)
    assert [LeaseState.ISOLATED, LeaseState.CURRENT, LeaseState.CURRENT] == states(mesh)


def test_grace_period_begins_only_after_an_outage_of_the_store() -> None:
    mesh = holding("abc")
    cut(mesh, "a", "bc")
    mesh["a"].replica.lease.suspend(is_suspended=True)
    run(mesh, 30)
    assert LeaseState.WAITING is states(mesh)[0]
    mesh["a"].replica.lease.suspend(is_suspended=False)
    run(mesh, 9)
    assert LeaseState.WAITING is states(mesh)[0]
    run(mesh, 2)
    assert LeaseState.ISOLATED is states(mesh)[0]


def test_sole_voter_has_no_lease_during_an_outage_of_its_store() -> None:
    mesh = holding("a")
    for is_suspended, expected in ((True, LeaseState.WAITING), (False, LeaseState.CURRENT)):
        mesh["a"].replica.lease.suspend(is_suspended=is_suspended)
        run(mesh, 1)
        assert [expected] == states(mesh)


def test_each_of_two_voters_survives_the_other() -> None:
    mesh = holding("ab")
    cut(mesh, "a", "b")
    run(mesh, 13)
    assert [LeaseState.SURVIVOR] * 2 == states(mesh)


def test_returning_node_is_current_only_once_it_has_the_events_that_it_missed() -> None:
    mesh = holding("abc")
    cut(mesh, "a", "bc")
    run(mesh, 3)
    mesh.update("b", LIST, add("milk"))
    mesh.drain()
    mesh.connect("a", "b")
    lease = mesh["a"].replica.lease
    for _ in range(100):
        for name, node in mesh.nodes.items():
            node.flush()
            node.sync()
            for message in mesh.take_sent(name):
                mesh.deliver(name, message)
                assert lease.state is not LeaseState.CURRENT or mesh.value("a", LIST)
        mesh.advance(0.05)
    assert lease.state is LeaseState.CURRENT


def test_grace_period_starts_when_a_paused_node_resumes() -> None:
    mesh = holding("abc")
    mesh.advance(60)
    assert [LeaseState.WAITING] * 3 == states(mesh)
    run(mesh, 1)
    assert [LeaseState.CURRENT] * 3 == states(mesh)


def test_voter_on_an_empty_disk_does_not_complete_a_majority() -> None:
    mesh = holding("abc")
    cut(mesh, "c", "ab")
    mesh.restart("b", keep_disk=False)
    cut(mesh, "c", "b")
    mesh.connect("a", "b")
    run(mesh, 5)
    assert mesh["a"].replica.lease.state is LeaseState.WAITING


def run_with_delay(mesh: Mesh, seconds: int, *, round_trip_s: float) -> None:
    """Runs in steps of 0.1 s, and delays each message from or to the node a."""
    in_flight = []
    for step in range(10 * seconds):
        mesh.advance(0.1)
        for name, node in mesh.nodes.items():
            node.flush()
            node.sync()
            for message in mesh.take_sent(name):
                delay = round(5 * round_trip_s) if "a" in (name, message.peer) else 0
                in_flight.append((step + delay, name, message))
        for _, name, message in (each for each in in_flight if each[0] == step):
            mesh.deliver(name, message)


@pytest.mark.parametrize(("round_trip_s", "distant"), [(1.0, []), (1.6, ["b", "c"]), (3.0, ["b", "c"])])
def test_voters_are_named_while_their_round_trips_are_too_long_for_the_lease(round_trip_s, distant) -> None:
    mesh = holding("abc")
    run_with_delay(mesh, 10, round_trip_s=round_trip_s)
    assert [distant, [], []] == [node.replica.lease.distant_voters() for node in mesh.nodes.values()]
    run(mesh, 1)
    assert [] == mesh["a"].replica.lease.distant_voters()


def clock_with(**readings: int) -> VoterClock:
    clock = VoterClock()
    for voter, wall_ms in readings.items():
        clock.record(voter, wall_ms, now_ns=0)
    clock.follow(readings, is_voter=True, now_ns=0)
    return clock


def test_median_ignores_one_wrong_clock_of_three() -> None:
    assert NOW_MS + 1_000 == clock_with(b=NOW_MS, c=NOW_MS).median_ms(1_000_000_000, NOW_MS + YEAR_MS)
    assert NOW_MS == clock_with(b=NOW_MS + YEAR_MS, c=NOW_MS).median_ms(0, NOW_MS)


def test_median_of_two_ignores_the_clock_that_jumped() -> None:
    clock = clock_with(b=NOW_MS)
    assert [NOW_MS] * 3 == [clock.median_ms(0, NOW_MS + jump_ms) for jump_ms in (0, YEAR_MS, -YEAR_MS)]


def test_own_clock_decides_once_the_readings_have_expired() -> None:
    assert YEAR_MS == clock_with(b=NOW_MS, c=NOW_MS).median_ms(READING_NS, YEAR_MS)


def test_delay_counts_from_the_own_clock_if_no_voter_answers_after_a_step():
    clock = clock_with(b=NOW_MS, c=NOW_MS)
    clock.slept(0, now_ns=0)
    assert clock.delay_start_ms(0, NOW_MS + YEAR_MS) is None
    assert NOW_MS + YEAR_MS == clock.delay_start_ms(WAKING_NS, NOW_MS + YEAR_MS)
    assert NOW_MS + 2_000 == clock.median_ms(WAKING_NS, NOW_MS + YEAR_MS)


@pytest.mark.parametrize("true_ms", [NOW_MS, NOW_MS + YEAR_MS], ids=["wrong clock", "paused"])
def test_first_new_reading_after_a_step_decides_from_when_a_delay_counts(true_ms):
    clock = clock_with(b=NOW_MS, c=NOW_MS, d=NOW_MS, e=NOW_MS)
    clock.slept(0, now_ns=0)
    clock.record("b", true_ms, now_ns=1)
    clock.follow("bcde", is_voter=True, now_ns=1)
    assert true_ms == clock.delay_start_ms(1, NOW_MS + YEAR_MS)


def test_delay_needs_no_new_reading_after_a_suspend_of_known_length():
    clock = clock_with(b=NOW_MS, c=NOW_MS)
    clock.slept(YEAR_MS * 1_000_000, now_ns=0)
    assert NOW_MS + YEAR_MS == clock.delay_start_ms(0, NOW_MS + YEAR_MS)


def confirmed_median(clock: VoterClock, voters: str, own_ms: int, **readings: int) -> int:
    """Gives node `a` the answers of a majority, and returns its median. All times are relative to `NOW_MS`."""
    for voter, wall_ms in readings.items():
        clock.record(voter, NOW_MS + wall_ms, now_ns=0)
    clock.follow(voters, is_voter=True, now_ns=0)
    clock.confirm(0, NOW_MS + own_ms)
    return clock.median_ms(0, NOW_MS + own_ms) - NOW_MS


@pytest.mark.parametrize("is_set_late", [False, True], ids=["set on waking", "set later"])
@pytest.mark.parametrize(("voters", "right"), [("ab", ""), ("abc", ""), ("abcd", "c"), ("abcde", "c")])
def test_median_includes_a_pause_although_the_majority_needs_a_slow_clock(voters, right, is_set_late):
    clock, pause_ms = VoterClock(), 600_000
    confirmed_median(clock, voters, 0, b=0, **dict.fromkeys(right, 0))
    assert 0 == confirmed_median(clock, voters, 0, b=-YEAR_MS)
    readings = {"b": pause_ms - YEAR_MS, **dict.fromkeys(right, pause_ms)}
    for voter in readings:
        clock.unlinked(voter)
    if is_set_late:
        confirmed_median(clock, voters, 0, **readings)
    clock.slept(0, now_ns=0)
    assert pause_ms == confirmed_median(clock, voters, pause_ms, **readings)

    if right:  # unlike the pause, a later jump of two clocks is not followed
        assert pause_ms == confirmed_median(clock, voters, 2 * pause_ms, c=2 * pause_ms)


@pytest.mark.parametrize("voters", ["abcd", "abcde"])
def test_paused_node_whose_clock_stays_behind_follows_the_other_two_of_a_bare_majority(voters):
    clock = VoterClock()
    assert 0 == confirmed_median(clock, voters, 0, b=0, c=0)
    for voter in "bc":
        clock.unlinked(voter)
    confirmed_median(clock, voters, 0, b=YEAR_MS)
    assert YEAR_MS == confirmed_median(clock, voters, 0, c=YEAR_MS)


@pytest.mark.parametrize(("step_ms", "is_counted"), [(5_000, False), (YEAR_MS, True)], ids=["short pause", "first set"])
def test_step_on_one_link_is_no_jump_if_it_is_short_or_sets_the_clock(step_ms, is_counted):
    clock = VoterClock()
    assert 0 == confirmed_median(clock, "abcde", 0, b=0, c=0)
    for voter in "bc":
        clock.record(voter, NOW_MS, now_ns=0, is_counted=is_counted)
    assert step_ms == confirmed_median(clock, "abcde", 0, b=step_ms, c=step_ms)


def test_jump_is_followed_once_a_majority_of_all_voters_has_made_it():
    clock = VoterClock()
    assert 0 == confirmed_median(clock, "abcde", 0, b=0, c=0)
    assert 0 == confirmed_median(clock, "abcde", 0, b=YEAR_MS, c=YEAR_MS)
    assert YEAR_MS == confirmed_median(clock, "abcde", 0, d=YEAR_MS)


def test_correction_of_a_slow_clock_does_not_confirm_two_fast_clocks_of_five():
    clock = VoterClock()
    assert 0 == confirmed_median(clock, "abcde", 0, b=-YEAR_MS, c=0)
    assert 0 == confirmed_median(clock, "abcde", YEAR_MS, c=YEAR_MS)
    assert 0 == confirmed_median(clock, "abcde", YEAR_MS, b=0)
