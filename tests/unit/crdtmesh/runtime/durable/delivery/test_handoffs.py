"""A single-writer actor moves back to a node that has stalled, and does so between two tasks."""

import pytest

from crdtmesh.common.silence import Silence
from crdtmesh.runtime.durable.delivery.dispatcher import Dispatcher
from crdtmesh.runtime.durable.delivery.handoffs import MOVING_NS
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import CallExtra, TurnEffects
from crdtmesh.runtime.state.opaque_state import OpaqueState
from crdtmesh.runtime.workflow import Route, RouteKind, Workflow
from tests.unit.crdtmesh.runtime.durable.jobs.cluster import STEP_MS, Cluster
from tests.unit.crdtmesh.runtime.mesh import ECHO, MS_NS, TYPE_URL


class Stall:
    """The actor's `owner` stalls in the first of three tasks. It resumes while `stand_in` runs the second task."""

    def __init__(self):
        self.cluster = cluster = Cluster(is_stateful=True)
        for node in cluster.nodes.values():
            node.advance(MOVING_NS // MS_NS)  # so that the hosts are no longer new
        cluster.run(6_000)
        for _ in range(3):
            cluster["a"].call(ECHO, "echo", extra=CallExtra({}, None, scheduled_ms=cluster["a"].wall_ms))
        cluster.run(1_000)
        [self.owner] = [name for name, turns in cluster.turns.items() if turns]
        self.others = [name for name in cluster.nodes if name != self.owner]
        self._run_without_the_owner(4_000)
        [self.stand_in] = [name for name in self.others if cluster.turns[name]]
        self.finish(self.stand_in)
        self._run_without_the_owner(500)
        assert (1, 2) == self.started()
        cluster[self.owner].advance(4_500)

    def _run_without_the_owner(self, duration_ms):
        cluster = self.cluster
        links, cluster.links = cluster.links, {pair for pair in cluster.links if self.owner not in pair}
        cluster.announce = lambda: None  # gossip still lists the owner as alive
        for name in self.others:
            if not cluster[name].runtime.liveness.is_lost(self.owner):
                cluster.runtime(name).peer_silent(self.owner, Silence(cluster[name].now_ns, is_refused=False))
        for _ in range(duration_ms // STEP_MS):
            for name in self.others:
                cluster[name].advance(STEP_MS)
            cluster.deliver()
        cluster.links = links

    def notice_the_return(self):
        for name in self.others:
            self.cluster.runtime(name).peer_silent(self.owner, None)

    def finish(self, name, workflow=None):
        host, number = self.cluster.turns[name][-1]
        state = OpaqueState(TYPE_URL, f"{name}{number}".encode())
        host.answer([(number, TYPE_URL, b"", TurnEffects(state=state, workflow=workflow))], [])

    def started(self):
        """Returns how many turns the owner and the stand-in have started."""
        return len(self.cluster.turns[self.owner]), len(self.cluster.turns[self.stand_in])


@pytest.mark.slow
@pytest.mark.parametrize("task_ms", [1_000, 7_000])
def test_resumed_node_waits_for_the_task_that_runs_elsewhere(task_ms):
    stall = Stall()
    stall.finish(stall.owner)
    stall.notice_the_return()
    read = stall.cluster[stall.owner].call(ECHO, "get")
    stall.cluster.run(task_ms)
    assert (1, 2) == stall.started()
    assert stall.cluster[stall.owner].outcome(read) is None
    stall.finish(stall.stand_in)
    stall.cluster.run(3_000)
    assert stall.cluster[stall.owner].reply(read).payload.startswith(stall.stand_in.encode())
    stall.finish(stall.owner)
    stall.cluster.run(3_000)
    assert (2, 2) == stall.started()
    assert [] == list(stall.cluster[stall.owner].runtime.reports.pending_work())


@pytest.mark.slow
def test_resumed_node_waits_until_an_idle_stand_in_has_noticed_its_return():
    stall = Stall()
    stall.finish(stall.owner)
    for _ in range(2):
        stall.finish(stall.stand_in)
        stall.cluster.run(250)
    read = stall.cluster[stall.owner].call(ECHO, "get")
    stall.cluster.run(500)
    assert stall.cluster[stall.owner].outcome(read) is None
    stall.notice_the_return()
    stall.cluster.run(1_500)
    assert stall.cluster[stall.owner].reply(read)


@pytest.mark.slow
def test_resumed_node_stops_waiting_when_the_stand_in_fails():
    stall = Stall()
    stall.finish(stall.owner)
    stall.notice_the_return()
    stall.cluster.run(1_000)
    del stall.cluster.announce
    stall.cluster.isolate(stall.stand_in)
    stall.cluster.run(5_000)
    assert (2, 2) == stall.started()


@pytest.mark.slow
def test_resumed_node_does_not_wait_for_a_task_whose_write_it_has_preempted(monkeypatch):
    stall = Stall()
    stall.finish(stall.owner)
    stall.notice_the_return()
    with monkeypatch.context() as patch:  # the stand-in's task starts just after it has answered the poll
        patch.setattr(Dispatcher, "runs_tasks", lambda *_: False)
        stall.cluster.run(500)
    stall.finish(stall.stand_in)
    stall.cluster.run(250)
    for _ in range(3):
        stall.finish(stall.owner)
        stall.cluster.run(5_000)
    assert [] == list(stall.cluster[stall.owner].runtime.reports.pending_work())


@pytest.mark.slow
def test_resumed_node_does_not_wait_for_a_task_whose_route_it_holds():
    stall = Stall()
    stall.finish(stall.owner)
    stall.notice_the_return()
    stall.cluster.run(1_000)
    stall.finish(stall.stand_in, Workflow((), None, Route(RouteKind.FORWARD, ECHO.name, "echo", ())))
    for _ in range(3):
        stall.cluster.run(3_000)
        stall.finish(stall.owner)
    stall.cluster.run(3_000)
    assert (3, 2) == stall.started()
    assert [] == list(stall.cluster[stall.owner].runtime.reports.pending_work())


def test_call_without_a_majority_fails_after_five_seconds_although_it_waits_for_links():
    cluster = Cluster(is_stateful=True)
    cluster.isolate("a")
    cluster.run(3_000)
    call = cluster["a"].call(ECHO, "echo")
    cluster.run(5_250)
    assert (ErrorCode.TIMEOUT, Outcome.NOT_APPLIED) == cluster["a"].failure(call)[1:3]
