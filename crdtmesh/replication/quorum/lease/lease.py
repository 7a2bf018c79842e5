"""Lease that says whether this node's state is current enough to start durable work, such as durable calls.

A node is *current* if two conditions hold. First, a majority of the voters has answered it within `FRESH_NS`. Second,
it has caught up with a majority since its start, and again after each expiry of the lease. Without the catch-up, a node
that was paused would run calls that other nodes have completed meanwhile.

    every RENEW_NS     READ of an empty range  ──►  each linked voter
                       ◄── REFUSED, which carries the voter's wall clock (`voter_clock`)
    after an expiry    TELL                    ──►  each linked voter
                       ◄── MARK ..., TOLD: the events that it has; anti-entropy brings those that are missing

A voter answers the READ only while it counts toward quorum under the same voter list. The lease grants no exclusive
right and is renewed only while it is needed.
"""

import enum
from collections.abc import Callable, Collection
from typing import Final

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.replication import messages as wire
from crdtmesh.replication.fields import body_of
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.levels import MAJORITY, MESH_SYSTEM, Level
from crdtmesh.replication.quorum import messages as quorum_wire
from crdtmesh.replication.quorum.catch_up.recovery import Recovery
from crdtmesh.replication.quorum.catch_up.targets import EARLY_REQUESTS_MAX, CatchUpTargets
from crdtmesh.replication.quorum.lease.voter_clock import COUNTED_CLOCK, VoterClock
from crdtmesh.replication.quorum.voter_lists import VoterLists, needed_of
from crdtmesh.replication.state.entries.events import EntryName
from crdtmesh.replication.state.shards.systems import System
from crdtmesh.replication.task_kinds import NEVER_NS, FlushStep, Timer

FRESH_NS: Final = 2_000_000_000
"""How long a voter's answer to a renewal supports the lease, measured from when the request was sent.

Peers wait for longer than this before they take over this node's durable work (`runtime.liveness`).
"""

RENEW_NS: Final = 500_000_000
"""Interval between renewals. The lease stays valid as long as a round trip takes less than 1.5 s."""

# A line is *slow* if a round trip takes this much longer than its shortest one, while less than this rate arrives. The
# link's window keeps the round trip of a full line near 0.6 s, so the lease does not lapse.
_QUEUED_NS: Final = 250_000_000
_SLOW_BYTES_PER_S: Final = 750_000

# A voter is *distant* once all its answers have been too late for this long. A stall delays only a few of them.
_DISTANT_NS: Final = 5_000_000_000

GRACE_NS: Final = 10_000_000_000
"""How long a node without a majority waits before it starts durable calls and jobs anyway (see `LeaseState`).

The wait begins when the node starts or loses its majority.
"""

WANTED_NS: Final = 60_000_000_000
"""How long the lease is renewed after `want`."""

# A renewal is a read of an empty range in this system, which has no entries. Request and response are therefore small,
# and a voter that cannot answer at once drops the request instead of queuing it.
_SYSTEM: Final = "_lease"
_EMPTY_RANGE: Final = EntryName("\x1f", "")


class LeaseState(enum.Enum):
    """Which durable work (stored tasks such as durable calls and jobs) a node may start."""

    WAITING = enum.auto()
    """No durable work may start: the node is catching up or suspended, or has only just lost its majority."""
    CURRENT = enum.auto()
    """The node has a majority and has caught up with it, so it may start the durable work that it owns."""
    ISOLATED = enum.auto()
    """The node has had no majority for `GRACE_NS`. It may start only the work that was submitted at this node."""
    SURVIVOR = enum.auto()
    """The mesh has exactly two voters, and the other has been missing for `GRACE_NS`. All open work may start."""


