"""What the dry run of `state restore` reports as lost."""

from typing import Any

import pytest

from crdtmesh.cli.state.restore_losses import loss_of


@pytest.mark.parametrize(
    ("type_name", "current", "wanted", "values", "text"),
    [
        ("ORSet", tuple(range(4_000)), (0, 1, -1), 3_998, "loses 3,998 of 4,000 elements"),
        ("ORSet", (1,), (True,), 1, "loses 1 of 1 elements"),
        ("LWWMap", {"a": 1, "b": 2, "c": 3}, {"a": 1, "b": 5}, 2, "loses 2 values in 2 of 3 keys"),
        ("ORMap", {"a": {"ORSet": (1, 2, 3)}}, {"a": {"ORSet": (1,)}}, 2, "loses 2 values in 1 of 1 keys"),
        ("PNCounter", 1_107, 7, 1, "goes from 1,107 to 7"),
        ("BoundedCounter", {"value": 1, "rights": {}}, {"value": 5, "rights": {}}, 1, "goes from 1 to 5"),
        ("Text", "x" * 100, "", 1, "loses its current value of 100 characters"),
        ("LWWRegister", "ben", "ann", 1, "loses its current value 'ben'"),
    ],
)
def test_loss_counts_what_is_removed_or_overwritten(
    type_name: str, current: Any, wanted: Any, values: int, text: str
) -> None:
    assert (values, text) == loss_of(type_name, current, wanted)
