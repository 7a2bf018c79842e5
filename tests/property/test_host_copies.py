"""A host's copy of a set, map or document equals its node's value, although it receives only changed parts."""

import pytest

from crdtmesh.crdts import registry
from crdtmesh.crdts.core import batches
from crdtmesh.crdts.parts import DIVISIBLE, Excerpt
from crdtmesh.replication.state import spare_store
from crdtmesh.runtime.turns import host_copies
from tests.property.host_copies import History

pytestmark = [pytest.mark.stand_in, pytest.mark.filterwarnings("ignore:this replaces a")]

SEEDS = range(3)
STEPS = 300

each_type = pytest.mark.parametrize("type_name", sorted(DIVISIBLE))


@pytest.fixture(autouse=True)
def treat_states_as_large(monkeypatch):
    """Lets small states take the paths of large ones, and checks each reused snapshot store."""
    monkeypatch.setattr(batches, "FEW_PARTS", 0)
    monkeypatch.setattr(spare_store, "_COPIES_PER_PART", 1)
    monkeypatch.setattr(spare_store, "_COPIES_PER_DOCUMENT_PART", 1)
    take = spare_store.SpareStore.take

    def checked_take(self, store, version):
        copy, data_type = take(self, store, version), registry.get(self._type_name)
        assert store == copy
        assert data_type.value(store) == data_type.value(copy)
        return copy

    monkeypatch.setattr(spare_store.SpareStore, "take", checked_take)


@each_type
def test_copy_equals_the_nodes_value_after_any_history(type_name):
    counts = [History(type_name, seed).run(STEPS) for seed in SEEDS]
    assert any(each["parts"] or each["set"] for each in counts)


@each_type
def test_host_that_does_not_ask_for_parts_gets_only_the_changes_of_an_orset(type_name):
    kinds = History(type_name, 0, applies_parts=False).run(STEPS // 2)
    assert ({"value", "set"} if type_name == "ORSet" else {"value"}) == set(kinds)


@each_type
def test_planted_bug_that_drops_one_changed_key_is_caught(type_name, monkeypatch):
    def without_one(type_name, store, names):
        return Excerpt(type_name, store, sorted(names)[1:] or names)

    monkeypatch.setattr(host_copies, "Excerpt", without_one)
    with pytest.raises(AssertionError, match="the host's copy differs"):
        [History(type_name, seed).run(STEPS) for seed in SEEDS]
