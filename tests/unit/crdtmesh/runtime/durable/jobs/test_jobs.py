"""Jobs: calls that are kept with their answers, and run beside the others of their actor."""

from typing import Any

import pytest

from crdtmesh.common.call_metadata import JOB_METADATA
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.runtime.definition import Kind
from crdtmesh.runtime.durable.jobs import submissions
from crdtmesh.runtime.durable.jobs.jobs import ANSWER_BYTES_MAX, HOST_LOSSES_MAX
from crdtmesh.runtime.durable.jobs.records import Job, JobPhase
from crdtmesh.runtime.durable.scheduled_calls import RECHECK_NS
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import ONE_WAY_TIMEOUT_MS, STATE_CHANGED, CallExtra, TurnEffects
from crdtmesh.runtime.workflow import Invocation, Workflow
from tests.unit.crdtmesh.runtime.durable.test_call_commands import asked, listed
from tests.unit.crdtmesh.runtime.mesh import (
    CALLER,
    ECHO,
    MS_NS,
    STOCK,
    TYPE_URL,
    Host,
    Node,
    definition,
    deliver,
    link,
    unlink,
)

AGAIN_MS = RECHECK_NS // MS_NS


def node_with_host(**changes: Any) -> tuple[Node, Host]:
    """A node of a mesh that keeps jobs, with one host."""
    node = Node()
    node.runtime.keep_calls(are_kept=True, is_work_kept=True)
    return node, node.connect(definition(ECHO, **changes), definition(STOCK, "PNCounter"))


def submit(node: Node, job: str = "j1", actor: Any = ECHO, action: str = "echo", **terms: str) -> int:
    """A job; gives the number of the call that submits it."""
    metadata = {JOB_METADATA: job, **{f"crdtmesh.job-{name}": text for name, text in terms.items()}}
    call = node.call(actor, action, b"film", extra=CallExtra(metadata, None, scheduled_ms=node.wall_ms))
    node.advance(1)
    return call


def job(node: Node, name: str = "j1") -> Job:
    """What a node knows of a job."""
    found = node.runtime.jobs.find(name)
    assert found is not None
    return found


def finish(host: Host, number: int, payload: bytes = b"done") -> None:
    """Answers a turn."""
    host.answer([(number, TYPE_URL, payload, ())], [])


def test_a_job_keeps_its_answer() -> None:
    node, host = node_with_host()
    call = submit(node)
    assert node.outcome(call) is not None
    (turn,) = host.take()
    assert (b"film", 0, JobPhase.RUNNING) == (turn.payload, turn.timeout_ms, job(node).phase)
    finish(host, turn.number)
    assert (JobPhase.DONE, (TYPE_URL, b"done")) == (job(node).phase, job(node).answer)


def test_a_turn_asks_for_a_job_once_all_nodes_keep_jobs() -> None:
    node, host = node_with_host()
    effect = Invocation(ECHO, "echo", TYPE_URL, b"film", True, None, {JOB_METADATA: "j1"}, node.wall_ms, ())
    for is_work_kept in (False, True):
        node.runtime.keep_calls(are_kept=True, is_work_kept=is_work_kept)
        call = node.call(STOCK, "increment")
        (asking,) = host.take()
        host.queue.clear()
        did = TurnEffects((Operation("increment", (1,)),), workflow=Workflow((effect,), None, None))
        host.answer([(asking.number, TYPE_URL, b"", did)], [])
        node.advance(1)
        if not is_work_kept:
            assert "not all nodes" in node.failure(call).message
            assert [] == host.take()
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


def test_a_repeat_under_an_id_is_the_same_job() -> None:
    node, host = node_with_host()
    submit(node)
    submit(node)
    assert 1 == len(host.take())
    other = submit(node, action="add")
    assert ErrorCode.INVALID_REQUEST == node.failure(other).code


def test_other_calls_go_on_beside_a_job() -> None:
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


def test_a_host_has_as_many_at_once_as_its_limit_says() -> None:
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
    assert "an action of an actor without state, whose other calls go on beside it" in failure.message


def test_what_is_no_id_or_no_time_is_refused() -> None:
    node, _ = node_with_host()
    for call in (submit(node, ""), submit(node, "a\x1fb"), submit(node, ttl="soon"), submit(node, timeout="0")):
        assert ErrorCode.INVALID_REQUEST == node.failure(call).code
    assert node.runtime.jobs.find("j1") is None


def test_a_mesh_with_an_older_node_takes_no_jobs() -> None:
    node = Node()
    node.connect(definition(ECHO))
    assert "older version" in node.failure(submit(node)).message


