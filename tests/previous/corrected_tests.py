"""A pytest plugin that leaves out the tests under `corrected` in `differences.toml`.

They expect a wrong result, so their outcome says nothing. Some would wait for a node, because their call is now valid.
"""

import tomllib
from pathlib import Path


def pytest_collection_modifyitems(items):
    files = tomllib.loads(Path(__file__).with_name("differences.toml").read_text()).get("corrected", {})
    corrected = {f"{file}::{name}" for file, tests in files.items() for name in tests}
    items[:] = [item for item in items if corrected.isdisjoint((item.nodeid, item.nodeid.partition("[")[0]))]
