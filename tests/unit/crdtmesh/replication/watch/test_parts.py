"""Watches of collections with many parts decode only what has changed, and report what a whole comparison reports."""

import random
from typing import Any
from unittest.mock import Mock

import pytest

from crdtmesh.crdts.core.divisible import FEW_PARTS
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.parts import DIVISIBLE, SETS
from crdtmesh.crdts.removals import removal_of
from crdtmesh.edge.grpc_api.state import watch as endpoint
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.watch.differences import TOUCHED_MAX, Shown, difference
from crdtmesh.replication.watch.subscription import Selection, WatchKind
from tests.unit.crdtmesh.replication.mesh import Mesh
from tests.unit.crdtmesh.replication.watchers import SETTINGS, Desk, Reader, put

COUNT = FEW_PARTS + 8


def names(*, is_large: bool) -> list[str]:
    return [f"{number}{'x' * (number % 19 + 700 * is_large)}" for number in range(COUNT)]


def write(type_name: str, key: str, value: Any) -> Operation:
    if type_name in SETS:
        return Operation("add", (key,))
    return {
        "JsonDocument": Operation("set", ((key, type(value).__name__), value)),
        "LWWMap": put(key, value),
        "ORMultiMap": Operation("add_binding", (key, value)),
        "PNCounterMap": Operation("increment", (key, 1)),
    }.get(type_name, Operation("update", (key, "ORSet" if value else "TwoPhaseSet", "add", value)))


def random_operation(type_name: str, keys: list[str], rng: random.Random) -> Operation:
    key = rng.choice(keys[:12])
    if type_name == "GSet":
        return Operation("add", (rng.choice([key, True, 1.0, rng.randrange(99)]),))
    if rng.random() < 0.6:
        return write(type_name, key, rng.choice([None, 0, 1, True, 1.0, "a"]))
    return Operation("delete", ((key,),)) if type_name == "JsonDocument" else Operation("remove", (key,))


@pytest.mark.sampled(2)
@pytest.mark.slow
@pytest.mark.parametrize("is_large", [False, True])
@pytest.mark.parametrize("type_name", sorted(DIVISIBLE))
def test_readers_of_any_pace_get_the_difference_of_the_whole_values(type_name: str, *, is_large: bool) -> None:
    rng, mesh = random.Random(f"{type_name} {is_large}"), Mesh("ab")
    mesh.connect_all()
    desk, entry, keys = Desk(mesh=mesh), EntryKey("shop", "all", type_name), names(is_large=is_large)
    desk.update(entry, write(type_name, keys[-1], 2))
    watches = [desk.open() for _ in range(3)]
    seen: dict[int, Any] = {}
    batched: dict[int, Any] = {}
    checked = 0
    for step in range(120):
        if step % 50 == 0:
            desk.update(entry, *(write(type_name, key, 2) for key in keys))
        elif step % 50 == 48:
            desk.update(entry, removal_of(type_name))
        else:
            mesh.update(rng.choice("ab"), entry, random_operation(type_name, keys, rng))
        if rng.random() < 0.3:
            mesh.drain()
        desk.sync()
        state = desk.state().get(entry)
        for watch in [each for each in watches if each.queue]:
            value = batched.setdefault(watch.number, state)
            if rng.random() > 1 / watch.number**2:
                continue
            old = seen.get(watch.number)
            match watch.queue[0].resolved().events:
                case []:
                    assert repr(old) == repr(value)
                case [event] if event.kind is WatchKind.CHANGED:
                    expected = difference(type_name, None if old is None else Shown(0, old), Shown(0, value))
                    assert repr(expected) == repr(event.difference)  # `repr` tells True from 1, and shows the order
                    checked += 1
                case [event]:
                    assert repr((old, value)) == repr((event.old, event.new))
            seen[watch.number] = batched.pop(watch.number)
            desk.watches.advance(watch)
    assert checked > 10


def watched_settings(selection: Selection, *, is_large: bool = False) -> tuple[Desk, list[Any]]:
    desk = Desk()
    desk.update(SETTINGS, *(put(key, [0]) for key in names(is_large=is_large)))
    watches = [desk.open(selection) for _ in range(3)]
    for watch in watches:
        desk.read_all(watch, Reader())
    return desk, watches


@pytest.mark.parametrize("is_notified", [True, False])
@pytest.mark.parametrize("is_large", [False, True])
def test_only_the_changed_key_is_decoded(*, is_large: bool, is_notified: bool) -> None:
    desk, (watch, *_) = watched_settings(Selection(system="shop"), is_large=is_large)
    before = watch.shown[SETTINGS].table()
    desk.node.replica.update(SETTINGS, [put("new", [1])], ticket=None, wall_ms=desk.mesh.wall_ms)
    if is_notified:
        desk.sync()
    else:
        desk.watches.changed(SETTINGS, now_ns=desk.mesh.now_ns)
        desk.watches.tick(now_ns=desk.mesh.now_ns)
    assert {"new": (1,)} == watch.shown[SETTINGS].table().unshared(before)


def test_change_whose_notification_is_lost_is_still_reported() -> None:
    desk, (watch, *_) = watched_settings(Selection(system="shop"))
    desk.node.replica.update(SETTINGS, [put("lost", 1)], ticket=None, wall_ms=desk.mesh.wall_ms)
    desk.node.replica.take_events()
    desk.update(SETTINGS, put("next", 1))
    desk.sync()
    assert ["lost", "next"] == [each.key for each in watch.queue[0].resolved().events[0].difference.keys]


@pytest.mark.slow
@pytest.mark.parametrize("count", [TOUCHED_MAX, TOUCHED_MAX + 1])
def test_bulk_change_is_reported_completely(count: int) -> None:
    desk, (watch, *_) = watched_settings(Selection(system="shop"), is_large=True)
    desk.update(SETTINGS, *(put(f"new {number}", 1) for number in range(count)))
    desk.sync()
    assert count == len(watch.queue[0].resolved().events[0].difference.keys)


@pytest.mark.parametrize("is_latest", [False, True])
@pytest.mark.parametrize("is_large", [False, True])
def test_change_is_encoded_once_for_all_watches(monkeypatch: Any, *, is_large: bool, is_latest: bool) -> None:
    desk, watches = watched_settings(Selection(system="shop", is_latest=is_latest), is_large=is_large)
    fill = Mock(wraps=endpoint._fill_content)
    monkeypatch.setattr(endpoint, "_fill_content", fill)
    desk.update(SETTINGS, put("new", None))
    desk.sync()

    first, *others = (endpoint._batch_to_proto(watch.queue[0].resolved(), "") for watch in watches)

    assert 1 == fill.call_count
    assert [first, first] == others
    assert first.changes[0].HasField("value" if is_latest else "map")
