"""Jobs: calls that are stored with their results, and run concurrently with their actor's other calls."""

import pytest

from crdtmesh.common.call_metadata import JOB_METADATA
from crdtmesh.common.retry_policy import RetryPolicy
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.state.entries.packed_entry import PackedEntry
from crdtmesh.runtime.definition import Kind
from crdtmesh.runtime.durable.jobs import submissions
from crdtmesh.runtime.durable.jobs.attempts import ANSWER_BYTES_MAX, HOST_LOSSES_MAX
from crdtmesh.runtime.durable.jobs.records import JobPhase, key_of
from crdtmesh.runtime.durable.tasks.retry import JOB_DEFAULTS
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import ONE_WAY_TIMEOUT_MS, STATE_CHANGED, CallExtra, TurnEffects
from crdtmesh.runtime.workflow import Invocation, Workflow
from tests.unit.crdtmesh.runtime import mesh
from tests.unit.crdtmesh.runtime.durable.control.call_commands_helpers import asked, listed
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import store_legacy_job
from tests.unit.crdtmesh.runtime.durable.jobs.jobs_helpers import finish, job, node_with_host, submit
from tests.unit.crdtmesh.runtime.mesh import (
    CALLER,
    ECHO,
    STOCK,
    STOCK_KEY,
    TYPE_URL,
    Node,
    definition,
)

AGAIN_MS = JOB_DEFAULTS.policy.backoff_ms


@pytest.mark.parametrize("delay_ms", [1, 10])
def test_job_with_a_short_delay_does_not_start_early(delay_ms: int) -> None:
    node, host = node_with_host()
    node.call(ECHO, "echo", extra=CallExtra({JOB_METADATA: "j1"}, None, scheduled_ms=node.wall_ms + delay_ms))
    node.advance(delay_ms - 1)
    assert [] == host.take()
    node.advance(1)
    assert 1 == len(host.take())


def test_job_stores_its_result() -> None:
    node, host = node_with_host()
    call = submit(node)
    assert node.outcome(call) is not None
    (turn,) = host.take()
    assert (b"film", 0, JobPhase.RUNNING) == (turn.payload, turn.timeout_ms, job(node).phase)
    finish(host, turn.number)
    assert (JobPhase.DONE, (TYPE_URL, b"done")) == (job(node).phase, job(node).answer)


def test_turn_can_submit_a_job() -> None:
    node, host = node_with_host()
    effect = Invocation(ECHO, "echo", TYPE_URL, b"film", True, None, {JOB_METADATA: "j1"}, node.wall_ms, ())
    node.call(STOCK, "increment")
    (asking,) = host.take()
    did = TurnEffects((Operation("increment", (1,)),), workflow=Workflow((effect,), None, None))
    host.answer([(asking.number, TYPE_URL, b"", did)], [])
    node.advance(1)
    node.advance(1)  # the call that submits it comes first
    (turn,) = host.take()
    finish(host, turn.number)
    assert (JobPhase.DONE, (TYPE_URL, b"done")) == (job(node).phase, job(node).answer)


def test_operators_see_that_a_job_runs_and_drop_it_by_its_own_id() -> None:
    node, _ = node_with_host()
    submit(node, "film 7")
    ((name, kind, phase),) = [(row.id, row.kind, row.phase) for row in listed(node)]
    assert ("film 7", "job", "running") == (name, kind, phase)
    assert STATE_CHANGED == node.reply(asked(node, "drop", "film 7")).type_url
    assert JobPhase.FAILED is job(node, "film 7").phase


def test_resubmission_with_the_same_id_is_the_same_job() -> None:
    node, host = node_with_host()
    submit(node)
    submit(node)
    assert 1 == len(host.take())
    other = submit(node, action="add")
    assert ErrorCode.INVALID_REQUEST == node.failure(other).code


def test_other_calls_run_concurrently_with_a_job() -> None:
    node, host = node_with_host()
    submit(node)
    (turn,) = host.take()
    call = node.call(ECHO, "echo")
    host.queue.clear()
    host.run()
    assert node.outcome(call) is not None
    assert JobPhase.RUNNING is job(node).phase
    node.advance(100 * 24 * 3_600_000)
    assert JobPhase.RUNNING is job(node).phase
    finish(host, turn.number)
    assert JobPhase.DONE is job(node).phase


