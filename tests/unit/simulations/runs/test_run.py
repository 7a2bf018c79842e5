import random

import pytest

from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from simulations.runs.plan import RunPlan
from simulations.runs.run import Run, may_be_forged
from simulations.world.cluster import LEAVING_NS

REFUSED = "raised: n2: StreamError('actor shop/flag-1: a set expected, as node n1 has it, got a flag')"


@pytest.mark.parametrize(
    "failure", ["liveness: not healthy within 60 s after the faults ended: a call has no reply", REFUSED]
)
def test_forged_bits_excuse_missing_convergence_and_refused_hosts(failure: str) -> None:
    assert may_be_forged(failure)


@pytest.mark.parametrize(
    "failure", ["raised: n2: KeyError('n1')", "no_lost_update: call 7 was lost, expected, as node n1 had it"]
)
def test_forged_bits_excuse_no_fault_of_the_code_and_no_loss(failure: str) -> None:
    assert not may_be_forged(failure)


@pytest.mark.slow
def test_disk_of_a_node_that_crashes_while_leaving_is_lost_permanently() -> None:
    run = Run(RunPlan(seed=1, nodes=1, faulty_ns=0))
    run.start()
    name = run.cluster.join()
    assert name is not None
    run.advance(1)
    # With this seed the node leaves gracefully, which takes a while.
    assert name == run.cluster.leave(random.Random(2))
    run.cluster.crash(name, wipe=False)
    run.advance(LEAVING_NS / SECOND_NS + 1)
    run.close()
    assert [name] == [lost for lost, _ in run.history.wipes]


@pytest.mark.slow
def test_worker_threads_are_fast_after_the_faults_even_on_a_node_that_starts_later() -> None:
    run = Run(RunPlan(seed=1, nodes=2, faulty_ns=0))
    run.start()
    run.cluster.crash("n2", wipe=False)
    run.cluster.stop_faults()
    run.cluster.restart("n2")
    jobs = [node.loop.run_in_executor(object(), int) for node in run.cluster.nodes.values() for _ in range(20)]
    run.advance(0.02)
    finished = sum(job.done() for job in jobs)
    run.close()
    assert 40 == finished
