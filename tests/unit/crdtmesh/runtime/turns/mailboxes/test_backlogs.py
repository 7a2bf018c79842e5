"""A host that gets more calls than it can serve: flow control, early refusal and fairness."""

from collections import deque

import pytest

from crdtmesh.common.call_metadata import STREAM_METADATA
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import ONE_WAY_TIMEOUT_MS, CallerId, CallExtra, CallFailure
from crdtmesh.runtime.model.start_window import SIZE_INITIAL
from tests.unit.crdtmesh.runtime.mesh import CALLER, ECHO, SYSTEM, Node, Reply, definition

OTHER = CallerId(2)
CROWD = [ActorAddress(SYSTEM, f"crowd-{number}") for number in range(40)]
STEP_MS = 20


class SlowHost:
    """A node whose host takes `STEP_MS` for the action `add`, and no time for `echo`.

    A blocking host starts a turn when it has ended the previous one. Any other host starts all turns at once.
    """

    def __init__(self, *, is_blocking: bool = True, reports: bool = True, **options: int) -> None:
        self.node = Node(**options)
        self.id = self.node.connect(*map(definition, [ECHO, *CROWD])).id
        if reports:
            self.node.runtime.host_supports(self.id, starts=True)
        self.is_blocking = is_blocking
        self.queue: deque[tuple[int, str, bytes]] = deque()
        self.ran: list[bytes] = []

    def read(self) -> None:
        while batches := self.node.turns.pop(self.id, []):
            for batch in batches:
                self.queue += zip(batch.turns, batch.actions, batch.payloads, strict=True)
                if not self.is_blocking:
                    self.node.runtime.host_started(self.id, len(batch.turns), 0)
            self.node.flush()

    def work(self, steps: int) -> None:
        for _ in range(steps):
            self.read()
            while self.queue and self.queue[0][1] == "echo":
                self._end(0)
            self.node.advance(STEP_MS)
            if self.queue:
                self._end(STEP_MS)

    def _end(self, busy_ms: int) -> None:
        turn, _, payload = self.queue.popleft()
        self.ran.append(payload)
        if self.is_blocking:
            self.node.runtime.host_started(self.id, 1, busy_ms * 1_000_000)
        self.node.runtime.host_answered(self.id, [(turn, "", b"", ())])
        self.node.flush()
        self.read()

    def flood(self, actors: list[ActorAddress], count: int, *, timeout_ms: int = 1_000) -> list[int]:
        return [
            self.node.call(actors[number % len(actors)], "add", b"%d" % (self.node.calls + 1), timeout_ms=timeout_ms)
            for number in range(count)
        ]

    def succeeded(self, calls: list[int]) -> list[int]:
        return [call for call in calls if isinstance(self.node.outcome(call), Reply)]

    def refused(self, calls: list[int]) -> list[int]:
        failures = [each for each in map(self.node.outcome, calls) if isinstance(each, CallFailure)]
        return [each.id for each in failures if each.code is ErrorCode.MAILBOX_FULL]


KINDS = pytest.mark.parametrize(
    ("actors", "is_blocking"), [(CROWD, True), (CROWD[:1], True), (CROWD[:1], False)], ids=["host", "actor", "async"]
)


def test_host_gets_few_turns_until_it_reports_that_it_has_started_them() -> None:
    host = SlowHost()
    host.flood(CROWD, 40)

    assert any(batch.wants_report for batch in host.node.turns[host.id])
    host.read()
    assert SIZE_INITIAL == len(host.queue)


@pytest.mark.parametrize("options", [{"is_blocking": False}, {"reports": False}], ids=["async", "not reporting"])
def test_async_or_older_host_gets_all_turns_at_once(options: dict[str, bool]) -> None:
    host = SlowHost(**options)
    host.flood(CROWD, 200)
    host.read()

    assert 200 == len(host.queue)


@KINDS
def test_lasting_overload_is_served_at_capacity_and_the_rest_refused(
    actors: list[ActorAddress], is_blocking: bool
) -> None:
    host, calls = SlowHost(is_blocking=is_blocking), []
    for step in range(80):
        calls += host.flood(actors[step % len(actors) :] + actors, 4, timeout_ms=600)
        host.work(1)
    host.work(40)

    refused = host.refused(calls)
    assert len(host.succeeded(calls)) >= 80
    assert len(refused) >= 180
    assert {Outcome.NOT_APPLIED} == {host.node.failure(call).outcome for call in refused}
    assert set(host.ran).isdisjoint(b"%d" % call for call in refused)
    assert len(refused) == host.node.runtime.queue_stats.refused_count


@KINDS
def test_burst_that_fits_its_deadlines_is_served_whole(actors: list[ActorAddress], is_blocking: bool) -> None:
    host = SlowHost(is_blocking=is_blocking)
    calls = host.flood(actors, 49)
    host.work(49)

    assert calls == host.succeeded(calls)
    assert 0 < host.node.runtime.queue_stats.delay_ns(host.node.now_ns)


@KINDS
def test_slow_first_turns_do_not_get_a_burst_refused(actors: list[ActorAddress], is_blocking: bool) -> None:
    host = SlowHost(is_blocking=is_blocking)
    calls = host.flood(actors, 200)
    host.flood(actors, 40, timeout_ms=400)  # their refusals prove nothing about a longer timeout
    host.work(40)
    while host.queue:
        host._end(0)

    assert calls == host.succeeded(calls)


