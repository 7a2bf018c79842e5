"""Large updates are computed in a thread, with the same result and without blocking others."""

from __future__ import annotations

import weakref
from typing import Any

import pytest
from pycrdt import Doc, Text

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import InvalidOperation
from crdtmesh.replication.options import OFFLOAD_BYTES_MIN, SYSTEMS_MAX, ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.operation_sizes import size_of
from crdtmesh.replication.state.shards.shard import Shard
from crdtmesh.replication.update import Update
from tests.unit.crdtmesh.replication.mesh import LIST, STOCK, Mesh, add, increment

DOCUMENT = EntryKey("shop", "letter", "JsonDocument")
APART = ReplicationOptions(offload_bytes_min=OFFLOAD_BYTES_MIN)
LONG = (Operation("set", (["l"], tuple(range(6_000)))),)


def begun(mesh: Mesh, update: Update) -> Update:
    """Returns a large update whose offloaded work is done."""
    long = mesh["a"].replica.begin_offloaded(update, wall_ms=mesh.wall_ms)
    assert long is not None
    long.work()
    long.use()
    assert long is update.precomputed
    return update


def typed(count: int) -> list[bytes]:
    """Returns the updates that a Yjs editor sends while typing `count` characters."""
    document: Doc[Any] = Doc(client_id=7)
    updates: list[bytes] = []
    document.observe(lambda event: updates.append(event.update))
    text = document.get("text", type=Text)
    for number in range(count):
        text.insert(number, f"{number % 10}")
    return updates


KEYSTROKES = typed(99)
ELEMENTS = tuple(add(f"element {number}") for number in range(300))


@pytest.mark.sampled(3)
@pytest.mark.slow
@pytest.mark.parametrize(
    "update",
    [
        Update(DOCUMENT, LONG),
        Update(LIST, ELEMENTS),
        Update(EntryKey("shop", "m", "LWWMap"), tuple(Operation("put", (f"{n % 90}", n)) for n in range(300))),
        Update(EntryKey("shop", "m", "UWMap"), tuple(Operation("update", ("k", "ORSet", "add", n)) for n in range(99))),
        Update(EntryKey("shop", "t", "Text"), tuple(Operation("insert", (0, f"{n} ")) for n in range(99))),
        Update(EntryKey("shop", "y", "YDocument"), tuple(Operation("merge", (each,)) for each in KEYSTROKES)),
        Update(LIST, ELEMENTS, operation_id="order 7"),
        Update(LIST, ELEMENTS, ttl_ms=60_000),
        Update(
            LIST, ELEMENTS, [(LIST._replace(key="{list}/2"), ELEMENTS), (STOCK._replace(key="{list}"), [increment()])]
        ),
    ],
)
def test_offloaded_update_produces_the_same_event(update: Update, monkeypatch: pytest.MonkeyPatch) -> None:
    usual, apart = Mesh("ab"), Mesh("ab")
    key = update.key
    for mesh in (usual, apart):
        mesh.update("a", key, *update.operations[:1])
    usual["a"].replica.apply(update, wall_ms=usual.wall_ms)
    worked_out = begun(apart, update)
    with monkeypatch.context() as patch:
        patch.setattr(Shard, "update", None)  # nothing is recomputed
        patch.setattr(Shard, "update_all", None)
        result = apart["a"].replica.apply(worked_out, ticket="done", wall_ms=apart.wall_ms)

    assert result.event is not None
    assert [each.key for each in (result.entry, *result.others)] == [each for each, _ in update.parts]
    assert usual.value("a", key) == apart.value("a", key)
    assert usual.digests("a") == apart.digests("a")
    for mesh in (usual, apart):
        mesh.connect("a", "b")
        mesh.settle()
        mesh.restart("a")
    assert usual.digests("a") == apart.digests("a") == apart.digests("b")


