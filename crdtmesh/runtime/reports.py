"""What the rest of a node may ask about its runtime: for `status`, metrics, offers and the checks of requests."""

from collections import Counter
from collections.abc import Container, Iterator, Sequence

from crdtmesh.common.levels import Level
from crdtmesh.replication.update import Part
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.durable.tasks.task import ScheduledCall
from crdtmesh.runtime.hosts.hung_handlers import HungActor
from crdtmesh.runtime.hosts.silent_hosts import SilentHost
from crdtmesh.runtime.kernel.diverged_calls import Diverged
from crdtmesh.runtime.kernel.unreadable_work import UnknownField, Unreadable
from crdtmesh.runtime.messages import (
    CallerId,
    Offers,
)
from crdtmesh.runtime.model.phases import TurnPhase
from crdtmesh.runtime.registry.per_node_rules import deletion_refusal
from crdtmesh.runtime.topics.consumers import with_consumers
from crdtmesh.runtime.topics.message_blocks import Group
from crdtmesh.runtime.turns.failed_inits import FailedInit
from crdtmesh.runtime.turns.open_calls import OpenCall, open_calls
from crdtmesh.runtime.wiring import Parts
from crdtmesh.runtime.work_counts import Lag
from crdtmesh.runtime.workflow import Broadcast
from gossip.timers import NEVER_NS


