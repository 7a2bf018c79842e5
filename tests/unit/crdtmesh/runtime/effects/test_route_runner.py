"""A retry repeats a pipe or forward that has not succeeded."""

import pytest

from crdtmesh.common.call_metadata import WAITING_METADATA
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.common.nested_calls import NESTED_METADATA, REPLAYED, RESULT_BYTES_MAX, NestedCall
from crdtmesh.common.retry_policy import RetryPolicy
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.state.entries.operation_ids import (
    OPERATION_ID_MS,
    OPERATION_IDS_PER_KEY_MAX,
    OVERDUE_MS_MAX,
    PRUNE_EVERY,
    IdSource,
    ids_key,
)
from crdtmesh.replication.update import Update
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.kernel.pauses import Selector
from crdtmesh.runtime.messages import CallExtra, TurnEffects
from crdtmesh.runtime.origins import route_id_source
from crdtmesh.runtime.turns.deduplication import task_pins
from crdtmesh.runtime.turns.deduplication.pending_routes import PendingRoutes
from crdtmesh.runtime.turns.deduplication.piped_results import PIPED_BYTES_MAX
from crdtmesh.runtime.workflow import Route, RouteKind, Workflow
from tests.unit.crdtmesh.runtime.durable.helpers import later
from tests.unit.crdtmesh.runtime.mesh import (
    CALLER,
    ECHO,
    LIST,
    STOCK,
    STOCK_KEY,
    SYSTEM,
    TYPE_URL,
    Node,
    definition,
    deliver,
    link,
    raised,
    unlink,
)

DESK = ActorAddress(SYSTEM, "desk")
VAULT = ActorAddress(SYSTEM, "vault")
RETRIES = (("echo", RetryPolicy(3, 1_000, 1_000)),)
FIRST_ACTORS = (definition(DESK, is_stateful=True, retries=RETRIES), definition(LIST, "ORSet", retries=RETRIES))
TARGETS = (definition(VAULT, is_stateful=True), definition(STOCK, "PNCounter"), definition(ECHO))
ONCE = CallExtra({OPERATION_METADATA: "order-7"}, None)


@pytest.fixture
def node():
    return Node()


@pytest.fixture
def host(node):
    return node.connect(*FIRST_ACTORS, *TARGETS)


def pipe(host, target, result=b"piped"):
    (turn,) = host.take()
    workflow = Workflow((), None, Route(RouteKind.PIPE, target.name, "echo", ()))
    host.answer([(turn.number, TYPE_URL, result, TurnEffects((), None, workflow))], [])
    return turn


def fail(host, code=ErrorCode.HANDLER_ERROR):
    (turn,) = host.take()
    host.answer([], [(turn.number, "it broke", code)])


def succeed(host):
    (turn,) = host.take()
    host.answer([(turn.number, TYPE_URL, b"booked", ())], [])
    return turn


def start_task(node, actor=DESK):
    node.call(actor, "echo", extra=later(node, 0))
    node.advance(1)


@pytest.mark.parametrize("first", [DESK, LIST])
@pytest.mark.parametrize("target", [VAULT, STOCK])
def test_retry_repeats_a_failed_pipe_until_it_has_succeeded(node, host, first, target):
    result = bytes(RESULT_BYTES_MAX)
    node.call(first, "echo", extra=ONCE)
    pipe(host, target, result)
    fail(host)
    retry = node.call(first, "echo", extra=ONCE)
    turn = succeed(host)
    assert (target, result) == (turn.actor, turn.payload)
    assert b"booked" == node.reply(retry).payload
    assert b"booked" == node.reply(node.call(first, "echo", extra=ONCE)).payload
    assert [] == host.take()


@pytest.mark.parametrize("target", [VAULT, STOCK])
def test_target_deduplicates_a_route_that_ended_after_the_timeout(node, host, target):
    node.call(DESK, "echo", extra=ONCE, timeout_ms=50)
    pipe(host, target)
    node.advance(100)
    succeed(host)
    assert b"booked" == node.reply(node.call(DESK, "echo", extra=ONCE)).payload
    assert [] == host.take()


def test_clients_retry_does_not_call_a_stateless_target_again(node, host):
    node.call(DESK, "echo", extra=ONCE)
    pipe(host, ECHO)
    fail(host)
    failure = node.failure(node.call(DESK, "echo", extra=ONCE))
    assert (ErrorCode.INVALID_REQUEST, Outcome.UNKNOWN) == (failure.code, failure.outcome)
    assert [] == host.take()


