"""The trial cluster's controls reject requests for unknown nodes."""

from __future__ import annotations

import random
from pathlib import Path

import pytest

from crdtmesh.trial.supervisor import BadRequest, Supervisor


@pytest.mark.parametrize(
    ("fields", "told"),
    [
        ({}, "node: one of north, south, west expected, got None"),
        ({"node": ["north"]}, "node: one of north, south, west expected"),
        ({"node": "north", "peer": "elsewhere"}, "peer: one of north, south, west expected"),
        ({"node": "north", "peer": "north"}, "peer: another node than north expected"),
    ],
)
async def test_partition_needs_two_existing_nodes(tmp_path: Path, fields: dict[str, object], told: str) -> None:
    supervisor = Supervisor(tmp_path, 3, random.Random(1))
    with pytest.raises(BadRequest, match=told):
        supervisor._press("cut", fields)
    assert set() == supervisor.cluster.cuts
