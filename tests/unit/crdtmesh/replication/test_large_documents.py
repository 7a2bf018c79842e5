"""Yjs documents may exceed the size limit of other entries, because they are stored in pieces under one key."""

from __future__ import annotations

from typing import Any

import pytest

from crdtmesh.crdts import Operation
from crdtmesh.crdts.core.codec import Reader, Writer
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.sealed import PART_BYTES_MAX, Opaque, carried
from crdtmesh.crdts.yjs.text_updates import pack_number
from crdtmesh.crdts.yjs.yjs_reader import BINARY
from crdtmesh.crdts.yjs.yjs_updates import Block, Update, pack
from crdtmesh.replication.errors import LimitExceeded
from crdtmesh.replication.options import (
    DOCUMENT_UPDATE_BYTES_MAX,
    ENTRY_BYTES_MAX,
    REPAIR_BYTES_MAX,
    SECOND_NS,
    ReplicationOptions,
)
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.events import EntryName
from tests.unit.crdtmesh.replication.mesh import Mesh

KEY = EntryKey("shop", "letter", "YDocument")
PICTURE_BYTES = 900 * 1024


def picture(client: int, size_bytes: int = PICTURE_BYTES) -> Operation:
    """Returns the update with which an editor inserts a picture."""
    content = pack_number(size_bytes) + bytes(size_bytes)
    block = Block(0, 1, BINARY, None, None, b"\x01\x01a", None, content)
    return Operation("merge", (pack(Update({client: [block]}, {})),))


@pytest.mark.slow
def test_a_document_larger_than_a_repair_reaches_a_node_that_lacks_all_of_it() -> None:
    mesh = Mesh("ab")
    for client in range(1, 10):
        mesh.update("a", KEY, picture(client))
        mesh.drain()
    mesh.connect("a", "b")
    for _ in range(30):
        mesh.now_ns += SECOND_NS
        for node in mesh.nodes.values():
            node.replica.tick(now_ns=mesh.now_ns, wall_ms=mesh.wall_ms)
        mesh.drain()
        if mesh.value("b", KEY) is not None:
            break
    value = mesh.value("a", KEY)
    assert isinstance(value, bytes)
    assert len(value) > REPAIR_BYTES_MAX > ENTRY_BYTES_MAX
    assert value == mesh.value("b", KEY)


@pytest.mark.slow
def test_picture_just_below_8_mib_reaches_peers_by_push_and_by_repair() -> None:
    mesh = Mesh("abc")
    mesh.connect("a", "b")
    mesh.drain()
    mesh.update("a", KEY, picture(1, 7_900_000))
    mesh.drain()
    assert mesh.value("a", KEY) == mesh.value("b", KEY) is not None
    mesh.connect("b", "c")
    mesh.settle()
    assert mesh.value("a", KEY) == mesh.value("c", KEY)


def test_a_large_document_is_sealed_in_parts_that_earlier_versions_open() -> None:
    mesh = Mesh("a")
    for client in range(1, 5):
        mesh.update("a", KEY, picture(client))
    shard = mesh.shard("a", KEY)
    entry = shard.entries.find(EntryName(KEY.key, KEY.type_name))
    assert entry is not None

    def passed_on(by: Any, store: Any, to: Any) -> Any:
        writer = Writer(shard.table)
        writer.context(CausalContext(shard.table, by.dots(store)))
        by.encode(store, writer)
        reader = Reader(writer.finish(), shard.table)
        reader.context()
        return to.decode(reader)

    known, unknown = carried(KEY.type_name), Opaque(KEY.type_name)
    kept = passed_on(known, entry.store, unknown)
    assert 4 == len(kept.parts)
    assert max(len(part.sealed) for part in kept.parts) <= PART_BYTES_MAX
    assert entry.store == passed_on(unknown, kept, known)


def test_limits_name_what_is_too_large() -> None:
    mesh = Mesh("a", options=ReplicationOptions(document_bytes_max=5 * 1024 * 1024))
    with pytest.raises(LimitExceeded, match=f"an update of at most {DOCUMENT_UPDATE_BYTES_MAX} bytes"):
        mesh.update("a", KEY, picture(1, 8 * 1024 * 1024))
    for client in range(1, 6):
        mesh.update("a", KEY, picture(client))
    with pytest.raises(LimitExceeded, match="would exceed 5242880 bytes"):
        mesh.update("a", KEY, picture(6))
