"""Each membership checker accepts valid and rejects invalid hand-written histories."""

from gossip.outputs import MemberChange
from simulations.checks.membership import (
    acks_come_from_running_nodes,
    check_members,
    death_follows_suspicion,
    refutation_is_newer,
)
from simulations.clients.history import Conclusion, History, ProbeAnswer

JOINED, SUSPECTED, DIED, REFUTED = (
    MemberChange.JOINED,
    MemberChange.SUSPECTED,
    MemberChange.DIED,
    MemberChange.REFUTED,
)


def concluded(*steps: tuple[str, MemberChange, int, int | None]) -> History:
    """What nodes concluded about n9."""
    return History(conclusions=[Conclusion(node, "n9", *rest) for node, *rest in steps])


def test_death_at_a_suspected_incarnation_is_accepted() -> None:
    history = concluded(("n1", JOINED, 4, None), ("n1", SUSPECTED, 4, 4), ("n2", DIED, 4, 4), ("n1", DIED, 4, 4))
    assert [] == check_members(history)


def test_death_after_a_refutation_that_nobody_doubts_is_refused() -> None:
    history = concluded(("n1", SUSPECTED, 4, 4), ("n1", REFUTED, 5, 4), ("n1", DIED, 5, 5))
    assert ["n1 declared n9 dead at unsuspected incarnation 5"] == death_follows_suspicion(history)
    again = concluded(("n1", SUSPECTED, 4, 4), ("n1", REFUTED, 5, 4), ("n2", SUSPECTED, 5, 5), ("n1", DIED, 5, 5))
    assert [] == death_follows_suspicion(again)


def test_alive_needs_a_higher_incarnation_than_the_suspicion() -> None:
    assert [] == refutation_is_newer(concluded(("n1", JOINED, 0, None), ("n1", REFUTED, 5, 4), ("n1", JOINED, 6, 5)))
    assert 1 == len(refutation_is_newer(concluded(("n1", REFUTED, 4, 4))))
    assert 1 == len(refutation_is_newer(concluded(("n1", JOINED, 4, 4))))


def test_probe_is_answered_by_who_ran_in_its_round() -> None:
    history = History(answers=[ProbeAnswer("n1", "n2", took_ns=50, ended_ns=150)])
    history.started("n2", 0)
    assert [] == acks_come_from_running_nodes(history)
    history.ended("n2", 110)
    assert [] == acks_come_from_running_nodes(history)
    history.started("n2", 160)
    assert [] == acks_come_from_running_nodes(history)


def test_answer_of_a_process_that_was_down_throughout_is_refused() -> None:
    history = History(answers=[ProbeAnswer("n1", "n2", took_ns=50, ended_ns=150)])
    history.started("n2", 0)
    history.ended("n2", 80)
    history.started("n2", 160)
    assert 1 == len(acks_come_from_running_nodes(history))


def test_clock_that_runs_fast_makes_a_round_no_longer_than_it_was() -> None:
    history = History(answers=[ProbeAnswer("n1", "n2", took_ns=80, ended_ns=180)])
    history.started("n2", 0)
    history.ended("n2", 95)
    assert [] == acks_come_from_running_nodes(history)
