"""Decides which job-owning nodes have failed, and which node takes over each of their jobs.

A node acts only on failures that it has observed while it had a majority. Otherwise a node that returns from a
partition, and still considers everybody dead, would take over healthy jobs. The exception is a mesh of exactly two
voters: after a grace period, each treats the other as failed if it is unreachable.
"""

from typing import Final

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import MESH_SYSTEM
from crdtmesh.runtime.durable.jobs.records import Job
from crdtmesh.runtime.durable.jobs.store import JobStore
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.liveness.liveness import Liveness
from crdtmesh.runtime.registry.instances import Instances
from crdtmesh.runtime.routing.peers import PeerCalls

MISSING_NS: Final = 5_000_000_000
"""How long a job's owner must have been both unreachable and missing from the members before it counts as failed.

An orderly restart takes less, so it causes no takeover. The same wait applies to an owner whose disk has failed. Most
jobs of a crashed owner wait only for its lease to expire (`Failover.is_orphan`).
"""


class Failover:
    """Tracks which of the other nodes that own jobs have failed, and decides whether this node takes over their jobs.

    Attributes:
        failed: the owners that have failed. This node may take over their jobs. If it is the only reachable one of
            exactly two voters, it may instead run their jobs without becoming their owner.
        crashed: the owners that have crashed, and whose lease has expired (`liveness`).
    """

    def __init__(
        self, kernel: Kernel, store: JobStore, instances: Instances, routes: PeerCalls, liveness: Liveness
    ) -> None:
        self._kernel = kernel
        self._lease = kernel.lease
        self._here = kernel.placement.node
        self._store = store
        self._hosts = instances.hosts
        self._offers = instances.remote_offers
        self._routes = routes
        self._liveness = liveness
        self._missing_since: dict[str, int] = {}
        self._voters: frozenset[str] = frozenset()
        self._failed_members: frozenset[str] = frozenset()
        self.failed: frozenset[str] = frozenset()
        self.crashed: frozenset[str] = frozenset()

    def may_run_jobs(self, node: str) -> bool:
        """Whether another node has a link, or still owns an unfinished job."""
        return node in self._routes.reachable or node in self._store.index.owners

    def is_missing(self, node: str) -> bool:
        """Whether a node cannot finish its jobs, because it is gone, lacks links to a majority, or has no disk."""
        if self._lease.is_survivor and node in self._lease.voters:
            return True
        return self._liveness.is_minority(node) or self._liveness.is_gone(node)

    def update(self) -> frozenset[str]:
        """Updates the set of failed job owners, and returns those whose jobs must be examined. Complexity: O(nodes).

        Normally it returns the owners that have just failed, or that were removed from the mesh (`is_protected`). After
        a change of the voter list it returns all failed owners, because `is_successor` depends on that list.
        """
        now_ns, voters = self._kernel.now_ns, self._lease.voters
        before: frozenset[str] = self.failed if voters == self._voters else frozenset()
        self._voters = voters
        missing = [node for node in self._store.index.owners if node != self._here and self.is_missing(node)]
        self._missing_since = {node: self._missing_since.get(node, now_ns) for node in missing}
        self.failed = frozenset(node for node in missing if self._has_failed(node))
        crashed_before = self.crashed
        self.crashed = frozenset(node for node in self._store.index.owners if self.has_crashed(node))
        members_before = self._failed_members
        self._failed_members = frozenset(node for node in self.failed if self._is_member(node))
        removed = (self.failed & members_before) - self._failed_members
        return (self.failed - before) | (self.crashed - crashed_before) | removed

    def _is_member(self, node: str) -> bool:
        return self._kernel.replica.succession.is_member(node)

    def has_crashed(self, node: str) -> bool:
        """Whether a node has crashed, and this node may act on that."""
        return self._liveness.has_crashed(node) and self._liveness.may_replace(node)

    def _has_failed(self, node: str) -> bool:
        since_ns = self._missing_since.get(node)
        if since_ns is None or not self.is_missing(node):
            return False
        if self._lease.is_survivor:
            return True
        has_waited = self._liveness.is_minority(node) or since_ns + MISSING_NS <= self._kernel.now_ns
        return self._liveness.may_replace(node) and has_waited

    def is_orphan(self, job: Job) -> bool:
        """Whether the owner of a job has failed. An owner that has recovered is removed from `failed`.

        After a crash, two kinds of job give their owner the time to restart. A local job may have an outcome on the
        owner's disk alone. A suspect may have caused the crash, which only its restarted owner counts against it, so
        it would otherwise crash one node after another forever.
        """
        if self.has_crashed(job.node) and not (job.is_local or job.is_suspect):
            return True
        if job.node in self.failed and not self._has_failed(job.node):
            # The owner is back. Remove it, so that `update` reports its next failure and its jobs are examined again
            # then.
            self.failed -= {job.node}
        return job.node in self.failed

    def is_protected(self, job: Job) -> bool:
        """Whether another node has accepted the job without a majority, and so may have decided its outcome alone.

        Such a job must not be taken over or cancelled from here, whether or not that node votes: it may report its
        outcome at any time, also after it has reconnected. This protection ends when that node has failed and is not a
        member, for example after `members remove`.
        """
        if not job.is_local or job.node == self._here:
            return False
        return self._is_member(job.node) or self._liveness.is_minority(job.node) or not self.is_orphan(job)

    def is_successor(self, job: Job) -> bool:
        """Whether this node is the one that should take over a job of a failed owner.

        A rendezvous hash of the job's id spreads the jobs over the candidates. If two nodes both think that they are
        chosen, the ballot decides.
        """
        address = ActorAddress(MESH_SYSTEM, job.id)
        has_host, offering = self._hosts.has_host(job.actor), self._offers.nodes(job.actor)
        voters = {node for node in self._lease.voters if not self._liveness.is_minority(node)}
        if self._here not in voters or self.is_protected(job):
            return False
        offers = self._offers.by_node(job.actor)
        able = [node for node, offer in offers.items() if node in voters and offer.job_hosts is not None]
        if has_host or able:
            return has_host and self._kernel.placement.owns(address, able)
        # Only voters may take over a job, and no voter has a host for this actor. One voter takes the job anyway. It
        # can pass the job to a non-voter that has a host, or finalize an outcome that the owner had proposed.
        is_useful = not all(self._liveness.is_minority(node) for node in offering) or job.ending is not None
        linked = sorted(node for node in voters.intersection(self._routes.reachable) if not self.is_missing(node))
        return is_useful and self._kernel.placement.owns(address, linked)
