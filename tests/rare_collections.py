"""A pytest plugin for suites that mostly compute: it collects garbage as rarely as the simulator does.

Suites with real nodes do not use it, because gRPC keeps a connection open until its calls have been collected.
"""

import gc

import pytest


@pytest.hookimpl(trylast=True)  # after `conftest.py` has restored the default thresholds
def pytest_collection_finish() -> None:
    gc.set_threshold(20_000, 20, 50)
