"""The order of a shard's keys, which listings read."""

import random

import pytest

from crdtmesh.crdts import registry
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.replication.state.entries.events import EntryName
from crdtmesh.replication.state.shards.shard_entries import ShardEntries
from crdtmesh.replication.state.shards.sorted_keys import LEAF_KEYS, SortedKeys

KEYS = [b"%05d" % number for number in range(6 * LEAF_KEYS)]


@pytest.mark.parametrize("initial", [0, 1, 2 * LEAF_KEYS])
def test_keys_stay_sorted_while_leaves_split_and_vanish(initial: int) -> None:
    rng = random.Random(initial)
    shuffled = rng.sample(KEYS, len(KEYS))
    model = set(shuffled[:initial])
    keys = SortedKeys(model)
    for step, key in enumerate([*shuffled[initial:], *KEYS[700:], *KEYS[:700], *shuffled[:200]]):
        if key in model:
            keys.remove(key)
        else:
            keys.add(key)
        model ^= {key}
        if step % 97 == 0:
            start, end = sorted(rng.sample(KEYS, 2))
            assert sorted(each for each in model if start <= each) == list(keys.starting_at(start))
            assert sorted(each for each in model if start <= each < end) == keys.between(start, end)


def test_paused_reader_gets_each_lasting_key_once() -> None:
    keys, read = SortedKeys(KEYS), []
    for key in keys.starting_at(b""):
        read.append(key)
        keys.remove(key)
        keys.add(b"-" + key)
    assert KEYS == read


def test_table_keeps_its_order_across_an_insertion_and_a_deletion() -> None:
    table, data_type = ShardEntries("shop", ReplicaTable()), registry.get("ORSet")
    entries = {key: table.make(EntryName(key, "ORSet"), data_type) for key in "dbc"}
    order = table._ordered("ORSet")
    table.make(EntryName("a", "ORSet"), data_type)
    table.drop(entries["c"])
    assert ["a", "b", "d"] == [name.key for name, _ in table.sorted_names()]
    assert order is table._ordered("ORSet")
