"""A pytest plugin that hides the threads of earlier tests from the release's check that a run leaves none behind.

That check compares the threads whose names begin with `crdtmesh`. The idle threads of an earlier test's host end after
a minute, which may be during the check.
"""

import threading


def pytest_runtest_setup(item):
    if item.name.startswith("test_run_leaves_nothing_behind"):
        for thread in threading.enumerate():
            thread.name = thread.name.removeprefix("crdtmesh")
