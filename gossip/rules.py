"""The state transitions of the member table: how a claim about another member changes its entry.

Every node keeps a table of members. Nodes exchange three kinds of *claims* about a member: alive, suspect and dead. A
dead claim made by the member itself means that it left. Each claim carries the member's *incarnation*, a number that
only that member raises. A claim is applied if its incarnation is high enough for the entry's current state
(`TRANSITIONS`): suspect and dead claims win at the same incarnation, whereas an alive claim needs a higher one. A
member can therefore *refute* a false claim by announcing itself with a higher incarnation (`refutation`), and all
claims are ordered without clocks. A claim that changes the table is gossiped further.

Source: SWIM (Das, Gupta, Motivala 2002); Lifeguard (arXiv:1707.00788); the rules of memberlist.
"""

import enum
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace

from gossip.admission import Admission
from gossip.codec import VERSIONS_SIZE
from gossip.config import to_ns
from gossip.dissemination import Disseminator, Synchronizer
from gossip.errors import RejectReason
from gossip.identity import Endpoint, NodeName, host_of
from gossip.kernel import Kernel, TimerKind
from gossip.members import Member
from gossip.messages import Alive, Dead, MemberState, NodeState, PushPull, Suspect
from gossip.outputs import MemberChange, MemberEvent
from gossip.refutation import Refuter
from gossip.suspicion import Suspicion, suspicion_bounds
from gossip.versions import are_compatible, completed


class Claim(enum.Enum):
    """What a gossip message can claim about a member's state."""

    ALIVE = enum.auto()
    SUSPECT = enum.auto()
    DEAD = enum.auto()
    LEFT = enum.auto()


@dataclass(frozen=True, slots=True)
class Transition:
    """The resulting state, the event to emit, and whether the claim needs a higher incarnation than the entry."""

    state: MemberState
    change: MemberChange | None
    needs_newer: bool


_A, _S, _D, _L = MemberState.ALIVE, MemberState.SUSPECT, MemberState.DEAD, MemberState.LEFT

TRANSITIONS = frozendict(
    {
        # Only an alive claim creates an entry for an unknown name.
        (None, Claim.ALIVE): Transition(_A, MemberChange.JOINED, needs_newer=False),
        # An alive claim needs a higher incarnation, whatever the current state.
        (_A, Claim.ALIVE): Transition(_A, None, needs_newer=True),  # UPDATED if metadata or address changed
        (_S, Claim.ALIVE): Transition(_A, MemberChange.REFUTED, needs_newer=True),
        (_D, Claim.ALIVE): Transition(_A, MemberChange.JOINED, needs_newer=True),
        (_L, Claim.ALIVE): Transition(_A, MemberChange.JOINED, needs_newer=True),
        # A suspect claim wins over alive at the same incarnation.
        (_A, Claim.SUSPECT): Transition(_S, MemberChange.SUSPECTED, needs_newer=False),
        (_S, Claim.SUSPECT): Transition(_S, None, needs_newer=False),  # a confirmation, if the accuser is new
        # Dead and left win over alive and suspect. Only a newer alive claim ends these states.
        (_A, Claim.DEAD): Transition(_D, MemberChange.DIED, needs_newer=False),
        (_S, Claim.DEAD): Transition(_D, MemberChange.DIED, needs_newer=False),
        (_A, Claim.LEFT): Transition(_L, MemberChange.LEFT, needs_newer=False),
        (_S, Claim.LEFT): Transition(_L, MemberChange.LEFT, needs_newer=False),
    }
)
"""The transitions of another node's entry, by (state, claim). A claim without a row has no effect.

Claims about this node itself are handled by `refutation`.
"""


