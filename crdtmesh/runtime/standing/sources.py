"""Chooses the peers from which a node must catch up, and says whether further links are due.

A peer becomes a source if it is heard while this node hears no majority, or within `LINKS_NS_MAX` of this node's start,
wake or regained majority. Any other peer has returned itself. So a returning till never holds up a settled office.
After an outage of this node's store, each peer that it hears at that moment is a source.
"""

from collections.abc import Collection
from typing import Final

from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.replication.quorum.catch_up.arrears import LINKS_NS
from crdtmesh.replication.quorum.lease.lease import FRESH_NS, LeaseState
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.task_kinds import NEVER_NS
from crdtmesh.runtime.placement.remote_offers import RemoteOffers
from crdtmesh.runtime.standing.judge import FIRST_LINKS_NS

LINKS_NS_MAX: Final = 15_000_000_000
"""How long a node expects links if gossip shows that a majority is alive. Peers back off between their attempts."""


class Sources:
    """This node's peers, as far as its standing depends on them.

    Attributes:
        heard: the linked peers that are not silent.
        parted_ns: when this node last stopped hearing a peer; None if it never has.
    """

    def __init__(self, replica: Replica, offers: RemoteOffers, node: str, now_ns: int) -> None:
        self._replica: Final = replica
        self._arrears: Final = replica.arrears
        self._offers: Final = offers
        self._node: Final = node
        self.heard: Final[set[str]] = set()
        self.parted_ns: int | None = None
        self._linked: set[str] = set()
        self._sources: set[str] = set()
        self._started_ns = now_ns
        self._arrears.links_until_ns = now_ns + LINKS_NS
        self._has_slept = False
        self._has_lost_link = False
        self._has_new_link = False
        # When the holds of this start or wake end early.
        self._holds_until_ns = NEVER_NS
        # Until when a peer that is heard again becomes a source; None while this node hears no majority.
        self._open_until_ns: int | None = None
        # Until when the first answers of the latest source are due.
        self._answers_until_ns = now_ns
        # Whether a source was asked for its list since this node last had its lease.
        self._has_asked = False

    # --- inputs

    def link_up(self, peer: str, now_ns: int) -> bool:
        """Records a new link, and returns whether its peer is a source."""
        self._linked.add(peer)
        self._has_new_link = True
        self._holds_until_ns = NEVER_NS
        is_source = self.hear(peer, now_ns)
        if not is_source:
            self._sources.discard(peer)
            self._arrears.ask(peer)  # its list still orders its outbox calls
        return is_source

    def link_down(self, peer: str, now_ns: int) -> None:
        """Records that a link has ended."""
        # A node that has reached a majority and then loses a link is not starting any more. A sleep breaks old links.
        if self._open_until_ns is not None and not self._has_slept:
            self._has_lost_link = True
        self._linked.discard(peer)
        self._sources.discard(peer)
        self.miss(peer, now_ns)

    def hear(self, peer: str, now_ns: int) -> bool:
        """Records that a peer is not silent. Returns True if that makes it a source."""
        if peer in self.heard or peer not in self._linked:
            return False
        self.heard.add(peer)
        self._follow_majority(now_ns)
        if self.is_settled(now_ns):
            return False
        self._ask(peer)
        self._answers_until_ns = now_ns + FRESH_NS
        return True

    def miss(self, peer: str, now_ns: int) -> None:
        """Records that a peer is silent or unlinked."""
        if peer in self.heard:
            self.heard.remove(peer)
            self.parted_ns = now_ns
        self._follow_majority(now_ns)

    def slept(self, now_ns: int) -> None:
        """Starts again as after a restart. The links may have outlasted the sleep.

        A node that was offline before holds nothing until it has a new link, because it is probably still offline.
        """
        is_isolated = self._replica.lease.state in (LeaseState.ISOLATED, LeaseState.SURVIVOR)
        was_offline = is_isolated or (self.is_only_voter and not self._linked)
        self._holds_until_ns = now_ns if was_offline else NEVER_NS
        self._has_new_link = False
        self._started_ns = now_ns
        self._arrears.links_until_ns = now_ns + LINKS_NS
        self._open_until_ns = now_ns + LINKS_NS_MAX
        self._has_lost_link = False
        self._has_slept = True
        for peer in sorted(self._linked):
            self._ask(peer)

    def store_recovered(self, now_ns: int) -> bool:
        """Makes the heard peers sources, because a node without a store falls behind. Returns whether it has any."""
        for peer in sorted(self.heard):
            self._ask(peer)
            self._answers_until_ns = now_ns + FRESH_NS
        return bool(self.heard)

    def prolong_start(self, now_ns: int) -> bool:
        """Expects links for at least `FIRST_LINKS_NS` more. Returns False if this node has one already."""
        if self._linked:
            return False
        self._started_ns = now_ns
        self._arrears.links_until_ns = max(self._arrears.links_until_ns, now_ns + FIRST_LINKS_NS)
        return True

    def limit_holds(self, until_ns: int) -> None:
        """Ends the holds of a wake, or of an only voter's start, by a time. Any other start awaits its majority."""
        if self._has_slept or self.is_only_voter:
            self._holds_until_ns = min(self._holds_until_ns, until_ns)

    def follow_voters(self, now_ns: int) -> None:
        """Counts the heard peers again, because a new node learns the voter list only after its links are up."""
        if self.heard:
            self._follow_majority(now_ns)

    def lease_answered(self, *, is_caught_up: bool) -> None:
        """Makes the voters sources, once, if the lease has lapsed although no link has changed."""
        if is_caught_up:
            self._has_asked = False
        elif not self._has_asked:
            for peer in sorted(filter(self._replica.lease.has_answered, self._linked)):
                self._ask(peer)

    def _ask(self, peer: str) -> None:
        self._sources.add(peer)
        self._has_asked = True
        self._arrears.ask(peer)

    def _follow_majority(self, now_ns: int) -> None:
        if not self.is_majority(self.heard):
            self._open_until_ns = None
        elif self._open_until_ns is None:
            self._open_until_ns = (self._started_ns if self.is_only_voter else now_ns) + LINKS_NS_MAX

    # --- facts

    def among(self, peers: list[str]) -> list[str]:
        """Returns those of the peers that are sources and can send."""
        return [peer for peer in peers if peer in self._sources and self.can_send(peer)]

    def can_send(self, peer: str) -> bool:
        """Whether a peer is heard, and its disk works."""
        return peer in self.heard and peer not in self._offers.read_only

    def able(self) -> set[str]:
        """Returns the peers that `can_send`."""
        return self.heard.difference(self._offers.read_only)

    def is_starting(self, now_ns: int) -> bool:
        """Whether this node has started or woken in the last seconds."""
        return now_ns < self._arrears.links_until_ns

    def is_settled(self, now_ns: int) -> bool:
        """Whether this node has heard a majority for so long that a returning peer does not become a source."""
        return self._open_until_ns is not None and self._open_until_ns <= now_ns

    def are_unproven(self, now_ns: int) -> bool:
        """Whether no source has listed events since a recent sleep. The machine may have been carried away."""
        return self.is_starting(now_ns) and self.may_be_gone(now_ns)

    def may_be_gone(self, now_ns: int) -> bool:
        """Like `are_unproven`, for as long as dead links may take to fall silent."""
        has_only_old_links = self._has_slept and not self._has_new_link
        return has_only_old_links and now_ns < self._started_ns + LINKS_NS_MAX and not self._arrears.awaited_peers()

    def may_hold(self, now_ns: int) -> bool:
        """Whether decisions may still be held while links or answers are due."""
        return not self._holds_until_ns <= now_ns < self._started_ns + LINKS_NS_MAX

    def expects_links(self, now_ns: int) -> bool:
        """Whether this node has just started or woken, and further links are due."""
        if self._has_lost_link or now_ns >= self._started_ns + LINKS_NS_MAX:
            return False
        linked = set(self._replica.lease.linked_peers())
        if not self.is_majority(linked):
            return self.is_starting(now_ns) or self.is_majority(self._offers.live)
        if not linked and self._arrears.has_non_voters:
            return now_ns < self._started_ns + FIRST_LINKS_NS
        # A peer without a link to this node acknowledges a subscription without sending it here.
        return self.is_starting(now_ns) and not linked.issuperset(self._offers.live)

    def expects_lists(self, peers: list[str], now_ns: int) -> bool:
        """Whether a source has just been asked for its list, and none of these peers has listed missing events."""
        return now_ns < self._answers_until_ns and set(peers).isdisjoint(self._arrears.awaited_peers())

    def has_new_majority(self, now_ns: int) -> bool:
        """Whether a source has just completed a majority, whose answers are due."""
        return now_ns < self._answers_until_ns and self.is_majority(self.heard)

    @property
    def is_only_voter(self) -> bool:
        """Whether this node is a majority by itself."""
        return self.is_majority(())

    def is_majority(self, peers: Collection[str]) -> bool:
        """Whether these peers and this node include a majority of the voters."""
        return self.votes(peers) >= self._replica.lease.majority

    def votes(self, peers: Collection[str]) -> int:
        """Returns the number of voters among these peers and this node. A standalone replica counts itself."""
        voters = self._replica.voters(MESH_SYSTEM)
        if not voters:
            return int(not self._linked and not self._replica.lease.awaits_voters)
        return len([voter for voter in voters if voter in peers or voter == self._node])
