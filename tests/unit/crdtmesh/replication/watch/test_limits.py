"""The limits on the number of watches, on their entries and on their memory."""

from __future__ import annotations

import pytest

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.watch.watches import INTERVAL_MS_MAX, WatchOptions, WatchRefused
from tests.unit.crdtmesh.replication.mesh import LIST, STOCK, add, increment, remove
from tests.unit.crdtmesh.replication.watchers import SETTINGS, Desk, Reader, put


def test_readers_beyond_the_limit_are_refused_and_disconnected_readers_are_evicted() -> None:
    desk = Desk(options=WatchOptions(watches_max=2))
    first = desk.open()
    desk.open()
    with pytest.raises(WatchRefused, match="2 watches") as refused:
        desk.open()
    assert refused.value.is_limit
    desk.watches.park(first, now_ns=0)
    desk.open()
    assert 2 == len(desk.watches)


def test_a_selection_of_too_many_entries_is_refused_and_one_that_grows_too_big_ends() -> None:
    desk = Desk(options=WatchOptions(keys_max=4))
    watch = desk.open()
    for number in range(9):
        desk.update(EntryKey("shop", f"key{number}", "PNCounter"), increment())
    with pytest.raises(WatchRefused) as refused:
        desk.open()
    assert refused.value.is_limit
    desk.turn()
    assert "limit_reached" == watch.end
    assert 0 == desk.watches.held_bytes


def test_watches_over_the_memory_limit_end_after_disconnected_watches_are_evicted() -> None:
    desk = Desk(options=WatchOptions(held_bytes_max=15_000))
    desk.update(LIST, add("x" * 3_000))
    away = desk.open()
    desk.sync()
    desk.watches.park(away, now_ns=0)
    watch = desk.open()
    desk.sync()
    assert watch.end is None
    assert 1 == len(desk.watches)
    third = desk.open()
    desk.sync()
    assert "limit_reached" == third.end
    assert watch.end is None


def test_memory_limit_ends_a_watch_and_never_causes_a_refusal_for_too_many_watches() -> None:
    desk = Desk(options=WatchOptions(held_bytes_max=15_000))
    desk.update(LIST, add("x" * 3_000))
    watches = []
    for _ in range(5):
        watches.append(desk.open())
        desk.sync()
        assert desk.watches.held_bytes <= 15_000
    assert [False] + [True] * 4 == ["memory limit" in watch.detail for watch in watches]


def test_large_strings_count_with_their_real_size() -> None:
    desk, reader = Desk(options=WatchOptions(held_bytes_max=2_000_000)), Reader()
    desk.update(SETTINGS, put("notes", "x" * 100_000))
    watch = desk.open()
    desk.read_all(watch, reader)
    desk.update(SETTINGS, put("notes", "y" * 100_000))
    desk.read_all(watch, reader)
    assert watch.end is None
    assert {SETTINGS: {"notes": "y" * 100_000}} == reader.shown


def test_small_entry_is_not_offloaded_however_often_it_changed() -> None:
    desk, reader = Desk(options=WatchOptions(held_bytes_max=50_000)), Reader()
    for _ in range(2):
        desk.update(STOCK, *[increment()] * 600)
        desk.update(SETTINGS, *[put("size", number) for number in range(600)])
        desk.update(LIST, *[each("milk") for _ in range(300) for each in (add, remove)], add("eggs"))
        watch = desk.open()
        desk.read_all(watch, reader)
        assert watch.end is None
    assert {STOCK: 1_200, SETTINGS: {"size": 599}, LIST: ("eggs",)} == reader.shown


def test_held_bytes_are_released_completely() -> None:
    desk, reader = Desk(), Reader()
    watch = desk.open()
    for number in range(50):
        desk.update(LIST, add(number))
        desk.update(STOCK, increment())
        desk.read_all(watch, reader)
    assert desk.watches.held_bytes == watch.held_bytes > 0
    desk.watches.park(watch, now_ns=0)
    desk.advance_ms(60_000)
    desk.sync()
    assert 0 == desk.watches.held_bytes


@pytest.mark.parametrize("interval_ms", [-1, INTERVAL_MS_MAX + 1])
def test_an_interval_out_of_bounds_is_refused(interval_ms: int) -> None:
    with pytest.raises(WatchRefused):
        Desk().open(interval_ms=interval_ms)
