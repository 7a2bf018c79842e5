"""A node that joins takes its duties only once it has the data, and calls succeed meanwhile."""

import pytest

from simulations.joins.stories import STORIES, only_source_dies


@pytest.mark.parametrize("story", STORIES)
def test_join_keeps_its_guarantees(story) -> None:
    assert [] == story(1)


def test_dead_source_can_be_removed_without_force() -> None:
    assert [] == only_source_dies(2)


@pytest.mark.long
@pytest.mark.parametrize("story", STORIES)
def test_join_keeps_its_guarantees_if_the_transfer_takes_minutes(story) -> None:
    assert [] == story(2, transfer_s=180)
