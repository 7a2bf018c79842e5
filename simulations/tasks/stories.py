"""Directed runs for the rules of durable calls, whose situations random faults seldom produce.

Each takes a seed, and returns the violations that the checkers of random runs and its own checks find.
"""

import contextlib
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any, Final

from crdtmesh.replication.options import ReplicationOptions
from simulations.runs.plan import RunPlan, TaskPlan, WorkloadPlan
from simulations.runs.run import Run
from simulations.tasks.actors import TALLY, VAULT, address_of
from simulations.tasks.history import Task
from simulations.tasks.workload import TaskWork
from simulations.world.partitions import around

_HOUR_MS: Final = 3_600_000


class Story:
    """A scripted run of durable calls, on a settled mesh without other clients.

    Attributes:
        owner: the node that runs the calls of the story's target.
        others: the other nodes.
    """

    def __init__(self, run: Run, target: str) -> None:
        self.run = run
        self.cluster = run.cluster
        self.advance = run.advance
        self._target = target
        self.work = next(each for each in run.workloads if isinstance(each, TaskWork))
        run.start()
        run.advance(8)
        probe = self.submit(run.cluster.names[0])
        run.advance(1)
        self.owner = probe.runs[0].node
        self.others = [name for name in run.cluster.names if name != self.owner]

    def submit(self, node: str, **terms: Any) -> Task:
        """Submits a durable call to the actor under test."""
        return self.work.submit(Task(node=node, target=self._target, **terms))

    @contextlib.contextmanager
    def isolating(self, node: str) -> Iterator[None]:
        """Partitions a node from all others."""
        paths = around(node, self.cluster.names)
        self.cluster.network.cut(paths)
        yield
        self.cluster.network.heal(paths)

    def leave_one_link(self, node: str, peer: str) -> None:
        """Partitions a node from all others except one, through which gossip keeps it alive."""
        self.cluster.network.cut([path for path in around(node, self.cluster.names) if peer not in path])

    def wait_for(self, is_reached: Callable[[], object], seconds: float, *, step: float = 0.1) -> None:
        """Advances time until a condition holds, for at most `seconds`."""
        for _ in range(round(seconds / step)):
            if is_reached():
                return
            self.advance(step)

    def expire_operation_ids(self) -> None:
        """Makes an hour pass for the operation ids, in two seconds.

        Nodes keep their ids through a jump of the clocks, so they are also made to forget their earlier readings.
        """
        for name in self.cluster.names:
            self.cluster.jump_clock(name, _HOUR_MS)
        for node in self.cluster.nodes.values():  # a node that took the jump for a sleep would catch up with its peers
            if (watch := node.engine._sleep) is not None:
                watch._checked_wall_ms += _HOUR_MS
        self.run.history.clocks_erred = True
        self.advance(2)  # the voters' median follows
        for node in self.cluster.nodes.values():
            node.engine.replica._updates._id_clock._window_end_ns = -_HOUR_MS * 10**6

    def verdict(self, *once: Task) -> list[str]:
        """Returns the violations. Each call in `once` must have run exactly once."""
        wrong = [f"call {task.number} ran on {[run.node for run in task.runs]}" for task in once if len(task.runs) != 1]
        return [*self.cluster.breakages, *self.work.verdict(was_fault_free=False), *wrong]


@contextlib.contextmanager
def open_story(
    seed: int, target: str = TALLY, nodes: int = 3, hostless: int = 0, **replication: Any
) -> Iterator[Story]:
    """Starts a mesh for a story about one target actor."""
    plan = RunPlan(
        seed=seed, nodes=nodes, faulty_ns=0, workload=WorkloadPlan(clients=0), tasks=TaskPlan(think_ns_mean=0)
    )
    options = ReplicationOptions(expected_nodes=nodes, **replication)
    with contextlib.closing(Run(replace(plan, replication=options, hostless=hostless))) as run:
        yield Story(run, target)


def owner_resumes(seed: int) -> list[str]:
    """A call becomes due while its owner is paused. Another node runs it, and the owner resumes with its old copy."""
    with open_story(seed) as story:
        task = story.submit(story.others[0], delay_ms=2_000)
        story.advance(1)
        with story.isolating(story.owner):
            story.cluster.pause(story.owner, 14 * 10**9)
            story.advance(16)
        story.advance(4)
        return story.verdict(task)


