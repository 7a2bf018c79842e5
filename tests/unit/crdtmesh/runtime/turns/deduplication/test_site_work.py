"""Another mesh's durable call is applied once after a lost reply, and its records end with it."""

import pytest

from crdtmesh.runtime.durable.delivery.sites import site_calls
from crdtmesh.runtime.messages import CallExtra
from crdtmesh.runtime.turns.deduplication import site_work
from tests.unit.crdtmesh.runtime.durable.delivery.sites.sites import Shop
from tests.unit.crdtmesh.runtime.turns.retry_mesh import (
    BOOKS,
    CRDT,
    DAY_MS,
    FINAL,
    FIRST,
    HANG,
    HOUR_MS,
    MINUTE_MS,
    SINGLE_WRITER,
    STATELESS,
    WORK,
    RetryMesh,
)


def store(shop):
    node = shop["a"]
    node.call(FIRST, "echo", WORK, extra=CallExtra({}, None, scheduled_ms=node.wall_ms))
    shop.step()


def records(mesh):
    replica = mesh["a"].replica
    views = [replica.read(key) for key in replica.marked(site_work.TYPE, site_work.MARK)]
    return sum(len(view.value()) for view in views if view is not None)


@pytest.mark.parametrize("first", [STATELESS, CRDT, SINGLE_WRITER])
@pytest.mark.parametrize("does", ["nested", "forward"])
def test_call_whose_reply_was_lost_does_not_run_again_a_day_later(first, does):
    mesh = RetryMesh(first, does)
    shop = Shop(mesh)
    store(shop)
    assert 1 == shop.send()
    shop.break_line()
    mesh.wait(DAY_MS)
    mesh.crash("a")

    mesh.shop = shop
    mesh.wait(MINUTE_MS)

    assert (1, 1) == (mesh.ran[FIRST], mesh.ran[BOOKS])
    assert mesh.is_finished()


@pytest.mark.parametrize("first", [STATELESS, CRDT])
def test_task_that_a_remote_call_requests_is_recorded_until_that_call_has_ended(first):
    mesh = RetryMesh(first, "effect")
    mesh.failure = FINAL
    mesh.begin("remote")
    mesh.wait(HOUR_MS)
    assert 1 == len(mesh["a"].runtime.finished_tasks)

    mesh.failure = None
    mesh.retry()
    mesh.wait(HOUR_MS)

    assert 1 == mesh.ran[BOOKS]
    assert 0 == len(mesh["a"].runtime.finished_tasks)


def test_call_that_was_cancelled_during_its_route_is_not_done():
    mesh = RetryMesh(STATELESS)
    mesh.failure = HANG
    mesh.begin("remote")
    ((_, _, _, number),) = mesh.shop.on_line
    mesh["a"].cancel(number)
    mesh.deliver()

    (key,) = mesh["a"].replica.marked(site_work.TYPE, site_work.MARK)
    assert [1] == [record[-1] for record in mesh["a"].value(key)]


def test_confirmed_calls_leave_no_record_and_the_last_one_expires():
    mesh = RetryMesh(STATELESS)
    mesh.begin("remote")
    for _ in range(5):
        store(mesh.shop)
        mesh.wait(1_000)

    assert 6 == mesh.ran[BOOKS]
    assert 1 == records(mesh)
    mesh.wait(site_work.RETAINED_MS + DAY_MS)
    assert 0 == records(mesh)


def test_dropped_dead_letter_holds_nothing_after_its_record_has_expired():
    mesh = RetryMesh(STATELESS, "nested", books=CRDT)
    mesh.failure = FINAL
    mesh.begin("remote")
    replica = mesh["a"].replica
    mesh.wait(6 * DAY_MS)
    assert any(replica.read(key) for key in replica.marked("ORSet", "books\0operations"))

    mesh.wait(3 * DAY_MS)
    mesh.wait(HOUR_MS)

    assert not any(replica.read(key) for key in replica.marked("ORSet", "books\0operations"))


def test_unconfirmed_calls_are_forgotten_before_an_open_one(monkeypatch):
    monkeypatch.setattr(site_work, "RECORDS_MAX", 4)
    monkeypatch.setattr(site_calls, "CONFIRMED_MAX", 0)
    mesh = RetryMesh(STATELESS, "nested")
    mesh.failure = FINAL
    mesh.begin("remote")
    mesh.failure = None
    for _ in range(10):
        store(mesh.shop)
        mesh.wait(1_000)
    mesh.wait(HOUR_MS)
    assert records(mesh) <= 4
    mesh.others(1)

    mesh.retry()

    assert 11 == mesh.ran[BOOKS]
    assert mesh.is_finished()


def test_call_that_only_writes_a_single_writer_state_needs_no_record():
    mesh = RetryMesh(SINGLE_WRITER, "nested")
    mesh.shop = Shop(mesh)
    node = mesh.shop["a"]
    node.call(FIRST, "add", b"other", extra=CallExtra({}, None, scheduled_ms=node.wall_ms))
    mesh.wait(1_000)

    assert (0, 0) == (mesh.shop.pending(), records(mesh))
