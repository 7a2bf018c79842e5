"""Reads, updates and loads actors' states without running a handler."""

from collections.abc import Callable, Hashable, Mapping, Sequence
from functools import partial
from typing import Final

from crdtmesh.common import lock_tickets
from crdtmesh.common.call_metadata import STATE_VALUE
from crdtmesh.common.levels import READ_LEVEL_METADATA, level_in
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import CrdtError, InsufficientRights
from crdtmesh.replication.agreement.ballots import NO_BALLOT, Ballot
from crdtmesh.replication.errors import ReplicationError, SnapshotInUse
from crdtmesh.replication.levels import Level
from crdtmesh.replication.offload import DeferredMessage
from crdtmesh.replication.outputs import EntryKey, ReadAt
from crdtmesh.replication.state.entries.entry import EntryView
from crdtmesh.replication.update import Part, Update
from crdtmesh.runtime.definition import MESH_SYSTEM, OPAQUE_TYPE, StateKind
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.hosts.host_copies import opaque_state
from crdtmesh.runtime.hosts.hosts import Hosts
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.messages import NO_PAYLOAD, STATE_CHANGED, STATE_UNCHANGED
from crdtmesh.runtime.model.objects import Activation, Turn
from crdtmesh.runtime.model.phases import TimedTask, TurnPhase
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.state.counter_shares import COUNTER_TYPE
from crdtmesh.runtime.state.linearizable_registers import ballot_in
from crdtmesh.runtime.state.state_lineage import WRITES_MAX, Lineage, stamp
from crdtmesh.runtime.turns.ballots.backoff import BallotBackoff
from crdtmesh.runtime.turns.ballots.register_updates import RegisterUpdates, StateEncoder, has_swap
from crdtmesh.runtime.turns.ballots.state_edits import for_hosts
from crdtmesh.runtime.turns.ballots.state_refreshes import StateRefreshes
from crdtmesh.runtime.turns.ballots.window import BallotWindow
from crdtmesh.runtime.turns.deduplication.deduplication import Verdict, no_state_message
from crdtmesh.runtime.turns.replies.replies import Replies
from crdtmesh.runtime.turns.writes import revisions
from crdtmesh.runtime.turns.writes.ballot_writes import relay_without_ballot, write_state
from crdtmesh.runtime.turns.writes.history_writes import skip_event
from crdtmesh.runtime.turns.writes.results import Results, cause_of, refusal
from crdtmesh.runtime.turns.writes.superseded_states import save_superseded
from crdtmesh.runtime.workflow import REPEAT_ROUTE

__all__ = ["StateAccess", "StateEncoder"]

# The reply to a built-in read action, such as `get`, if the actor has no state yet.
NOTHING_SHOWN: Final = (NO_PAYLOAD, b"")

_UNREADABLE: Final = "the state could not be encoded; the node's log says why"

_NO_BALLOT: Final = "compare_and_set and swap need a majority, but this entry's actor writes without one"

# The timeout for loading a state from a majority. A reachable majority responds within a round trip, so the waiting
# calls can fail long before their own default timeout of one minute.
LOAD_TIMEOUT_NS: Final = 5_000_000_000


