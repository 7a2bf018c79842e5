"""Rules for every test."""

from __future__ import annotations

import gc
import os
from collections.abc import Generator, Iterator
from typing import Any

import pytest
from hypothesis import HealthCheck, Phase, settings

# Of the time that it takes to find thousands of tests a quarter went into the search for cycles, which they don't make.
_THRESHOLD = gc.get_threshold()
gc.set_threshold(100_000, 20, 50)

# Two shared cores stall at random: a deadline per example would measure the machine.
# Seeds are fixed, so that a commit passes or fails everywhere alike; `make test-random` draws new examples.
settings.register_profile("ci", deadline=None, derandomize=True, suppress_health_check=[HealthCheck.too_slow])
settings.register_profile(
    "random", deadline=None, derandomize=False, print_blob=True, suppress_health_check=[HealthCheck.too_slow]
)
# Where CI is set, Hypothesis makes the same draws at each run unless told otherwise; here a seed says which.
settings.register_profile(
    "deep",
    deadline=None,
    derandomize=False,
    max_examples=int(os.environ.get("TESTS_DEEP_EXAMPLES", "100000")),
    suppress_health_check=list(HealthCheck),
)
# Planted faults are to be found, not explained: no search for the least example, and the same draws at each run.
settings.register_profile(
    "mutations", deadline=None, derandomize=True, phases=[Phase.generate], suppress_health_check=list(HealthCheck)
)
settings.load_profile(os.environ.get("TESTS_HYPOTHESIS_PROFILE", "ci"))


def pytest_collection_finish() -> None:
    """What was found stays until the end, and is not looked through again; the tests run as programs do."""
    gc.freeze()
    gc.set_threshold(*_THRESHOLD)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Where every tool is required, a skip is a failure."""
    report = yield
    if report.skipped and os.environ.get("TESTS_REQUIRE_TOOLS") == "1":
        report.outcome = "failed"
        report.longrepr = f"skipped although every tool is required: {_reason(call)}"
    return report


def _reason(call: pytest.CallInfo[Any]) -> str:
    return str(call.excinfo.value) if call.excinfo else "no reason given"


@pytest.fixture
def no_collector() -> Iterator[None]:
    """Only what is in no reference cycle leaves memory, as in a node between two collections."""
    gc.disable()
    yield
    gc.enable()