def owner_returns_during_a_long_call(seed: int) -> list[str]:
    """The node that hashing picks as owner is down when a long call starts, and returns while the call runs."""
    with open_story(seed) as story:
        story.cluster.crash(story.owner, wipe=False)
        task = story.submit(story.others[0], work_ms=14_000)
        story.wait_for(lambda: task.runs, 20)
        stalled = [] if task.runs else ["no node took over the queue"]
        story.cluster.restart(story.owner)
        story.advance(8)
        behind = story.submit(story.others[0])
        story.advance(12)
        later = story.submit(story.others[0])
        story.advance(3)
        moved = [] if [run.node for run in later.runs] == [story.owner] else ["the queue was not transferred back"]
        return story.verdict(task, behind, later) + stalled + moved


def isolated_node_returns_during_a_long_call(seed: int) -> list[str]:
    """A node that has seen all others die regains a majority before it learns that the queue's owner is alive."""
    with open_story(seed) as story:
        network, returning = story.cluster.network, story.owner
        cuts = {name: [(returning, name), (name, returning)] for name in story.others}
        for paths in cuts.values():
            network.cut(paths)
        task = story.submit(story.others[0], work_ms=40_000)
        story.wait_for(lambda: task.runs, 20)
        story.advance(6)
        working = task.runs[0].node if task.runs else story.others[0]
        network.heal(cuts.pop(next(name for name in story.others if name != working)))
        story.advance(20)
        network.heal(cuts[working])
        story.wait_for(lambda: task.has_succeeded, 40)
        story.advance(1)
        return story.verdict(task)


def owner_is_isolated(seed: int) -> list[str]:
    """An isolated owner runs the call that is submitted to it, and leaves a call of the majority alone."""
    with open_story(seed) as story:
        theirs = story.submit(story.others[0], delay_ms=4_000)
        story.advance(1)
        with story.isolating(story.owner):
            story.advance(3)
            own = story.submit(story.owner)
            story.advance(13)
            stalled = [] if own.runs else ["the isolated node did not run its own call"]
        story.advance(12)
        return story.verdict(theirs, own) + stalled


def node_without_a_host_reaches_only_the_owner(seed: int) -> list[str]:
    """A node without a majority accepts a call. The owner, its only peer, must run that call once, and later calls."""
    with open_story(seed, nodes=4, hostless=1) as story:
        laptop = story.cluster.names[-1]
        story.leave_one_link(laptop, story.owner)
        story.advance(14)
        first = story.submit(laptop)
        story.advance(12)
        later = [story.submit(node) for node in (laptop, story.owner)]
        story.advance(1)
        last = story.submit(story.owner)
        story.wait_for(lambda: last.has_succeeded, 27)
        return story.verdict(first, *later, last)


def owner_reaches_only_one_voter(seed: int) -> list[str]:
    """An owner stays alive without a majority. The others must take over its queue, or its single-writer actor."""
    violations: list[str] = []
    for target in (TALLY, VAULT):
        with open_story(seed, target, nodes=4) as story:
            story.leave_one_link(story.owner, story.others[0])
            story.advance(3)
            tasks = [story.submit(node) for node in story.cluster.names]
            story.advance(27)
            violations += story.verdict(*tasks)
    return violations


def one_of_two_returns(seed: int) -> list[str]:
    """The survivor of two voters runs the other's calls. The owner returns while a long call is running."""
    with open_story(seed, nodes=2) as story:
        task = story.submit(story.owner, delay_ms=2_000, work_ms=10_000)
        story.advance(1)
        story.cluster.crash(story.owner, wipe=False)
        story.wait_for(lambda: task.runs, 15)
        stalled = [] if task.runs else ["the survivor did not run the call"]
        story.cluster.restart(story.owner)
        story.advance(14)
        return story.verdict(task) + stalled


def operation_id_expires(seed: int) -> list[str]:
    """The owner dies between an opaque state's write and the call's removal, and an hour passes on all clocks."""
    with open_story(seed, VAULT) as story:
        task = story.submit(story.others[0], delay_ms=1_000)
        story.advance(0.9)
        story.wait_for(lambda: task.number in story.work.vault_at(story.others[0]), 1, step=0.0001)
        story.cluster.crash(story.owner, wipe=False)
        story.expire_operation_ids()
        story.advance(13)
        return story.verdict()


