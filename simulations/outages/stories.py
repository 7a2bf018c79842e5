"""Directed runs for a node whose disk hangs. Each takes a seed, and returns the violations."""

import contextlib
from collections.abc import Iterator
from dataclasses import replace

from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from simulations.outages.hanging_disks import HangingDisks
from simulations.runs.plan import FaultPlan, RunPlan, TaskPlan, WorkloadPlan
from simulations.runs.run import Run
from simulations.tasks.actors import TALLY, VAULT
from simulations.tasks.stories import Story


class Outage(Story):
    """A story in which disks hang."""

    def __init__(self, run: Run, target: str) -> None:
        super().__init__(run, target)
        self.disks = next(each for each in run.workloads if isinstance(each, HangingDisks))

    def hang(self, name: str, seconds: int, *, is_idle: bool = False) -> None:
        """Makes a disk hang. Unless the node is idle, it notices that with a commit."""
        node = self.cluster.nodes[name]
        self.disks.hang(node, seconds * SECOND_NS)
        if not is_idle:
            node.loop.call_soon(node.replica.await_store)
            node.loop.call_soon(node.engine.wake)

    def is_trusted(self, name: str, *, by: str) -> bool:
        """Whether one node leaves another its actors and work."""
        return name in self.cluster.nodes[by].known_to_offer()


@contextlib.contextmanager
def open_outage(seed: int, target: str) -> Iterator[Outage]:
    """Starts three nodes for a story about one target actor."""
    plan = RunPlan(seed=seed, nodes=3, faulty_ns=0, workload=WorkloadPlan(clients=0), tasks=TaskPlan(think_ns_mean=0))
    plan = replace(plan, faults=FaultPlan(hanging_disks=1), replication=ReplicationOptions(expected_nodes=3))
    with contextlib.closing(Run(plan)) as run:
        yield Outage(run, target)


def single_writer_moves_and_returns(seed: int) -> list[str]:
    """The disk of a single-writer actor's node hangs for so long that the node drops its peers' updates."""
    return _check_work_moves(seed, VAULT)


def queue_moves_and_returns(seed: int) -> list[str]:
    """Like `single_writer_moves_and_returns`, for a queue with a recorded owner."""
    return _check_work_moves(seed, TALLY)


def _check_work_moves(seed: int, target: str) -> list[str]:
    with open_outage(seed, target) as story:
        story.hang(story.owner, 40)
        story.advance(3)  # until its lease has expired, the owner may start a call whose outcome it cannot record
        first = story.submit(story.others[0])
        story.advance(9)
        late = [] if first.has_succeeded else ["a durable call had not run 12 s after its owner's disk hung"]
        story.advance(22)
        missed = story.submit(story.others[0])
        story.advance(20)
        last = story.submit(story.others[0])
        story.advance(3)
        stayed = [] if [run.node for run in last.runs] == [story.owner] else ["the work did not return"]
        return story.disks.verdict(was_fault_free=False) + story.verdict(first, missed, last) + late + stayed


def idle_peer_with_a_hanging_disk_takes_nothing_over(seed: int) -> list[str]:
    """Two disks hang, but only one node is writing. The other must find out before it takes over."""
    with open_outage(seed, TALLY) as story:
        story.advance(10)
        story.hang(story.owner, 20)
        story.advance(6)
        story.hang(story.others[0], 14, is_idle=True)
        story.wait_for(lambda: not story.is_trusted(story.owner, by=story.others[0]), 12)
        is_trusted = story.is_trusted(story.owner, by=story.others[0])
        return [] if is_trusted else [f"{story.others[0]} took over although its own disk hangs"]


def shared_outage_moves_nothing(seed: int) -> list[str]:
    """All disks hang, and recover some seconds apart. No node takes over, and none sends its clients away."""
    with open_outage(seed, TALLY) as story:
        names = story.cluster.names
        for number, name in enumerate(names):
            story.hang(name, 15 + 3 * number)

        def upsets() -> list[str]:
            taken = [
                f"{by} took over" for by in names for name in names if by != name and not story.is_trusted(name, by=by)
            ]
            return taken + [f"{name} stepped aside" for name in names if story.cluster.nodes[name].fitness.is_aside]

        story.wait_for(upsets, 26)
        return upsets()
