"""Clients of a node whose start takes seconds, because it searches for a member whose version it does not know."""

from contextlib import closing

import pytest

from crdtmesh.node.members.version_check import VersionCheck
from crdtmesh.replication.outputs import EntryKey
from simulations.checks.history import progress
from simulations.clients.history import Call, Outcome
from simulations.clients.workload import SYSTEM
from simulations.runs.plan import RunPlan, WorkloadPlan
from simulations.runs.run import Run


@pytest.fixture(autouse=True)
def unknown_member(monkeypatch):
    begin = VersionCheck.begin
    monkeypatch.setattr(VersionCheck, "begin", lambda check, *_, **__: begin(check, None, {"n0": None}, is_empty=False))


@pytest.mark.parametrize(("crashes", "outcome"), [(False, Outcome.OK), (True, Outcome.FAILED)])
def test_call_during_a_start_is_made_after_it_or_fails_with_the_process(crashes, outcome):
    with closing(Run(RunPlan(seed=1, nodes=3, faulty_ns=0, workload=WorkloadPlan(clients=0)))) as mesh:
        cluster = mesh.cluster
        mesh.start()
        cluster.crash("n1", wipe=False)
        cluster.restart("n1")
        key = EntryKey(SYSTEM, "list", "ORSet")
        call = Call(
            number=0, client=0, node="n1", key=key, operations=(), is_update=False, invoked_ns=mesh.scheduler.now_ns
        )
        cluster.history.calls.append(call)
        cluster.submit(call, lambda _: None)
        mesh.advance(1)
        assert Outcome.OPEN is call.outcome
        if crashes:
            cluster.crash("n1", wipe=False)
        mesh.advance(4)
        assert outcome is call.outcome
        assert [] == progress(cluster.history, ())


def test_suspicion_during_a_start_is_recorded():
    with closing(Run(RunPlan(seed=1, nodes=2, faulty_ns=0, workload=WorkloadPlan(clients=0)))) as mesh:
        mesh.start()
        mesh.advance(0.5)
        mesh.cluster.crash("n2", wipe=False)
        mesh.advance(10)
        assert ["suspected", "died"] == [
            each.change for each in mesh.cluster.history.conclusions if each.member == "n2"
        ]
