"""Two replicas with the same applied set have each lost different data. Repair restores both, for every type."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from crdtmesh.crdts import registry
from crdtmesh.replication.state.entries.unknown_types import canonical
from crdtmesh.replication.transfer.lost_parts import united
from tests.property.strategies import worlds


@pytest.mark.sampled(13)
@pytest.mark.parametrize("name", registry.names())
@settings(max_examples=20)
@given(data=st.data())
def test_what_either_side_has_is_on_both(name: str, data: st.DataObject) -> None:
    world = data.draw(worlds(name))
    data_type, whole = world.data_type, world.everything().store
    dots = sorted(data_type.dots(whole))
    ours, theirs = (data.draw(st.sets(st.sampled_from(dots))) if dots else set() for _ in range(2))
    a, b = (data_type.restrict(whole, kept.__contains__) for kept in (ours, theirs))
    before = canonical(data_type, a, world.table), canonical(data_type, b, world.table)

    both = united(data_type, a, b, world.table)

    left = data_type.restrict(whole, (ours | theirs).__contains__)
    assert canonical(data_type, left, world.table) == canonical(data_type, both, world.table)
    assert canonical(data_type, both, world.table) == canonical(
        data_type, united(data_type, b, a, world.table), world.table
    )
    assert before == (canonical(data_type, a, world.table), canonical(data_type, b, world.table))