def test_host_runs_at_most_its_limit_of_jobs_at_once() -> None:
    node, host = node_with_host(limits=(("echo", 2),))
    for name in ("j1", "j2", "j3", "j4"):
        submit(node, name)
    first, second = host.take()
    assert [JobPhase.RUNNING, JobPhase.WAITING] == [job(node, name).phase for name in ("j2", "j3")]
    finish(host, second.number)
    assert [b"film"] == [turn.payload for turn in host.take()]
    assert [JobPhase.RUNNING, JobPhase.WAITING] == [job(node, name).phase for name in ("j3", "j4")]
    finish(host, first.number)
    assert JobPhase.RUNNING is job(node, "j4").phase


def test_an_actor_with_a_state_refuses_jobs() -> None:
    node, _ = node_with_host()
    failure = node.failure(submit(node, actor=STOCK, action="increment"))
    assert "a job must be an action of a stateless actor" in failure.message


def test_invalid_id_or_time_is_refused() -> None:
    node, _ = node_with_host()
    for call in (submit(node, ""), submit(node, "a\x1fb"), submit(node, ttl="soon"), submit(node, timeout="0")):
        assert ErrorCode.INVALID_REQUEST == node.failure(call).code
    assert node.runtime.jobs.find("j1") is None


def test_failed_job_is_reported_and_can_be_retried_under_its_id() -> None:
    node, host = node_with_host()
    submit(node)
    (turn,) = host.take()
    host.answer([], [(turn.number, "no such film", ErrorCode.HANDLER_ERROR)])
    failure = job(node).failure
    assert failure is not None
    assert (JobPhase.FAILED, "no such film") == (job(node).phase, failure.message)
    (given_up,) = node.runtime.dead_letters
    assert "handler_error: no such film" == given_up.reason
    node.runtime.dead_letters.retry(given_up, wall_ms=node.wall_ms)
    node.flush()
    node.advance(1)
    (turn,) = host.take()
    assert JobPhase.RUNNING is job(node).phase
    node.advance(8 * 24 * 3_600_000)
    finish(host, turn.number)
    assert JobPhase.DONE is job(node).phase


def test_job_restarts_after_a_lost_host_until_three_hosts_are_lost() -> None:
    node, host = node_with_host()
    submit(node)
    for _ in range(HOST_LOSSES_MAX):
        assert 1 == len(host.take())
        node.lose(host)
        host = node.connect(definition(ECHO))
        node.advance(AGAIN_MS)
    assert [] == host.take()
    assert "3 hosts went away while they ran it" in str(job(node).failure)
    submit(node, "j2")
    finish(host, host.take()[0].number)
    assert JobPhase.DONE is job(node, "j2").phase


def test_leaving_host_gives_its_jobs_back() -> None:
    node, host = node_with_host()
    submit(node)
    (turn,) = host.take()
    newer = node.connect(definition(ECHO))
    node.runtime.at(node.now_ns, node.wall_ms).host_leaving(host.id)
    node.flush()
    host.take()
    assert [turn.number] == host.cancelled
    assert (1, 0) == (len(newer.take()), job(node).run.lost_count)


def test_oversized_result_fails_the_job_and_leaves_a_dead_letter() -> None:
    node, host = node_with_host()
    submit(node)
    finish(host, host.take()[0].number, bytes(ANSWER_BYTES_MAX + 1))
    assert "exceeds the limit of 1048576" in str(job(node).failure)


def test_job_ends_when_its_timeout_expires() -> None:
    node, host = node_with_host()
    submit(node, timeout="7200000")
    (turn,) = host.take()
    assert 7_200_000 == turn.timeout_ms
    node.advance(7_199_000)
    assert JobPhase.RUNNING is job(node).phase
    node.advance(1_001)
    host.take()
    assert ([turn.number], ErrorCode.TIMEOUT) == (host.cancelled, job(node).failure.code)


def test_a_cancelled_job_is_cancelled_at_its_host() -> None:
    node, host = node_with_host()
    submit(node)
    (turn,) = host.take()
    node.runtime.at(node.now_ns, node.wall_ms).jobs.cancel("j1")
    node.flush()
    host.take()
    assert ([turn.number], JobPhase.FAILED) == (host.cancelled, job(node).phase)
    finish(host, turn.number)
    assert JobPhase.FAILED is job(node).phase


