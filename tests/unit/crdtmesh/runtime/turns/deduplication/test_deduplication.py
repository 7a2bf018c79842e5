"""Stored work changes each state once, whatever its origin, however late and for whatever reason it runs again."""

from itertools import product

import pytest

from crdtmesh.common.call_metadata import RAISED_METADATA
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.state.entries.operation_ids import PRUNE_EVERY
from crdtmesh.replication.update import Update
from crdtmesh.runtime.durable.tasks.task import FORCED_NOTE
from crdtmesh.runtime.state import state_lineage
from tests.unit.crdtmesh.runtime.turns.retry_mesh import (
    BOOKS,
    CRDT,
    DAY_MS,
    FINAL,
    FIRST,
    HANG,
    HOUR_MS,
    MINUTE_MS,
    PRINTER,
    SINGLE_WRITER,
    STATELESS,
    RetryMesh,
    retry_after,
)

ORIGINS = ("call", "message", "cron", "job", "remote")
STATES = (STATELESS, CRDT, SINGLE_WRITER)
DOINGS = ("write", "nested", "effect", "pipe", "forward")
TARGETS = ("idle", "busy", "absent")
REASONS = ("backoff", "retry after", "pause", "dead letter", "restart")
DELAYS = {"minute": MINUTE_MS, "hour": HOUR_MS, "six days": 6 * DAY_MS}

# Most cells shrink the target's window of 1,024 ids, because 2,000 routes take seconds.
SMALL_WINDOW = 40


@pytest.fixture
def small_window(monkeypatch):
    monkeypatch.setattr(state_lineage, "OPERATION_IDS_PER_KEY_MAX", SMALL_WINDOW)


def is_possible(origin, first, does, target, reason, delay):
    return not (
        (origin == "job" and first != STATELESS)
        or (does == "write" and first == STATELESS)
        or (target != "idle" and does not in ("pipe", "forward"))
        or (reason == "retry after" and delay == "six days")  # a handler may postpone its work by a day
        or (origin == "remote" and reason == "pause")  # a pause holds only the work that its own mesh stores
    )


CELLS = [cell for cell in product(ORIGINS, STATES, DOINGS, TARGETS, REASONS, DELAYS) if is_possible(*cell)]


def covering_pairs(cells):
    """Returns a few cells that together have every pair of values."""
    pairs = {cell: {(one, other) for one in cell for other in cell} for cell in cells}
    missing, chosen = set().union(*pairs.values()), []
    while missing:
        chosen.append(max(cells, key=lambda cell: len(pairs[cell] & missing)))
        missing -= pairs[chosen[-1]]
    return chosen


def run_again(mesh, origin, target, reason, delay_ms, busy_count):
    mesh.failure = {"retry after": retry_after(delay_ms), "dead letter": FINAL, "restart": HANG}.get(reason, "jam")
    mesh.begin(origin)
    if reason in ("pause", "restart"):
        mesh.pause(True)
    if reason == "restart":
        mesh.crash("a")
        if mesh.shop is not None:
            mesh.shop.runtime("a").remote_calls.stream_lost(FIRST.system, "cut")
    if target == "absent":
        mesh.lose_books()
    mesh.wait(delay_ms * 9 // 10)
    # Other tasks are what makes a state drop its old records.
    if target != "absent":
        mesh.others(busy_count if target == "busy" else PRUNE_EVERY // 2 + 1)
    mesh.others(PRUNE_EVERY // 2 + 1, FIRST)
    mesh.failure = None
    assert 0 == mesh.ran[PRINTER]
    assert (reason == "dead letter") == bool(mesh.dead_letters())
    mesh.pause(False)
    mesh.retry()
    mesh.wait(delay_ms // 5)
    if target == "absent":
        mesh.wait(HOUR_MS)
        mesh.connect_books()
    mesh.wait(10 * MINUTE_MS)


def check_cell(origin, first, does, target, reason, delay, *, busy_count=2 * SMALL_WINDOW):
    is_timed = reason == "backoff" or (origin == "remote" and reason == "restart")
    mesh = RetryMesh(first, does, backoff_ms=DELAYS[delay] if is_timed else 1_000)
    run_again(mesh, origin, target, reason, DELAYS[delay], busy_count)

    assert [] == [letter.reason for letter in mesh.dead_letters()]
    assert mesh.is_finished()
    assert 1 == mesh.ran[FIRST] or first == STATELESS
    assert int(does != "write") == mesh.ran[BOOKS]
    assert int(does != "nested") == mesh.ran[PRINTER]


@pytest.mark.sampled(3)
@pytest.mark.slow
@pytest.mark.parametrize("cell", covering_pairs(CELLS), ids="-".join)
def test_each_state_changes_once_for_every_pair_of_circumstances(cell, small_window):
    check_cell(*cell)


@pytest.mark.long
@pytest.mark.parametrize("cell", CELLS, ids="-".join)
def test_each_state_changes_once_in_every_combination(cell, small_window):
    check_cell(*cell)


@pytest.mark.long
@pytest.mark.slow
def test_dead_letter_is_booked_once_after_2000_routes_of_other_actors():
    check_cell("call", STATELESS, "forward", "busy", "dead letter", "hour", busy_count=2_000)


def raised_values(mesh):
    """Returns the `RAISED_METADATA` of each attempt that has reached `BOOKS` by a forward."""
    return [extra.metadata.get(RAISED_METADATA) for extra in mesh.extras]


@pytest.mark.slow
@pytest.mark.parametrize("origin", ["call", "message", "job"])
@pytest.mark.parametrize("has_raised", [False, True])
def test_dead_letter_gets_new_ids_only_if_its_last_attempt_has_raised(origin, has_raised):
    mesh = RetryMesh(STATELESS, "forward", books=STATELESS)
    mesh.failure = "jam"
    mesh.begin(origin)
    mesh.failure = FINAL if has_raised else HANG
    for _ in range(20):
        mesh.wait(10_000, step_ms=2_000)
        if mesh.dead_letters():
            break
        mesh.restart_printer()
    *_, last = before = raised_values(mesh)
    assert mesh.dead_letters()
    assert last is not None

    mesh.retry()
    retried = raised_values(mesh)[len(before)]
    assert retried not in before if has_raised else last == retried


@pytest.mark.slow
def test_retry_that_version_0_6_has_stored_keeps_its_ids():
    mesh = RetryMesh(STATELESS, "forward", books=STATELESS)
    mesh.failure = FINAL
    mesh.begin("call")
    (letter,) = mesh.dead_letters()

    call, node = letter.call.with_notes({FORCED_NOTE: False}), mesh["a"]
    retry = Update(call.key, [Operation("set", (call.value,))], companions=[(letter.key, [Operation("clear")])])
    node.replica.apply(retry, wall_ms=node.wall_ms)
    mesh.wait(1_000)

    assert [None, None] == raised_values(mesh)
