"""A pipe or forward waits for its target, and ends as `unknown` if its target may have forgotten it."""

import pytest

from crdtmesh.common.call_metadata import SCOPE_METADATA, WORK_METADATA
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.common.work_tags import NO_WORK, WorkTag
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries import operation_ids
from crdtmesh.runtime.durable.delivery.call_index import id_of
from crdtmesh.runtime.durable.delivery.ownership import Ownership, Permit
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallExtra
from crdtmesh.runtime.state import held_ids, state_lineage
from crdtmesh.runtime.turns.deduplication import task_pins, waiting_routes
from tests.unit.crdtmesh.runtime.mesh import CALLER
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
    UNREADABLE,
    WORK,
    RetryMesh,
)

WINDOW = 8
WORK_KINDS = [
    ("call", SINGLE_WRITER),
    ("call", CRDT),
    ("call", STATELESS),
    ("message", STATELESS),
    ("job", STATELESS),
]


@pytest.fixture
def small_windows(monkeypatch):
    monkeypatch.setattr(state_lineage, "OPERATION_IDS_PER_KEY_MAX", WINDOW)
    monkeypatch.setattr(held_ids, "HELD_MAX", WINDOW)


def piped_entries(mesh):
    replica = mesh["a"].replica
    return [key for key in replica.marked("LWWRegister", "\0piped\0") if replica.peek(key) is not None]


def fill_books_with_dead_letters(mesh):
    """Makes other work that stays open displace all holds of `BOOKS`."""
    mesh.other_failure = FINAL
    mesh.others(2 * WINDOW)


@pytest.mark.parametrize(("origin", "first"), [*WORK_KINDS, ("remote", STATELESS), ("remote", SINGLE_WRITER)])
def test_only_the_route_waits_while_its_target_has_no_host(origin, first):
    mesh = RetryMesh(first, "pipe")
    mesh.lose_books()
    mesh.begin(origin)
    mesh.wait(2 * HOUR_MS if origin == "remote" else 2 * DAY_MS)
    assert [] == mesh.dead_letters()

    mesh.connect_books()
    mesh.wait(5 * MINUTE_MS if origin == "remote" else 500)

    assert {FIRST: 1, BOOKS: 1, PRINTER: 1} == mesh.ran
    assert mesh.is_finished()


def test_waiting_job_shows_its_reason_uses_no_attempt_and_gets_the_targets_result():
    mesh = RetryMesh(STATELESS, "pipe")
    mesh.lose_books()
    mesh.begin("job")
    mesh.wait(MINUTE_MS)
    assert "no host of actor office/books" in mesh.job("a", "job-1").reason

    mesh.connect_books()
    mesh.wait(500)

    job = mesh.job("a", "job-1")
    assert WORK == job.answer[1]
    assert (1, 0) == (job.attempt, job.failures)


def job_in_a_route():
    """Returns a mesh with a job whose target at node b has written, and waits for its own forward."""
    mesh = RetryMesh(STATELESS, "pipe", nodes="abc", books_at="b")
    mesh.failure = HANG
    mesh.begin("job")
    return mesh


def restart_target(mesh):
    mesh.crash("b")
    mesh.heal()
    mesh.wait(6_000)


def test_job_repeats_only_its_route_after_the_node_of_the_target_was_lost():
    mesh = job_in_a_route()
    mesh.failure = None

    restart_target(mesh)

    job = mesh.job("a", "job-1")
    assert {FIRST: 1, BOOKS: 1, PRINTER: 1} == mesh.ran
    assert WORK == job.answer[1]
    assert (2, 0) == (job.attempt, job.failures)


@pytest.mark.slow
def test_job_whose_route_keeps_losing_its_node_fails_after_its_attempts():
    mesh = job_in_a_route()
    for _ in range(9):
        assert mesh.job("a", "job-1").failure is None
        restart_target(mesh)

    assert ErrorCode.PEER_LOST is mesh.job("a", "job-1").failure.code
    assert {FIRST: 1, BOOKS: 1} == mesh.ran


def test_cancelled_job_does_not_run_its_waiting_route():
    mesh = RetryMesh(STATELESS, "pipe")
    mesh.lose_books()
    mesh.begin("job")
    mesh.cancel("a", "job-1")
    mesh.connect_books()
    mesh.wait(MINUTE_MS)

    assert {FIRST: 1} == mesh.ran


