"""The audit: if two replicas have the same applied set but differ, each recovers what it has lost."""

from __future__ import annotations

import random

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from tests.unit.crdtmesh.replication.mesh import LIST, STOCK, Mesh, add, increment, remove

ONE_SHARD = ReplicationOptions(shards=1)
KEYS = [EntryKey("shop", f"key{number:03}", "ORSet") for number in range(200)]


def lose(mesh: Mesh, name: str, key: EntryKey, *, odd: bool = False) -> None:
    """Simulates corruption by deleting an entry, or only its odd dots, from a node's memory."""
    shard = mesh.shard(name, key)
    entry = shard.entries.find(key[1:])
    assert entry is not None
    entry.store = entry.data_type.restrict(entry.store, lambda dot: odd and dot & 1 == 0)
    entry.version += 1
    shard._mark(entry)


def pass_minutes(mesh: Mesh, minutes: int) -> None:
    for _ in range(minutes):
        mesh.advance(60)
        mesh.drain()


def test_audit_of_equal_replicas_counts_no_mismatch() -> None:
    mesh = Mesh("ab")
    mesh.connect_all()
    for key in KEYS:
        mesh.update("a", key, add(1))
    mesh.drain()
    for _ in range(10):
        mesh.advance(60)
        mesh.drain()
    counters = [mesh[name].replica.counters() for name in "ab"]
    assert 15 < sum(each["audit.compared"] for each in counters)
    assert 0 == sum(each["audit.mismatches"] for each in counters)


@pytest.mark.slow
@pytest.mark.parametrize("loser", "abc")
def test_entry_that_one_of_three_replicas_has_lost_is_restored(loser: str) -> None:
    mesh = Mesh("abc", options=ONE_SHARD)
    mesh.connect_all()
    for key in KEYS:
        mesh.update("a", key, add(1), add(2))
    mesh.drain()
    mesh.update("b", KEYS[9], remove(1))
    mesh.drain()
    lose(mesh, loser, KEYS[7])
    lose(mesh, loser, KEYS[8], odd=True)
    pass_minutes(mesh, 12)
    assert [(1, 2)] * 3 == mesh.values(KEYS[7]) == mesh.values(KEYS[8])
    assert [(2,)] * 3 == mesh.values(KEYS[9])
    assert "entry_restored" in mesh.alarms(loser)
    assert 2 == mesh[loser].replica.counters()["audit.restored"]
    (warning,) = mesh[loser].replica.audit_warnings()
    assert "'key007'" in warning or "'key008'" in warning
    assert [] == [text for name in "abc" if name != loser for text in mesh[name].replica.audit_warnings()]


@pytest.mark.parametrize(
    ("type_name", "operations"),
    [
        ("PNCounter", [increment(3), increment(4)]),
        ("LWWRegister", [Operation("set", ("a price",))]),
        ("PNCounterMap", [Operation("increment", ("milk", 2)), Operation("increment", ("eggs", 1))]),
        ("ORMap", [Operation("update", ("stock", "PNCounter", "increment", 2))]),
        ("JsonDocument", [Operation("set", (["order", "lines"], [1, {"of": "milk"}]))]),
    ],
)
def test_lost_entry_of_any_type_is_restored_completely(type_name: str, operations: list[Operation]) -> None:
    mesh = Mesh("ab", options=ONE_SHARD)
    mesh.connect_all()
    keys = [EntryKey("shop", f"{type_name}{number}", type_name) for number in range(3)]
    for key in keys:
        for name, operation in zip("abab", operations, strict=False):
            mesh.update(name, key, operation)
            mesh.drain()
    before = [mesh.value("a", key) for key in keys]
    lose(mesh, "a", keys[0])
    lose(mesh, "b", keys[1], odd=True)
    pass_minutes(mesh, 8)
    assert before == [mesh.value("a", key) for key in keys] == [mesh.value("b", key) for key in keys]
    mesh.update("b", keys[0], operations[0])
    mesh.drain()
    assert mesh.agree()


def test_restored_entry_survives_a_restart() -> None:
    mesh = Mesh("ab", options=ONE_SHARD)
    mesh.connect_all()
    mesh.update("a", LIST, add("milk"), add("eggs"))
    mesh.drain()
    lose(mesh, "b", LIST)
    pass_minutes(mesh, 6)
    mesh.restart("b")
    assert ("eggs", "milk") == mesh.value("b", LIST)


