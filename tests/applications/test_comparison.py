"""Today's product against the previous release, and earlier releases, whose faults the comparison must report."""

import pytest

from tests.applications.comparison import compare, differences, release, unannounced
from tests.applications.corrections import CORRECTIONS
from tests.applications.regressions import (
    DEAD_LETTER_REPEATS_ITS_CALLS,
    READ_BEHIND_A_ROUTE,
    TARGET_OF_A_ROUTE_REPEATS_ITS_CALLS,
)
from tests.previous.__main__ import RELEASE

pytestmark = pytest.mark.slow


def test_fixed_seeds_differ_from_the_previous_release_only_as_permitted():
    with release(RELEASE) as old, release() as new:
        assert [] == list(compare(old, new, CORRECTIONS[RELEASE], range(8, 14)))


def test_skipped_calls_of_0_6_0_are_reported_despite_its_corrections():
    rules = CORRECTIONS["f1ac072e"]
    assert [] == unannounced(rules)
    with release("f1ac072e") as old, release("c226b9ce") as new:
        for application in (DEAD_LETTER_REPEATS_ITS_CALLS, TARGET_OF_A_ROUTE_REPEATS_ITS_CALLS):
            assert "z1.0: handler runs: 2 before, 1 now" in map(str, differences(application, old, new, rules))


def test_recorded_read_of_0_7_0_is_reported_despite_its_corrections():
    with release("c226b9ce") as old, release("c086c4d5") as new:
        found = differences(READ_BEHIND_A_ROUTE, old, new, CORRECTIONS["c226b9ce"])

    assert "z2.0: handler runs: 2 before, 1 now" in map(str, found)
    assert "replies" in [each.aspect for each in found]
