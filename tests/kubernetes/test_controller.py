"""The short scenario on a real control plane. `python -m tests.kubernetes` runs the long ones too."""

import pytest

from tests.kubernetes.__main__ import run_isolated
from tests.kubernetes.control_plane import missing

pytestmark = [pytest.mark.e2e, pytest.mark.skipif(bool(missing()), reason=f"the test bed {missing()}")]


def test_one_resource_gives_a_mesh_that_survives_bad_input_and_shrinks_to_one_pod() -> None:
    assert run_isolated("short")