class Rules:
    """Applies claims to the member table, and runs the suspicion timers.

    Args:
        disseminator: gossips the claims that changed the table.
        synchronizer: is notified of members that failed or came back.
        refuter: handles the claims about this node.
    """

    def __init__(
        self, kernel: Kernel, *, disseminator: Disseminator, synchronizer: Synchronizer, refuter: Refuter
    ) -> None:
        self._kernel = kernel
        self._name = kernel.name
        self._config = kernel.config
        self._timers = kernel.timers
        self._members = kernel.members
        self._disseminator = disseminator
        self._synchronizer = synchronizer
        self._refuter = refuter
        self._admission = Admission(kernel)
        self._suspicions: dict[NodeName, Suspicion] = {}

    # --- claims

    def on_alive(self, claim: Alive, source: Endpoint) -> None:
        """Handles an alive claim, sent by the member itself or gossiped by another member."""
        if claim.node == self._name:
            self._refuter.on_alive(claim)
            return
        known = self._members.get(claim.node)
        endpoint = Endpoint(host_of(claim.address), claim.port)
        if known is not None and claim.incarnation < known.incarnation:
            # Report a name conflict only if the claim came from the announced host. A claim that others pass on may
            # just carry the member's previous address.
            if endpoint != known.endpoint and known.is_present and is_first_hand(claim, source):
                self._admission.report_conflict(claim, endpoint, known)
            return
        if known is not None and claim.incarnation == known.incarnation and endpoint == known.endpoint:
            return
        if len(claim.versions) < VERSIONS_SIZE:
            claim = replace(claim, versions=completed(self._config.versions.wire, claim.versions))
        if not self._admission.allows_alive(claim, endpoint, known, source):
            return
        transition = TRANSITIONS[None if known is None else known.state, Claim.ALIVE]
        if known is not None and transition.needs_newer and claim.incarnation == known.incarnation:
            return
        change = transition.change
        if known is not None and change is None and (known.meta != claim.meta or known.endpoint != endpoint):
            change = MemberChange.UPDATED
        is_same_state = known is not None and known.state is transition.state
        self._set(
            Member(
                name=claim.node,
                endpoint=endpoint,
                address=claim.address,
                incarnation=claim.incarnation,
                state=transition.state,
                meta=claim.meta,
                versions=claim.versions,
                changed_ns=known.changed_ns if known is not None and is_same_state else self._kernel.now_ns,
            ),
            known,
            change,
        )
        self._disseminator.spread(claim)

    def on_accusation(self, claim: Suspect | Dead, source: Endpoint) -> None:
        """Handles a suspect, dead or leave claim."""
        known = self._members.get(claim.node)
        if known is None or claim.incarnation < known.incarnation:
            return
        if not self._admission.allows_accusation(claim, known, source):
            return
        if claim.node == self._name:
            self._refuter.refute(claim.incarnation)
            return
        kind = Claim.SUSPECT
        if isinstance(claim, Dead):
            kind = Claim.LEFT if claim.is_leave else Claim.DEAD
        transition = TRANSITIONS.get((known.state, kind))
        if transition is None:
            return
        if kind is Claim.DEAD and claim.accuser != self._name and self._kernel.now_ns < self._grace_end_ns(known):
            self.on_accusation(Suspect(claim.incarnation, claim.node, claim.accuser), source)
            self._timers.arm_by((TimerKind.SUSPICION, known.name), self._grace_end_ns(known))
            return
        if kind is Claim.SUSPECT and known.name in self._suspicions:
            self._confirm(known, claim)
            return
        new = replace(known, state=transition.state, incarnation=claim.incarnation, changed_ns=self._kernel.now_ns)
        self._set(new, known, transition.change)
        if kind is Claim.SUSPECT:
            self._start_suspicion(new, claim.accuser)
        self._disseminator.spread(claim)

    def _grace_end_ns(self, member: Member) -> int:
        """Returns until when a member may refute another node's claim that it is dead."""
        suspicion = self._suspicions.get(member.name)
        since_ns = self._kernel.now_ns if suspicion is None else suspicion.started_ns
        return since_ns + to_ns(self._config.refutation_grace_s)

    def _set(self, new: Member, old: Member | None, change: MemberChange | None) -> None:
        """Stores another node's new entry, cancels any running suspicion of it, and emits the change."""
        self._suspicions.pop(new.name, None)
        self._timers.cancel((TimerKind.SUSPICION, new.name))
        self._members.put(new)
        if new.state is MemberState.DEAD:
            self._synchronizer.remember(new)
        elif new.state is not MemberState.SUSPECT:
            self._synchronizer.forget(new.name)
        if change is not None:
            self._kernel.emit(MemberEvent(change, new, old))

    def suspect_silent(self, member: Member) -> None:
        """Suspects a member that failed a probe round."""
        claim = Suspect(member.incarnation, member.name, self._name)
        self.on_accusation(claim, self._kernel.local.endpoint)

    def _start_suspicion(self, member: Member, accuser: NodeName) -> None:
        bounds = suspicion_bounds(
            len(self._members),
            probe_interval_ns=to_ns(self._config.probe_interval_s),
            multiplier=self._config.suspicion_multiplier,
            max_multiplier=self._config.suspicion_max_multiplier,
            is_dynamic=self._config.is_dynamic_suspicion_enabled,
        )
        suspicion = Suspicion(bounds=bounds, started_ns=self._kernel.now_ns, accuser=accuser)
        self._suspicions[member.name] = suspicion
        self._timers.arm((TimerKind.SUSPICION, member.name), suspicion.deadline_ns)

    def _confirm(self, member: Member, claim: Suspect | Dead) -> None:
        """Counts a confirmation. A new accuser shortens the suspicion timeout, and its claim is gossiped."""
        suspicion = self._suspicions[member.name]
        if suspicion.confirm(claim.accuser):
            self._timers.arm((TimerKind.SUSPICION, member.name), suspicion.deadline_ns)
            self._disseminator.spread(claim)

    def on_suspicion_over(self, name: NodeName) -> None:
        """Declares a suspect dead, because it did not refute before the timeout."""
        member = self._members.get(name)
        if member is not None and member.state is MemberState.SUSPECT:
            self.on_accusation(Dead(member.incarnation, name, self._name), self._kernel.local.endpoint)

    # --- push/pull

    def merge(self, table: PushPull, peer: Endpoint) -> str | None:
        """Applies a peer's table as claims. Returns None, or the reason if the whole table was rejected."""
        news = [state for state in table.states if not self._is_known(state)]
        if len(news) == len(table.states) and not self._has_compatible_member(news):
            self._kernel.reject(RejectReason.VERSION, peer, "no member of the peer's table has compatible versions")
            return "no member there has versions compatible with ours; compare the versions option of both clusters"
        for claim in claims_in(news, receiver=self._name):
            if isinstance(claim, Alive):
                self.on_alive(claim, peer)
            else:
                self.on_accusation(claim, peer)
        self._refuter.on_table(news)
        return None

    def _is_known(self, state: NodeState) -> bool:
        """Whether a peer's entry equals ours and can be skipped. Suspect entries are never skipped.

        A suspect entry must be applied because it confirms the suspicion. Entries are compared with `is`, because the
        stream reader returns our own object if the received bytes match our entry.
        """
        member = self._members.get(state.node)
        return member is not None and member.entry is state and state.state is not MemberState.SUSPECT

    def _has_compatible_member(self, states: Iterable[NodeState]) -> bool:
        """Whether a table has a live member with compatible versions, or has no live member at all."""
        alive = [state for state in states if state.state is MemberState.ALIVE]
        return not alive or any(are_compatible(self._config.versions.wire, state.versions) for state in alive)


def is_first_hand(claim: Alive, source: Endpoint) -> bool:
    """Whether a claim came from the announced host. Ports are ignored, because a stream's source port is arbitrary."""
    return host_of(claim.address) == source.host


def claims_in(states: Iterable[NodeState], *, receiver: NodeName) -> Iterator[Alive | Suspect | Dead]:
    """Converts the entries of a peer's table to claims.

    A member that the peer lists as dead becomes only suspect, because the peer itself may be partitioned. This gives
    the member time to refute. It is also how a restarted node learns the old claims about itself.

    Source: memberlist's merge of a push/pull.
    """
    for state in states:
        if state.state is MemberState.ALIVE:
            yield Alive(
                incarnation=state.incarnation,
                node=state.node,
                address=state.address,
                port=state.port,
                meta=state.meta,
                versions=state.versions,
            )
        elif state.state is MemberState.LEFT:
            yield Dead(state.incarnation, state.node, state.node)
        else:
            yield Suspect(state.incarnation, state.node, receiver)
