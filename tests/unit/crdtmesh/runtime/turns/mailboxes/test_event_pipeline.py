"""Many events of a projection in flight: which overlap, how many, and what a failure or a call has to wait for."""

import pytest

from crdtmesh.runtime.model import claims
from crdtmesh.runtime.model.event_window import AHEAD_NS
from crdtmesh.runtime.state.history.offsets import INSIDE_MAX, embedded_offsets
from tests.unit.crdtmesh.runtime.durable.projections.projection_host import (
    RAISES,
    REFUSED,
    ProjectionHost,
    applied,
    emit,
)
from tests.unit.crdtmesh.runtime.durable.projections.projections_helpers import SALES, SALES_KEY, agreeing, carts
from tests.unit.crdtmesh.runtime.mesh import MS_NS, Reply


def behind(lengths, *, chains=True):
    """Returns the host of a projection that has just started, after its sources have emitted this many events."""
    node = agreeing()
    sources = node.connect(carts())
    for cart, length in lengths.items():
        emit(sources, cart, length)
    host = ProjectionHost(node, chains=chains)
    node.advance(1)
    return host


def work(host, messages, *, turns=64, ms=1):
    """Lets the host send some messages, each after `ms`. Returns the most turns that it had at once."""
    most = 0
    for _ in range(messages):
        most = max(most, len(host.waiting()))
        host.node.advance(ms)
        host.run(turns)
    return most


def reasons(host):
    return [reason for _, reason in host.node.runtime.projections.stuck()]


def test_host_that_chains_turns_gets_many_events_of_one_source_at_once():
    host = behind({"a": 100})
    assert work(host, 10) > 16
    assert [f"a{number}" for number in range(100)] == applied(host.node)


def test_other_host_gets_one_event_of_each_source_at_once():
    host = behind(dict.fromkeys("abcde", 10), chains=False)
    assert 5 == work(host, 14)
    assert 50 == len(applied(host.node))


@pytest.mark.parametrize("chains", [True, False])
def test_failed_event_holds_back_only_the_later_events_of_its_source(chains):
    host = behind({"a": 12, "b": 12}, chains=chains)
    host.fate = lambda event: RAISES if event == "a4" else ""
    calls = []
    for _ in range(20):
        calls.append(host.node.call(SALES, "add"))
        work(host, 1)
    assert [f"a{number}" for number in range(5)] == [event for event in host.runs if event[0] == "a"]
    assert [f"b{number}" for number in range(12)] == [event for event in host.runs if event[0] == "b"]
    assert all(isinstance(host.node.outcome(call), Reply) for call in calls)
    assert ["no such item: a4"] == reasons(host)


def test_event_that_a_faulty_host_runs_after_a_failed_one_is_refused():
    host = behind({"a": 12})
    host.fate = lambda event: RAISES if event == "a4" else ""
    host.obeys_chains = False
    work(host, 10)
    assert "a5" in host.runs
    assert ["a0", "a1", "a2", "a3"] == applied(host.node)


def test_events_that_were_undone_by_refused_results_of_other_sources_run_again_at_once():
    host = behind(dict.fromkeys("abcde", 6))
    host.fate = lambda event: REFUSED if event[0] != "e" and event[1] == "3" else ""
    work(host, 30)
    assert 6 == len([event for event in applied(host.node) if event[0] == "e"])
    assert 4 == len(reasons(host))


def test_events_that_were_lost_with_their_host_are_retried_alone():
    host = behind(dict.fromkeys("abcde", 4), chains=False)
    work(host, 3)
    lost = {turn.event for turn in host.waiting()}
    host.node.lose(host.host)
    host = ProjectionHost(host.node)
    for _ in range(30):
        waiting = [turn.event for turn in host.waiting()]
        assert len(waiting) == 1 or lost.isdisjoint(waiting)
        work(host, 1, ms=200)
    assert len(lost) > 1
    assert 20 == len(applied(host.node))


@pytest.mark.parametrize("handler_ms", [10, 50, 500])
def test_call_waits_for_about_a_tenth_of_a_second_of_events(handler_ms):
    host = behind({"a": 200})
    work(host, 30, turns=1, ms=handler_ms)
    host.node.call(SALES, "add")
    assert "add" == host.waiting()[-1].action
    assert max(2, AHEAD_NS // MS_NS // handler_ms) == len(host.waiting()) - 1


@pytest.mark.slow
def test_events_are_recalled_for_a_call_if_the_handler_becomes_slow():
    host = behind({"a": 900})
    work(host, 9)
    call = host.node.call(SALES, "add")
    work(host, 16, turns=1, ms=50)
    assert host.node.reply(call)
    work(host, 30)
    assert [f"a{number}" for number in range(900)] == host.runs == applied(host.node)
    assert [] == reasons(host)


@pytest.mark.slow
def test_events_progress_while_calls_keep_the_mailbox_full():
    host = behind({"a": 60})
    calls = [host.node.call(SALES, "add") for _ in range(80)]
    for _ in range(16):
        calls += [host.node.call(SALES, "add") for _ in range(32)]
        work(host, 1, turns=32)
    assert 60 == len(applied(host.node))
    assert host.node.outcome(calls[-1]) is None


def test_events_that_only_wait_for_their_commit_leave_the_window():
    host = behind({"a": 30})
    work(host, 4, turns=1, ms=100)
    host.node.is_disk_held = True
    work(host, 5, turns=1, ms=100)
    assert 9 == len(host.runs)
    assert 2 == len(host.waiting())


@pytest.mark.slow
def test_offsets_that_were_read_from_a_majority_stay_valid_when_the_ballot_is_used_up(monkeypatch):
    monkeypatch.setattr(claims, "WRITES_MAX", 4)
    monkeypatch.setattr("crdtmesh.runtime.turns.ballots.state_access.WRITES_MAX", 4)
    node = agreeing()
    sources, host = node.connect(carts()), ProjectionHost(node)
    node.call(SALES, "add")
    for number in range(2 * INSIDE_MAX):
        emit(sources, f"c{number}-", 1)
    work(host, 100)
    assert 2 * INSIDE_MAX == len(applied(node))
    assert not node.runtime.action_stats.counts["shop", "sales", "echo"].outcomes["undone"]


@pytest.mark.long
@pytest.mark.slow
def test_state_stays_small_while_each_commit_has_the_offsets_of_many_sources():
    host = behind({f"c{number}-": 1 for number in range(8 * INSIDE_MAX)})
    node, most = host.node, 0
    node.is_disk_held = True
    for _ in range(40):
        work(host, 3)
        node.sync()
        most = max(most, len(embedded_offsets(node.history(SALES_KEY).places)))
    assert 8 * INSIDE_MAX == len(applied(node))
    assert most <= 3 * INSIDE_MAX
