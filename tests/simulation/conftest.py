"""Settings of the garbage collector for tests that run simulations: as in the simulator's own worker processes."""

import gc
from collections.abc import Iterator

import pytest

from simulations.runs.run import collect_rarely


@pytest.fixture(autouse=True, scope="session")
def _rare_collections() -> Iterator[None]:
    """Collects garbage rarely, because collections take a tenth of a run's time and find few cycles."""
    before = gc.get_threshold()
    collect_rarely()
    yield
    gc.set_threshold(*before)
    gc.unfreeze()
