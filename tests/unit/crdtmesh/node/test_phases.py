"""Which services a node still provides in each phase of its life cycle."""

from __future__ import annotations

from functools import reduce

import pytest

from crdtmesh.node.phases import ANNOUNCED, DEPARTED, DISK_FAILED, DRAINED, Phase, Step


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        ([ANNOUNCED, DRAINED, DRAINED], Phase.DRAINING),
        ([ANNOUNCED, DRAINED, DEPARTED], Phase.LEFT),
        ([DISK_FAILED, ANNOUNCED], Phase.READ_ONLY),
        ([ANNOUNCED, DISK_FAILED, DRAINED, DEPARTED], Phase.READ_ONLY_DRAINING),
        ([ANNOUNCED, DRAINED, DEPARTED, DISK_FAILED], Phase.READ_ONLY_DRAINING),
        ([ANNOUNCED, DEPARTED], Phase.OPEN),
    ],
)
def test_disk_failure_and_stop_are_irreversible(steps: list[Step], expected: Phase) -> None:
    assert expected is reduce(lambda phase, step: step.get(phase, phase), steps, Phase.STARTING)
