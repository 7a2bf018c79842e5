"""Chooses where a due job runs: at a host of this node, or at another node that has a free slot.

A *slot* is the capacity to run one job, and a host has `limit` slots for each action. A slot is occupied until the host
reports that the handler has ended, even if the job was cancelled long before. Other nodes announce their slots together
with the actors that they host, and their load is known from the replicated records.
"""

from collections.abc import Collection
from typing import Final

from crdtmesh.runtime.address import declared_as
from crdtmesh.runtime.definition import JOB_CONCURRENCY_DEFAULT, StateKind
from crdtmesh.runtime.durable.jobs.initialization import pending_init
from crdtmesh.runtime.durable.jobs.records import Job, Kind
from crdtmesh.runtime.durable.jobs.store import JobStore
from crdtmesh.runtime.durable.tasks.retry import UNREADABLE_PREFIX, UPGRADE_MS_MAX
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.liveness.liveness import Liveness
from crdtmesh.runtime.messages import CallFailure, HostId
from crdtmesh.runtime.model.objects import Host
from crdtmesh.runtime.registry.instances import Instances
from crdtmesh.runtime.registry.undeclared import UNKNOWN_ACTOR_NS
from crdtmesh.runtime.routing.peers import PeerCalls
from crdtmesh.runtime.routing.router import Router

HOLD_NS: Final = 1_000_000_000
"""How long a node pauses job transfers for an action, after it has received such a job from another node.

The pause applies only to jobs that have been transferred or started before. Each node's view of the others' load lags,
so without the pause two nodes could pass a job back and forth as fast as their link allows.
"""


