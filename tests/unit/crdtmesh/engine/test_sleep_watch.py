"""Which gaps in a node's clocks count as sleep."""

import pytest

from crdtmesh.engine.sleep_watch import SleepWatch

SECOND_NS = 1_000_000_000


@pytest.mark.parametrize(
    ("readings_s", "wakes_s"),
    [
        ([(second, second) for second in range(60)], []),
        ([(5, 5)], []),
        ([(20, 20), (21, 21)], [0]),
        ([(1, 4), (2, 5), (3, 606)], [3, 600]),
    ],
    ids=["idle", "stalled", "stopped", "suspended twice"],
)
async def test_each_suspend_and_long_stop_is_reported_once(readings_s: list[tuple[int, int]], wakes_s: list[int]):
    clocks = {"monotonic": 0, "uptime": 0}
    wakes = []
    watch = SleepWatch(
        clock_ns=lambda: clocks["monotonic"] * SECOND_NS,
        uptime_ns=lambda: (100 + clocks["uptime"]) * SECOND_NS,  # the machine has slept before the node started
        wall_ms=lambda: clocks["uptime"] * 1_000,
        on_wake=wakes.append,
    )
    for monotonic_s, uptime_s in readings_s:
        clocks.update(monotonic=monotonic_s, uptime=uptime_s)
        watch.check()
    watch.close()
    assert [seconds * SECOND_NS for seconds in wakes_s] == wakes


@pytest.mark.parametrize(("step_s", "expected"), [(5, []), (-86_400, []), (10, [0]), (86_400, [0])])
async def test_forward_step_of_the_wall_clock_is_a_sleep_of_unknown_length(step_s: int, expected: list[int]):
    clocks = {"wall_ms": 1_700_000_000_000}
    wakes = []
    watch = SleepWatch(clock_ns=int, uptime_ns=int, wall_ms=lambda: clocks["wall_ms"], on_wake=wakes.append)
    clocks["wall_ms"] += step_s * 1_000
    watch.check()
    watch.check()
    watch.close()
    assert expected == wakes