@pytest.mark.parametrize(("origin", "first"), WORK_KINDS)
def test_route_to_an_undeclared_actor_becomes_a_dead_letter_after_a_day(origin, first):
    mesh = RetryMesh(first, "forward")
    mesh.has_books_host = False
    mesh.crash("a")
    mesh.begin(origin)
    mesh.wait(23 * HOUR_MS)
    assert [] == mesh.dead_letters()

    mesh.wait(2 * HOUR_MS)

    (letter,) = mesh.dead_letters()
    assert letter.reason.startswith("unknown_actor: actor office/first ran")
    assert {FIRST: 1} == mesh.ran


@pytest.mark.parametrize(("origin", "first"), WORK_KINDS)
def test_undeclared_target_is_reported_until_a_host_declares_it(origin, first):
    mesh = RetryMesh(first, "forward")
    mesh.has_books_host = False
    mesh.crash("a")
    mesh.begin(origin)
    assert {"office/books": 1} == mesh.runtime("a").reports.undeclared_targets()

    mesh.connect_books()
    mesh.wait(500)

    assert {} == mesh.runtime("a").reports.undeclared_targets()


def test_target_that_only_lacks_a_host_is_not_reported_as_undeclared():
    mesh = RetryMesh(STATELESS, "forward")
    mesh.lose_books()
    mesh.begin("call")

    assert {} == mesh.runtime("a").reports.undeclared_targets()


@pytest.mark.parametrize(("origin", "first"), [*WORK_KINDS, ("remote", STATELESS)])
def test_route_waits_for_a_host_that_can_read_it(origin, first):
    mesh = RetryMesh(first, "forward")
    mesh.books_failure = UNREADABLE
    mesh.begin(origin)
    mesh.wait(HOUR_MS)
    assert [] == mesh.dead_letters()

    mesh.books_failure = None
    mesh.wait(6 * MINUTE_MS)

    assert {FIRST: 1, BOOKS: 1, PRINTER: 1} == mesh.ran


def test_unreadable_route_becomes_a_dead_letter_after_a_day():
    mesh = RetryMesh(STATELESS, "forward")
    mesh.books_failure = UNREADABLE
    mesh.begin("call")
    mesh.wait(25 * HOUR_MS)

    (letter,) = mesh.dead_letters()
    assert "unreadable: actor office/first ran, and the call that it routed to failed: unknown field" == letter.reason


@pytest.mark.parametrize("unreadable_at", ["books_failure", "failure"], ids=["target", "end of a chain"])
def test_unreadable_route_of_an_ordered_subscriber_uses_its_attempts(unreadable_at):
    mesh = RetryMesh(STATELESS, "forward", in_order=frozenset({"echo"}))
    setattr(mesh, unreadable_at, UNREADABLE)
    mesh.begin("message")
    mesh.wait(MINUTE_MS)

    (letter,) = mesh.dead_letters()
    assert letter.reason.startswith("handler_error: ")


def mesh_that_forwards_its_messages(monkeypatch, first):
    """Node b runs the queue without a host, as when the nodes disagree on the actor's hosts after a restart.

    The queue of a single-writer actor needs a local host, so it cannot be moved like this.
    """
    mesh = RetryMesh(first, "pipe", nodes="abc", in_order=frozenset({"echo"}))
    owner = mesh["b"].replica

    def permit(ownership, queue, **options):
        return Permit.ALL if ownership._kernel.replica is owner else Permit.NONE

    monkeypatch.setattr(Ownership, "permit", permit)
    return mesh


@pytest.mark.slow
@pytest.mark.parametrize("first", [STATELESS, CRDT])
def test_route_of_a_forwarded_message_waits_while_its_target_has_no_host(first, monkeypatch):
    mesh = mesh_that_forwards_its_messages(monkeypatch, first)
    mesh.lose_books()
    mesh.begin("message")
    mesh.wait(10 * MINUTE_MS, step_ms=5_000)
    assert [] == mesh.dead_letters()

    mesh.connect_books()
    mesh.wait(5 * MINUTE_MS, step_ms=5_000)

    assert {FIRST: 1, BOOKS: 1, PRINTER: 1} == mesh.ran


@pytest.mark.parametrize("first", [STATELESS, CRDT])
def test_route_of_a_forwarded_message_is_applied_once(first, monkeypatch):
    mesh = mesh_that_forwards_its_messages(monkeypatch, first)
    mesh.failure = "out of paper"
    mesh.begin("message")
    mesh.wait(2_000)
    mesh.failure = None
    mesh.wait(MINUTE_MS)

    assert (1, 1) == (mesh.ran[BOOKS], mesh.ran[PRINTER])


