"""One short, fixed run for CI, and the parts of the test that need no nodes."""

import sys
import tempfile
from pathlib import Path

import pytest

from tests.together.model import Book, Count
from tests.together.scenarios import Scenario, Step, reduce, versions

STEPS = [Step("backup", 1), Step("rename_actor", 1), Step("crash", 1)]


@pytest.mark.e2e
@pytest.mark.skipif(sys.platform != "linux", reason="the processes are forked as on Linux")
async def test_shop_agrees_with_the_model_after_each_event() -> None:
    # The folders of pytest are too long for Unix sockets.
    with tempfile.TemporaryDirectory() as name, versions(Path(name), upgrades=False) as installed:
        scenario = Scenario(Path(name) / "shop", installed)
        assert [] == await scenario.replay(STEPS)
    assert STEPS == scenario.steps


async def test_reduction_keeps_only_the_steps_that_a_failure_needs() -> None:
    steps = [Step("crash", seed) for seed in range(9)]

    async def fails(shorter: list[Step]) -> bool:
        return {steps[2], steps[5]} <= {*shorter}

    assert [steps[2], steps[5], steps[8]] == await reduce(steps, fails)


def test_model_reports_lost_repeated_and_refused_work() -> None:
    book = Book(sure={"a", "b"}, maybe={"c"})
    assert [] == [*book.differences("ab"), *book.differences("cab")]
    assert ["lost: ['a']", "repeated: ['b']", "stored although refused: ['d']"] == [*book.differences("bbd")]


def test_model_reports_a_count_outside_its_bounds() -> None:
    count = Count()
    count.record(5, "applied")
    count.record(-2, "unknown")
    count.record(9, "not_applied")
    assert [3, 4, 5] == [value for value in range(20) if not [*count.differences(value)]]