def test_calls_are_refused_long_before_their_deadline_once_an_overload_is_proven() -> None:
    host = SlowHost()
    host.flood(CROWD, 100)
    host.work(46)
    calls = host.flood(CROWD, 250)
    host.work(5)

    assert len(host.refused(calls)) >= 190
    assert "overloaded" in host.node.failure(calls[-1]).message


def test_quick_calls_are_not_refused_for_the_pace_of_slow_ones() -> None:
    host = SlowHost()
    calls = host.flood(CROWD[:1], 30)
    calls += [host.node.call(CROWD[0], "echo", timeout_ms=1_000) for _ in range(200)]
    host.work(32)

    assert calls == host.succeeded(calls)


@pytest.mark.parametrize(
    ("timeout_ms", "extra"),
    [
        (ONE_WAY_TIMEOUT_MS, None),
        (1_000, CallExtra({}, None, is_durable=True)),
        (1_000, CallExtra({}, None, hops=1)),
        (1_000, CallExtra({STREAM_METADATA: "next:1"}, None)),
    ],
    ids=["one-way", "durable", "piped", "stream"],
)
def test_work_that_no_caller_can_safely_retry_is_not_refused(timeout_ms: int, extra: CallExtra | None) -> None:
    host = SlowHost()
    calls = [host.node.call(CROWD[0], "add", timeout_ms=timeout_ms, extra=extra) for _ in range(150)]
    host.work(20)

    assert [] == host.refused(calls)


@pytest.mark.parametrize(
    ("flooded", "actor", "caller"),
    [(CROWD[:1], ECHO, CALLER), (CROWD, ECHO, OTHER), (CROWD[:1], CROWD[0], OTHER)],
    ids=["other actor", "other caller", "other caller of the same actor"],
)
def test_bystander_passes_a_backlog(flooded: list[ActorAddress], actor: ActorAddress, caller: CallerId) -> None:
    host = SlowHost()
    host.flood(flooded, 200, timeout_ms=60_000)
    host.work(SIZE_INITIAL)
    call = host.node.call(actor, "add", caller=caller)
    host.work(8)

    assert isinstance(host.node.outcome(call, caller), Reply)


def test_calls_of_one_caller_keep_their_order_and_none_passes_a_one_way_call() -> None:
    host = SlowHost()
    calls = host.flood(CROWD[:1], 20, timeout_ms=60_000)
    host.node.call(CROWD[0], "add", b"one-way", timeout_ms=ONE_WAY_TIMEOUT_MS)
    host.node.call(CROWD[0], "add", b"other", caller=OTHER)
    host.work(22)

    assert [*(b"%d" % call for call in calls), b"one-way", b"other"] == host.ran


def test_full_mailbox_makes_room_for_another_caller() -> None:
    host = SlowHost(mailbox_max=10)
    calls = host.flood(CROWD[:1], SIZE_INITIAL + 11, timeout_ms=60_000)
    call = host.node.call(CROWD[0], "add", caller=OTHER)
    host.work(20)

    assert calls[-2:] == host.refused(calls)
    assert isinstance(host.node.outcome(call, OTHER), Reply)


def test_checks_end_after_the_backlog() -> None:
    host = SlowHost(is_blocking=False)
    host.flood(CROWD, 40, timeout_ms=60_000)
    host.work(40)
    for _ in range(3):
        host.node.advance(1_000)

    assert host.node.runtime._turns.backlogs.next_ns() is None
    assert 0 == host.node.runtime.queue_stats.delay_ns(host.node.now_ns)


def test_lasting_overload_leaves_time_for_turns_that_end_long_after_their_start() -> None:
    # As in Go, where started handlers share the processors, or if a handler computes and then awaits a service.
    host, calls = SlowHost(), []
    node, running = host.node, deque([[]] * 8)
    for step in range(70):
        calls += host.flood(CROWD[3 * step % len(CROWD) :] + CROWD, 3, timeout_ms=500)
        host.read()
        node.advance(STEP_MS)
        turn, _, _ = host.queue.popleft()
        running.append([(turn, "", b"", ())])
        node.runtime.host_started(host.id, 1, STEP_MS * 1_000_000)
        node.runtime.host_answered(host.id, running.popleft())
        node.flush()

    assert len(host.succeeded(calls)) >= 0.8 * (70 - len(running))


def test_overload_stays_proven_if_the_waiting_calls_are_routed_again() -> None:
    host = SlowHost(window_max=1)
    host.flood([ECHO], 100)
    host.work(42)
    lifecycle = host.node.runtime._lifecycle
    lifecycle._move(lifecycle.activations[ECHO], host.node.now_ns)
    calls = host.flood([ECHO], 100)
    host.work(6)

    assert len(host.refused(calls)) >= 40


def test_window_stays_narrow_if_a_turns_time_is_reported_after_its_start() -> None:
    host = SlowHost()
    host.flood(CROWD, 200, timeout_ms=60_000)
    for _ in range(30):
        host.read()
        host.node.runtime.host_started(host.id, 1, 0)
        host.node.advance(STEP_MS)
        turn, _, _ = host.queue.popleft()
        host.node.runtime.host_started(host.id, 0, STEP_MS * 1_000_000)
        host.node.runtime.host_answered(host.id, [(turn, "", b"", ())])
        host.node.flush()

    assert len(host.queue) <= SIZE_INITIAL