def test_deleted_entry_stays_deleted_where_a_peer_has_lost_another() -> None:
    """Both indexes have trimmed the removal. An entry that both nodes lack is not lost."""
    mesh = Mesh("ab", options=ONE_SHARD)
    mesh.connect_all()
    for key in KEYS[:20]:
        mesh.update("a", key, add(1))
    mesh.drain()
    mesh.update("b", KEYS[3], remove(1))
    mesh.drain()
    mesh.forget_all("a")
    mesh.forget_all("b")
    lose(mesh, "a", KEYS[4])
    pass_minutes(mesh, 6)
    assert [None, None] == mesh.values(KEYS[3])
    assert [(1,), (1,)] == mesh.values(KEYS[4])


def test_counter_that_lost_increments_is_restored_without_double_counting() -> None:
    mesh = Mesh("ab", options=ONE_SHARD)
    mesh.connect_all()
    mesh.update("a", STOCK, increment(3))
    mesh.drain()
    entry = mesh.shard("b", STOCK).entries.find(STOCK[1:])
    assert entry is not None
    before = entry.data_type.copy(entry.store)
    mesh.update("a", STOCK, increment(4))
    mesh.drain()
    entry.store = before
    mesh.shard("b", STOCK)._mark(entry)
    pass_minutes(mesh, 6)
    assert [7, 7] == mesh.values(STOCK)
    assert mesh.agree()


def test_event_with_two_contents_converges_to_one_of_them() -> None:
    mesh = Mesh("ab", options=ONE_SHARD)
    mesh.connect_all()
    mesh.update("a", LIST, add("milk"))
    mesh.drain()
    entry = mesh.shard("b", LIST).entries.find(LIST[1:])
    assert entry is not None
    other = Mesh("c")
    other.update("c", LIST, add("eggs"))
    (dot,) = entry.data_type.dots(entry.store)
    [eggs] = other.shard("c", LIST).entries.find(LIST[1:]).store.keys
    entry.store = type(entry.store)({eggs: dot})
    mesh.shard("b", LIST)._mark(entry)
    pass_minutes(mesh, 6)
    assert mesh.agree()
    assert mesh.value("a", LIST) in (("milk",), ("eggs",))


@pytest.mark.parametrize("is_new", [True, False])
def test_dot_that_is_live_in_two_entries_does_not_block_the_repair_of_a_third_replica(is_new: bool) -> None:
    """Two machines with one replica id use the same dot for different keys, and the audit keeps both elements."""
    first, second = KEYS[:2]
    mesh = Mesh("abc", options=ONE_SHARD)
    if not is_new:
        mesh.update("c", LIST, add("salt"))
    mesh.connect("a", "b")
    mesh.update("a", first, add("milk"))
    mesh.update("a", second, add("tea"))
    mesh.drain()
    shard = mesh.shard("b", first)
    owner, other = shard.entries.find(first[1:]), shard.entries.find(second[1:])
    other.store = type(other.store)(other.store.keys | owner.store.keys)
    shard._mark(other)
    pass_minutes(mesh, 6)
    assert "entry_restored" in mesh.alarms("a")

    mesh.connect("a", "c")
    mesh.drain()
    assert ("milk",) == mesh.value("c", first)
    assert "tea" in mesh.value("c", second)
    pass_minutes(mesh, 6)
    assert [("milk",)] * 3 == mesh.values(first)
    assert [("tea", "milk")] * 3 == mesh.values(second)


@pytest.mark.sampled(1)
@pytest.mark.slow
@pytest.mark.parametrize("seed", range(5))
def test_lost_entry_is_restored_while_other_entries_are_written(seed: int) -> None:
    """Updates and removals arrive late, and none of them may be undone."""
    rng = random.Random(seed)
    mesh = Mesh("abc", seed=seed, options=ONE_SHARD)
    mesh.connect_all()
    held: dict[EntryKey, set[int]] = {key: set() for key in KEYS[:12]}
    for key, elements in held.items():
        mesh.update("a", key, add(0))
        elements.add(0)
    mesh.drain()
    lost = rng.sample(KEYS[:6], 3)
    for key in lost:
        lose(mesh, rng.choice("abc"), key)
    for number in range(1, 300):
        name, key = rng.choice("abc"), rng.choice(KEYS[6:12])
        shown = mesh.value(name, key)
        if rng.random() < 0.5 and isinstance(shown, tuple) and shown:
            element = rng.choice(shown)
            mesh.update(name, key, remove(element))
            held[key].discard(element)
        else:
            mesh.update(name, key, add(number))
            held[key].add(number)
        mesh.advance(rng.choice((0.01, 0.5, 2)))
        if rng.random() < 0.7:
            mesh.drain()
    pass_minutes(mesh, 12)
    assert mesh.agree()
    assert {key: tuple(sorted(elements)) or None for key, elements in held.items()} == {
        key: mesh.value("b", key) for key in held
    }
