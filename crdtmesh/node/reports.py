"""What a running node reports about itself: the response of `status`, and its metrics."""

import time
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from crdtmesh.engine.engine import Engine, wall_clock_ms
from crdtmesh.links.manager import LinkManager
from crdtmesh.node import views
from crdtmesh.node.actors.own_actors import OwnActors
from crdtmesh.node.data.storage import NodeStorage
from crdtmesh.node.endpoints import Endpoints
from crdtmesh.node.members.admitted_links import AdmittedLinks
from crdtmesh.node.members.membership import Membership
from crdtmesh.node.pages import NodePages
from crdtmesh.node.remote.gateway import Gateway
from crdtmesh.node.rights.stranded_rights import StrandedRights
from crdtmesh.node.security.security import NodeSecurity
from crdtmesh.node.security.trust import Trust
from crdtmesh.node.store_pool import StorePool
from crdtmesh.node.upgrade_window import UpgradeWindow
from crdtmesh.node.voting.bootstrapper import Bootstrapper
from crdtmesh.node.voting.chooser import Chooser
from crdtmesh.node.voting.first_state import FirstState
from crdtmesh.node.voting.uncounted import UncountedVoters
from crdtmesh.node.voting.voters import Voters
from crdtmesh.node.warnings.active import ActiveWarnings
from crdtmesh.node.warnings.vanished_hosts import VanishedHosts
from crdtmesh.node.work import work_of, work_warnings
from crdtmesh.observability.memory import MemoryWatch
from crdtmesh.observability.metrics import Counts, Gauges
from crdtmesh.observability.stalls import StallWatch
from crdtmesh.runtime.standing.rules import Standing
from crdtmesh.version import __version__, is_compiled
from crdtmesh.wire.gen.crdtmesh.v1.cluster_pb2 import (
    Member,
    PauseStatus,
    RemoteStatus,
    SourceLag,
    StatusResponse,
    WorkStatus,
)