@pytest.mark.parametrize("has_succeeded", [False, True])
def test_retry_at_another_node_is_not_final_while_the_first_route_may_still_run(node, host, has_succeeded):
    peer = Node("b")
    remote = peer.connect(*FIRST_ACTORS)
    link(node, peer)
    node.call(LIST, "echo", extra=ONCE, timeout_ms=1_000)
    pipe(host, ECHO)
    deliver(node, peer)
    early = peer.failure(peer.call(LIST, "echo", extra=ONCE, timeout_ms=1_000))
    assert (ErrorCode.TIMEOUT, Outcome.UNKNOWN) == (early.code, early.outcome)

    (succeed if has_succeeded else fail)(host)
    deliver(node, peer)
    peer.advance(1_001)
    late = peer.call(LIST, "echo", extra=ONCE, timeout_ms=1_000)
    if has_succeeded:
        assert b"booked" == peer.reply(late).payload
    else:
        assert ErrorCode.INVALID_REQUEST is peer.failure(late).code
    assert [] == remote.take()


def test_retry_with_a_long_timeout_gets_a_final_error_before_its_operation_id_expires(node, host):
    peer = Node("b")
    remote = peer.connect(*FIRST_ACTORS)
    link(node, peer)
    node.call(LIST, "echo", extra=ONCE)
    pipe(host, ECHO)
    deliver(node, peer)
    peer.advance(OPERATION_ID_MS // 2)
    late = peer.call(LIST, "echo", extra=ONCE, timeout_ms=2 * OPERATION_ID_MS)
    assert ErrorCode.INVALID_REQUEST is peer.failure(late).code
    assert [] == remote.take()


def test_retry_waits_for_a_route_in_flight(node, host):
    node.call(DESK, "echo", extra=ONCE)
    pipe(host, ECHO)
    retry = node.call(DESK, "echo", extra=ONCE)
    assert node.outcome(retry) is None
    succeed(host)
    assert b"booked" == node.reply(retry).payload


def test_clients_route_to_a_crdt_is_repeated_only_at_its_first_node(node):
    peer = Node("b")
    host, remote = node.connect(*FIRST_ACTORS), peer.connect(*TARGETS)
    link(node, peer)
    node.call(LIST, "echo", extra=ONCE)
    pipe(host, STOCK)
    deliver(node, peer)
    fail(remote)
    deliver(node, peer)
    local = node.connect(*TARGETS)
    retry = node.call(LIST, "echo", extra=ONCE)
    deliver(node, peer)
    assert [STOCK] == [turn.actor for turn in remote.take()]
    peer.lose(remote)
    link(node, peer)
    deliver(node, peer)
    assert Outcome.UNKNOWN is node.failure(retry).outcome
    assert Outcome.UNKNOWN is node.failure(node.call(LIST, "echo", extra=ONCE)).outcome
    assert [] == local.take()


@pytest.mark.parametrize("first", [DESK, LIST])
@pytest.mark.parametrize("early_retries", [0, 2])
def test_route_that_found_no_host_of_a_crdt_stays_with_the_first_node_that_gets_it(node, first, early_retries):
    host = node.connect(*FIRST_ACTORS)
    node.call(first, "echo", extra=ONCE)
    pipe(host, STOCK)
    for _ in range(early_retries):
        assert Outcome.UNKNOWN is node.failure(node.call(first, "echo", extra=ONCE)).outcome
    peer = Node("b")
    remote = peer.connect(*TARGETS)
    link(node, peer)
    node.call(first, "echo", extra=ONCE)
    deliver(node, peer)
    fail(remote)
    deliver(node, peer)

    local = node.connect(*TARGETS)
    retry = node.call(first, "echo", extra=ONCE)
    deliver(node, peer)
    assert STOCK == succeed(remote).actor
    deliver(node, peer)
    assert b"booked" == node.reply(retry).payload
    assert [] == local.take()


@pytest.mark.parametrize("names", ["abc", "cba"])
def test_retry_with_a_stale_record_does_not_free_a_route_from_the_node_that_got_it(names):
    node, stale, target = map(Node, names)
    host = node.connect(*FIRST_ACTORS)
    stale.connect(*FIRST_ACTORS)
    link(node, stale)
    node.call(LIST, "echo", extra=ONCE)
    pipe(host, STOCK)
    deliver(node, stale)
    stale.call(LIST, "echo", extra=ONCE)
    remote = target.connect(*TARGETS)
    link(node, target)
    node.call(LIST, "echo", extra=ONCE)
    deliver(node, target)
    assert [STOCK] == [turn.actor for turn in remote.take()]

    unlink(node, target)
    deliver(node, stale)
    local = node.connect(*TARGETS)
    node.call(LIST, "echo", extra=ONCE)
    assert [] == local.take()


@pytest.mark.parametrize("first", [DESK, LIST])
def test_retries_send_a_route_once_its_new_node_is_on_disk(node, first):
    host = node.connect(*FIRST_ACTORS)
    node.call(first, "echo", extra=ONCE)
    pipe(host, STOCK)
    peer = Node("b")
    remote = peer.connect(*TARGETS)
    link(node, peer)
    deliver(node, peer)
    node.is_disk_held = True
    retries = [node.call(first, "echo", extra=ONCE) for _ in range(2)]
    node.sync()  # commits the retries' turns, after which the record changes
    deliver(node, peer)
    assert [] == remote.take()

    node.is_disk_held = False
    node.sync()
    deliver(node, peer)
    assert b"piped" == succeed(remote).payload
    deliver(node, peer)
    assert [b"booked", b"booked"] == [node.reply(retry).payload for retry in retries]
    assert [] == remote.take()


def test_route_that_a_local_crdt_has_got_is_not_repeated_at_a_peer(node):
    host, local = node.connect(*FIRST_ACTORS), node.connect(*TARGETS)
    node.call(LIST, "echo", extra=ONCE)
    pipe(host, STOCK)
    fail(local)
    node.lose(local)
    peer = Node("b")
    remote = peer.connect(*TARGETS)
    link(node, peer)
    for _ in range(2):
        retry = node.call(LIST, "echo", extra=ONCE)
        deliver(node, peer)
        assert Outcome.UNKNOWN is node.failure(retry).outcome
    assert [] == remote.take()


def test_missing_record_is_not_taken_for_a_success(node, host):
    node.call(DESK, "echo", extra=ONCE)
    pipe(host, VAULT)
    fail(host)
    # As at a node that has taken the actor over, and has so far received only its state.
    node.replica.apply(Update(ids_key(STOCK_KEY._replace(key="desk")), [Operation("clear", ())]), wall_ms=node.wall_ms)
    assert Outcome.UNKNOWN is node.failure(node.call(DESK, "echo", extra=ONCE)).outcome


def test_target_keeps_the_route_of_a_jobs_call_in_the_window_of_jobs(node, host):
    nested = NestedCall("n1", is_of_job=True).encoded()
    extra = CallExtra({OPERATION_METADATA: "n1", WAITING_METADATA: "", NESTED_METADATA: nested}, ECHO)
    node.call(DESK, "echo", extra=extra)
    pipe(host, VAULT)
    assert IdSource.JOB is route_id_source(succeed(host).extra.metadata[OPERATION_METADATA])
    assert REPLAYED + TYPE_URL == node.reply(node.call(DESK, "echo", extra=extra)).type_url


def test_task_repeats_a_chain_up_to_its_stateless_end(node, host):
    start_task(node)
    pipe(host, VAULT)
    pipe(host, ECHO, b"mail")
    fail(host)
    node.advance(1_000)
    assert b"mail" == succeed(host).payload
    node.advance(10_000)
    assert [] == host.take()
    assert [] == list(node.runtime.dead_letters)


def test_task_is_retried_if_the_target_of_its_route_has_no_host(node):
    host = node.connect(*FIRST_ACTORS)
    start_task(node)
    pipe(host, VAULT)
    late = node.connect(*TARGETS)
    node.advance(1_000)
    assert VAULT == succeed(late).actor


@pytest.mark.slow
def test_task_whose_result_exceeds_an_entry_becomes_a_dead_letter(node, host):
    start_task(node)
    pipe(host, VAULT, bytes(PIPED_BYTES_MAX + 1))
    fail(host)
    for _ in range(12):
        node.advance(1_000)
    (letter,) = node.runtime.dead_letters
    assert "too large" in letter.reason
    assert [] == host.take()


@pytest.mark.parametrize(
    ("target", "code"),
    [
        (VAULT, ErrorCode.HANDLER_ERROR),
        (VAULT, ErrorCode.TIMEOUT),
        (STOCK, ErrorCode.HANDLER_ERROR),
        (ECHO, ErrorCode.TIMEOUT),
    ],
)
def test_pending_route_outlasts_long_pauses(node, host, target, code):
    queue = Selector(SYSTEM, DESK.name, "")
    node.enlist(node.name)
    start_task(node)
    pipe(host, target)
    for call_id in (1_000, 2_000):
        fail(host, code)
        node.runtime.queues.set_paused(CALLER, call_id, queue, True)
        for _ in range(6):
            node.advance(OPERATION_ID_MS)
        assert [] == host.take()
        node.runtime.queues.set_paused(CALLER, call_id + 1, queue, False)
        node.advance(1_000)
    assert target == succeed(host).actor
    assert [] == list(node.runtime.dead_letters)


def pause(node, is_paused):
    node.runtime.queues.set_paused(CALLER, 1_000 + is_paused, Selector(SYSTEM, DESK.name, ""), is_paused)


def resume_after_an_hour(node):
    for _ in range(6):
        node.advance(OPERATION_ID_MS)
    pause(node, False)
    node.advance(1_000)


@pytest.mark.parametrize("earlier_failures", [0, 1])
def test_single_writer_in_a_chain_applies_a_route_once_across_a_long_pause(node, host, earlier_failures):
    node.enlist(node.name)
    start_task(node)
    pipe(host, VAULT)
    for _ in range(earlier_failures):
        fail(host)
        node.advance(1_000)
    pipe(host, ECHO)
    fail(host)
    pause(node, True)
    node.advance(2 * OPERATION_ID_MS)
    node.call(VAULT, "echo", extra=ONCE)  # prunes expired ids
    succeed(host)
    resume_after_an_hour(node)
    assert ECHO == succeed(host).actor
    assert [] == list(node.runtime.dead_letters)


@pytest.mark.long
@pytest.mark.slow
def test_busy_queue_does_not_displace_a_pending_route(node, host):
    start_task(node)
    pipe(host, VAULT)
    fail(host)
    node.advance(10)
    for _ in range(OPERATION_IDS_PER_KEY_MAX + 2 * PRUNE_EVERY):
        node.call(DESK, "echo", extra=later(node, 0))
        node.advance(0)
        succeed(host)
    node.advance(1_000)
    assert VAULT == succeed(host).actor


@pytest.mark.stand_in
def test_new_task_waits_instead_of_displacing_the_pin_of_a_pending_route(node, host, monkeypatch):
    monkeypatch.setattr(task_pins, "PINS_MAX", 2)
    for _ in range(2):
        start_task(node)
        pipe(host, VAULT)
        fail(host)
    start_task(node)
    assert [] == host.take()
    node.advance(1_000)
    assert [VAULT, VAULT] == [succeed(host).actor, succeed(host).actor]
    node.advance(5_000)
    assert DESK == succeed(host).actor


def test_crdt_actor_applies_a_task_once_although_its_route_fails_for_hours(node, host):
    node.enlist(node.name)
    start_task(node, LIST)
    pipe(host, ECHO)
    fail(host)
    node.advance(30 * OPERATION_ID_MS)
    fail(host)
    for number in range(2 * PRUNE_EVERY):
        node.call(LIST, "echo", extra=CallExtra({OPERATION_METADATA: str(number)}, None))
        succeed(host)
    node.advance(30 * OPERATION_ID_MS)
    assert ECHO == succeed(host).actor


def test_route_that_never_succeeds_is_removed_after_a_week(node, host):
    node.enlist(node.name)
    start_task(node, LIST)
    pipe(host, ECHO)
    (turn,) = host.take()
    host.answer([], [(turn.number, raised("it broke", is_final=True), ErrorCode.HANDLER_ERROR)])
    ids = ids_key(STOCK_KEY._replace(key=LIST.name))
    node.advance(OVERDUE_MS_MAX)
    assert node.replica.read(ids) is not None
    node.advance(2 * OPERATION_ID_MS)
    assert node.replica.read(ids) is None


@pytest.mark.parametrize("failures", [0, 1])
def test_task_that_reuses_an_operation_id_after_the_window_is_routed_again(node, host, failures):
    node.enlist(node.name)
    for _ in range(2):
        node.call(DESK, "echo", extra=ONCE._replace(scheduled_ms=node.wall_ms))
        node.advance(1)
        pipe(host, VAULT)
        for _ in range(failures):
            fail(host)
            node.advance(1_000)
        assert VAULT == succeed(host).actor
        for _ in range(6):
            node.advance(OPERATION_ID_MS)


def test_late_retry_is_deduplicated_although_a_crash_lost_the_record_of_an_attempt(node, host, monkeypatch):
    node.enlist(node.name)
    start_task(node)
    pipe(host, VAULT)
    fail(host)
    with monkeypatch.context() as lost_writes:
        lost_writes.setattr(PendingRoutes, "_replace", lambda *_: None)
        node.advance(1_000)
    pipe(host, ECHO)
    fail(host)
    pause(node, True)
    resume_after_an_hour(node)
    assert ECHO == succeed(host).actor


def test_late_retry_is_deduplicated_behind_a_stateless_actor(node, host):
    node.enlist(node.name)
    start_task(node)
    pipe(host, ECHO)
    pipe(host, VAULT)
    pipe(host, STOCK)
    fail(host)
    pause(node, True)
    resume_after_an_hour(node)
    pipe(host, VAULT)
    assert STOCK == succeed(host).actor
