"""Pytest and Hypothesis settings for all tests."""

from __future__ import annotations

import gc
import os
import signal
import tempfile
import zlib
from collections import defaultdict
from collections.abc import Generator, Iterator
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, Phase, settings

# Garbage collection took a quarter of the time of test collection, although that creates no reference cycles.
_THRESHOLD = gc.get_threshold()
gc.set_threshold(100_000, 20, 50)

# A shell makes background jobs ignore SIGINT, and the programs that the tests start would inherit that.
signal.signal(signal.SIGINT, signal.default_int_handler)

# Nodes and hosts put Unix sockets into temporary folders, and the path of such a socket is limited to 107 bytes.
if len(tempfile.gettempdir()) > len("/var/tmp") and os.access("/tmp", os.W_OK):
    tempfile.tempdir = os.environ["TMPDIR"] = "/tmp"

# No deadline per example, because shared cores stall at random. Seeds are fixed, so that a commit has the same result
# everywhere. `make test-random` draws new examples.
settings.register_profile("ci", deadline=None, derandomize=True, suppress_health_check=[HealthCheck.too_slow])
settings.register_profile(
    "random", deadline=None, derandomize=False, print_blob=True, suppress_health_check=[HealthCheck.too_slow]
)
# If CI is set, Hypothesis draws the same examples in each run by default. This profile lets a seed choose them.
settings.register_profile(
    "deep",
    deadline=None,
    derandomize=False,
    max_examples=int(os.environ.get("TESTS_DEEP_EXAMPLES", "100000")),
    suppress_health_check=list(HealthCheck),
)
# Planted faults only have to be detected, so this profile skips shrinking and uses fixed draws.
settings.register_profile(
    "mutations", deadline=None, derandomize=True, phases=[Phase.generate], suppress_health_check=list(HealthCheck)
)
settings.load_profile(os.environ.get("TESTS_HYPOTHESIS_PROFILE", "ci"))


@pytest.hookimpl(tryfirst=True)  # before `-m` selects
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Marks all but a sample of the cases of each `sampled` test as `long`.

    The cases are chosen by a hash, because every nth case of a product could have the same value of one parameter.
    """
    cases: defaultdict[str, list[pytest.Item]] = defaultdict(list)
    for item in items:
        if item.get_closest_marker("sampled") and not item.get_closest_marker("long"):
            cases[item.nodeid.partition("[")[0]].append(item)
    for found in cases.values():
        (count,) = next(found[0].iter_markers("sampled")).args
        for item in sorted(found, key=lambda case: zlib.crc32(case.name.encode()))[count:]:
            item.add_marker(pytest.mark.long)


def pytest_collection_finish() -> None:
    """Freezes the collected objects so that the garbage collector skips them, and restores its normal thresholds."""
    gc.freeze()
    gc.set_threshold(*_THRESHOLD)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Turns a skipped test into a failure in environments that must have every tool."""
    report = yield
    if report.skipped and os.environ.get("TESTS_REQUIRE_TOOLS") == "1":
        report.outcome = "failed"
        report.longrepr = f"skipped although every tool is required: {_reason(call)}"
    return report


@pytest.hookimpl(wrapper=True, trylast=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None]:
    """Collects the garbage of a test with real nodes, so that a leak fails that test and not a random later one."""
    yield
    if "nodes" in getattr(item, "fixturenames", ()):
        gc.collect()


def _reason(call: pytest.CallInfo[Any]) -> str:
    return str(call.excinfo.value) if call.excinfo else "no reason given"


@pytest.fixture
def no_collector() -> Iterator[None]:
    """Disables the garbage collector, so that objects in reference cycles stay, as in a node between collections."""
    gc.disable()
    yield
    gc.enable()


@pytest.fixture
def tmp_path(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Like pytest's fixture, with a short name that leaves room for sockets and is still distinct for each test."""
    return tmp_path_factory.mktemp(f"t{zlib.crc32(request.node.nodeid.encode()):08x}")