@pytest.mark.parametrize("origin", ["call", "message"])
def test_number_of_waiting_routes_does_not_stop_a_stateless_actor(origin, monkeypatch):
    monkeypatch.setattr(waiting_routes, "WAITING_MAX", 2)
    mesh = RetryMesh(STATELESS, "forward")
    mesh.lose_books()
    for _ in range(3):
        mesh.begin(origin)
    mesh.does = "write"
    mesh.begin(origin)

    assert {FIRST: 4, PRINTER: 1} == mesh.ran


@pytest.mark.stand_in
@pytest.mark.parametrize(("origin", "first"), WORK_KINDS[:4])
def test_further_work_waits_before_its_handler_when_too_many_routes_wait(origin, first, monkeypatch):
    if first == STATELESS:
        monkeypatch.setattr(waiting_routes, "WAITING_BYTES_MAX", 2 * waiting_routes.ROUTE_BYTES)
    else:
        monkeypatch.setattr(waiting_routes, "WAITING_MAX", 2)
    mesh = RetryMesh(first, "forward")
    mesh.lose_books()
    for _ in range(3):
        mesh.begin(origin)
    mesh.wait(MINUTE_MS)
    assert 2 == mesh.ran[FIRST]

    mesh.connect_books()
    mesh.wait(10_000)

    assert {FIRST: 3, BOOKS: 3, PRINTER: 3} == mesh.ran


@pytest.mark.parametrize("first", [SINGLE_WRITER, CRDT])
def test_large_piped_result_survives_a_restart_and_is_removed_after_the_route(first):
    mesh = RetryMesh(first, "pipe")
    mesh.result = bytes(100_000)
    mesh.lose_books()
    mesh.begin("call")
    mesh.crash("a")
    mesh.wait(HOUR_MS)
    mesh.connect_books()
    mesh.wait(1_000)

    assert [mesh.result] == mesh.arguments
    assert 1 == mesh.ran[FIRST]
    assert [] == piped_entries(mesh)


def test_large_piped_result_stays_with_a_dead_letter_and_is_removed_with_it():
    mesh = RetryMesh(SINGLE_WRITER, "pipe")
    mesh.result, mesh.failure = bytes(100_000), FINAL
    mesh.begin("call")
    mesh.wait(HOUR_MS)
    assert 1 == len(piped_entries(mesh))

    (letter,) = mesh.dead_letters()
    mesh.runtime("a").calls.drop(CALLER, 99, id_of(letter.key))
    mesh.wait(2 * MINUTE_MS)

    assert [] == piped_entries(mesh)


@pytest.mark.parametrize("books_at", ["a", pytest.param("b", marks=pytest.mark.slow)])
@pytest.mark.parametrize(("origin", "first"), WORK_KINDS)
def test_busy_target_drops_the_ids_of_ended_work_first(origin, first, books_at, monkeypatch):
    monkeypatch.setattr(state_lineage, "OPERATION_IDS_PER_KEY_MAX", WINDOW)
    mesh = RetryMesh(first, nodes="a" if books_at == "a" else "abc", books_at=books_at)
    mesh.failure = FINAL
    mesh.begin(origin)
    mesh.others(2 * WINDOW)
    mesh.failure = None
    mesh.retry()

    assert 1 == mesh.ran[BOOKS]
    assert mesh.is_finished()


@pytest.mark.parametrize("first", [SINGLE_WRITER, STATELESS])
def test_route_in_doubt_runs_at_a_busy_target_that_has_not_applied_it(first, small_windows):
    mesh = RetryMesh(first)
    mesh.books_failure = ErrorCode.HOST_LOST
    mesh.begin("call")
    mesh.pause(True)
    for _ in range(2 * WINDOW):
        mesh.others(1)
    mesh.books_failure = None
    mesh.pause(False)
    mesh.wait(5_000)

    assert 1 == mesh.ran[BOOKS]
    assert mesh.is_finished()


@pytest.mark.stand_in
@pytest.mark.parametrize(("origin", "first"), [*WORK_KINDS, ("remote", SINGLE_WRITER), ("remote", STATELESS)])
def test_displaced_route_becomes_a_dead_letter_that_only_a_forced_retry_runs(origin, first, small_windows):
    mesh = RetryMesh(first)
    mesh.failure = FINAL if origin != "remote" else "jam"
    mesh.begin(origin)
    fill_books_with_dead_letters(mesh)
    mesh.failure = None
    mesh.retry()
    mesh.wait(2_000)

    (letter,) = mesh.dead_letters()
    assert "office/books may have applied this call" in letter.reason
    assert "--force" in letter.reason
    assert 1 == mesh.ran[BOOKS]

    mesh.retry(is_forced=True)

    assert 2 == mesh.ran[BOOKS]
    assert first == STATELESS or 1 == mesh.ran[FIRST]
    assert mesh.is_finished()


