"""The table of control keys."""

import re
from pathlib import Path

import pytest

import crdtmesh
from crdtmesh.common import call_metadata
from crdtmesh.common.call_metadata import EVENT_METADATA, HEIRS, inherited
from crdtmesh.common.levels import READ_LEVEL_METADATA, WRITE_LEVEL_METADATA
from crdtmesh.wire.tags import ON_CANCEL_METADATA, ON_OPEN_METADATA

# A prefix, and the options of a watch, which the endpoint removes before it makes a call.
NOT_IN_CALLS = {EVENT_METADATA, ON_OPEN_METADATA, ON_CANCEL_METADATA}


def test_every_control_key_has_a_row() -> None:
    declared = {key for name, key in vars(call_metadata).items() if name.endswith("_METADATA")}
    for path in Path(crdtmesh.__file__).parent.rglob("*.py"):
        declared.update(re.findall(r'_METADATA(?:: Final)? = "(crdtmesh\.[^"]+)"', path.read_text()))
    assert NOT_IN_CALLS == declared - HEIRS.keys()


@pytest.mark.parametrize("key", [READ_LEVEL_METADATA, WRITE_LEVEL_METADATA])
@pytest.mark.parametrize(
    ("level", "expected"),
    [
        ("local", "local"),
        ("to(3)", "to(3)"),
        ("to(4)", "majority"),
        ("majority(extra=1)", "majority"),
        ("all", "majority"),
    ],
)
def test_effect_inherits_at_most_a_majority_and_a_route_any_level(key: str, level: str, expected: str) -> None:
    assert {key: expected} == inherited({key: level}, is_route=False, voters=5)
    assert {key: level} == inherited({key: level}, is_route=True, voters=5)