class Reports:
    """The queries that combine components, or need the time. None of them changes what the runtime does."""

    def __init__(self, parts: Parts) -> None:
        self._parts = parts
        self._kernel = parts.kernel

    @property
    def active(self) -> int:
        """How many actors are in memory."""
        return len(self._parts.lifecycle.activations)

    @property
    def evicted_count(self) -> int:
        """How many actors were evicted to free capacity."""
        return self._parts.lifecycle.evicted_count

    @property
    def call_count(self) -> int:
        """How many calls and updates are in flight."""
        return len(self._kernel.live) + len(self._parts.turnless.waiting)

    def open_calls(self, count: int, hidden: Container[str] = ()) -> tuple[list[OpenCall], int]:
        """Returns the `count` oldest calls in flight, and their total number, except in the `hidden` systems."""
        self._parts.turnless.promote()
        turns = [turn for turn in self._kernel.live.values() if turn.actor.system not in hidden]
        return open_calls(turns, count, now_ns=self._kernel.now_ns)

    def running_turns(self) -> list[tuple[ActorAddress, str]]:
        """Returns the actor and action of each turn that a host or a peer has not answered. Complexity: O(calls)."""
        return [(turn.actor, turn.action) for turn in self._kernel.live.values() if turn.phase is TurnPhase.DISPATCHED]

    def awaits_replies(self, caller: CallerId) -> bool:
        """Whether a caller has calls in flight, or replies that `take_outgoing` has not returned yet."""
        self._parts.turnless.promote()
        record = self._parts.replies.known(caller)
        return record is not None and (bool(record.calls) or record.out is not None)

    def offers(self) -> Offers:
        """The actors that this node has hosts for, sorted; changes are announced by the event `OffersChanged`."""
        return [with_consumers(offer, self._parts.hosts) for offer in self._parts.hosts.offers()]

    @property
    def has_host_changes(self) -> bool:
        """Whether a local host has changed since `remote_offers_changed`, even if the offers are the same."""
        return self._kernel.has_host_changes

    def is_hosted(self, system: str, name: str) -> bool:
        """Whether a live node has a host for an actor or a template."""
        actor = ActorAddress(system, name)
        return self._parts.hosts.has_host(actor) or bool(self._parts.remote_offers.nodes(actor))

    def groups(self, system: str, broadcast: Broadcast) -> list[Group]:
        """Returns the consumer groups that would receive a message now."""
        return self._parts.channels.groups(system, broadcast.channel, broadcast.action)

    def reaches(self, node: str) -> bool:
        """Whether there is a link to another node."""
        return node in self._parts.routes.reachable

    def slow_peers(self) -> list[str]:
        """See `PeerRequests.out_of_patience`."""
        return self._parts.requests.out_of_patience()

    def remote_state_refusal(self, system: str) -> str:
        """Returns why clients may not use a system's entries in this mesh; empty if they may."""
        return self._kernel.remote_systems.state_refusal(system, self._parts.remote_offers.is_live)

    def relies_on_directory(self, actor: ActorAddress, *, is_existing_only: bool = False) -> bool:
        """See `Validator.relies_on_directory`. False while the node awaits its host, which may declare the actor."""
        if self._parts.router.validator.awaits_host or actor.system in self._kernel.remote_systems.names:
            return False
        address = self._parts.instances.canonical(actor)
        return self._parts.router.validator.relies_on_directory(address, is_existing_only=is_existing_only)

    def declared_level(self, parts: Sequence[Part]) -> Level | None:
        """Returns the default level of a direct update; see `declared_levels`."""
        offers = self._parts.remote_offers
        has_levels = self._parts.hosts.has_write_levels or offers.has_write_levels or bool(offers.with_levels)
        return self._parts.declared_levels.of(parts) if has_levels else None

    def pending_work(self) -> Iterator[ScheduledCall]:
        """Yields the queued work of the mesh; see `CallList.pending`."""
        return self._parts.scheduler.list.pending()

    def deletion_refusal(self, actor: ActorAddress) -> str | None:
        """Returns why an actor must not be deleted, or None."""
        return deletion_refusal(self._parts.kernel, self._parts.instances, actor)

    def consumer_lags(self) -> list[Lag]:
        """Returns how many messages wait for each action of a named actor or a template."""
        return self._parts.messages.lags()

    def backlogs(self) -> list[Lag]:
        """Returns the number of waiting messages for each subscriber that has no host on any live node."""
        return self._parts.messages.lags_without_host()

    def overflowed_messages(self) -> int:
        """Returns how many plain messages have recently found this node's backlog full."""
        return self._parts.workflows.fan_out.recent_overflows()

    def actors_awaiting_state(self) -> list[ActorAddress]:
        """Returns the declared actors that `await_state` holds back."""
        return list(self._parts.lifecycle.held_back)

    def failed_inits(self) -> list[FailedInit]:
        """Returns the active actors whose init action has failed, with one instance for each template."""
        return self._parts.turns.failed_inits.examples()

    def unresolved_actors(self) -> list[ActorAddress]:
        """Returns the active actors whose `resolve` has undeclared effects, with one instance for each template."""
        return self._parts.turns.failed_inits.unresolved()

    def diverged_calls(self) -> list[Diverged]:
        """Returns the recent nested writes that a retry has made again with another argument."""
        return self._kernel.diverged.recent(self._kernel.now_ns)

    def hung_handlers(self) -> Counter[HungActor]:
        """Returns how many abandoned handlers of each concurrent actor still run at each local host."""
        return self._parts.hosts.hung.counts

    def silent_hosts(self) -> list[SilentHost]:
        """Describes each local host that has sent nothing long after a call to it has timed out."""
        return self._parts.lifecycle.silent_hosts(now_ns=self._kernel.now_ns)

    def undeclared_targets(self) -> Counter[str]:
        """Returns how many of this node's pipes and forwards wait for each target that no host has declared."""
        return self._parts.outbox.pending_routes.waiting.undeclared_targets()

    def stopped_expiries(self) -> list[ActorAddress]:
        """Returns the templates whose expiry a host without the ttl has recently stopped."""
        return self._parts.expiry.stopped.recent()

    def unknown_fields(self) -> list[UnknownField]:
        """Returns the fields for which queued work or events wait at this node's hosts."""
        stuck = {task.following.actor for task, _ in self._parts.scheduler.projections.stuck()}
        return self._kernel.unreadable.unknown_fields(self._kernel.now_ns, stuck)

    def unreadable_work(self) -> list[Unreadable]:
        """Returns an example for each action whose queued work waits because a local host cannot read it."""
        return self._kernel.unreadable.recent(self._kernel.now_ns)

    @property
    def awaits_absent_voter(self) -> bool:
        """See `LeaseView.awaits_absent_voter`."""
        return self._kernel.lease.awaits_absent_voter

    def next_work_ns(self) -> int:
        """Returns when the next task, retry, timer or timeout is due, or NEVER_NS. The time may be early.

        Unlike `next_deadline_ns`, it leaves out periodic checks, so that the test kit can skip idle days. Work that
        waits for an absent voter counts as due, because a skip ends the lease, and so restarts that wait.
        """
        if self._kernel.lease.is_withheld and (check_ns := self._kernel.standing.next_ns()) is not None:
            return check_ns
        if self._kernel.lease.awaits_absent_voter and (poll_ns := self._parts.handoffs.next_ns()) is not None:
            return poll_ns
        expiry_ns = self._parts.expiry.next_work_ns() or NEVER_NS
        timeout_ns = min(self._parts.turns.deadlines.next_ns(), self._parts.requests.next_ns() or NEVER_NS, expiry_ns)
        return min(
            self._parts.scheduler.next_work_ns(),
            self._parts.jobs.next_work_ns(),
            timeout_ns,
            self._parts.turnless.due_ns,
            self._parts.turns.state_access.refreshes.next_ns() or NEVER_NS,
        )