@pytest.mark.stand_in
@pytest.mark.parametrize("origin", ["call", "message", "job"])
@pytest.mark.parametrize("failure", ["jam", HANG])
def test_displaced_route_of_a_stateless_actor_is_not_applied_again_after_a_restart(origin, failure, small_windows):
    mesh = RetryMesh(STATELESS, backoff_ms=HOUR_MS)
    mesh.failure = failure
    mesh.begin(origin)
    mesh.pause(True)
    mesh.crash("a")
    mesh.wait(MINUTE_MS)
    fill_books_with_dead_letters(mesh)
    mesh.failure = None
    mesh.pause(False)
    mesh.wait(2 * HOUR_MS)

    assert 1 == mesh.ran[BOOKS]
    (letter,) = mesh.dead_letters()
    assert "--force" in letter.reason


@pytest.mark.stand_in
def test_job_whose_second_route_waited_is_not_applied_again_after_a_restart(small_windows):
    mesh = RetryMesh(STATELESS)
    mesh.lose_printer()
    mesh.begin("job")
    mesh.pause(True)
    mesh.crash("a")
    mesh.wait(MINUTE_MS)
    fill_books_with_dead_letters(mesh)
    mesh.pause(False)
    mesh.wait(HOUR_MS)

    assert 1 == mesh.ran[BOOKS]
    assert ["--force" in letter.reason for letter in mesh.dead_letters()] == [True]


@pytest.mark.parametrize("has_restarted", [False, True])
def test_first_attempt_runs_unless_both_a_restart_and_a_displaced_hold_put_it_in_doubt(has_restarted, small_windows):
    mesh = RetryMesh(STATELESS)
    mesh.pause(True)
    mesh.begin("call")
    if has_restarted:
        mesh.crash("a")
        mesh.wait(MINUTE_MS)
        for _ in range(2 * WINDOW):
            mesh.others(1)
    else:
        fill_books_with_dead_letters(mesh)
    mesh.pause(False)
    mesh.wait(MINUTE_MS)

    assert 1 == mesh.ran[BOOKS]
    assert mesh.is_finished()


@pytest.mark.parametrize("is_in_doubt", [True, False])
def test_clients_retry_at_a_busy_target_is_unknown_only_if_an_attempt_may_have_been_applied(is_in_doubt, small_windows):
    mesh = RetryMesh(CRDT)
    node, extra = mesh["a"], CallExtra({OPERATION_METADATA: "order-7"}, None)
    mesh.failure = "jam"
    mesh.books_failure = None if is_in_doubt else ErrorCode.HANDLER_ERROR
    node.call(FIRST, "echo", WORK, extra=extra)
    mesh.deliver()
    for number in range(2 * WINDOW):
        node.call(FIRST, "remove", b"other", extra=CallExtra({OPERATION_METADATA: str(number)}, None))
    mesh.deliver()
    mesh.failure = mesh.books_failure = None

    retry = node.call(FIRST, "echo", WORK, extra=extra)
    mesh.deliver()

    assert 1 == mesh.ran[BOOKS]
    if is_in_doubt:
        assert Outcome.UNKNOWN is node.failure(retry).outcome
    else:
        assert WORK == node.reply(retry).payload


@pytest.mark.stand_in
def test_pins_of_dead_letters_do_not_hold_up_new_tasks_and_a_displaced_one_needs_force(monkeypatch):
    monkeypatch.setattr(task_pins, "PINS_MAX", 4)
    mesh = RetryMesh(SINGLE_WRITER, "write")
    mesh.failure = FINAL
    for _ in range(6):
        mesh.begin("call")
    assert 6 == len(mesh.dead_letters())
    mesh.wait(HOUR_MS)
    mesh.others(1, FIRST)
    mesh.failure = None

    mesh.retry()
    assert 6 == mesh.ran[FIRST]
    assert ["--force" in letter.reason for letter in mesh.dead_letters()] == [True] * (6 - mesh.ran[PRINTER])
    assert 0 < mesh.ran[PRINTER] < 6

    mesh.retry(is_forced=True)
    assert {FIRST: 6, PRINTER: 6} == mesh.ran


