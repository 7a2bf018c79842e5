"""The load of the benchmarks' clients."""

from types import SimpleNamespace

from benchmarks import load


async def test_paced_latency_includes_the_wait_behind_a_stalled_call(monkeypatch):
    clock = SimpleNamespace(now_s=0)
    monkeypatch.setattr(load, "time", SimpleNamespace(perf_counter=lambda: clock.now_s))

    async def stall_once():
        clock.now_s = 10

    assert [10, 9, 8] == await load.paced(stall_once, 1, load.Job(seconds=3))