class Reported(views.Listening, Protocol):
    """What only the node itself knows."""

    name: str
    start_id: bytes
    pages: NodePages

    @property
    def is_ready(self) -> bool:
        """Whether it serves requests."""

    @property
    def has_majority(self) -> bool:
        """Whether it reaches a majority of the voters."""

    def members(self) -> Sequence[Member]:
        """Returns the members, with the absent ones."""

    def gossip_members(self) -> list[Member]:
        """Returns the members that gossip knows."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeReports:
    """Reads the parts of a node that has started."""

    node: Reported
    engine: Engine
    storage: NodeStorage
    pool: StorePool
    security: NodeSecurity
    trust: Trust
    links: LinkManager
    admitted: AdmittedLinks
    membership: Membership
    upgrade: UpgradeWindow
    voters: Voters
    uncounted: UncountedVoters
    chooser: Chooser
    bootstrapper: Bootstrapper
    first_state: FirstState
    stranded: StrandedRights
    actors: OwnActors
    vanished: VanishedHosts
    gateway: Gateway
    endpoints: Endpoints
    noted: ActiveWarnings
    stalls: StallWatch
    memory: MemoryWatch
    started_s: float

    async def status(self, state: str, *, digests: bool) -> StatusResponse:
        """Returns the node's health, peers, lags and warnings."""
        engine = self.engine
        counters = engine.counters
        majority = views.majority_view(engine.replica, views.reached(engine, self.node.name), self.uncounted.names())
        majority.votes, majority.expected_nodes = self.node.config.votes, self.node.config.expected_nodes
        majority.voters_max = self.voters.candidates.limit
        majority.is_lost = not self.node.has_majority
        work = work_of(engine.runtime, wall_ms=wall_clock_ms())
        return StatusResponse(
            name=self.node.config.name,
            cluster=self.node.config.cluster,
            version=__version__,
            compiled=is_compiled(),
            start_id=self.node.start_id.hex(),
            uptime_s=time.monotonic() - self.started_s,
            security=self.security.view(),
            storage=self.storage.view(),
            majority=majority,
            standing=views.standing_view(engine),
            state=state,
            hosts=engine.hosts,
            calls=counters.calls,
            calls_failed=sum(counters.failures.values()),
            listeners=[*views.listeners(self.node, self.security.listeners), *self.node.pages.listeners],
            peers=views.peer_views(self.engine.replica, self.links, self.membership),
            lags=self.membership.lags(),
            absent=[member for member in self.node.members() if member.absent],
            systems=await views.system_views(self.engine.replica, digests=digests),
            warnings=[
                *filter(None, [self.actors.problem]),
                *self.vanished.warnings(now_s=time.monotonic()),
                *self.noted.shown(),
                *self.storage.warnings(),
                *views.expected_nodes_warnings(majority),
                *self.first_state.warnings(),
                *self.uncounted.warnings(majority.missing),
                *self.chooser.warnings(),
                *self.admitted.warnings(),
                *self.upgrade.warnings(self.membership.peers(), self.membership.unsupported()),
                *self.pool.warnings(),
                *self.stranded.warnings(),
                *self.gateway.warnings(),
                *self.endpoints.warnings(),
                *self.node.pages.warnings(),
                *work_warnings(work, engine.runtime.reports.is_hosted, engine.runtime.remote_systems.names),
                *views.warnings_of(
                    engine,
                    self.security,
                    self.membership,
                    self.voters,
                    self.links,
                    bootstrapper=self.bootstrapper,
                ),
            ],
            hints=self.chooser.hints(),
            work=[WorkStatus(**row._asdict()) for row in work.rows],
            consumer_lags=[SourceLag(**row._asdict()) for row in work.consumers],
            projection_lags=[SourceLag(**row._asdict()) for row in work.projections],
            pauses=[PauseStatus(**row._asdict()) for row in work.pauses],
            local_hosts=engine.local_hosts,
            awaited_members=self.upgrade.awaited_members(),
            remotes=[RemoteStatus(**row._asdict()) for row in self.gateway.rows()],
            counters={
                **self._counters(),
                **self.engine.watches.sizes(),
                **self.engine.indexes.sizes(),
                **self.node.pages.counters(),
            },
        )

    def _counters(self) -> dict[str, int]:
        """Returns the counters since the start, under the names that `status` shows."""
        own = (self.membership.counters(), self.links.counters.named(), self.security.counters())
        return views.named_counters(self.engine, self.stalls, self.memory, *own, self.trust.counters())

    def counts(self) -> Counts:
        """Returns the metrics that only grow."""
        counters = self.engine.counters
        actions = list(self.engine.runtime.action_stats.counts.values())
        return Counts(counters.calls - sum(counters.failures.values()), self._counters(), actions)

    def gauges(self) -> Gauges:
        """Returns the metrics that describe the present."""
        engine = self.engine
        report = engine.woken().standing.report()
        return Gauges(
            standings={each.value: each is report.standing for each in Standing},
            missing_events=report.missing_events,
            members=Counter(member.state for member in self.node.gossip_members()),
            links=len(self.links.links()),
            hosts=engine.hosts,
            actors=engine.runtime.reports.active,
            entries=sum(shard.entries for shard in engine.replica.summary()),
            watches=engine.watches.readers,
            lags=[(lag.events, lag.ms / 1000) for lag in self.membership.lags()],
            is_ready=self.node.is_ready,
            is_application_down=bool(self.actors.problem),
            apart_peers=len(self.bootstrapper.apart),
            vanished_hosts=len(self.vanished.warnings(now_s=time.monotonic())),
            stall_worst_s=self.stalls.worst_s,
            certificate_ends_s=self.security.expires_s,
            voters=views.voter_gauges(engine.replica, views.reached(engine, self.node.name), self.membership.unable()),
            room_bytes=self.storage.free_bytes(),
            nodes=self.membership.states(),
            remotes=self.gateway.rows(),
            stranded_rights=self.stranded.amount,
            silent_hosts=len(engine.woken().reports.silent_hosts()),
            hung_handlers=engine.runtime.reports.hung_handlers().total(),
            work=work_of(engine.runtime, wall_ms=wall_clock_ms()),
        )