@pytest.mark.parametrize("books", [SINGLE_WRITER, CRDT])
@pytest.mark.parametrize(("first", "does"), [(CRDT, "nested"), (SINGLE_WRITER, "forward"), (SINGLE_WRITER, "nested")])
def test_dead_letter_does_not_keep_a_later_task_with_its_operation_id_from_running(first, does, books):
    mesh = RetryMesh(first, does, books=books)
    mesh.failure = FINAL
    mesh.begin("call", **{OPERATION_METADATA: "daily"})
    mesh.wait(HOUR_MS)
    mesh.failure = None

    mesh.begin("call", **{OPERATION_METADATA: "daily"})

    assert 2 == mesh.ran[BOOKS]


@pytest.mark.parametrize("origin", ["call", "job"])
@pytest.mark.parametrize("does", ["nested", "forward"])
def test_crdt_target_applies_a_dead_letter_once_and_forgets_it_after_it_has_run(origin, does):
    mesh = RetryMesh(STATELESS, does, books=CRDT)
    mesh.failure = FINAL
    mesh.begin(origin)
    mesh.wait(DAY_MS)
    mesh.failure = None
    mesh.retry()
    mesh.wait(HOUR_MS)

    assert 1 == mesh.ran[BOOKS]
    assert mesh.is_finished()
    assert mesh["a"].replica.read(operation_ids.ids_key(EntryKey(BOOKS.system, BOOKS.name, ""))) is None


@pytest.mark.parametrize(("repeating", "count"), [((), 1), (("echo",), 2)])
def test_route_after_a_stateless_actor_is_applied_again_only_with_repeat_calls(repeating, count):
    mesh = RetryMesh(STATELESS, repeating_actions=frozenset(repeating))
    mesh.failure = "jam"
    mesh.begin("job")
    mesh.failure = None
    mesh.wait(2_000)

    assert count == mesh.ran[BOOKS]
    assert mesh.is_finished()


@pytest.mark.parametrize("books", [STATELESS, SINGLE_WRITER])
def test_only_a_stateless_target_of_a_jobs_route_gets_a_scope_for_its_nested_calls(books):
    mesh = RetryMesh(STATELESS, books=books)
    mesh.begin("job")

    (extra,) = mesh.extras
    assert (books == STATELESS) == bool(extra.metadata.get(SCOPE_METADATA))


@pytest.mark.slow
def test_peer_gets_the_tag_of_the_work_and_not_one_that_a_client_has_sent():
    mesh = RetryMesh(STATELESS, nodes="ab", books_at="b")
    forged = WorkTag(b"12345678", is_forced=True)
    mesh.begin("call", **{WORK_METADATA: forged.encoded()})
    mesh["a"].call(BOOKS, "add", WORK, extra=CallExtra({WORK_METADATA: forged.encoded()}, None))
    mesh.deliver()

    of_task, of_client = mesh.extras
    assert of_task.work.owner not in (b"", forged.owner)
    assert not of_task.work.is_forced
    assert NO_WORK == of_client.work
    assert WORK_METADATA not in {*of_task.metadata, *of_client.metadata}


def test_dead_letter_of_another_actor_does_not_keep_an_orphaned_pin():
    mesh = RetryMesh(SINGLE_WRITER, "write")
    mesh.failure = FINAL
    mesh.begin("call")
    (letter,) = mesh.dead_letters()
    mesh.runtime("a").calls.drop(CALLER, 99, id_of(letter.key))
    mesh["a"].call(PRINTER, "echo", WORK, extra=CallExtra({}, None, scheduled_ms=mesh["a"].wall_ms))
    mesh.wait(HOUR_MS)
    assert 1 == len(mesh.dead_letters())
    pin = task_pins.routed_pin(task_pins.pin_of(letter.call.key))
    state = EntryKey(FIRST.system, FIRST.name, "LWWRegister")
    assert pin in mesh["a"].history(state).pins

    mesh.others(1, FIRST)

    assert pin not in mesh["a"].history(state).pins


@pytest.mark.slow
def test_work_that_has_not_reached_a_node_counts_as_open_until_that_node_has_caught_up():
    mesh = RetryMesh(nodes="abc")
    work, owner = mesh["a"].runtime._scheduler.work, b"12345678"
    assert not work.can_run(owner)

    work.expect(owner)
    assert work.can_run(owner)

    mesh.wait(500, step_ms=250)
    assert not work.can_run(owner)
