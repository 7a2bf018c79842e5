"""Derives a node's standing from facts and the time, and limits how long the node waits. It has no other input."""

import enum
from typing import Final, NamedTuple

from crdtmesh.runtime.definition import ActorDefinition, StateKind
from crdtmesh.runtime.standing.rules import PATIENCE_NS, RULES, Absence, Basis, Join, Refresh, Rule, Standing

SHORT_PATIENCE_NS: Final = 5_000_000_000
"""For how long a node that has caught up with a majority waits for further sources."""

CEDE_AFTER_NS: Final = 1_000_000_000
"""How long a node that is fetching may be unable to load states before it leaves its actors to its peers."""

FIRST_LINKS_NS: Final = 2_000_000_000
"""How long a refresh waits for links after a start or a sleep. It is short, because the node may be offline."""

LAST_LINKS_NS: Final = 1_000_000_000
"""How long stored work waits for further links once the node has caught up with other voters. A peer may be missing."""


class Contact(enum.Enum):
    """What the lease says about the voters."""

    NONE = enum.auto()
    ANSWERING = enum.auto()
    """A majority answers, but this node has not caught up with it."""
    CAUGHT_UP = enum.auto()


class Facts(NamedTuple):
    """What a node knows about its copy. Only the sources that it hears count.

    Attributes:
        expects_links: it has just started or woken, and further links are due.
        expects_answers: linked peers have just been asked for a lease, or for their first word after a sleep.
        may_hold: no request is about to fail because it waits for those links or answers.
        lacks_data: a source has yet to list its events, or to send some.
        lacks_directory: these events include some of the directory.
        expects_lists: that is only presumed, because the sources in question have just been asked for their lists.
        hears_majority: it and the linked peers that are not silent are a majority.
        is_only_voter: it is a majority by itself.
        is_slow: the voters answer over a full, slow line.
        is_transferring: a shard transfer is arriving. No entry of a shard that needs one can be read.
    """

    contact: Contact
    expects_links: bool = False
    expects_answers: bool = False
    may_hold: bool = True
    lacks_data: bool = False
    lacks_directory: bool = False
    expects_lists: bool = False
    hears_majority: bool = False
    is_only_voter: bool = False
    is_slow: bool = False
    is_transferring: bool = False


class _Patience:
    """The time that a node has spent waiting for some data. It does not run out while a majority answers quickly."""

    def __init__(self) -> None:
        self._unanswered_ns = 0
        self._caught_up_ns = 0
        self._slow_ns = 0

    def spend(self, facts: Facts, duration_ns: int) -> None:
        if facts.contact is Contact.NONE:
            self._unanswered_ns += duration_ns
        elif facts.contact is Contact.CAUGHT_UP:
            self._caught_up_ns += duration_ns
        elif facts.is_slow:
            self._slow_ns += duration_ns

    @property
    def is_line_slow(self) -> bool:
        return self._slow_ns >= SHORT_PATIENCE_NS

    def lasts(self, contact: Contact) -> bool:
        if contact is Contact.CAUGHT_UP:
            return self._caught_up_ns < SHORT_PATIENCE_NS
        return (self._slow_ns if contact is Contact.ANSWERING else self._unanswered_ns) < PATIENCE_NS