class Lease:
    """Decides whether this node may start durable calls and jobs: it needs recent answers from a majority of voters.

    It also fetches the peers' events (catches up), after each expiry of the lease and on request.

    Args:
        next_number: returns a request number that the coordinator does not use.
        number: the random base for the numbers of catch-up requests.

    Attributes:
        state: the state at the last `evaluate`. CURRENT is valid only before `until_ns`.
        until_ns: when the majority's answers expire.
        since_ns: when `state` began.
        whole_ns: since when this node has been linked to every voter; NEVER_NS while a link is missing.
        interrupted_ns: when a link last went down while a catch-up lacked events that its peer had listed, or None.
        waking_until_ns: until when an unused lease that is wanted again can expect answers from a linked majority.
        version: grows when `state` changes or a catch-up with a peer ends.
        voters: the voters of the mesh.
        majority: how many voters form a majority.
        clock: the voters' median clock.
        is_slow: the latest answer to a renewal has queued on a full, slow line.
    """

    def __init__(
        self, kernel: Kernel, lists: VoterLists, recovery: Recovery, next_number: Callable[[], int], *, number: int
    ) -> None:
        self._kernel: Final = kernel
        self._lists: Final = lists
        self._recovery: Final = recovery
        self._next_number: Final = next_number
        self._first_number: Final = number
        self.clock: Final = VoterClock()
        self.state = LeaseState.CURRENT if needed_of(MAJORITY, frozenset(), kernel) == 1 else LeaseState.WAITING
        self.until_ns = NEVER_NS if self.state is LeaseState.CURRENT else 0
        self.since_ns = kernel.now_ns
        self.whole_ns = NEVER_NS
        self.interrupted_ns: int | None = None
        self.waking_until_ns = 0
        self.version = 0
        self.voters: frozenset[str] = frozenset()
        self.majority = 1
        self._is_held = self._is_suspended = False
        self._expects_voters = self._was_current = False
        self._wanted_until_ns = self._renew_ns = 0
        # The requests of early renewals since the last periodic one.
        self._early_requests = 0
        # When this node noticed that it has no majority, and when a link last went down.
        self._lost_ns = self._unlinked_ns = kernel.now_ns
        self._has_majority = False
        # `_requests`: when each recent renewal was sent, by request number. `_answered`: for each voter, when the
        # latest renewal that it answered was sent.
        self._requests: dict[int, int] = {}
        self._answered: dict[str, int] = {}
        # For `is_slow`: the bytes that had arrived when each renewal was sent, and each voter's shortest round trip.
        self._received_bytes: dict[int, int] = {}
        self._shortest_ns: dict[str, int] = {}
        self.is_slow = False
        # For each voter whose answers are too late to keep the lease, when the first of them arrived.
        self._late_since_ns: dict[str, int] = {}
        # Catch-up rounds are numbered. `_round` is the latest round, and `_needed_round` must finish before the state
        # becomes CURRENT. For each peer, `_pulls` holds the running round and `_reached` the last finished round.
        # `_wide_round` is the latest round that includes the non-voters.
        self._round = self._needed_round = self._wide_round = 0
        # The round that began once every voter was linked and answered; 0 if a voter has been missing since.
        self._whole_round = 0
        self._pulls: dict[str, tuple[int, CatchUpTargets]] = {}
        self._reached: dict[str, int] = {}

    @property
    def awaits_voters(self) -> bool:
        """Whether this node has yet to learn if it joins a mesh or bootstraps one."""
        return self._expects_voters and not self.voters

    @property
    def has_had_majority(self) -> bool:
        """Whether this disk is known to have caught up with a majority. If not, it may be a replacement disk."""
        return self._was_current or self._recovery.has_history

    # --- commands

    def expect_voters(self) -> None:
        """Withholds the lease while there is no voter list, because the caller searches for a mesh or bootstraps one.

        A new node would otherwise be a majority of one in its first second. It could then run a job that the mesh has
        finished, and replace its outcome.
        """
        self._expects_voters = True
        if self.awaits_voters:
            self.state, self.until_ns = LeaseState.WAITING, 0

    def hold(self, *, is_held: bool, now_ns: int) -> None:
        """Keeps renewing the lease for the next `WANTED_NS`, and after that for as long as `is_held` stays set."""
        self.want(now_ns)
        self._is_held = is_held

    def want(self, now_ns: int, *, for_ns: int = WANTED_NS) -> None:
        """Renews the lease for at least the next `for_ns`."""
        if not self._is_wanted(now_ns):
            # No renewals were sent while the lease was unused, so the links must show since when a majority is missing.
            # If too few voters are linked, assume that it was lost when the last link went down.
            is_linked = self._is_linked_to_majority(self.voters)
            self._lost_ns = now_ns if is_linked else self._unlinked_ns
            self.waking_until_ns = now_ns + FRESH_NS if is_linked else 0
            self._kernel.timers.arm_by((Timer.LEASE, None), now_ns)
        self._wanted_until_ns = max(self._wanted_until_ns, now_ns + for_ns)

    def read_clocks(self, *, has_expiring: bool) -> None:
        """Renews the lease briefly if `voters_time_ms` needs new readings, and a majority is linked.

        A node of a mesh (`expect_voters`) does so even without expiring entries, because it may get its first one in a
        partition. Without hosts it has no other reason to read the voters' clocks.
        """
        kernel = self._kernel
        if (has_expiring or self._expects_voters) and self.clock.needs_confirmation(kernel.now_ns, kernel.wall_ms):
            voters = self._lists.of(MESH_SYSTEM)
            if voters - {kernel.node} and self._is_linked_to_majority(voters):
                self.want(kernel.now_ns, for_ns=FRESH_NS)

    def voters_time_ms(self, now_ns: int, wall_ms: int) -> int | None:
        """Returns the time by which data may be removed, which one wrong clock cannot advance.

        It is the voters' median, or without a majority their last known time plus the monotonic clock. A sole voter
        uses `wall_ms`. Returns None if no majority has answered since this node's start.
        """
        voters = self._lists.of(MESH_SYSTEM)
        if voters == {self._kernel.node} or not (voters or self._expects_voters):
            return wall_ms
        return self.clock.confirmed_ms(now_ns)

    def suspend(self, *, is_suspended: bool) -> None:
        """Withholds the lease while the store does not work. Afterwards the node catches up, and `GRACE_NS` begins.

        Renewals wait for the store, so its outage looks like a partition. This node would then run the work that its
        peers take over, and could not even record that.
        """
        if is_suspended != self._is_suspended:
            self._is_suspended = is_suspended
            self._lost_ns = self._unlinked_ns = self._kernel.now_ns
            self._needed_round = self.begin_catch_up()

    def slept(self, suspended_ns: int, *, now_ns: int) -> None:
        """Discards the voters' answers, which seem recent if the monotonic clock stood still for `suspended_ns`."""
        self._kernel.now_ns = now_ns
        self._requests.clear()
        self._answered.clear()
        self.clock.slept(suspended_ns, now_ns=now_ns)
        self._count_answers()

    def begin_catch_up(self) -> int:
        """Starts to fetch the events that the linked peers have now. Returns the round to pass to `has_caught_up`.

        The fetch runs only while the lease is being renewed (`want`, `hold`).
        """
        self._round += 1
        self._wide_round = self._round
        self._kernel.due.add(FlushStep.LEASE)
        self._kernel.timers.arm_by((Timer.LEASE, None), self._kernel.now_ns)
        return self._round

    def has_caught_up(self, round_number: int) -> bool:
        """Whether this node has all events that a majority of the voters had when the round began."""
        reached = sum(self._reached.get(voter, 0) >= round_number for voter in self.voters)
        return reached + self._own_vote() >= self.majority

    def has_caught_up_with(self, round_number: int, peers: Collection[str]) -> bool:
        """Whether this node has all events that each of these peers had when the round began."""
        return all(self._reached.get(peer, 0) >= round_number for peer in peers if peer != self._kernel.node)

    def has_caught_up_with_all(self) -> bool:
        """Whether every voter answers, and this node has fetched its events since any voter was last missing."""
        return self._whole_round > 0 and self.has_caught_up_with(self._whole_round, self.voters) and self._all_answer()

    @property
    def is_in_use(self) -> bool:
        """Whether the lease is being renewed. Otherwise its state says nothing about the voters."""
        return self._is_wanted(self._kernel.now_ns)

    def voters_for(self, level: Level) -> int:
        """Returns how many voters a level needs."""
        return needed_of(level, self.voters, self._kernel)

    def offline_for_ns(self, now_ns: int) -> int:
        """Returns for how long no majority has answered; 0 if one does, or if the lease is unused."""
        return 0 if self._has_majority or not self._is_wanted(now_ns) else now_ns - self._lost_ns

    def has_answered(self, voter: str) -> bool:
        """Whether a voter has answered a renewal that was sent within `FRESH_NS`."""
        return voter in self._answered and self._kernel.now_ns < self._answered[voter] + FRESH_NS

    def absence_note(self) -> str:
        """Returns an ending for an error message that names the missing voters; empty if the others are a majority."""
        missing = self._missing()
        if len(self.voters) - len(missing) >= self.majority:
            return ""
        return f" (no majority; missing: {', '.join(missing):.200})" if missing else " (no majority)"

    def load_failure(self) -> str:
        """Returns the error message of a call whose actor's state too few voters have sent."""
        missing = self._missing()
        names = f" (missing: {', '.join(missing):.200})" if missing else ""
        return f"no majority of the voters has answered{names}, so the actor cannot load its state; call again later"

    def _missing(self) -> list[str]:
        kernel = self._kernel
        has_asked = self._is_wanted(kernel.now_ns) and self.waking_until_ns <= kernel.now_ns
        present = [peer for peer in kernel.outbox.peers if self.has_answered(peer) or not has_asked]
        return sorted(self.voters - {kernel.node, *present})

    def linked_peers(self) -> list[str]:
        """Returns the peers to which this node has a link."""
        return list(self._kernel.outbox.peers)

    def awaited_peers(self) -> list[str]:
        """Returns the peers that have listed events for a catch-up round which this node still lacks."""
        return [peer for peer, (_, targets) in self._pulls.items() if targets.are_awaited]

    def distant_voters(self) -> list[str]:
        """Returns the linked voters whose round trips are too long for the lease, if the others are no majority."""
        now_ns, linked = self._kernel.now_ns, self._kernel.outbox.peers
        late = {peer for peer, since_ns in self._late_since_ns.items() if since_ns + _DISTANT_NS <= now_ns}
        if not self._is_wanted(now_ns) or self._is_linked_to_majority(self.voters - late):
            return []
        return sorted(late.intersection(linked))

    # --- inputs

    def loaded(self) -> None:
        """Sets the state to WAITING until the next evaluation, which reads the voter list that was loaded from disk."""
        self.state, self.until_ns = LeaseState.WAITING, 0

    def on_answer(self, peer: str, answer: quorum_wire.Refused) -> None:
        """Records a voter's answer to a lease renewal, and its wall clock. Ignores late or unrelated answers."""
        asked_ns, now_ns = self._requests.get(answer.number), self._kernel.now_ns
        if asked_ns is not None and now_ns - asked_ns <= FRESH_NS - RENEW_NS:
            self._late_since_ns.pop(peer, None)
        elif peer in self.voters and self._is_wanted(now_ns):
            self._late_since_ns.setdefault(peer, now_ns)
        if asked_ns is None or asked_ns + FRESH_NS <= now_ns:
            return
        self._notice_expiry()
        if not self.has_answered(peer):  # a link can outlast a partition
            self._whole_round = 0
        self._answered[peer] = max(asked_ns, self._answered.get(peer, 0))
        took_ns, arrived_bytes = now_ns - asked_ns, self._kernel.received_bytes - self._received_bytes[answer.number]
        shortest_ns = self._shortest_ns[peer] = min(took_ns, self._shortest_ns.get(peer, took_ns))
        self.is_slow = took_ns - shortest_ns > _QUEUED_NS and arrived_bytes * 10**9 < _SLOW_BYTES_PER_S * took_ns
        is_counted = answer.ballot.replica_id == COUNTED_CLOCK
        self.clock.record(peer, answer.ballot.counter, now_ns=now_ns, is_counted=is_counted)
        self._kernel.due.add(FlushStep.LEASE)

    def on_mark(self, peer: str, system: System, mark: quorum_wire.Mark) -> None:
        """Records which events of one system a peer has."""
        if (targets := self._targets(peer, mark.number)) is not None:
            targets.by_system[system.name] = [(system.shard(shard), applied) for shard, applied in mark.applied]

    def on_catch_up_end(self, peer: str, told: quorum_wire.Told) -> None:
        """Handles TOLD: a peer has finished listing the events that this node must fetch to catch up with it."""
        if (targets := self._targets(peer, told.number)) is not None:
            targets.end(told.marks)

    def peer_up(self, peer: str) -> None:
        """Renews the lease early if the peer is a voter, because the new link may complete a majority."""
        if peer in self.voters:
            self._renew_early()
        self._kernel.due.add(FlushStep.LEASE)

    def peer_down(self, peer: str, *, now_ns: int) -> None:
        """Abandons the catch-up with a peer. Its last answer to a lease renewal still counts until it expires."""
        if peer in self.awaited_peers():
            self.interrupted_ns = now_ns
        self._pulls.pop(peer, None)
        self.clock.unlinked(peer)
        if peer in self.voters:
            self._whole_round = 0
        self._unlinked_ns = now_ns
        self._kernel.due.add(FlushStep.LEASE)

    def evaluate(self) -> None:
        """Sends the lease renewals and catch-up requests that are due, and updates `state`.

        Complexity: O(voters + shards being fetched).
        """
        now_ns = self._kernel.now_ns
        self._notice_expiry()
        self._follow_voters()
        self._count_answers()
        if self._has_majority and self.until_ns != NEVER_NS:
            self.clock.confirm(now_ns, self._kernel.wall_ms)
        if not self._whole_round and self.whole_ns != NEVER_NS and self._all_answer():
            self._round = self._whole_round = self._round + 1
        is_wanted = self._is_wanted(now_ns) and self._kernel.read_only_reason is None
        if is_wanted:
            self._catch_up(is_repeat=self._renew_ns <= now_ns)
            if self._renew_ns <= now_ns:
                self._renew()
        state = self._state_now(is_wanted=is_wanted)
        if state is LeaseState.CURRENT and not self._was_current:
            self._was_current = bool(self.voters - {self._kernel.node})  # a mesh of its own may yet be dissolved
        if state is not self.state:
            self.state, self.since_ns = state, now_ns
            self.version += 1
        if is_wanted and (self.until_ns != NEVER_NS or self._kernel.outbox):
            due_ns = min(self._renew_ns, self.until_ns) if self._has_majority else self._renew_ns
            self._kernel.timers.arm_by((Timer.LEASE, None), due_ns)

    # --- the lease

    def _is_wanted(self, now_ns: int) -> bool:
        return self._is_held or now_ns < self._wanted_until_ns

    def _is_linked_to_majority(self, voters: frozenset[str]) -> bool:
        return len(voters.intersection(self._kernel.outbox.peers)) + (self._kernel.node in voters) >= self.majority

    def _all_answer(self) -> bool:
        return all(self.has_answered(voter) for voter in self.voters if voter != self._kernel.node)

    def _own_vote(self) -> int:
        """Returns this node's own contribution to a majority, 1 or 0.

        It is 1 if the node counts toward quorum or is the only voter. It is also 1 for a standalone replica, which has
        no peers and expects no voters.
        """
        if self.voters:
            return int(self._recovery.counts(MESH_SYSTEM) or self.voters == {self._kernel.node})
        return int(not self._kernel.outbox and not self._expects_voters)

    def _follow_voters(self) -> None:
        voters = self._lists.of(MESH_SYSTEM)
        self.majority = needed_of(MAJORITY, voters, self._kernel)
        if voters != self.voters:
            self.voters = voters
            self._whole_round = 0
            self._renew_early()
            self._answered = {peer: at_ns for peer, at_ns in self._answered.items() if peer in voters}
            self._shortest_ns = {peer: took_ns for peer, took_ns in self._shortest_ns.items() if peer in voters}
        is_linked_to_all = not voters.difference(self._kernel.outbox.peers, (self._kernel.node,))
        self.whole_ns = min(self.whole_ns, self._kernel.now_ns) if is_linked_to_all else NEVER_NS
        kernel = self._kernel
        self.clock.follow(
            voters, is_voter=kernel.node in voters, now_ns=kernel.now_ns, is_counted=kernel.is_clock_counted
        )

    def _notice_expiry(self) -> None:
        """Ends the lease if it has expired.

        The wait for a majority (`GRACE_NS`) counts from now and not from the expiry, because this process may have been
        paused and has not yet tried to renew.
        """
        if self._has_majority and self.until_ns <= self._kernel.now_ns:
            self._has_majority, self._lost_ns = False, self._kernel.now_ns
            self.state, self.since_ns = LeaseState.WAITING, self._kernel.now_ns
            self.version += 1

    def _count_answers(self) -> None:
        others = self.majority - self._own_vote()
        times = sorted((at_ns for peer, at_ns in self._answered.items() if peer in self.voters), reverse=True)
        if others <= 0:
            self.until_ns = NEVER_NS
        else:
            self.until_ns = times[others - 1] + FRESH_NS if len(times) >= others else 0
        self._notice_expiry()
        if not self._has_majority and self._kernel.now_ns < self.until_ns:
            self._has_majority = True
            self._round = self._needed_round = self._round + 1

    def _state_now(self, *, is_wanted: bool) -> LeaseState:
        if self._is_suspended:
            return LeaseState.WAITING
        if self._has_majority:
            is_current = self.state is LeaseState.CURRENT or self.has_caught_up(self._needed_round)
            return LeaseState.CURRENT if is_current else LeaseState.WAITING
        if not is_wanted or self._kernel.now_ns < self._lost_ns + GRACE_NS:
            return LeaseState.WAITING
        is_one_of_two = len(self.voters) == 2 and self._kernel.node in self.voters
        return LeaseState.SURVIVOR if is_one_of_two else LeaseState.ISOLATED

    def _renew_early(self) -> None:
        if self._renew_ns and self._early_requests < EARLY_REQUESTS_MAX:
            self._early_requests += len(self.voters)
            self._renew_ns = 0

    def _renew(self) -> None:
        now_ns = self._kernel.now_ns
        if self._renew_ns:
            self._early_requests = 0
        self._renew_ns = now_ns + RENEW_NS
        peers = [peer for peer in self._kernel.outbox.peers if peer in self.voters]
        if not peers:
            return
        self._requests = {number: at_ns for number, at_ns in self._requests.items() if at_ns + FRESH_NS > now_ns}
        number = self._next_number()
        self._received_bytes = {each: self._received_bytes[each] for each in self._requests}
        self._requests[number], self._received_bytes[number] = now_ns, self._kernel.received_bytes
        table = ReplicaTable()
        body = body_of(table, quorum_wire.READ.write, quorum_wire.Read(0, number, _EMPTY_RANGE, CausalContext(table)))
        for peer in peers:
            self._kernel.send_body(peer, wire.Kind.READ, body, _SYSTEM)

    # --- catching up

    def _catch_up(self, *, is_repeat: bool) -> None:
        """Finishes the catch-up with each peer whose events have arrived, and asks the peers that still need asking."""
        for peer, (number, targets) in list(self._pulls.items()):
            if targets.are_reached:
                del self._pulls[peer]
                self._reached[peer] = number
                self.version += 1
            elif is_repeat and targets.take_repeat():
                self._ask_for_marks(peer, number)
        for peer in self._kernel.outbox.peers:
            # Only voters decide whether this node is current. An overloaded node often loses and regains its lease.
            wanted_round = self._round if peer in self.voters else self._wide_round
            if peer not in self._pulls and self._reached.get(peer, 0) < wanted_round and self.may_be_asked(peer):
                self._pulls[peer] = self._round, CatchUpTargets()
                self._ask_for_marks(peer, self._round)
        if self._pulls:
            self._kernel.due.add(FlushStep.LEASE)

    def may_be_asked(self, peer: str) -> bool:
        """Returns whether a peer may be asked for its events, in order to catch up with it.

        A voter is asked only if it has answered a recent lease renewal. Otherwise it may have restarted with an empty
        disk, and catching up with it would prove nothing.
        """
        asked_ns = self._answered.get(peer)
        return peer not in self.voters or (asked_ns is not None and self._kernel.now_ns < asked_ns + FRESH_NS)

    def _ask_for_marks(self, peer: str, round_number: int) -> None:
        number = quorum_wire.plain_request_number(self._first_number + round_number)
        self._kernel.send_body(peer, wire.Kind.TELL, body_of(ReplicaTable(), quorum_wire.NUMBER.write, number))

    def _targets(self, peer: str, number: int) -> CatchUpTargets | None:
        pull = self._pulls.get(peer)
        return (
            pull[1]
            if pull is not None and quorum_wire.plain_request_number(self._first_number + pull[0]) == number
            else None
        )