class Slots:
    """Chooses a host or another node for a job, by free capacity. A *slot* is the capacity to run one job."""

    def __init__(
        self,
        kernel: Kernel,
        store: JobStore,
        *,
        instances: Instances,
        routes: PeerCalls,
        router: Router,
        liveness: Liveness,
    ) -> None:
        self._kernel = kernel
        self._store = store
        self._hosts = instances.hosts
        self._offers = instances.remote_offers
        self._routes = routes
        self._router = router
        self._liveness = liveness
        self._held_until: dict[Kind, int] = {}
        self._started_ns = kernel.now_ns

    def received(self, kind: Kind) -> None:
        """Pauses onward transfers for `HOLD_NS` after a job was transferred here. A running pause is not extended."""
        self._held_until.setdefault(kind, self._kernel.now_ns + HOLD_NS)

    def release_holds(self) -> list[Kind]:
        """Lets received jobs move to other nodes again once `HOLD_NS` has passed, or at once during shutdown.

        Returns the (actor, action) pairs concerned.
        """
        now_ns, is_draining = self._kernel.now_ns, self._router.is_draining
        kinds = [kind for kind, until_ns in self._held_until.items() if is_draining or until_ns <= now_ns]
        for kind in kinds:
            del self._held_until[kind]
        return kinds

    def choose(self, job: Job, with_suspect: Collection[HostId], *, may_transfer: bool) -> Host | str | None:
        """Chooses where a job runs: returns a local host, the name of another node, or None if the job has to wait.

        Args:
            with_suspect: hosts that are running a suspect. A suspect is a job that may be crashing hosts. Each host
                runs only one, so that a crash has one culprit.
            may_transfer: another node may become the owner.
        """
        kind, hosts = job.kind, self._usable_hosts(job)
        may_transfer = may_transfer and not (job.is_placed and kind in self._held_until)
        if not hosts:
            node = self._least_loaded(job)[1] if may_transfer else ""
            return node or None
        if job.reason.startswith(UNREADABLE_PREFIX):
            # No node knows which hosts run the release that can read the job, so the job visits them in turn.
            if may_transfer and not job.is_placed and (following := self._next_node(job)):
                return following
            last = self._kernel.unreadable.last_host(job.actor, job.action)
            later = [each for each in hosts if last is not None and each.id > last]
            hosts = later or hosts
        limit = hosts[0].definition(job.actor).concurrency_limit(job.action)
        free = [
            host for host in hosts if _busy(host, kind) < limit and not (job.is_suspect and host.id in with_suspect)
        ]
        host = min(free, key=lambda each: (pending_init(each, job.actor) is not None, _busy(each, kind)), default=None)
        if not may_transfer or job.is_suspect or (host is not None and job.is_placed):
            return host
        if not self._kernel.lease.is_current:  # without a majority, the other node may be unreachable too
            return host
        utilisation, node = self._least_loaded(job)
        own = 1.0 if host is None else sum(_busy(each, kind) for each in hosts) / (limit * len(hosts))
        return node if node and utilisation < min(own, 1.0) else host

    def free_at(self, host: Host, job: Job) -> int:
        """Returns how many more jobs of this job's action a host can run now."""
        return host.definition(job.actor).concurrency_limit(job.action) - _busy(host, job.kind)

    def failure_of(self, job: Job) -> CallFailure | None:
        """Returns the failure of a job that has been due for a day and that no host can run; None if it should wait."""
        if not job.asked_ms or self._kernel.agreed_ms - job.asked_ms < UPGRADE_MS_MAX:
            return None
        if self._kernel.pauses.age_ms(job.actor, job.action, job.asked_ms, self._kernel.agreed_ms) < UPGRADE_MS_MAX:
            return None
        if self._lacks_action(job):
            message = f"no host of actor {job.actor} has the action {job.action!r:.64} any more"
            return CallFailure(0, ErrorCode.UNKNOWN_ACTION, Outcome.NOT_APPLIED, f"{message}, or the actor has a state")
        if self._is_undeclared(job):
            message = f"no host has declared actor {job.actor} within a day of the job's due time"
            return CallFailure(0, ErrorCode.UNKNOWN_ACTOR, Outcome.NOT_APPLIED, message)
        return None

    def _is_undeclared(self, job: Job) -> bool:
        """Whether no node knows the job's actor, although hosts and peers have had time to connect."""
        kernel, actor = self._kernel, declared_as(job.actor)
        if kernel.now_ns < self._started_ns + UNKNOWN_ACTOR_NS or not kernel.lease.may_take_over:
            return False
        return not (self._hosts.definition(actor) or self._offers.nodes(actor) or self._offers.ever_offered(actor))

    def _lacks_action(self, job: Job) -> bool:
        """Whether the job's actor has hosts, and none of them in the whole mesh can run the job's action as a job."""
        hosts, offers = self._hosts.with_latest_definition(job.actor), self._offers.by_node(job.actor).values()
        if any(_host_can_run(host, job) for host in hosts):
            return False
        return bool(hosts or offers) and not any(_can_run(offer.actions, offer.state, job) for offer in offers)

    def _usable_hosts(self, job: Job) -> list[Host]:
        if self._router.is_draining:
            return []
        hosts = self._hosts.with_latest_definition(job.actor)
        return [host for host in hosts if not host.is_finishing and _host_can_run(host, job)]

    def _least_loaded(self, job: Job) -> tuple[float, str]:
        """Returns (jobs / capacity, name) of the least loaded other node that can run a job, or else (0.0, "")."""
        return min(self._loads(job), default=(0.0, ""))

    def _next_node(self, job: Job) -> str:
        """Returns the node that follows this one, by name, among those that can run a job; empty if there is none."""
        if not self._kernel.lease.is_current:
            return ""
        nodes = [node for _, node in self._loads(job)]
        later = [node for node in nodes if node > self._kernel.placement.node]
        return min(later or nodes, default="")

    def _loads(self, job: Job) -> list[tuple[float, str]]:
        """Returns (jobs / capacity, name) of each other reachable node that can run a job."""
        found: list[tuple[float, str]] = []
        for node, offer in self._offers.by_node(job.actor).items():
            if not _can_run(offer.actions, offer.state, job):
                continue
            slots = (offer.job_hosts or 0) * dict(offer.limits).get(job.action, JOB_CONCURRENCY_DEFAULT)
            if slots and (node in self._routes.reachable or self._liveness.has_majority(node)):
                found.append((self._store.index.load(job.kind, node) / slots, node))
        return found


def _can_run(actions: Collection[str], state: StateKind, job: Job) -> bool:
    """Whether an actor is stateless and has a job's action. Either may have changed since the job was submitted."""
    return state is StateKind.NONE and job.action in actions


def _host_can_run(host: Host, job: Job) -> bool:
    definition = host.definition(job.actor)
    return _can_run(definition.actions, definition.state, job)


def _busy(host: Host, kind: Kind) -> int:
    return len(host.concurrent.get(kind, ()))
