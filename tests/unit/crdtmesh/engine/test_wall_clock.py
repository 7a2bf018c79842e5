"""The wall clock counts on from the disk's last time while the machine's clock is not set."""

from crdtmesh.engine.wall_clock import SET_SINCE_MS, WallClock

STORED_MS = SET_SINCE_MS + 5_000


def test_unset_clock_counts_on_until_it_is_set():
    times, leads = {"machine_ms": 1_000, "clock_ns": 7 * 10**9}, []
    clock = WallClock(
        lambda: times["machine_ms"], lambda: times["clock_ns"], stored_ms=lambda: STORED_MS, on_lead=leads.append
    )
    assert STORED_MS == clock.now_ms()
    times.update(machine_ms=3_000, clock_ns=9 * 10**9)
    assert STORED_MS + 2_000 == clock.now_ms()
    times["machine_ms"] = STORED_MS + 60_000
    assert STORED_MS + 60_000 == clock.now_ms()
    assert [STORED_MS - 1_000, STORED_MS - 1_000, 0] == leads


def test_empty_disk_leaves_the_machines_time():
    assert 1_000 == WallClock(lambda: 1_000, lambda: 0, stored_ms=lambda: 0, on_lead=lambda _: None).now_ms()
