"""Any later value of an entry can be turned back into an earlier value."""

import contextlib

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from crdtmesh.crdts import registry
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import CrdtError, InvalidOperation
from crdtmesh.crdts.reverting import is_same, revert
from crdtmesh.crdts.state import State
from tests.property.strategies import OPERATIONS, REPLICA_IDS

# The end-to-end test restores a `TwoPhaseSet` and a `BoundedCounter`, whose values do not describe them fully.
TYPES = sorted({*OPERATIONS} - {"Vote", "TwoPhaseSet", "BoundedCounter"})


def new_state(type_name):
    return State(registry.get(type_name), ReplicaTable(), replica_id=REPLICA_IDS[0])


def content(type_name, value):
    """Drops the nested values that hold only tombstones, which are not restored."""
    if type_name not in ("ORMap", "RWMap", "UWMap"):
        return value
    nested = {(key, name): content(name, each) for key, by_type in value.items() for name, each in by_type.items()}
    return {key: each for key, each in nested.items() if each not in ((), {})}


@pytest.mark.parametrize("type_name", TYPES)
@settings(max_examples=15)
@given(data=st.data())
def test_reverted_entry_reads_as_it_did_before(type_name, data):
    state = new_state(type_name)

    def change():
        for operation in data.draw(st.lists(OPERATIONS[type_name], min_size=3, max_size=6)):
            with contextlib.suppress(CrdtError):
                state.apply(operation)
        return None if state.data_type.is_bottom(state.delta().store) else state.value

    wanted, current = change(), change()
    if wanted is not None and not any(name in repr(wanted) for name in ("Vote", "TwoPhaseSet")):
        for target, value in ((state, current), (new_state(type_name), None)):
            for operation in revert(type_name, value, wanted):
                target.apply(operation)
            assert is_same(content(type_name, wanted), content(type_name, target.value))


def test_text_that_is_too_large_for_one_operation_is_written_in_parts():
    state, text = new_state("Text"), "a🥛" * 70_000
    for operation in revert("Text", None, text):
        state.apply(operation)
    assert text == state.value


def test_equal_parts_of_a_map_are_not_written():
    assert [Operation("put", ("b", True))] == revert("LWWMap", {"a": 1, "b": 1}, {"a": 1, "b": True})


@pytest.mark.parametrize(("type_name", "wanted"), [("Vote", {"for": 2, "against": 0}), ("MVRegister", (1, 2))])
def test_value_of_several_writers_is_refused(type_name, wanted):
    with pytest.raises(InvalidOperation, match=type_name):
        revert(type_name, None, wanted)
