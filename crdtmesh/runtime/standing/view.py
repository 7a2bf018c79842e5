"""Gathers the facts for the `Judge`, and answers the runtime's questions with its verdicts."""

from collections.abc import Callable
from typing import Final, NamedTuple

from crdtmesh.common.levels import Level, LevelKind
from crdtmesh.crdts.core.dots import DOT_BITS, Dot
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.quorum.lease.lease import FRESH_NS, WANTED_NS, LeaseState
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.address import state_key
from crdtmesh.runtime.definition import MESH_SYSTEM, OPAQUE_TYPE, ActorDefinition
from crdtmesh.runtime.placement.remote_offers import RemoteOffers
from crdtmesh.runtime.standing.judge import Contact, Facts, Judge
from crdtmesh.runtime.standing.lease_view import LeaseView
from crdtmesh.runtime.standing.rules import Absence, Basis, Join, Refresh, Rule, Standing
from crdtmesh.runtime.standing.sources import Sources

CHECK_NS: Final = 50_000_000
"""How often a wait for data is checked, because no event signals that the data is complete."""

# How long a node that lacks the directory stays `behind` after it has lost its majority. A link returns sooner.
_RELINK_NS: Final = 10_000_000_000

_TRANSIENT: Final = (Standing.EXPECTING, Standing.BEHIND, Standing.LAGGING)


class Report(NamedTuple):
    """The standing for an operator.

    Attributes:
        sources: the peers that have yet to list or to send what this node has missed.
        missing_events: the most replication events that it lacks of one of them.
    """

    standing: Standing
    sources: list[str]
    missing_events: int
    lacks_directory: bool


