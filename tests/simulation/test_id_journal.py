"""The id journal: its exhaustive model, and stories on whole nodes. `test_planted` runs the stories with bugs."""

import pytest

from simulations.ids import stories
from tests.simulation.journal_model import BUGS, PIPELINE, STEPS, UPGRADE, Scope, search

pytestmark = pytest.mark.slow

SMALL = [Scope(3, 1), Scope(2, 1, has_pipeline=True), Scope(3, 1, has_upgrade=True)]
WHOLE = [pytest.param(scope, marks=pytest.mark.long) for scope in (STEPS, PIPELINE, UPGRADE)]


@pytest.mark.parametrize("scope", [*SMALL, *WHOLE], ids=str)
def test_model_keeps_every_invariant(scope):
    count, story = search("", scope)
    assert story is None
    assert count > 100


@pytest.mark.long
@pytest.mark.parametrize("bug", BUGS)
def test_model_finds_each_planted_bug(bug):
    _, story = search(bug, BUGS[bug])
    assert story is not None


@pytest.mark.sampled(5)
@pytest.mark.parametrize("story", stories.STORIES, ids=lambda story: story.__name__)
def test_busy_actor_applies_each_id_once(story):
    assert stories.run(story, 1) == []