def next_owner_lacks_a_removal(seed: int) -> list[str]:
    """A node misses a call's removal, and takes over the actor after its state has dropped the call's operation id."""
    with open_story(seed, VAULT, push_tree=False, repair_interval_ns=40 * 10**9) as story:
        placement = story.cluster.nodes[story.owner].engine.runtime._kernel.placement  # private, as in `workload`
        heir = placement.winner(address_of(VAULT), story.others)
        story.submit(story.owner, delay_ms=1_000)
        story.advance(0.5)
        story.cluster.network.cut([(story.owner, heir), (heir, story.owner)])
        story.advance(4)
        second = story.submit(story.owner)  # its write drops the pin of the first call
        story.wait_for(lambda: second.has_succeeded, 10)
        story.advance(0.5)
        story.cluster.crash(story.owner, wipe=False)
        story.expire_operation_ids()
        story.advance(18)
        last = story.submit(heir)
        story.wait_for(lambda: last.has_succeeded, 60)
        story.advance(1)
        return story.verdict(last)


def one_clock_jumps(seed: int) -> list[str]:
    """The owner's clock is an hour ahead for a while."""
    with open_story(seed) as story:
        task = story.submit(story.others[0], delay_ms=6_000)
        story.advance(1)
        story.cluster.jump_clock(story.owner, _HOUR_MS)
        story.advance(3)
        story.cluster.jump_clock(story.owner, -_HOUR_MS)
        story.advance(3)
        return story.verdict(task)


def call_kills_its_host(seed: int) -> list[str]:
    """A poison call is in flight together with healthy calls."""
    with open_story(seed, nodes=1) as story:
        poison, *healthy = [
            story.submit(story.owner, delay_ms=1_000, is_poison=not place, work_ms=50) for place in range(4)
        ]
        story.advance(120)
        wrong = [f"call {task.number} was charged" for task in healthy for run in task.runs if run.attempt > 1]
        if not any(story.cluster.nodes[story.owner].engine.runtime.dead_letters):
            wrong.append(f"the poison call is still retried after {len(poison.runs)} runs")
        return story.verdict() + wrong


def running_call_is_cancelled(seed: int) -> list[str]:
    """One call is cancelled at another node while it runs, and one just before it is due."""
    with open_story(seed) as story:
        story.advance(10)
        running = story.submit(story.owner, work_ms=3_000, cancel_ms=_HOUR_MS)
        waiting = story.submit(story.owner, delay_ms=1_010, cancel_ms=_HOUR_MS)
        story.advance(1)
        for task in (running, waiting):
            story.work.cancel(task, story.others[0])
        story.advance(8)
        return story.verdict(running) + ([] if waiting.cancelled_ns else ["the waiting call was not cancelled"])


def call_is_cancelled_in_transit(seed: int) -> list[str]:
    """Calls are cancelled as soon as they are acknowledged, so the request may reach the owner before the call does."""
    with open_story(seed) as story:
        story.advance(10)
        tasks = []
        for _ in range(40):
            tasks.append(story.submit(story.others[0], work_ms=20, cancel_ms=0))
            story.advance(0.05)
        story.advance(6)
        return story.verdict() + ([] if any(task.cancelled_ns for task in tasks) else ["no call was cancelled"])


def call_fails_twice(seed: int) -> list[str]:
    """One handler raises in two of its three attempts, and another handler raises in all attempts."""
    with open_story(seed) as story:
        tasks = [story.submit(story.others[0], failing=failing) for failing in (2, 9)]
        story.advance(3)
        attempts = [[run.attempt for run in task.runs] for task in tasks]
        return story.verdict() + ([] if attempts == [[1, 2, 3]] * 2 else [f"the attempts were {attempts}"])


def forward_fails_and_its_owner_is_isolated(seed: int) -> list[str]:
    """The target of one forward raises once. Another forward is running when its node loses the majority."""
    with open_story(seed, target=VAULT) as story:
        story.submit(story.others[0], is_forwarded=True, failing=1)
        story.advance(2)
        running = story.submit(story.others[0], is_forwarded=True, work_ms=2_000)
        story.advance(1)
        with story.isolating(story.owner):
            story.wait_for(lambda: running.number in story.work.vault_at(story.others[0]), 40)
        story.advance(10)
        return story.verdict()