class StandingView:
    """Says whether this node may decide from its copy. Most questions keep the lease renewed.

    Args:
        now_ns: returns the monotonic time.
        check_by: requests a call of `tick` by a time.
        on_change: is called after the standing has changed.
        on_ceding: is called after `cedes_to` has changed.

    Attributes:
        link_listeners: called after a new link was recorded.
        is_settled: the standing is CURRENT, and only an input or the end of the lease can change that.
    """

    def __init__(
        self,
        replica: Replica,
        lease: LeaseView,
        offers: RemoteOffers,
        *,
        node: str,
        now_ns: Callable[[], int],
        check_by: Callable[[int], None],
        on_change: Callable[[], None],
        on_ceding: Callable[[], None],
    ) -> None:
        self._replica: Final = replica
        self._arrears: Final = replica.arrears
        self._lease: Final = lease
        self._node: Final = node
        self._now_ns: Final = now_ns
        self._check_by: Final = check_by
        self._judge: Final = Judge(now_ns())
        self._sources: Final = Sources(replica, offers, node, now_ns())
        self._on_change: Final = on_change
        self._on_ceding: Final = on_ceding
        self.link_listeners: Final[list[Callable[[], None]]] = []
        self._told_standing = Standing.CURRENT
        self._told_cedes_to: list[str] = []
        # When this node noticed that its lease has lapsed; None while it has not.
        self._lapsed_ns: int | None = None
        # Until when the directory counts as missing without a majority, because a source has listed events of it.
        self._behind_until_ns = 0
        self.is_settled = False
        lease.listeners.append(self._lease_changed)

    # --- decisions

    def rule(self, basis: Basis) -> Rule:
        """Returns what a decision from this data does now."""
        if self.is_settled and self._lease.is_current:
            return Rule.GO
        self._update()
        return self._judge.rule(basis)

    def permits(self, basis: Basis) -> bool:
        """Whether a decision from this data need not wait."""
        return self.rule(basis) is Rule.GO

    @property
    def has_caught_up(self) -> bool:
        """See `Judge.has_caught_up`. It is as of the last `rule` that did not go at once."""
        return self._judge.has_caught_up

    @property
    def may_lack_deletions(self) -> bool:
        """Whether the directory is awaited for another reason than that a settled node's lease was unused."""
        if self.permits(Basis.DIRECTORY):
            return False
        now_ns = self._now_ns()
        return not (now_ns < self._replica.lease.waking_until_ns and self._sources.is_settled(now_ns))

    @property
    def has_unproven_links(self) -> bool:
        """Whether this node has just woken, and no peer has answered over the links from before its sleep."""
        return self._sources.may_be_gone(self._now_ns()) and bool(self._sources.among(self._arrears.peers()))

    @property
    def hears_a_peer(self) -> bool:
        """Whether some linked peer is not silent."""
        return bool(self._sources.heard)

    @property
    def hears_majority(self) -> bool:
        """Whether this node and the linked peers that are not silent include a majority of the voters."""
        return self._sources.is_majority(self._sources.heard)

    def limit_hold(self, deadline_ns: int) -> None:
        """Lets a held request go on after half of its time. So do all others then, which keeps them in order."""
        if self._judge.standing is Standing.EXPECTING:
            self._sources.limit_holds((self._now_ns() + deadline_ns) // 2)

    @property
    def cause(self) -> str:
        """Why decisions wait, as the text of an error; empty if none does."""
        if self.join.missing or self.permits(Basis.QUEUES):
            return self.join.missing
        if self._judge.standing is Standing.EXPECTING:
            return f"node {self._node} is waiting for its peers' first answers"
        names = ", ".join(self._sources.among(self._arrears.peers())) or "its peers"
        return f"node {self._node} is still fetching what it missed from {names:.200}; call again, or use another node"

    def report(self) -> Report:
        """Returns the standing without waking an unused lease, so that monitoring causes no traffic."""
        now_ns, sources = self._now_ns(), self._sources
        if self._replica.lease.is_in_use:
            contact = self._contact(now_ns)
        else:
            contact = Contact.CAUGHT_UP if sources.is_majority(sources.heard) else Contact.NONE
        facts = self._facts(contact, now_ns)
        names = sorted(sources.among(self._arrears.peers()))
        missing_events = max([0, *map(self._arrears.count, names)])
        return Report(self._judge.standing_for(facts), names, missing_events, facts.lacks_directory)

    # --- one entry

    def refresh(self, key: EntryKey) -> Refresh:
        """Returns how an entry must be brought up to date before it is overwritten or removed without a ballot."""
        return Refresh.NONE if self.permits(Basis.ENTRY) else self._judge.refresh(lacks_shard=self.lacks_shard_of(key))

    def is_owed(self, key: EntryKey) -> bool:
        """Whether a wait for an entry must not time out: a heard source has more of its shard, and patience lasts."""
        return self.lacks_shard_of(key) and self.rule(Basis.QUEUES) is Rule.WAIT

    def hears(self, peer: str) -> bool:
        """Whether a peer is linked and not silent, and its disk works."""
        return self._sources.can_send(peer)

    def lacks_shard_of(self, key: EntryKey) -> bool:
        """Whether a source has further events of an entry's shard."""
        return bool(self._sources.among(self._arrears.peers_in(key.system, self._replica.shard_of(key))))

    @property
    def read_level(self) -> Level:
        """The level of a refresh. It includes each voter that is heard, because two stale nodes can be a majority."""
        sources = self._sources
        # A restarted voter does not count until it has all that it missed, so the read must not need its own vote.
        is_uncounted = self._node in self._replica.voters(MESH_SYSTEM) and not self._replica.is_reconciled
        return Level(LevelKind.MAJORITY, min_cap=max(0, sources.votes(sources.able()) - is_uncounted))

    @property
    def is_read_prompt(self) -> bool:
        """Whether other voters answer or have just linked, so that a refresh should end soon."""
        now_ns = self._now_ns()
        is_answered = now_ns < self._replica.lease.until_ns or self._sources.has_new_majority(now_ns)
        return is_answered and not self._sources.is_only_voter

    @property
    def expects_majority(self) -> bool:
        """Whether a quorum read may succeed, because a majority is heard, however late, or has only just been lost."""
        return self._sources.is_majority(self._sources.heard) or self._lease.state is LeaseState.WAITING

    def may_pass_backlog(self, key: EntryKey) -> bool:
        """Whether an entry may have overtaken earlier writes of its node, which a newly linked peer is sending."""
        replica = self._replica
        if not self._arrears.peers() or (view := replica.read(key)) is None:
            return False
        dot: Dot = min(view.store)
        run = replica.writer_of(key, dot)
        if run == replica.replica_id:
            return False
        first_of_run = (dot >> DOT_BITS << DOT_BITS) + 1
        has_gap = not replica.has_all_between(key, first_of_run, dot)
        peers = filter(self._sources.can_send, self._arrears.peers_in(key.system, replica.shard_of(key)))
        return any(has_gap or self._arrears.may_be_new_run_of(peer, run) for peer in peers)

    # --- actors

    def holds_calls(self, definition: ActorDefinition) -> bool:
        """See `Judge.holds_calls`."""
        return self._judge.holds_calls(definition)

    def holds_activation(self, definition: ActorDefinition) -> bool:
        """See `Judge.holds_activation`."""
        return self._judge.holds_activation(definition, awaits_voters=self._replica.lease.awaits_voters)

    def holds_timers(self, definition: ActorDefinition) -> bool:
        """Whether an instance may have been deleted unseen, or a timer may overwrite a state that has not arrived."""
        if definition.address.parent and not definition.is_per_node and not self.permits(Basis.DIRECTORY):
            return True
        if definition.address.parent and definition.asks_majority and not self._lease.is_current:
            # Offline, the call would wait for its load, and so run before the catch-up.
            return not self._sources.is_majority(self._sources.heard)
        return self.holds_first_turn(definition)

    def holds_first_turn(self, definition: ActorDefinition) -> bool:
        """Whether an actor's init action and timers wait, because its state may be at nodes that are still off."""
        if not definition.overwrites_locally or self.permits(Basis.FIRST_TURN):
            return False
        address = definition.address
        return self._replica.read(EntryKey(address.system, state_key(address), OPAQUE_TYPE)) is None

    @property
    def cedes_to(self) -> list[str]:
        """The peers to which this node leaves actors (`Judge.cedes`). They have more, so they do not cede to it."""
        return sorted(self._sources.among(self._arrears.awaited_peers())) if self._judge.cedes else []

    # --- this node and its peers

    @property
    def join(self) -> Join:
        """How far this node has got with its first state."""
        return self._judge.join

    @property
    def absence(self) -> Absence:
        """The time in which a majority may have acted unseen. There is none if every majority includes this node."""
        absence = self._judge.absence
        if absence is Absence.NONE or self._lease.is_current or self._lease.is_indispensable:
            return Absence.NONE
        return absence

    @property
    def is_starting(self) -> bool:
        """Whether this node has started or woken in the last seconds."""
        return self._sources.is_starting(self._now_ns())

    @property
    def misses_voter(self) -> bool:
        """Whether some voter may have writes that this node lacks. With an unused lease, only the links show that."""
        lease = self._replica.lease
        others = lease.voters - {self._node}
        return not lease.has_caught_up_with_all() if others and lease.is_in_use else not others <= self._sources.heard

    @property
    def parted_ns(self) -> int | None:
        """When this node last stopped hearing a peer; None if it never has."""
        return self._sources.parted_ns

    # --- inputs

    def set_join(self, join: Join) -> None:
        """Records how far this node has got with its first state."""
        self._judge.join = join
        self.is_settled = False

    def peer_up(self, peer: str) -> bool:
        """Records a new link, and returns whether its peer is a source."""
        self._unsettle()
        is_source = self._sources.link_up(peer, self._now_ns())
        for listener in self.link_listeners:
            listener()
        return self._check_if(is_source)

    def peer_down(self, peer: str) -> None:
        """Records that a link has ended."""
        self._unsettle()
        self._sources.link_down(peer, self._now_ns())

    def peer_silent(self, peer: str, *, is_silent: bool) -> bool:
        """Records that a linked peer has fallen silent or answers again. Returns True if that makes it a source."""
        self._unsettle()
        if is_silent:
            self._sources.miss(peer, self._now_ns())
            return False
        return self._check_if(self._sources.hear(peer, self._now_ns()))

    def slept(self) -> None:
        """Starts again as after a restart."""
        self._judge.slept()
        self._behind_until_ns = 0
        self._sources.slept(self._now_ns())
        self._update()

    def store_recovered(self) -> bool:
        """Asks the peers what this node has missed while its store did not work. Returns whether it has a source."""
        self._unsettle()
        self._judge.renew_patience()
        return self._check_if(self._sources.store_recovered(self._now_ns()))

    def first_host_connected(self) -> None:
        """Prolongs the wait for links, because a node starts its hosts before it contacts its peers."""
        if self._sources.prolong_start(self._now_ns()):
            self._judge.expect_first_links()
            self._update()

    def settle(self) -> None:
        """Updates the standing before stored work starts, for as long as any input may change it."""
        if not self.is_settled and (self._lease.is_withheld or self._sources.among(self._arrears.peers())):
            self._update()

    def tick(self, *, now_ns: int) -> None:
        """Updates the standing, and reports its changes."""
        self._update()
        judge = self._judge
        if self._told_standing is not judge.standing:
            self._told_standing = judge.standing
            self._on_change()
        if self._told_cedes_to != self.cedes_to:
            self._told_cedes_to = self.cedes_to
            self._on_ceding()

    def next_ns(self) -> int | None:
        """Returns when to call `tick`, or None."""
        return self._now_ns() + CHECK_NS if self._judge.standing in _TRANSIENT or self._judge.cedes else None

    def _unsettle(self) -> None:
        """Prepares a change of the peers. The time until now still counts under the old facts."""
        self.settle()
        self.is_settled = False

    def _check_if(self, is_source: bool) -> bool:
        if is_source:
            self._check_by(self._now_ns())
        return is_source

    def _lease_changed(self) -> None:
        if self._judge.absence is not Absence.NONE and self._replica.lease.state is LeaseState.CURRENT:
            self._update()

    # --- facts

    def _update(self) -> None:
        now_ns, judge = self._now_ns(), self._judge
        self._replica.lease.want(now_ns)
        contact = self._contact(now_ns)
        if contact is not Contact.NONE:
            self._sources.follow_voters(now_ns)
            self._sources.lease_answered(is_caught_up=contact is Contact.CAUGHT_UP)
        self._follow_lapse(contact, now_ns)
        facts = self._facts(contact, now_ns)
        if facts.hears_majority and not facts.lacks_directory:
            self._behind_until_ns = 0
        elif facts.hears_majority and self._sources.among(self._arrears.awaited_peers()):
            self._behind_until_ns = now_ns + _RELINK_NS
        judge.update(facts, now_ns)
        if judge.standing is not self._told_standing or self.cedes_to != self._told_cedes_to:
            self._check_by(now_ns)
        self.is_settled = judge.standing is Standing.CURRENT and not self.is_starting
        self._lease.withhold(is_withheld=judge.holds_stored_work)

    def _contact(self, now_ns: int) -> Contact:
        lease = self._replica.lease
        if lease.until_ns <= now_ns:
            return Contact.NONE
        return Contact.CAUGHT_UP if lease.state is LeaseState.CURRENT else Contact.ANSWERING

    def _follow_lapse(self, contact: Contact, now_ns: int) -> None:
        """Dates a lapse. An answer that brings no lease renews no hold, or a slow line would hold forever."""
        if contact is Contact.CAUGHT_UP or self._replica.lease.state in (LeaseState.ISOLATED, LeaseState.SURVIVOR):
            self._lapsed_ns = None
        elif contact is Contact.NONE and (self._lapsed_ns is None or self._lapsed_ns + WANTED_NS <= now_ns):
            self._lapsed_ns = now_ns

    def _facts(self, contact: Contact, now_ns: int) -> Facts:
        sources = self._sources
        lacks_data = bool(sources.among(self._arrears.peers()))
        is_unproven = lacks_data and sources.are_unproven(now_ns)
        has_just_lapsed = (
            contact is Contact.NONE and self._lapsed_ns is not None and now_ns < self._lapsed_ns + FRESH_NS
        )
        expects_lease = has_just_lapsed and sources.is_majority(self._replica.lease.linked_peers())
        with_directory = sources.among(self._arrears.peers_in(MESH_SYSTEM)) if lacks_data and not is_unproven else []
        hears_majority = sources.is_majority(sources.heard)
        is_interrupted = not hears_majority and now_ns < self._behind_until_ns
        return Facts(
            contact,
            expects_links=sources.expects_links(now_ns),
            expects_answers=is_unproven or expects_lease,
            may_hold=sources.may_hold(now_ns),
            lacks_data=lacks_data,
            lacks_directory=bool(with_directory) or is_interrupted,
            expects_lists=not is_interrupted and sources.expects_lists(with_directory, now_ns),
            hears_majority=hears_majority,
            is_only_voter=sources.is_only_voter,
            is_slow=self._replica.lease.is_slow,
            is_transferring=self._replica.is_receiving_shard,
        )
