"""A row gets birth marks only if the upgrade gate allows it, and only a write that is made asks the gate."""

import pytest

from crdtmesh.crdts import ROW, InvalidOperation, Operation
from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.clock import HybridClock
from crdtmesh.replication.state.entries.events import EntryName
from crdtmesh.replication.state.shards.shard import Shard

INSERT, EDIT = Operation("insert", ({"a": 1},)), Operation("update", ({"a": 2},))


class GatedRow:
    def __init__(self, method):
        self.shard, self.method = Shard("farm", HybridClock(bytes(16))), method
        self.entry = self.shard.entries.make(EntryName("trees\x1ft7", "Row"), ROW)
        self.is_latched, self.asked = False, 0

    def gate(self):
        self.asked += 1
        return self.is_latched

    def write(self, *operations):
        if self.method == "update":
            self.shard.update(self.entry, operations, 10**12, self.gate)
        else:
            self.shard.update_all([(self.entry, operations)], 10**12, begin_new_format=self.gate)
        return sorted(map(values.decode, self.entry.store.keys))


@pytest.fixture(params=["update", "update_all"])
def row(request):
    return GatedRow(request.param)


def test_row_has_plain_keys_until_the_gate_latches(row):
    assert [""] == row.write(INSERT)
    assert ["", "a"] == row.write(EDIT)
    row.is_latched = True
    assert ["", "\0", "\0a"] == row.write(EDIT)
    assert {"a": 2} == ROW.value(row.entry.store)


@pytest.mark.parametrize(
    "operations",
    [
        [EDIT],
        [Operation("insert", ({"a": "x" * 300_000},))],
        [Operation("insert", ({"\0a": 1},))],
        [INSERT, Operation("insert", ({"a": 2},))],
    ],
)
def test_refused_write_does_not_ask_the_gate(row, operations):
    with pytest.raises(InvalidOperation):
        row.write(*operations)
    row.write(Operation("clear"))
    assert 0 == row.asked


def test_equal_insertion_and_deletion_do_not_ask_the_gate(row):
    row.write(INSERT)
    row.asked = 0
    row.write(INSERT)
    row.write(Operation("clear"))
    assert 0 == row.asked