def test_waiter_is_notified_of_each_progress_step_and_of_the_end() -> None:
    node, host = node_with_host()
    submit(node)
    (turn,) = host.take()

    def follow(seen: str) -> int:
        node.calls += 1
        jobs = node.runtime.at(node.now_ns, node.wall_ms).jobs
        jobs.follow(CALLER, node.calls, "j1", seen, timeout_ms=10_000)
        node.flush()
        return node.calls

    assert node.outcome(follow("")) is not None
    waits = follow(job(node).version)
    assert node.outcome(waits) is None
    node.runtime.jobs.report_progress(
        host.id, [(turn.number, 0.25, "picture"), (turn.number, 0.4, "sound"), (99, 1.0, "")]
    )
    node.advance(1_000)
    assert node.outcome(waits) is not None
    assert (0.4, "sound") == job(node).run[2:]
    waits = follow(job(node).version)
    finish(host, turn.number)
    assert node.outcome(waits) is not None
    late = follow(job(node).version)
    node.advance(10_000)
    assert ErrorCode.TIMEOUT == node.failure(late).code


@pytest.mark.parametrize("how", ["cancel", "timeout"])
def test_next_job_starts_when_a_stopped_handler_has_really_ended(how):
    node, host = node_with_host(limits=(("echo", 1),))
    submit(node, timeout="3000")
    submit(node, "j2")
    (turn,) = host.take()
    if how == "cancel":
        node.runtime.jobs.cancel("j1")
    node.advance(3_000)
    node.advance(600_000)
    assert (JobPhase.FAILED, []) == (job(node).phase, host.take())
    host.answer([], [(turn.number, "cancelled", ErrorCode.HANDLER_ERROR)])
    assert 1 == len(host.take())


def test_higher_priority_starts_first_and_equal_priorities_keep_their_order():
    node, host = node_with_host(limits=(("echo", 1),))
    priorities = {"first": "0", "low": "-1", "plain": "0", "high": "10", "later": "0", "also high": "10"}
    for name, priority in priorities.items():
        submit(node, name, priority=priority)
    order = []
    while turns := host.take():
        order += [name for name in priorities if job(node, name).phase is JobPhase.RUNNING]
        finish(host, turns[0].number)
    assert ["first", "high", "also high", "plain", "later", "low"] == order


def test_retry_policy_repeats_a_failed_job_with_backoff_and_numbers_its_attempts():
    node, host = node_with_host(retries=(("echo", RetryPolicy(3, 1_000, 60_000, jitter=0.0)),))
    submit(node)
    attempts = []
    for pause_ms in (1_000, 2_000, 4_000):
        attempts += [extra.metadata.get("crdtmesh.attempt") for _, extra in node.turns[host.id][-1].extras]
        (turn,) = host.take()
        host.answer([], [(turn.number, "no route", ErrorCode.HANDLER_ERROR)])
        node.advance(pause_ms - 1)
        assert [] == host.take()
        node.advance(1)
    assert ([None, "2", "3"], JobPhase.FAILED, 3) == (attempts, job(node).phase, job(node).attempt)
    assert 1 == len(list(node.runtime.dead_letters))


def test_only_the_job_that_crashes_its_hosts_becomes_a_dead_letter():
    node, host = node_with_host()
    names = ["a", "b", "poison", "c"]
    for name in names:
        submit(node, name)
    for _ in range(12):
        turns = host.take()
        if job(node, "poison").phase is JobPhase.RUNNING:
            node.lose(host)
            host = node.connect(definition(ECHO))
        elif turns:
            finish(host, turns[0].number)
        node.advance(AGAIN_MS)
    assert ["done", "done", "failed", "done"] == [job(node, name).phase for name in names]


def test_job_whose_action_was_removed_becomes_a_dead_letter_after_a_day():
    node, host = node_with_host(limits=(("echo", 1),))
    submit(node)
    submit(node, "j2")
    node.lose(host)
    node.connect(definition(ECHO, actions=frozenset({"renamed"})))
    node.advance(23 * 3_600_000)
    assert JobPhase.WAITING is job(node, "j2").phase
    node.advance(2 * 3_600_000)
    assert "has the action 'echo' any more" in job(node, "j2").failure.message


