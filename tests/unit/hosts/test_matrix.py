import random
from itertools import pairwise

import pytest

from tests.hosts.matrix import (
    BRIEF,
    NETWORKS,
    PROCESSES,
    SIZES,
    bridge,
    brief,
    full,
    halves,
    one_way,
    ring,
    single,
    split,
    whole,
)
from tests.hosts.shape import CUT, Weather

SEEDS = range(20)


def cut(weather: Weather) -> set[tuple[int, int]]:
    return {pair for pair, shape in weather.links.items() if shape is CUT}


def reached(weather: Weather, size: int, start: int) -> set[int]:
    """Returns the hosts that a host can reach over bidirectional links, directly or indirectly."""
    gone = cut(weather)
    found, new = {start}, {start}
    while new:
        new = {b for a in new for b in range(size) if b not in found and (a, b) not in gone and (b, a) not in gone}
        found |= new
    return found


def test_whole_matrix_combines_every_size_network_fault_and_host_fault() -> None:
    names = [cell.name for cell in whole()]
    alone = {"3-sites-none", "5-sites-none", "3-single-none", "5-single-none", "3-full-none", "5-ring-none"}
    rolling = {"3-clean-restart", "3-clean-update", "3-clean-sdks"}

    assert 156 == len(set(names)) == len(names)
    assert alone | rolling == set(names) - {
        f"{size}-{network}-{process}"
        for size in SIZES
        for network, network_fault in NETWORKS.items()
        for process, host_fault in PROCESSES.items()
        if not network_fault.is_alone and not host_fault.is_rolling
    }


def test_cells_that_share_a_mesh_follow_each_other() -> None:
    kinds = [(cell.size, cell.host_fault.is_rolling) for cell in whole()]

    assert len(set(kinds)) == 1 + sum(before != kind for before, kind in pairwise(kinds))


def test_faults_last_as_long_as_what_they_are_to_show_takes() -> None:
    lasting = {cell.name: cell.seconds for cell in whole()}

    assert 60 == lasting["5-split-none"]
    assert 20 < lasting["9-wan-pause"]
    assert all(seconds >= 8 for seconds in lasting.values())


def test_brief_matrix_has_every_host_fault_and_is_short() -> None:
    cells = list(brief())

    assert set(BRIEF) == {cell.name for cell in cells}
    assert {name for name, fault in PROCESSES.items() if not fault.is_rolling} == {cell.process for cell in cells}
    assert 45 > sum(cell.seconds for cell in cells)


@pytest.mark.parametrize("size", SIZES)
def test_a_partition_leaves_two_halves_and_nothing_between(size: int) -> None:
    for seed in SEEDS:
        left, right = halves(size, random.Random(seed))
        weather = split(size, random.Random(seed))
        assert left == reached(weather, size, min(left))
        assert right == reached(weather, size, min(right))
        assert size // 2 == len(left)
        assert frozenset(range(size)) == left | right


@pytest.mark.parametrize("size", SIZES)
def test_over_a_bridge_everybody_is_reached_but_not_directly(size: int) -> None:
    for seed in SEEDS:
        weather = bridge(size, random.Random(seed))
        assert set(range(size)) == reached(weather, size, 0)
        assert cut(weather)


@pytest.mark.parametrize("size", SIZES)
def test_one_way_partition_keeps_the_other_direction(size: int) -> None:
    for seed in SEEDS:
        gone = cut(one_way(size, random.Random(seed)))
        assert gone
        assert set() == {(b, a) for a, b in gone} & gone
        assert 1 == len({a for a, _ in gone})


@pytest.mark.parametrize("size", SIZES)
def test_a_single_host_and_all_others_do_not_reach_each_other(size: int) -> None:
    for seed in SEEDS:
        weather = single(size, random.Random(seed))
        assert [1, size - 1] == sorted({len(reached(weather, size, start)) for start in range(size)})


@pytest.mark.parametrize("size", SIZES)
def test_full_partition_isolates_every_host(size: int) -> None:
    weather = full(size, random.Random(1))
    assert [{start} for start in range(size)] == [reached(weather, size, start) for start in range(size)]


@pytest.mark.parametrize("size", NETWORKS["ring"].sizes)
def test_in_a_ring_each_host_reaches_two_neighbours_and_all_others_by_them(size: int) -> None:
    for seed in SEEDS:
        weather = ring(size, random.Random(seed))
        assert size * (size - 3) == len(cut(weather))
        assert {size - 3} == {sum(a == host for a, _ in cut(weather)) for host in range(size)}
        assert set(range(size)) == reached(weather, size, 0)


def test_deaths_count_as_false_only_if_all_hosts_are_reachable() -> None:
    connected = {cell.name for cell in whole() if cell.is_connected and cell.size == 3}

    assert {
        f"3-{network}-{process}"
        for network in ("clean", "wan", "loss")
        for process in ("none", "diskfull", "syncerror")
    } | {"3-sites-none"} == connected
