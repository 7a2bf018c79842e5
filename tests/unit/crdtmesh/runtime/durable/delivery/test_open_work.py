"""The index of the work that can still run."""

import cProfile
import pstats

import pytest

from crdtmesh.runtime.durable.delivery import open_work
from crdtmesh.runtime.messages import Call, CallExtra
from crdtmesh.runtime.turns.deduplication.task_pins import pin_of
from tests.unit.crdtmesh.runtime.mesh import CALLER, TYPE_URL
from tests.unit.crdtmesh.runtime.turns.retry_mesh import FINAL, FIRST, PRINTER, STATELESS, WORK, RetryMesh


def store(mesh, actor, count):
    """Stores due calls of the work. Those of `PRINTER` become dead letters, and those of a paused `FIRST` wait."""
    extra = CallExtra({}, None, scheduled_ms=mesh["a"].wall_ms)
    for start in range(0, count, 100):
        calls = [Call(10**8 + start + number, actor, "echo", TYPE_URL, WORK, 0, extra) for number in range(100)]
        mesh.runtime("a").invoke(CALLER, calls)
        mesh.deliver()
        mesh.wait(50)


def function_calls_of_routes(dead_count, waiting_count):
    mesh = RetryMesh(STATELESS)
    mesh.failure = FINAL
    mesh.pause(True)
    store(mesh, PRINTER, dead_count)
    store(mesh, FIRST, waiting_count)
    mesh.others(10)
    mesh.wait(1_000, step_ms=10)
    assert dead_count == len(mesh.dead_letters())
    mesh.others(100)  # fills the cache of decoded entries, so that both sides pay for packing
    mesh["a"].events.clear()  # the harness scans them
    with cProfile.Profile() as profile:
        mesh.others(100)
    return pstats.Stats(profile).total_calls


@pytest.mark.parametrize(
    ("dead_count", "waiting_count"),
    [pytest.param(300, 1_200, marks=pytest.mark.slow), pytest.param(10_000, 100_000, marks=pytest.mark.long)],
)
def test_write_costs_no_more_with_dead_letters_and_waiting_tasks(dead_count, waiting_count):
    assert function_calls_of_routes(dead_count, waiting_count) < 1.05 * function_calls_of_routes(0, 0)


@pytest.mark.stand_in
def test_all_work_counts_as_open_until_the_index_is_built_after_a_start(monkeypatch):
    monkeypatch.setattr(open_work, "SLICE", 1)
    mesh = RetryMesh(STATELESS)
    mesh.pause(True)
    for origin in ("call", "message", "job"):
        mesh.begin(origin)
    mesh.crash("a")
    work = mesh["a"].runtime._scheduler.work
    assert work.can_run(b"12345678")

    mesh.wait(1_000, step_ms=100)

    assert not work.can_run(b"12345678")
    assert [True] * 3 == [work.can_run(pin_of(call.key)) for call in mesh["a"].runtime.reports.pending_work()]
