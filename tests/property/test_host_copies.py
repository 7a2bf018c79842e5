"""A host's copy of a set, map or document equals its node's value, although it receives only changed parts."""

import pytest

from crdtmesh.crdts import registry
from crdtmesh.crdts.core import batches
from crdtmesh.crdts.json import json_changes
from crdtmesh.crdts.parts import DIVISIBLE, Excerpt
from crdtmesh.replication.state.entries import spare_store
from crdtmesh.runtime.hosts import host_copies
from tests.property.host_copies import History, ListHistory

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
    monkeypatch.setattr(json_changes, "_LIST_FACTS_MIN", 0)
    take = spare_store.SpareStore.take

    def checked_take(self, store, version):
        copy, data_type = take(self, store, version), registry.get(self._type_name)
        assert store == copy
        assert data_type.value(store) == data_type.value(copy)
        return copy

    monkeypatch.setattr(spare_store.SpareStore, "take", checked_take)


@pytest.mark.sampled(6)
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
        [History(type_name, seed, applies_edits=False).run(STEPS) for seed in SEEDS]


def test_copy_equals_the_nodes_value_after_any_history_of_lists():
    edits = []
    for seed in SEEDS:
        history = ListHistory(seed)
        history.run(STEPS)
        edits += [edit for update in history.received for edit in update.parts.edits]
    assert any(len(edit.splices) > 1 for edit in edits)
    assert any(edit.splices and len(edit.path) > 1 for edit in edits)
    assert any(edit.changed and len(edit.path) > 1 for edit in edits)


def test_host_that_does_not_ask_for_edits_gets_whole_lists():
    history = ListHistory(0, applies_edits=False)
    history.run(STEPS // 2)
    assert any(update.parts.objects for update in history.received)
    assert not any(update.parts.edits for update in history.received)


def test_planted_bug_that_keeps_an_outdated_order_is_caught(monkeypatch):
    def record_once(self, store):
        known = {path: order for path, order in self._orders.items() if order is not None}
        record(self, store)
        self._orders.update(known)

    record = json_changes.ListOrders.record
    monkeypatch.setattr(json_changes.ListOrders, "record", record_once)
    with pytest.raises((AssertionError, ValueError), match=r"the host's copy differs|expected a list"):
        [ListHistory(seed).run(STEPS) for seed in SEEDS]
