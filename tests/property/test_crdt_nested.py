"""Checks every type against its specification when nested two maps deep, with key removals at both levels.

The strategies draw the type's operations under a few keys, and removals and resets of either map. Deltas arrive with
gaps, as in `crdtmesh.testing.histories`.
"""

from __future__ import annotations

from collections.abc import Sequence

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from crdtmesh.crdts import registry
from crdtmesh.crdts.core.clock import HybridClock
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import InvalidOperation
from crdtmesh.crdts.state import State
from crdtmesh.replication.state.entries.events import EntryName
from crdtmesh.replication.state.shards.shard import Shard
from crdtmesh.testing.checks import converge
from tests.property import specifications_maps as maps
from tests.property.crdt_specifications_helpers import FIRST_OPERATIONS, MIXED_MAPS
from tests.property.strategies import OPERATIONS, REPLICA_IDS

MAPS = {"ORMap": MIXED_MAPS.or_map, "RWMap": MIXED_MAPS.rw_map, "UWMap": MIXED_MAPS.uw_map}
NOT_IN_UW = {*maps.SUMS, "Text"}
NESTED = tuple(name for name in registry.names() if name in maps.RESETS)
NOT_NESTED = tuple(name for name in registry.names() if name not in maps.RESETS)
EACH_NESTED = pytest.mark.parametrize("name", NESTED)
EXAMPLES = settings.get_profile(settings.get_current_profile_name()).max_examples
histories = settings(max_examples=EXAMPLES if EXAMPLES > 1_000 else 50)

_keys = st.sampled_from(["k", "k", "l"])


def maps_that_hold(name: str) -> Sequence[tuple[str, str]]:
    """The pairs of maps, outer and inner, that may hold a type."""
    return [(a, b) for a in MAPS for b in MAPS if name not in NOT_IN_UW or "UWMap" not in {a, b}]


def operations_of(outer: str, inner: str, name: str) -> st.SearchStrategy[Operation]:
    """Operations of the outer map: most of them of the type, two maps deep."""
    leaf = st.builds(lambda key, of: ("update", key, name, of.name, *of.arguments), _keys, OPERATIONS[name])
    of_inner = st.one_of(
        leaf, leaf, leaf, leaf, st.builds(lambda key: ("remove", key), _keys), st.just((maps.RESETS[inner],))
    )
    update = st.builds(lambda key, of: Operation("update", (key, inner, *of)), _keys, of_inner)
    remove = st.builds(lambda key: Operation("remove", (key,)), _keys)
    return st.one_of(update, update, update, update, update, remove, st.just(Operation(maps.RESETS[outer])))


@pytest.mark.sampled(4)
@EACH_NESTED
@histories
@given(data=st.data())
def test_replicas_read_what_the_history_says_two_maps_deep(name: str, data: st.DataObject) -> None:
    outer, inner = data.draw(st.sampled_from(maps_that_hold(name)))
    converge(data, registry.get(outer), operations_of(outer, inner, name), MAPS[outer])


@pytest.mark.parametrize("name", NOT_NESTED)
@pytest.mark.parametrize("outer", MAPS)
def test_type_without_a_reset_is_refused_by_every_map(name: str, outer: str) -> None:
    state = State(registry.get(outer), ReplicaTable(), replica_id=REPLICA_IDS[0])
    operation, argument = FIRST_OPERATIONS[name]
    with pytest.raises(InvalidOperation, match="keep it as a state of its own"):
        state.apply(Operation("update", ("k", name, operation, argument)))
    with pytest.raises(InvalidOperation, match="keep it as a state of its own"):
        state.apply(Operation("update", ("k", "ORMap", "update", "l", name, operation, argument)))
    assert {} == state.value


@pytest.mark.sampled(5)
@EACH_NESTED
@histories
@given(data=st.data())
def test_operations_as_one_update_leave_what_they_leave_one_by_one(name: str, data: st.DataObject) -> None:
    outer, inner = data.draw(st.sampled_from(maps_that_hold(name)))
    operations = data.draw(st.lists(operations_of(outer, inner, name), min_size=2, max_size=12))
    one_by_one = State(registry.get(outer), ReplicaTable(), replica_id=REPLICA_IDS[0])
    fitting = [operation for operation in operations if _fits(one_by_one, operation)]

    shard = Shard("s", HybridClock(REPLICA_IDS[0]))
    entry = shard.entries.make(EntryName("k", outer), registry.get(outer))
    shard.update(entry, fitting[:1], 0)
    shard.update(entry, fitting[1:], 0)

    assert one_by_one.value == entry.value()


def _fits(state: State[object], operation: Operation) -> bool:
    try:
        state.apply(operation)
    except InvalidOperation:
        return False
    return True