def test_a_job_that_fails_is_told_and_can_be_retried_under_its_id() -> None:
    node, host = node_with_host()
    submit(node)
    (turn,) = host.take()
    host.answer([], [(turn.number, "no such film", ErrorCode.HANDLER_ERROR)])
    failure = job(node).failure
    assert failure is not None
    assert (JobPhase.FAILED, "no such film") == (job(node).phase, failure.message)
    (given_up,) = node.runtime.given_up
    assert "handler_error: no such film" == given_up.reason
    node.runtime.given_up.retry(given_up, wall_ms=node.wall_ms)
    node.flush()
    node.advance(1)
    (turn,) = host.take()
    assert JobPhase.RUNNING is job(node).phase
    node.advance(8 * 24 * 3_600_000)
    finish(host, turn.number)
    assert JobPhase.DONE is job(node).phase


def test_a_job_whose_host_is_lost_begins_again_until_it_has_ended_three() -> None:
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


def test_a_host_that_is_to_end_gives_its_jobs_back() -> None:
    node, host = node_with_host()
    submit(node)
    (turn,) = host.take()
    newer = node.connect(definition(ECHO))
    node.runtime.at(node.now_ns, node.wall_ms).host_leaving(host.id)
    node.flush()
    host.take()
    assert [turn.number] == host.cancelled
    assert (1, 0) == (len(newer.take()), job(node).run.lost_count)


def test_an_answer_that_is_too_long_is_told_and_set_aside() -> None:
    node, host = node_with_host()
    submit(node)
    finish(host, host.take()[0].number, bytes(ANSWER_BYTES_MAX + 1))
    assert "exceeds 1048576, the most that is kept" in str(job(node).failure)


def test_a_job_ends_when_its_own_time_is_over() -> None:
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


def test_who_follows_a_job_hears_of_each_step_and_of_its_end() -> None:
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
    node.runtime.jobs.told(host.id, [(turn.number, 0.25, "picture"), (turn.number, 0.4, "sound"), (99, 1.0, "")])
    node.advance(1_000)
    assert node.outcome(waits) is not None
    assert (0.4, "sound") == job(node).run[2:]
    waits = follow(job(node).version)
    finish(host, turn.number)
    assert node.outcome(waits) is not None
    late = follow(job(node).version)
    node.advance(10_000)
    assert ErrorCode.TIMEOUT == node.failure(late).code


def two_nodes(**changes: Any) -> tuple[Node, Host, Node, Host]:
    """Two linked nodes with a host each."""
    found: list[Any] = []
    for name in ("a", "b"):
        node = Node(name)
        node.runtime.keep_calls(are_kept=True, is_work_kept=True)
        found += [node, node.connect(definition(ECHO, **changes))]
    link(found[0], found[2])
    return found[0], found[1], found[2], found[3]