class StateAccess:
    """The reads, updates and loads that this node performs without a host.

    Attributes:
        activations: the activations that have a stored state, by entry key.
        displaced: multi-entry updates that wait until all their entries have a ballot. `Lifecycle` retries them.
        loads: the activations that are loading their state, by the id of the request. The runtime removes them on
            completion.
        refreshes: the loads of the activations that need no majority.
        pauses: the activations that are backing off before they request a ballot.
    """

    def __init__(
        self, kernel: Kernel, replies: Replies, results: Results, hosts: Hosts, encode_state: StateEncoder
    ) -> None:
        self._kernel = kernel
        self._replica = kernel.replica
        self._results = results
        self._hosts = hosts
        self._replies = replies
        self._encode_state = encode_state
        self._registers = RegisterUpdates(kernel, replies, results.deduplication, encode_state)
        self._timers = kernel.timers
        self._loads = 0
        self._window = BallotWindow()
        self.activations: dict[EntryKey, Activation] = {}
        self.displaced: list[Turn] = []
        self.loads: dict[Hashable, Activation] = {}
        self.refreshes = StateRefreshes(kernel, LOAD_TIMEOUT_NS)
        self.pauses = BallotBackoff(kernel.timers)

    def load(self, activation: Activation, *, now_ns: int) -> bool:
        """Starts to load an opaque state from a majority. Returns False if the local state can be used as it is."""
        if activation.key is None:
            return False
        if not activation.asks_majority:
            return self.refreshes.begin(activation, activation.key, now_ns)
        if activation.claim.preemptions:
            self.pauses.begin(activation, now_ns=now_ns)
        else:
            self._kernel.upward.request_ballot(activation, now_ns)
        return True

    def next_ns(self) -> int | None:
        """Returns when a backoff ends or the refreshes are checked; None if no activation waits for either."""
        times = [due_ns for due_ns in (self.pauses.next_ns(), self.refreshes.next_ns()) if due_ns is not None]
        return min(times, default=None)

    def ask(self, activation: Activation, *, now_ns: int, timeout_ns: int = LOAD_TIMEOUT_NS) -> None:
        """Requests a promise and the current state from a majority (the prepare phase of Paxos)."""
        assert activation.key is not None
        if self._is_paced(activation, activation.key) and not self._window.admits(activation, now_ns + timeout_ns):
            return
        activation.claim.asked_ns = now_ns
        self._loads += 1
        ticket = ("load", self._loads)
        self.loads[ticket] = activation
        found = self._ballot(activation.key)
        ballot = activation.claim.ballot if activation.claim.write_count < WRITES_MAX else NO_BALLOT
        self._replica.prepare(
            activation.key,
            ballot,
            above=found,
            ticket=ticket,
            timeout_ns=timeout_ns,
            now_ns=now_ns,
        )

    def _is_paced(self, activation: Activation, key: EntryKey) -> bool:
        """Whether a request waits for the window. A held lock's does not, because its renewal must not be late."""
        if activation.host.id or key.system == MESH_SYSTEM:
            return False
        return not (key.key.startswith(lock_tickets.KEY_PREFIX) and self._replica.read(key) is not None)

    def end_request(self, activation: Activation, now_ns: int) -> None:
        """Lets further registers request their ballots, because a request has ended or was withdrawn."""
        for waiting in self._window.ended(activation, now_ns):
            self.ask(waiting, now_ns=now_ns)

    def loaded(self, activation: Activation, ballot: Ballot | None, *, now_ns: int) -> bool:
        """Handles a majority's response to a load. Returns True if the load is complete.

        The activation gets the promised `ballot`, if any. But if the loaded state has an even higher ballot, the load
        starts again.
        """
        if ballot is None:  # the load has failed
            for queued in self._window.failed(activation):
                self.ask(queued.activation, now_ns=now_ns, timeout_ns=max(0, queued.deadline_ns - now_ns))
            self.end_request(activation, now_ns)
            return True
        self._window.answered(now_ns)
        self.end_request(activation, now_ns)
        assert activation.key is not None
        found = self._ballot(activation.key)
        if found > ballot:
            self.load(activation, now_ns=now_ns)
            return False
        claim = activation.claim
        if ballot != claim.ballot and not (claim.stamp and claim.stamp == self._lineage(activation.key).stamp):
            claim.first_counter = ballot.counter
        activation.promised(ballot)
        if found == ballot:
            activation.claim.write_count = max(activation.claim.write_count, self._lineage(activation.key).number + 1)
        return True

    def _ballot(self, key: EntryKey) -> Ballot:
        entry = self._replica.written(key)
        return NO_BALLOT if entry is None else ballot_in(entry.store)

    def _lineage(self, key: EntryKey) -> Lineage:
        entry = self._replica.written(key)
        return opaque.NO_LINEAGE if entry is None else opaque.lineage_in(entry.store)

    def read_of(self, activation: Activation, turn: Turn, *, now_ns: int, wall_ms: int) -> None:
        """Answers a built-in read action, such as `get`, with the state of an active actor."""
        definition, key = activation.definition, activation.key
        if definition.state is StateKind.MERGED:
            assert key is not None
            self.read(turn, key, now_ns=now_ns)
        elif key is None:
            self._replies.reply(turn, activation.memory.type_url, activation.memory.data)
        else:
            entry = self._replica.read(key)
            state = definition.initial if entry is None else opaque_state(definition, entry)
            self._results.show(activation, turn, state.type_url, state.data, now_ns=now_ns, wall_ms=wall_ms)

    def read(self, turn: Turn, key: EntryKey, *, now_ns: int) -> None:
        """Answers a built-in read action with a CRDT state, read locally or at the call's consistency level."""
        level = None if (extra := turn.extra) is None else level_in(extra.metadata, READ_LEVEL_METADATA)
        if level is None or level.is_local:
            self._show(turn, self._replica.read(key), self._replies.hold)
        else:
            turn.phase = TurnPhase.HELD
            ticket = self._replies.ticket(turn)
            timeout_ns = max(0, turn.deadline_ns - now_ns)
            self._replica.read_at(key, level=level, ticket=ticket, timeout_ns=timeout_ns, now_ns=now_ns)

    def read_done(self, read: ReadAt) -> None:
        """Answers the reads that waited for other nodes' states, because they asked for a level above `local`."""
        for turn in self._replies.take_held(read.ticket):
            self._show(turn, read.view, self._replies.reply)

    def _show(self, turn: Turn, entry: EntryView | None, answer: Callable[[Turn, str, bytes], None]) -> None:
        """Answers with the current value of an entry. A large value is encoded in a worker thread."""
        if entry is None:
            answer(turn, *NOTHING_SHOWN)
        elif self._replica.is_large(entry):

            def deliver(payload: bytes | None) -> None:
                if payload is None:
                    self._replies.fail(turn, ErrorCode.INVALID_OPERATION, Outcome.NOT_APPLIED, _UNREADABLE)
                else:
                    answer(turn, STATE_VALUE, payload)

            turn.phase = TurnPhase.HELD
            self._replica.offload(DeferredMessage(partial(self._written, entry.copied()), deliver, is_answer=True))
        else:
            answer(turn, STATE_VALUE, self._written(entry))

    def _written(self, entry: EntryView) -> bytes:
        return self._encode_state(entry.key.type_name, entry.value())

    def apply(self, turn: Turn, update: Update, activation: Activation | None, *, now_ns: int, wall_ms: int) -> None:
        """Applies a direct update (`State.Update`). If the entry is an actor's state, no turn may be in flight."""
        key = update.key
        self._replica.recent.cause = cause_of(turn)
        try:
            if update.others or key.type_name == OPAQUE_TYPE:
                update = for_hosts(update, self._hosts.definition_of_state, self._kernel)
            if activation is not None and activation.claim.has_ballot and activation.key == key and not update.others:
                self._registers.apply(activation, turn, update, now_ns=now_ns, wall_ms=wall_ms)
                return
            if has_swap(update.operations):
                self._replies.fail(turn, ErrorCode.INVALID_REQUEST, Outcome.NOT_APPLIED, _NO_BALLOT)
                return
            keys = self.ballot_keys(update) if update.others else []
            own = [self.activations[each] for each in keys if each in self.activations]
            # An activation may have been passivated while the update waited for another entry's ballot.
            if keys and (len(own) < len(keys) or any(not each.is_ready(now_ns) for each in own)):
                turn.activation = None
                self.displaced.append(turn)
                self._timers.arm_by(TimedTask.RESUME, 0)
                return
            agreed = {each.key: each for each in own if each.claim.has_ballot} if own else {}
            if activation is not None and not activation.asks_majority and update.is_read_only:
                relay_without_ballot(self._replica, activation, wall_ms=wall_ms)
            if update.others or key.type_name == OPAQUE_TYPE:
                update = self._as_written(turn, update, agreed, wall_ms)
            result = self._replica.apply(update, wall_ms=wall_ms)
        except SnapshotInUse:
            message = "an actor of this update of several entries is in a turn; call again"
            self._replies.fail(turn, ErrorCode.MAILBOX_FULL, Outcome.NOT_APPLIED, message)
            return
        except (CrdtError, ReplicationError) as error:
            self._refuse_or_wait(turn, update, error, now_ns)
            return
        finally:
            self._replica.recent.cause = None
        if key.type_name == COUNTER_TYPE or update.others:
            self._record_counters(update)
        entry, type_url = result.entry, STATE_UNCHANGED
        if result.event is not None:
            type_url, turn.run, turn.has_written = STATE_CHANGED, result.event, True
            if update.is_batch:  # the hosts' cached states are updated later, by the replica's change events
                self._record_written(agreed, turn, (entry, *result.others))
            elif activation is not None:
                activation.account(result.touched, entry.version)
        payload = self._encode_state(key.type_name, entry.value()) if update.wants_value else b""
        level = update.level or (activation.write_level if activation is not None else None)
        self._hold(turn, key, level, type_url, payload, now_ns=now_ns)

    def _refuse_or_wait(self, turn: Turn, update: Update, error: CrdtError | ReplicationError, now_ns: int) -> None:
        """Fails an update that the replica refused, unless it lacks rights that this node can reclaim or fetch."""
        if isinstance(error, InsufficientRights):
            if any(each in self._kernel.awaited_rights for each, _ in update.parts):
                self._kernel.upward.await_rights(turn, now_ns)
                return
            if self._results.rights.holds_update(turn, update):
                return
        self._replies.fail_with(turn, refusal(error))

    def _record_counters(self, update: Update) -> None:
        for key, operations in update.parts:
            if key.type_name == COUNTER_TYPE:
                self._results.rights.record_use(key, operations)

    def deduplicate(self, activation: Activation, turn: Turn, *, now_ns: int, is_ending: bool = False) -> Verdict:
        """Returns the verdict on a turn that has an operation id. Ends the turn, unless it must run or wait.

        With `is_ending`, the reply to an applied call waits until the instance, if it was deleted, has ended.
        """
        found, wall_ms = self._results.deduplication.find(activation, turn), self._kernel.wall_ms
        if found.has_route:
            turn.workflow = REPEAT_ROUTE
        if found.failure is not None:
            self._replies.fail_with(turn, found.failure)
        elif found.verdict is Verdict.SKIP_EVENT:
            self._skip_event(activation, turn, now_ns)
        elif found.is_in_companion:
            assert activation.key is not None
            level = turn.write_level or activation.write_level
            self._hold(turn, activation.key, level, found.type_url, found.payload, now_ns=now_ns)
        elif found.verdict is Verdict.APPLIED:
            turn.is_deletion = is_ending and activation.claim.has_ballot
            self._results.show(activation, turn, found.type_url, found.payload, now_ns=now_ns, wall_ms=wall_ms)
        return found.verdict

    def _skip_event(self, activation: Activation, turn: Turn, now_ns: int) -> None:
        try:
            skip_event(self._kernel, activation, turn)
        except (CrdtError, ReplicationError) as error:
            self._replies.fail_with(turn, refusal(error))
        else:
            self._replies.hold_seen(activation, turn, NO_PAYLOAD, b"", now_ns=now_ns)

    def refuse_id(self, turn: Turn) -> None:
        """Fails a client's call that has an operation id, because the actor has no state in which to store the id."""
        self._replies.fail(turn, ErrorCode.INVALID_REQUEST, Outcome.NOT_APPLIED, no_state_message(turn))

    def restore(self, turn: Turn, activation: Activation, *, now_ns: int, wall_ms: int) -> bool:
        """Resets an actor's state to a saved earlier revision, and saves the replaced state as a new revision.

        Returns:
            True on success. Otherwise the turn has failed, and the state is unchanged.
        """
        definition, key = activation.definition, activation.key
        if key is None or definition.state is not StateKind.OPAQUE:
            message = f"actor {definition.address} has no opaque state; only opaque states have revisions"
            self._replies.fail(turn, ErrorCode.INVALID_REQUEST, Outcome.NOT_APPLIED, message)
            return False
        superseded_key = key._replace(type_name=opaque.SIBLINGS_TYPE)
        entry = self._replica.read(superseded_key)
        siblings = None if entry is None else entry.value()
        number = revisions.number_in(turn.argument)
        state = revisions.find(siblings, number)
        if state is None:
            message = f"actor {definition.address}: {revisions.missing(siblings, number, definition.revisions_max)}"
            self._replies.fail(turn, ErrorCode.INVALID_REQUEST, Outcome.NOT_APPLIED, message)
            return False
        view = self._replica.snapshot(key, is_linearizable=activation.claim.has_ballot)
        put = [opaque.save_sibling(*loser) for loser in reversed(opaque.losing_siblings(view.store))]
        put += revisions.keep(siblings, opaque_state(definition, view), definition.revisions_max)
        view.close()
        try:
            save_superseded(self._replica, superseded_key, put, wall_ms=wall_ms)
            turn.run = write_state(
                self._replica, activation, state, self._lineage(key), is_change=True, wall_ms=wall_ms
            )
        except (CrdtError, ReplicationError) as error:
            self._replies.fail_with(turn, refusal(error))
            return False
        turn.has_written = True
        self._replies.hold_seen(activation, turn, STATE_CHANGED, b"", now_ns=now_ns)
        return True

    def _hold(
        self, turn: Turn, key: EntryKey, level: Level | None, type_url: str, payload: bytes, *, now_ns: int
    ) -> None:
        """Holds a turn's reply until its write has reached `level`. A duplicate waits for the original write."""
        if level is None or level.is_local:
            self._replies.hold(turn, type_url, payload)
        else:
            self._replies.hold_until_level(turn, key, level, type_url, payload, now_ns=now_ns)

    def _as_written(
        self, turn: Turn, update: Update, agreed: Mapping[EntryKey | None, Activation], wall_ms: int
    ) -> Update:
        """Returns the update with each operation on an opaque state converted to a `set` of the full stored value.

        The stored value includes the write's ballot and number, without which it would lose to the current value.
        """
        parts: list[Part] = []
        inside: list[EntryKey] = []
        for key, operations in update.parts:
            if key in agreed:
                write, has_time = self._registers.multi_entry_write(
                    agreed[key], turn, update, operations, wall_ms=wall_ms
                )
                parts.append((key, [write]))
                inside += [key] * has_time
            else:
                parts.append((key, self._stamped(key, operations)))
        return update.with_parts(parts, inside)

    def ballot_keys(self, update: Update) -> list[EntryKey]:
        """Returns the entries of an update that are written under ballots, or that the update makes linearizable."""
        if not update.others and update.key.type_name != OPAQUE_TYPE:
            return []
        return [
            each
            for each, operations in update.parts
            if each.type_name == OPAQUE_TYPE and (has_swap(operations) or self._lineage(each).stamps)
        ]

    def ensure_voters(self, key: EntryKey, *, wall_ms: int) -> None:
        """Creates an empty entry if its actor system has no voters yet, so that a ballot can be requested."""
        self._registers.ensure_voters(key, wall_ms=wall_ms)

    def _record_written(
        self, agreed: Mapping[EntryKey | None, Activation], turn: Turn, entries: Sequence[EntryView]
    ) -> None:
        """Records that a multi-entry update wrote the states of these activations under their ballots."""
        turn.ballots = {entry.key: agreed[entry.key].claim.ballot for entry in entries if entry.key in agreed}
        for entry in entries:
            if (activation := agreed.get(entry.key)) is not None:
                activation.wrote(stamp(activation.claim.ballot_bytes, activation.claim.write_count), entry.version)
                activation.latest = None
                activation.unconfirmed = turn.run
                if activation is turn.activation:
                    turn.stamp = activation.claim.stamp

    def _stamped(self, key: EntryKey, operations: Sequence[Operation]) -> Sequence[Operation]:
        """Adapts the `set` operations of a writer that holds no ballot, so that they win over the current value.

        If the current value has a ballot, each new value gets that ballot and the next write number.
        """
        if key.type_name != OPAQUE_TYPE or not (lineage := self._lineage(key)).stamps:
            return operations
        following = lineage.following()
        return [
            Operation("set", (opaque.to_plain(opaque.from_plain(each.arguments[0]), following),))
            if each.name == "set" and len(each.arguments) == 1 and opaque.is_state(each.arguments[0])
            else each
            for each in operations
        ]