class Judge:
    """The standing of one run of a node.

    Attributes:
        join: an input, which the next `update` applies.
        standing: the result of the last `update`.
        cedes: the peers should run this node's actors that ask a majority, because their loads would time out here.
    """

    def __init__(self, now_ns: int) -> None:
        self.join = Join()
        self.standing = Standing.OFFLINE
        self.absence = Absence.DOWNTIME
        self.cedes = False
        self._facts = Facts(Contact.NONE)
        self._updated_ns = now_ns
        self._for_directory = _Patience()
        self._for_data = _Patience()
        self._unanswered_ns = 0
        self._first_links_until_ns: int | None = None
        self._caught_up_since_ns = now_ns

    # --- inputs

    def update(self, facts: Facts, now_ns: int) -> None:
        """Sets the standing. The facts of the previous call are taken to have held until now."""
        self._spend(self._facts, now_ns - self._updated_ns)
        if self._facts.contact is not Contact.CAUGHT_UP:
            self._caught_up_since_ns = now_ns
        self._facts = facts
        self._updated_ns = now_ns
        is_caught_up = facts.contact is Contact.CAUGHT_UP
        if not facts.lacks_data:
            self._unanswered_ns = 0
        if is_caught_up:
            self.absence = Absence.NONE
        if self.has_caught_up:  # a new link renews no patience, or a flapping line would stop the node forever
            self.renew_patience()
        self.cedes = self._unanswered_ns >= CEDE_AFTER_NS and facts.hears_majority and not is_caught_up
        self.standing = self.standing_for(facts)

    def slept(self) -> None:
        """Starts again after a sleep, which counts toward no wait."""
        if self.absence is Absence.NONE:
            self.absence = Absence.SLEEP
        self._facts = Facts(Contact.NONE)
        self._unanswered_ns = 0
        self.renew_patience()
        self.expect_first_links()

    def expect_first_links(self) -> None:
        """Lets the next refresh begin another wait of `FIRST_LINKS_NS`."""
        self._first_links_until_ns = None

    def renew_patience(self) -> None:
        """Discards the time that this node has waited so far."""
        self._for_directory = _Patience()
        self._for_data = _Patience()

    def _spend(self, facts: Facts, duration_ns: int) -> None:
        if facts.lacks_directory:
            self._for_directory.spend(facts, duration_ns)
        if facts.lacks_data:
            self._for_data.spend(facts, duration_ns)
            if facts.contact is Contact.NONE or (facts.is_slow and facts.is_transferring):
                self._unanswered_ns += duration_ns

    # --- verdicts

    def standing_for(self, facts: Facts) -> Standing:
        """Returns the standing that these facts give, and changes nothing."""
        if self.join.missing and facts.contact is not Contact.CAUGHT_UP:
            return Standing.INCOMPLETE
        if self.join.is_empty:
            return Standing.EMPTY
        if facts.lacks_directory and self._for_directory.lasts(facts.contact):
            return Standing.BEHIND
        if facts.expects_links or facts.expects_answers:
            return Standing.EXPECTING
        if facts.lacks_data or facts.contact is Contact.ANSWERING:
            return Standing.LAGGING
        return Standing.CURRENT if facts.contact is Contact.CAUGHT_UP else Standing.OFFLINE

    def rule(self, basis: Basis) -> Rule:
        """Returns what a decision does in the present standing."""
        rule, contact = RULES[self.standing][basis], self._facts.contact
        if rule is Rule.HOLD and not self._facts.may_hold:
            return Rule.GO
        if rule is Rule.WAIT and self.standing is Standing.BEHIND and self._facts.expects_lists:
            return Rule.HOLD
        if rule is Rule.WAIT_IF_ANSWERED:
            is_answered = contact is Contact.ANSWERING and not self._for_data.is_line_slow
            return Rule.WAIT if is_answered else Rule.GO
        if rule is Rule.WAIT_IF_PATIENT:
            return Rule.WAIT if self._for_data.lasts(contact) else Rule.GO
        return rule

    @property
    def has_caught_up(self) -> bool:
        """Whether this node has caught up with a majority and with all sources, although more links may be due."""
        return self._facts.contact is Contact.CAUGHT_UP and not self._facts.lacks_data

    @property
    def holds_stored_work(self) -> bool:
        """Whether stored work must not start. It has no timeout to limit a hold, but a client may await its result."""
        facts = self._facts
        if self.standing is Standing.EXPECTING and facts.contact is Contact.CAUGHT_UP and not facts.is_only_voter:
            is_overdue = self._caught_up_since_ns + LAST_LINKS_NS <= self._updated_ns
            if is_overdue and not facts.expects_answers:
                return False
        return self.rule(Basis.DIRECTORY) is not Rule.GO

    def refresh(self, *, lacks_shard: bool) -> Refresh:
        """Returns how an entry is brought up to date. With `lacks_shard`, a source has further events of its shard."""
        facts = self._facts
        if self.rule(Basis.ENTRY) is not Rule.READ:
            return Refresh.NONE
        # While the lease is being regained and no list says what is missing, any entry may be outdated.
        may_be_outdated = lacks_shard or (facts.contact is Contact.ANSWERING and not facts.lacks_data)
        if not may_be_outdated and not (facts.expects_links and self._awaits_first_links()):
            return Refresh.NONE
        return Refresh.AWAIT if facts.is_only_voter or facts.expects_links else Refresh.READ

    def _awaits_first_links(self) -> bool:
        # The wait begins with the first refresh, because a node starts its hosts before it contacts its peers.
        if self._first_links_until_ns is None:
            self._first_links_until_ns = self._updated_ns + FIRST_LINKS_NS
        return self._updated_ns < self._first_links_until_ns

    def holds_calls(self, definition: ActorDefinition) -> bool:
        """Whether any turn of an actor could replace a state that has not arrived at this joining node."""
        return bool(self.join.missing) and definition.overwrites_locally

    def holds_activation(self, definition: ActorDefinition, *, awaits_voters: bool) -> bool:
        """Whether this joining node must not activate an actor by itself.

        On an empty replica, an init action would write defaults, which are newer than the users' values and replace
        them on all nodes. An actor that asks a majority loads its state anyway.
        """
        if self.holds_calls(definition):
            return True
        if not self.join.is_fetching or definition.state is StateKind.NONE or definition.asks_majority:
            return False
        # Without a transfer, an opaque actor waits only at an invited node that has not reached its cluster.
        if definition.state is StateKind.OPAQUE and not awaits_voters:
            return False
        return self.join.is_starting or definition.init_action is not None