@pytest.mark.parametrize("peer_came", ["never", "before", "meanwhile"])
def test_large_result_of_a_turn_is_computed_on_its_snapshot(peer_came: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """The turn has not seen what a peer has added, so it does not remove that."""
    usual, apart = Mesh("ab"), Mesh("ab")
    shown: list[Any] = []
    for mesh in (usual, apart):
        mesh.connect_all()
        mesh.update("a", LIST, add("milk"))
        mesh.settle()
        view = mesh["a"].replica.snapshot(LIST)
        if peer_came == "before":
            mesh.update("b", LIST, add("tea"))
            mesh.settle()
        update = Update(LIST, (Operation("clear", ()), *ELEMENTS), view=view)
        worked_out = begun(mesh, update) if mesh is apart else update
        if peer_came == "meanwhile":
            mesh.update("b", LIST, add("tea"))
            mesh.settle()
        with monkeypatch.context() as patch:
            if mesh is apart and peer_came != "meanwhile":
                patch.setattr(Shard, "update", None)  # nothing is recomputed
            mesh["a"].replica.apply(worked_out, wall_ms=mesh.wall_ms)
        shown.append(view.value())
        view.close()
        mesh.settle()

    assert 300 == len(shown[0])
    assert shown[0] == shown[1]
    held: Any = apart.value("b", LIST)
    assert 300 + (peer_came != "never") == len(held)
    assert usual.digests("a") == apart.digests("a") == apart.digests("b")


def test_small_operation_is_offloaded_if_it_removes_much() -> None:
    mesh = Mesh("a", options=APART)
    mesh.update("a", DOCUMENT, *LONG)
    mesh.update("a", LIST, *(add(f"{number:04}" * 10) for number in range(1_500)))

    def takes_long(key: EntryKey, name: str, *arguments: Any) -> bool:
        return mesh["a"].replica.should_offload([(key, [Operation(name, arguments)])])

    assert takes_long(DOCUMENT, "set", ["by"], "me")  # the first update has to look up its path
    mesh.update("a", DOCUMENT, Operation("set", (["by"], "you")))
    short = (
        takes_long(DOCUMENT, "set", ["by"], "me"),
        takes_long(DOCUMENT, "delete", ["l", 0]),
        takes_long(LIST, "add", 1),
    )
    assert (False, False, False) == short
    assert not takes_long(DOCUMENT, "delete", "no path")
    assert takes_long(DOCUMENT, "delete", ["l"])
    assert takes_long(DOCUMENT, "set", ["l"], 1)
    assert takes_long(LIST, "clear")
    assert not takes_long(STOCK, "reset")


@pytest.mark.parametrize(
    ("part_count", "batch_size", "is_offloaded"), [(200, 100, True), (2_000, 100, False), (10_000, 600, True)]
)
def test_batch_is_not_offloaded_if_its_document_is_far_larger(part_count, batch_size, is_offloaded):
    mesh = Mesh("a", options=APART)
    mesh.update("a", DOCUMENT, Operation("set", (["old"], {str(number): number for number in range(part_count)})))
    mesh.update("a", DOCUMENT, Operation("set", (["by"], "me")))
    batch = [Operation("set", ([str(number)], number)) for number in range(batch_size)]
    assert is_offloaded == mesh["a"].replica.should_offload([(DOCUMENT, batch)])


def test_batch_is_offloaded_if_its_operations_together_remove_much():
    mesh = Mesh("a", options=APART)
    mesh.update("a", DOCUMENT, Operation("set", ([], {str(number): tuple(range(100)) for number in range(100)})))
    mesh.update("a", DOCUMENT, Operation("set", (["by"], "me")))
    deletions = [Operation("delete", ([str(number)],)) for number in range(100)]
    replacement = Operation("update", ([], {str(number): 0 for number in range(100)}))
    malformed = [Operation("update", (7, 7)), Operation("update", (["0", 500], {"a": 1})), Operation("delete", ())]
    for batch, is_offloaded in (deletions, True), ([replacement], True), (deletions[:70], False), (malformed, False):
        assert is_offloaded == mesh["a"].replica.should_offload([(DOCUMENT, batch)])


def test_large_update_without_effect_is_not_repeated_on_the_loop(monkeypatch: pytest.MonkeyPatch) -> None:
    mesh, first = Mesh("a"), EntryKey("shop", "first", "FWWRegister")
    mesh.update("a", first, Operation("set", ("mine",)))
    update = begun(mesh, Update(first, (Operation("set", (tuple(range(6_000)),)),)))
    monkeypatch.setattr(Shard, "update", None)
    result = mesh["a"].replica.apply(update, ticket="done", wall_ms=mesh.wall_ms)
    mesh["a"].sync()

    assert result.event is None
    assert ["done"] == mesh["a"].committed
    assert "mine" == mesh.value("a", first)


def test_large_entry_is_measured_by_a_row_encoded_in_a_thread() -> None:
    mesh = Mesh("a", options=APART)
    mesh.update("a", LIST, *(add(f"{number:04}" * 30) for number in range(1_700)))
    update, replica = Update(LIST, ELEMENTS), mesh["a"].replica
    [row] = replica.unmeasured(update)
    row.work()
    row.use()
    assert [] == replica.unmeasured(update)
    assert replica.begin_offloaded(update, wall_ms=mesh.wall_ms) is not None
    found = replica.read(LIST)
    assert found is not None
    assert len(row.data) + size_of(ELEMENTS) == found.size_bytes


@pytest.mark.slow
def test_offloaded_update_is_recomputed_if_its_entry_changed() -> None:
    mesh = Mesh("a")
    update = begun(mesh, Update(DOCUMENT, (*LONG, Operation("set", (["by"], "long")))))
    mesh.update("a", DOCUMENT, Operation("set", (["by"], "short")))
    mesh["a"].replica.apply(update, wall_ms=mesh.wall_ms)

    assert {"by": "long", "l": tuple(range(6_000))} == mesh.value("a", DOCUMENT)


@pytest.mark.slow
def test_rejected_large_update_reports_why_and_changes_nothing() -> None:
    mesh = Mesh("a")
    update = begun(mesh, Update(DOCUMENT, (*LONG, Operation("move", (["none"], 0, 1)))))
    with pytest.raises(InvalidOperation, match="no list"):
        mesh["a"].replica.apply(update, wall_ms=mesh.wall_ms)

    assert mesh.value("a", DOCUMENT) is None


def test_abandoned_large_updates_do_not_use_up_the_system_limit() -> None:
    replica = Mesh("a")["a"].replica
    for number in range(SYSTEMS_MAX + 1):
        update = Update(LIST._replace(system=f"typo {number}"), ELEMENTS[:1])
        assert replica.begin_offloaded(update, wall_ms=1) is not None

    assert replica.apply(Update(LIST, ELEMENTS[:1]), wall_ms=1).event is not None


@pytest.mark.slow
def test_clock_advances_after_a_large_update_although_the_time_was_set_back() -> None:
    mesh = Mesh("a")
    mesh.update("a", LIST, add("milk"))
    mesh["a"].sync()
    mesh.advance(60)
    mesh["a"].replica.apply(begun(mesh, Update(DOCUMENT, LONG)), wall_ms=mesh.wall_ms)
    mesh["a"].sync()
    before = mesh["a"].replica._systems.clock.time
    mesh.advance(-60)
    mesh.restart("a")

    assert before < mesh["a"].replica._systems.clock.time


@pytest.mark.usefixtures("no_collector")
def test_offloaded_work_is_freed_together_with_its_update() -> None:
    mesh = Mesh("a")
    update = begun(mesh, Update(DOCUMENT, LONG))
    work = weakref.ref(update.precomputed)
    mesh["a"].replica.apply(update, wall_ms=mesh.wall_ms)
    del update

    assert work() is None
