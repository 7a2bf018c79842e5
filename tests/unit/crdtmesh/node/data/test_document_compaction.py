"""Each document is compacted by its owner, whichever other nodes are reachable."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest
from pycrdt import Doc, Text

from crdtmesh.crdts import Y_DOCUMENT, Operation
from crdtmesh.crdts.yjs.y_document import news
from crdtmesh.crdts.yjs.yjs_copy import Document
from crdtmesh.crdts.yjs.yjs_reader import STRING
from crdtmesh.crdts.yjs.yjs_updates import Block, Update, pack
from crdtmesh.engine.ports import Hooks
from crdtmesh.node.data.document_compaction import DELAY_S, DocumentCompaction, start
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import Changed, EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.update import Update as Change
from tests.unit.crdtmesh.replication.mesh import STOCK, Mesh, connected, increment

KEYS = [EntryKey("shop", f"letter {number}", "YDocument") for number in range(8)]


def typed(client: int) -> Operation:
    block = Block(0, 4, STRING, None, None, b"\x01\x04text", None, b"word")
    return Operation("merge", (pack(Update({client: [block]}, {})),))


def engine_of(
    replica: Replica, *, reaches: Callable[[str], bool] = bool, wake: Callable[[], None] = lambda: None, **others: Any
) -> Any:
    """A fake engine with only what compaction needs."""
    return SimpleNamespace(
        replica=replica, runtime=SimpleNamespace(reports=SimpleNamespace(reaches=reaches)), wake=wake, **others
    )


class Nodes:
    """The compactors of all nodes of a mesh, with timers that the test fires."""

    def __init__(self, mesh: Mesh) -> None:
        self.mesh = mesh
        self.timers: list[Callable[[], None]] = []
        self.away: set[str] = set()
        self.at = {
            name: DocumentCompaction(
                engine_of(node.replica, reaches=self._reaches),
                name,
                b"key",
                lambda _, timer: self.timers.append(timer),
            )
            for name, node in mesh.nodes.items()
        }

    def _reaches(self, name: str) -> bool:
        return name not in self.away

    def pieces(self, name: str, key: EntryKey) -> int:
        entry = self.mesh[name].replica.read(key)
        assert entry is not None
        return len(entry.store.live)

    def run(self) -> None:
        """Notifies the nodes of changes, and fires all timers."""
        self.mesh.drain()
        for name, node in self.mesh.nodes.items():
            if name not in self.away:
                for event in node.of(Changed):
                    self.at[name].changed(event.key)
        while self.timers:
            self.timers.pop(0)()
        self.mesh.drain()


def written(mesh: Mesh) -> None:
    for key in KEYS:
        for number in range(12):
            mesh.update("abc"[number % 3], key, typed(number + 1))


def test_each_document_is_rewritten_by_one_node_for_all() -> None:
    mesh = connected("abc")
    mesh.enlist("a", "b", "c")
    written(mesh)
    nodes = Nodes(mesh)
    nodes.run()
    for key in KEYS:
        assert [1, 1, 1] == [nodes.pieces(name, key) for name in "abc"]
        assert 1 == len(set(map(str, mesh.values(key))))
    owners = {id_of for key in KEYS for id_of in (piece.writer for piece in _live(mesh, key))}
    assert 2 <= len(owners)  # the hash spreads them


def _live(mesh: Mesh, key: EntryKey) -> list[Any]:
    entry = mesh["a"].replica.read(key)
    assert entry is not None
    return list(entry.store.live.values())


def test_unreachable_node_delays_nothing_and_catches_up_later() -> None:
    mesh = connected("abc")
    mesh.enlist("a", "b", "c")
    written(mesh)
    mesh.drain()
    mesh.disconnect("c", "a")
    mesh.disconnect("c", "b")
    mesh.update("c", KEYS[0], typed(100))
    mesh.update("a", KEYS[0], typed(101))
    nodes = Nodes(mesh)
    nodes.away = {"c"}
    nodes.run()
    assert [1] * len(KEYS) == [nodes.pieces("a", key) for key in KEYS]
    mesh.connect("c", "a")
    mesh.connect("c", "b")
    mesh.settle()
    for key in KEYS:
        assert 1 == len(set(map(str, mesh.values(key))))
    value = mesh.value("c", KEYS[0])
    assert isinstance(value, bytes)
    assert 14 == value.count(b"word")


async def test_compactor_and_earlier_hook_both_receive_changes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("crdtmesh.node.data.document_compaction.DELAY_S", 0.0)
    mesh = Mesh("a")
    heard: list[EntryKey] = []
    done = asyncio.Event()
    hooks = Hooks(changed=heard.append)
    engine = engine_of(mesh["a"].replica, wake=done.set, hooks=hooks)
    stop = start(engine, "a", b"key")
    for number in range(4):
        mesh.update("a", KEYS[0], typed(number + 1))
    hooks.changed(KEYS[0])
    assert [KEYS[0]] == heard
    entry = mesh["a"].replica.read(KEYS[0])
    assert entry is not None
    async with asyncio.timeout(60):
        await done.wait()
    assert 1 == len(entry.store.live)
    stop()
    for number in range(4):
        mesh.update("a", KEYS[1], typed(number + 1))
    hooks.changed(KEYS[1])
    for _ in range(10):
        await asyncio.sleep(0)
    other = mesh["a"].replica.read(KEYS[1])
    assert other is not None
    assert 4 == len(other.store.live)


def test_other_entries_and_running_actions_are_left_alone() -> None:
    mesh = Mesh("a")
    nodes = Nodes(mesh)
    mesh.update("a", STOCK, increment())
    nodes.run()
    for number in range(4):
        mesh.update("a", KEYS[0], typed(number + 1))
    turn = mesh["a"].replica.snapshot(KEYS[0])
    nodes.at["a"].changed(KEYS[0])
    nodes.timers.pop(0)()
    assert 4 == nodes.pieces("a", KEYS[0])
    turn.close()
    nodes.run()
    assert 1 == nodes.pieces("a", KEYS[0])


def test_actively_edited_document_is_rewritten_a_few_times_per_minute() -> None:
    mesh = Mesh("a")
    delays: list[float] = []
    timers: list[Callable[[], None]] = []

    def later(delay_s: float, timer: Callable[[], None]) -> None:
        delays.append(delay_s)
        timers.append(timer)

    engine = engine_of(mesh["a"].replica)
    rewriting = DocumentCompaction(engine, "a", b"key", later)
    for number in range(8):
        mesh.update("a", KEYS[0], typed(number + 1))
        for _ in range(200):  # duplicates count toward the size threshold, but do not make the document large
            mesh.update("a", KEYS[0], typed(1))
        if number % 4 == 3:
            rewriting.changed(KEYS[0])
            timers.pop(0)()
    assert [DELAY_S] * 3 == delays


async def test_large_document_is_rewritten_in_a_thread() -> None:
    mesh = Mesh("a", options=ReplicationOptions(offload_bytes_min=300))
    replica, worked_out = mesh["a"].replica, asyncio.Event()

    async def precompute(update: Any) -> None:
        long = replica.begin_offloaded(update, wall_ms=mesh.wall_ms)
        assert long is not None
        long.work()
        worked_out.set()
        update.precomputed = long

    timers: list[Callable[[], None]] = []
    rewriting = DocumentCompaction(
        engine_of(replica, requests=SimpleNamespace(precompute=precompute)),
        "a",
        b"key",
        lambda _, timer: timers.append(timer),
    )
    for number in range(20):
        mesh.update("a", KEYS[0], typed(number + 1))
    before = replica.read(KEYS[0])
    assert before is not None
    value, pieces = before.value(), len(before.store.live)
    rewriting.changed(KEYS[0])
    timers.pop(0)()
    await worked_out.wait()
    await asyncio.sleep(0)

    after = replica.read(KEYS[0])
    assert after is not None
    assert value == after.value()
    assert pieces > len(after.store.live)


@pytest.mark.parametrize("keeps_deleted", [False, True])
def test_deleted_text_stays_where_the_settings_say_so(keeps_deleted: bool) -> None:
    options = ReplicationOptions(keeps_deleted=keeps_deleted)
    replica = Replica(options, node="a", replica_id=bytes(16), rng=random.Random(1), now_ns=0, wall_ms=0)
    doc: Doc[Any] = Doc(skip_gc=True)
    updates: list[bytes] = []
    doc.observe(lambda event: updates.append(event.update))
    doc["body"] = body = Text()
    for number in range(100):
        body += f"version {number} "
        del body[:]

    for operation in (*(Operation("merge", (update,)) for update in updates), *[Operation("rewrite")] * 9):
        replica.apply(Change(KEYS[0], [operation]), wall_ms=0)

    entry = replica.read(KEYS[0])
    assert entry is not None
    assert len(entry.store.live) < 40
    kept = Document(keeps_deleted=True)
    kept.apply(news(entry.store, Y_DOCUMENT.bottom()))
    assert [keeps_deleted] * 100 == [b"version %d " % number in kept.missing(b"\x00") for number in range(100)]