def test_delayed_job_of_a_turn_exists_at_once_and_starts_at_its_time():
    node, host = node_with_host()
    effect = Invocation(ECHO, "echo", TYPE_URL, b"film", True, None, {JOB_METADATA: "j1"}, node.wall_ms + 60_000, ())
    node.call(STOCK, "increment")
    did = TurnEffects((Operation("increment", (1,)),), workflow=Workflow((effect,), None, None))
    host.answer([(host.take()[0].number, TYPE_URL, b"", did)], [])
    node.advance(1)
    node.advance(59_000)
    assert (JobPhase.WAITING, []) == (job(node).phase, host.take())
    node.advance(1_000)
    assert 1 == len(host.take())


def test_calls_of_a_task_actor_run_concurrently() -> None:
    node, host = node_with_host(kind=Kind.TASK, limits=(("echo", 2),))
    calls = [node.call(ECHO, "echo", bytes([number])) for number in range(3)]
    first, second = host.take()
    finish(host, second.number)
    assert [None, None] == [node.outcome(calls[0]), node.outcome(calls[2])]
    assert node.outcome(calls[1]) is not None
    (third,) = host.take()
    finish(host, third.number)
    finish(host, first.number)
    assert None not in [node.outcome(call) for call in calls]


def test_one_way_call_of_a_task_actor_has_no_deadline() -> None:
    node, host = node_with_host(kind=Kind.TASK)
    node.call(ECHO, "echo", timeout_ms=ONE_WAY_TIMEOUT_MS)
    (turn,) = host.take()
    node.advance(24 * 3_600_000)
    host.take()
    assert (0, []) == (turn.timeout_ms, host.cancelled)


def test_legacy_job_without_its_call_counts_as_dropped() -> None:
    node = Node()
    store_legacy_job(node)
    node.replica.update(job(node).call_key, [Operation("clear")], ticket=None, wall_ms=node.wall_ms)
    node.flush()
    assert "an operator has dropped the job" == job(node).failure.message


@pytest.mark.stand_in
def test_submissions_are_refused_when_stored_results_reach_their_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(submissions, "ANSWERS_BYTES_MAX", 1_000)
    node, host = node_with_host()
    submit(node)
    finish(host, host.take()[0].number, bytes(1_000))
    assert "stored job results take 1000 bytes" in node.failure(submit(node, "j2")).message


@pytest.mark.slow
def test_job_without_a_delay_does_not_wait_for_a_clock_that_was_ahead() -> None:
    node, host = node_with_host(limits=(("echo", 1),))
    node.wall_ms += 3_600_000
    submit(node)
    node.lose(host)
    node.wall_ms -= 3_600_000
    host = node.connect(definition(ECHO))
    node.advance(AGAIN_MS)
    assert 1 == len(host.take())


def test_waiting_jobs_are_packed_by_a_checkpoint_and_still_run(monkeypatch):
    monkeypatch.setattr(mesh, "ReplicationOptions", lambda: ReplicationOptions(checkpoint_log_rows=1))
    node, host = node_with_host(limits=(("echo", 1),))
    for name in ("j0", "j1", "j2"):
        submit(node, name)
    finish(host, host.take()[0].number)  # j1 has waited, so its start is the second write of its record
    version = node.replica.read(key_of("j1")).version
    node.update(STOCK_KEY, "increment", 1)
    assert isinstance(node.replica.peek(key_of("j2")), PackedEntry)
    assert 1 < version == node.replica.read(key_of("j1")).version
    for _ in range(2):
        finish(host, host.take()[0].number)
    assert [JobPhase.DONE, JobPhase.DONE] == [job(node, name).phase for name in ("j1", "j2")]


def test_job_whose_call_never_arrives_fails_after_a_day():
    node, _ = node_with_host(limits=(("echo", 1),))
    submit(node)
    submit(node, "j2")
    node.replica.update(job(node, "j2").call_key, [Operation("clear")], ticket=None, wall_ms=node.wall_ms)
    node.advance(23 * 3_600_000)
    assert JobPhase.WAITING is job(node, "j2").phase
    node.advance(2 * 3_600_000)
    node.advance(1)
    assert "argument is on no node" in job(node, "j2").failure.message
