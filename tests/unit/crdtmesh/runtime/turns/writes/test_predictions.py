"""A host's copy of a nested map stays right if a handler updates a value that it read before a removal."""

import pytest

from crdtmesh.crdts.parts import divisible
from crdtmesh.runtime.turns.writes.predictions import unforeseen_parts
from crdtmesh.sdk import ORMap, ORSet, RWMap, UWMap

REMOVALS = [lambda state: state.remove("cart"), lambda state: state.reset() if type(state) is RWMap else state.clear()]


@pytest.mark.parametrize("kind", [ORMap, RWMap, UWMap])
@pytest.mark.parametrize("remove", REMOVALS)
@pytest.mark.parametrize("before", [{}, {"cart": {"ORSet": ("milk",)}}])
def test_update_of_a_value_from_before_its_removal_is_in_the_copy(kind, remove, before):
    state = kind()
    state.load_value(before)
    cart = state["cart", ORSet]
    remove(state)
    state["cart", ORSet].add("tea")
    cart.add("oats")
    assert "oats" in state["cart", ORSet]
    if before:  # a host before 1.0 lacks the update, and needs the node's correction
        assert divisible(kind.type_name).part_name("cart") in unforeseen_parts(kind.type_name, None, state.pending)
