"""The store's format is raised by the structure of an entry, in the commit group that first holds that entry."""

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.persistence.base import FORMAT_FIRST, LogRecord, format_with
from crdtmesh.replication.log import formats
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.operation_ids import SEPARATOR
from crdtmesh.runtime.durable.cron_progress import CRON_MARK
from tests.unit.crdtmesh.replication.mesh import PRICE, Mesh, Node

TEXT = "crdtmesh.events crdtmesh.places crdtmesh/value \0cron\0"

ENTRIES = [
    pytest.param(PRICE, TEXT, 2, id="text"),
    pytest.param(PRICE, {"crdtmesh.events": b""}, 2, id="map"),
    pytest.param(PRICE, ["type/Note", TEXT.encode(), {"topic": TEXT}], 2, id="text in an opaque state"),
    pytest.param(PRICE, ["crdtmesh/value", bytes(9), {}], 3, id="linearizable register"),
    pytest.param(PRICE, ["type/Account", b"", {"crdtmesh.events": b""}], 5, id="history"),
    pytest.param(PRICE, ["type/Totals", b"", {"crdtmesh.places": b""}], 5, id="projection"),
    pytest.param(EntryKey("shop", f"clock{CRON_MARK}07", "LWWRegister"), b"", 5, id="cron bucket"),
]


@pytest.fixture
def groups(monkeypatch):
    """The commit groups of each node, by its name."""
    written = {"a": [], "b": []}
    sync = Node.sync

    def recording(node, **options):
        node.flush()
        written[node.name] += [group.records for group in node.unsynced]
        sync(node, **options)

    monkeypatch.setattr(Node, "sync", recording)
    return written


def format_of(groups):
    return format_with([record for group in groups for record in group], FORMAT_FIRST)


@pytest.mark.parametrize(("key", "value", "version"), ENTRIES)
@pytest.mark.parametrize("way", ["push", "repair", "shard transfer"])
def test_local_and_received_entries_require_their_format(groups, way, key, value, version):
    mesh = Mesh("ab")
    if way == "push":
        mesh.connect_all()
    mesh.update("a", key, Operation("set", (value,)))
    mesh.drain()
    if way == "shard transfer":
        mesh.forget_all("a")
    if way != "push":
        mesh.connect_all()
    mesh.settle()
    assert mesh.agree()
    for written in groups.values():
        assert version == format_of(written)
        first = next(group for group in written if any(holds(each, key) for each in group))
        assert version == format_of([first])


def holds(record, key):
    return isinstance(record, LogRecord) and key.key.encode() in record.data


def test_key_marks_contain_the_separator_because_other_keys_are_not_searched():
    assert [] == [mark for mark in formats.KEY_MARKS if SEPARATOR not in mark]


def test_replica_requires_a_format_with_the_next_write(groups):
    mesh = Mesh("a")
    mesh["a"].replica.require_format(6)
    mesh.update("a", PRICE, Operation("set", (1,)))
    mesh.drain()
    assert 6 == format_of(groups["a"][:1])