def both(a: Node, b: Node, ms: int) -> None:
    """Time passes at both."""
    for _ in range(2):
        a.advance(ms // 2)
        b.advance(ms // 2)
        deliver(a, b)


def test_jobs_are_spread_over_the_nodes_that_have_hosts() -> None:
    a, at_a, b, at_b = two_nodes(limits=(("echo", 2),))
    for name in ("j1", "j2", "j3", "j4", "j5"):
        submit(a, name)
        both(a, b, 100)
    both(a, b, AGAIN_MS)
    taken = at_b.take()
    assert (2, 2) == (len(at_a.take()), len(taken))
    assert JobPhase.WAITING is job(b, "j5").phase
    finish(at_b, taken[0].number)
    deliver(a, b)
    both(a, b, AGAIN_MS)
    assert 1 == len(at_b.take())
    assert (JobPhase.RUNNING, "b") == (job(a, "j5").phase, job(a, "j5").keeper)


def test_a_job_goes_on_elsewhere_when_its_node_is_gone() -> None:
    a, at_a, b, at_b = two_nodes()
    submit(a)
    deliver(a, b)
    (turn,) = at_a.take()
    unlink(a, b)
    b.advance(3 * AGAIN_MS)
    assert [] == at_b.take()
    b.runtime.at(b.now_ns, b.wall_ms).remote_offers_changed({})
    b.advance(AGAIN_MS)
    b.advance(AGAIN_MS)
    assert (1, 1) == (len(at_b.take()), job(b).run.lost_count)
    link(a, b)
    at_a.take()
    assert ([turn.number], JobPhase.RUNNING, "b") == (at_a.cancelled, job(a).phase, job(a).keeper)


def test_a_job_runs_at_one_place_though_its_former_keeper_is_not_repaired_yet() -> None:
    a, at_a = node_with_host(limits=(("echo", 1),))
    b = Node("b")
    b.runtime.keep_calls(are_kept=True, is_work_kept=True)
    link(a, b)
    submit(a)
    submit(a, "j2")
    deliver(a, b)
    (first,) = at_a.take()
    unlink(a, b)
    at_b = b.connect(definition(ECHO))
    b.runtime.at(b.now_ns, b.wall_ms).remote_offers_changed({})
    for _ in range(3):
        a.advance(AGAIN_MS)
        b.advance(AGAIN_MS)
    taken = at_b.take()
    for node, other in ((a, b), (b, a)):  # the repair takes its time, and pushes come
        node.replica.peer_up(other.name, now_ns=node.now_ns)
        node.flush()
        node.pushes.clear()
    a.advance(1)
    finish(at_a, first.number)
    assert (2, 1) == (len(taken), len(at_a.take()))
    for push in a.pushes:
        b.replica.receive(push.payload, "a", now_ns=b.now_ns, wall_ms=b.wall_ms)
    b.flush()
    at_b.take()
    assert ({turn.number for turn in taken}, "a") == (set(at_b.cancelled), job(b, "j2").keeper)


def test_a_job_goes_on_elsewhere_when_the_disk_of_its_node_has_failed() -> None:
    a, at_a, b, at_b = two_nodes()
    submit(a)
    deliver(a, b)
    (turn,) = at_a.take()
    a.replica.persist_failed(0, "no space left")
    b.runtime.at(b.now_ns, b.wall_ms).remote_offers_changed({}, {}, ("a",))
    for _ in range(3):
        a.advance(AGAIN_MS)
        b.advance(AGAIN_MS)
        deliver(a, b)
    assert 1 == len(at_b.take())
    assert ([], [turn.number]) == (at_a.take(), at_a.cancelled)


def test_a_node_that_ends_hands_its_jobs_on() -> None:
    a, _, b, at_b = two_nodes()
    submit(a)
    submit(a, "j2")
    a.runtime.at(a.now_ns, a.wall_ms).drain()
    deliver(a, b)
    both(a, b, AGAIN_MS)
    assert 2 == len(at_b.take())
    assert a.runtime.is_drained


def test_a_job_for_a_host_that_is_not_there_yet_waits_for_it() -> None:
    a, at_a, b, at_b = two_nodes()
    a.lose(at_a)
    b.lose(at_b)
    link(a, b)
    submit(a)
    both(a, b, 4 * AGAIN_MS)
    at_b = b.connect(definition(ECHO))
    link(a, b)
    both(a, b, AGAIN_MS)
    assert 1 == len(at_b.take())


def test_calls_of_a_task_actor_go_on_beside_each_other() -> None:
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


def test_a_task_nobody_waits_for_has_no_deadline() -> None:
    node, host = node_with_host(kind=Kind.TASK)
    node.call(ECHO, "echo", timeout_ms=ONE_WAY_TIMEOUT_MS)
    (turn,) = host.take()
    node.advance(24 * 3_600_000)
    host.take()
    assert (0, []) == (turn.timeout_ms, host.cancelled)


def test_a_job_that_an_operator_drops_ends() -> None:
    node, host = node_with_host()
    submit(node)
    (turn,) = host.take()
    node.replica.update(job(node).call_key, [Operation("clear")], ticket=None, wall_ms=node.wall_ms)
    node.flush()
    host.take()
    assert [turn.number] == host.cancelled
    assert "an operator has dropped the job" in str(job(node).failure)


def test_a_job_does_not_wait_for_a_clock_that_is_behind() -> None:
    a, at_a, b, at_b = two_nodes()
    a.wall_ms += 3_600_000
    submit(a)
    submit(a, "j2")
    deliver(a, b)
    assert (1, 1) == (len(at_a.take()), len(at_b.take()))


def test_answers_take_no_more_than_their_room(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(submissions, "ANSWERS_BYTES_MAX", 1_000)
    node, host = node_with_host()
    submit(node)
    finish(host, host.take()[0].number, bytes(1_000))
    assert "the answers of jobs take 1000 bytes" in node.failure(submit(node, "j2")).message


def test_a_job_for_now_does_not_wait_until_a_clock_that_was_ahead_is_right() -> None:
    node, host = node_with_host(limits=(("echo", 1),))
    node.wall_ms += 3_600_000
    submit(node)
    node.lose(host)
    node.wall_ms -= 3_600_000
    host = node.connect(definition(ECHO))
    node.advance(AGAIN_MS)
    assert 1 == len(host.take())
