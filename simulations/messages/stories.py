"""Directed runs for the rules of durable messages whose situations random faults seldom produce."""

import contextlib
from collections.abc import Iterator
from typing import Any

from crdtmesh.replication.messages import Kind
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS
from simulations.messages.instances import TTL_S
from simulations.messages.listeners import BILLS, POST, MessageWork
from simulations.runs.plan import MessagePlan, RunPlan, WorkloadPlan
from simulations.runs.run import Run
from simulations.world.node import SimulatedNode
from simulations.world.partitions import around


@contextlib.contextmanager
def _losing_repairs(node: SimulatedNode) -> Iterator[None]:
    """Makes a node discard the repairs that it receives, while pushes and the voters' messages still arrive."""
    handlers: Any = node.replica._receiver._handlers  # private: the kind of a message is known only after decompression
    original, handlers[Kind.REPAIR] = handlers[Kind.REPAIR], lambda *_: None
    yield
    handlers[Kind.REPAIR] = original


def instance_is_used_behind_a_partition(seed: int, backlog_s: int = 0) -> list[str]:
    """The only node that changes an instance is partitioned for longer than the ttl, while the others are called."""
    plan = RunPlan(
        seed=seed,
        nodes=3,
        faulty_ns=0,
        workload=WorkloadPlan(clients=0),
        messages=MessagePlan(think_ns_mean=100 * MILLISECOND_NS, stickiness=0.0, parts=("instances",)),
        replication=ReplicationOptions(expected_nodes=3),
    )
    with contextlib.closing(Run(plan)) as run:
        run.start()
        run.advance(8)
        paths = around(run.cluster.names[0], run.cluster.names)
        run.cluster.network.cut(paths)
        run.advance(TTL_S + 4)
        run.cluster.network.heal(paths)
        run.cluster.hold_back_data(run.cluster.names[0], backlog_s * SECOND_NS)
        run.advance(backlog_s + 2)
        run.heal()
        return run.verdict(run.settle()).failures


def instance_is_called_during_a_slow_catch_up(seed: int) -> list[str]:
    """The only node that changes an instance returns from a partition, and its changes arrive long after that."""
    return instance_is_used_behind_a_partition(seed, backlog_s=12)


def publisher_restarts_before_its_push(seed: int) -> list[str]:
    """A node's first message after a restart reaches a peer that still lacks its last message before the restart."""
    options = ReplicationOptions(expected_nodes=3, push_tree=False)
    plan = RunPlan(
        seed=seed,
        nodes=3,
        faulty_ns=0,
        workload=WorkloadPlan(clients=0),
        messages=MessagePlan(clients=0),
        replication=options,
    )
    with contextlib.closing(Run(plan)) as run:
        cluster, work = run.cluster, next(each for each in run.workloads if isinstance(each, MessageWork))
        run.start()
        run.advance(6)
        work.publish(cluster.names[0])
        run.advance(3)
        owner = cluster.nodes[next(each.node for each in work.taken if each.actor == BILLS)]
        publisher = next(name for name in cluster.names if name != owner.name)
        paths = around(publisher, cluster.names)
        cluster.network.cut(paths)
        work.publish(publisher)
        run.advance(0.3)
        cluster.crash(publisher, wipe=False)
        cluster.network.heal(paths)
        with _losing_repairs(owner):
            cluster.restart(publisher)
            run.advance(3)
            work.publish(publisher)
            run.advance(2)
        run.advance(15)
        return [*cluster.breakages, *work.verdict(was_fault_free=False)]


def node_crashes_after_a_failed_delivery(seed: int) -> list[str]:
    """A partitioned node attempts a message again, and crashes. It returns after the others have delivered it."""
    plan = RunPlan(
        seed=seed,
        nodes=3,
        faulty_ns=0,
        workload=WorkloadPlan(clients=0),
        messages=MessagePlan(clients=0, rejections=2),
        replication=ReplicationOptions(expected_nodes=3),
    )
    with contextlib.closing(Run(plan)) as run:
        cluster, work = run.cluster, next(each for each in run.workloads if isinstance(each, MessageWork))
        run.start()
        run.advance(6)
        work.publish(cluster.names[0])
        run.advance(0.8)
        owner = cluster.names[-1]  # hashing gives it the subscriber's queue
        paths = around(owner, cluster.names)
        cluster.network.cut(paths)
        run.advance(15)  # an attempt at another node's host fails when the link does
        cluster.crash(owner, wipe=False)
        cluster.network.heal(paths)
        run.advance(40)
        cluster.restart(owner)
        run.advance(15)
        violations = [*cluster.breakages, *work.verdict(was_fault_free=False)]
        if (count := sum(each.actor == POST for each in work.taken)) != 1:
            violations.append(f"{POST} has handled the message {count} times")
        return violations
