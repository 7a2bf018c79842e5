"""The core that says whether a node's copy is good enough."""

from pathlib import Path

import pytest

from crdtmesh.runtime.standing.judge import (
    CEDE_AFTER_NS,
    FIRST_LINKS_NS,
    PATIENCE_NS,
    SHORT_PATIENCE_NS,
    Contact,
    Facts,
    Judge,
)
from crdtmesh.runtime.standing.rules import RULES, Absence, Basis, Join, Refresh, Rule, Standing

OFFLINE = Facts(Contact.NONE)
CURRENT = Facts(Contact.CAUGHT_UP, hears_majority=True)
STARTING = OFFLINE._replace(expects_links=True)
BEHIND = Facts(Contact.NONE, lacks_data=True, lacks_directory=True, hears_majority=True)


def judge_of(facts, duration_ns=0):
    judge = Judge(0)
    judge.update(facts, 0)
    judge.update(facts, duration_ns)
    return judge


@pytest.mark.parametrize(
    ("standing", "facts", "join"),
    [
        (Standing.CURRENT, CURRENT, Join()),
        (Standing.EXPECTING, STARTING, Join()),
        (Standing.BEHIND, BEHIND._replace(expects_links=True), Join()),
        (Standing.LAGGING, BEHIND._replace(lacks_directory=False), Join()),
        (Standing.LAGGING, Facts(Contact.ANSWERING), Join()),
        (Standing.OFFLINE, OFFLINE, Join()),
        (Standing.EMPTY, STARTING, Join(is_empty=True)),
        (Standing.INCOMPLETE, OFFLINE, Join(missing="no state")),
    ],
)
def test_standing_follows_from_the_facts(standing, facts, join):
    judge = Judge(0)
    judge.join = join
    assert standing == judge.standing_for(facts)


@pytest.mark.parametrize("basis", [Basis.DIRECTORY, Basis.CALLS, Basis.QUEUES])
@pytest.mark.parametrize(
    ("contact", "patience_ns"), [(Contact.NONE, PATIENCE_NS), (Contact.CAUGHT_UP, SHORT_PATIENCE_NS)]
)
def test_wait_ends_with_the_patience(contact, patience_ns, basis):
    facts = BEHIND._replace(contact=contact)
    assert Rule.WAIT == judge_of(facts, patience_ns - 1).rule(basis)
    assert Rule.GO == judge_of(facts, patience_ns).rule(basis)


def test_patience_lasts_while_a_majority_answers():
    assert Standing.BEHIND == judge_of(BEHIND._replace(contact=Contact.ANSWERING), 9 * PATIENCE_NS).standing


@pytest.mark.parametrize(("between", "standing"), [(OFFLINE, Standing.LAGGING), (CURRENT, Standing.BEHIND)])
def test_only_catching_up_renews_the_patience(between, standing):
    judge = judge_of(BEHIND, PATIENCE_NS)
    judge.update(between, PATIENCE_NS)
    judge.update(BEHIND, PATIENCE_NS)
    assert standing == judge.standing


def test_node_cedes_its_actors_only_if_a_majority_is_heard_but_does_not_answer():
    assert judge_of(BEHIND, CEDE_AFTER_NS).cedes
    assert not judge_of(BEHIND, CEDE_AFTER_NS - 1).cedes
    assert not judge_of(BEHIND._replace(hears_majority=False), CEDE_AFTER_NS).cedes
    assert not judge_of(BEHIND._replace(contact=Contact.ANSWERING), CEDE_AFTER_NS).cedes


def test_entry_is_refreshed_only_if_its_shard_may_have_changed():
    assert Refresh.NONE == judge_of(BEHIND).refresh(lacks_shard=False)
    assert Refresh.READ == judge_of(BEHIND).refresh(lacks_shard=True)
    assert Refresh.AWAIT == judge_of(BEHIND._replace(is_only_voter=True)).refresh(lacks_shard=True)


def test_refresh_awaits_the_first_links_briefly():
    judge = judge_of(STARTING)
    assert Refresh.AWAIT == judge.refresh(lacks_shard=False)
    judge.update(STARTING, FIRST_LINKS_NS)
    assert Refresh.NONE == judge.refresh(lacks_shard=False)


@pytest.mark.parametrize(("before", "absence"), [(CURRENT, Absence.SLEEP), (OFFLINE, Absence.DOWNTIME)])
def test_sleep_does_not_hide_an_earlier_downtime(before, absence):
    judge = judge_of(before)
    judge.slept()
    assert absence == judge.absence


@pytest.mark.parametrize("standing", Standing)
def test_manual_shows_the_table(standing):
    page = (Path(__file__).parents[5] / "docs/operations/voters.md").read_text()
    (row,) = [line for line in page.splitlines() if line.startswith(f"| `{standing.value}` |")]
    assert row.endswith(" | ".join(rule.value for rule in RULES[standing].values()) + " |")
