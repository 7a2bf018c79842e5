"""Replica: the replication core of one node, with all its shards, one hybrid clock and one commit barrier.

It does no I/O: its driver brings time, entropy and the disk. This module has the commands, the five verbs, and the
tables that tie the parts together. `kernel` has their shared state, `receiver` reads the messages of peers, `exchange`
keeps replicas alike, `event_writer` logs events and sends them, `quorum` has the consistency levels. The module is long
because it has a method for each thing that a driver may ask.
"""

import random
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Any, Final, TypeVar

from mypy_extensions import mypyc_attr

from crdtmesh.crdts.core.clock import HybridClock
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import Dot, replica_of
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.counters.counter_bounded import BOUNDED_COUNTER
from crdtmesh.crdts.errors import InsufficientRights
from crdtmesh.persistence.base import FORMAT_FIRST, Loaded, RequireFormat, StateRecord
from crdtmesh.replication.agreement.ballots import NO_BALLOT, Ballot
from crdtmesh.replication.anti_entropy.repair import Repairer
from crdtmesh.replication.event_writer import EventWriter
from crdtmesh.replication.exchange import Exchange
from crdtmesh.replication.explain.explanation import EntryCapture
from crdtmesh.replication.explain.peers import PeerExplainer
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.levels import Level
from crdtmesh.replication.log.checkpoint import CALLS_KEY, load_rows
from crdtmesh.replication.log.commit_barrier import OwnCopy
from crdtmesh.replication.offload import OffloadedWork
from crdtmesh.replication.offloaded_messages import OffloadedMessages
from crdtmesh.replication.options import PEERS_MAX, ReplicationOptions
from crdtmesh.replication.outputs import EntryKey, EventRun, Explanation, Outgoing, RightsWanted
from crdtmesh.replication.outputs import Event as OutputEvent
from crdtmesh.replication.push.tree import RelayBatch
from crdtmesh.replication.quorum.expiry_polls import Poll, Polls
from crdtmesh.replication.quorum.expiry_removal import ExpiryRemoval
from crdtmesh.replication.quorum.quorum import Quorum
from crdtmesh.replication.quorum.session_tokens import Tokens
from crdtmesh.replication.quorum.voter_registrations import VoterList
from crdtmesh.replication.receiver import Receiver
from crdtmesh.replication.replay import Replay
from crdtmesh.replication.state import operation_ids
from crdtmesh.replication.state.durable_calls import BLOCK_TYPE, CALL_TYPE, CALLS_MARK, GIVEN_UP_MARK
from crdtmesh.replication.state.entry import EntryView, Snapshot
from crdtmesh.replication.state.entry_sizes import length_of
from crdtmesh.replication.state.events import covers
from crdtmesh.replication.state.expiry import Expiry
from crdtmesh.replication.state.recent_changes import EntryChange
from crdtmesh.replication.state.systems import (
    Systems,
    SystemSummary,
    checked_system,
    require_name,
    require_replica_id,
    shard_number,
)
from crdtmesh.replication.task_kinds import FlushStep, Timer
from crdtmesh.replication.transfer.transfer import Transfer
from crdtmesh.replication.update import Update
from crdtmesh.replication.updates import UpdateResult, Updates

T = TypeVar("T", bound=Hashable)


@mypyc_attr(allow_interpreted_subclasses=True)
class Replica:
    """All that one node replicates.

    Args:
        options: pace and limits.
        node: this node's name, as peers know it.
        replica_id: 16 fresh random bytes; a new one at every start, also with old data.
        rng: for jitter and the choice of peers; nothing secret is drawn from it.
        now_ns: monotonic time.
        wall_ms: wall clock, milliseconds since 1970.

    Attributes:
        options: as given.
        founding: makes this node the first one of a mesh, or has it join another one.
        lease: says whether this node may start durable work, and has the voters' median clock.
        recent: the last changes of all entries; see `changes`.
    """

    def __init__(
        self,
        options: ReplicationOptions,
        *,
        node: str,
        replica_id: bytes,
        rng: random.Random,
        now_ns: int,
        wall_ms: int,
    ) -> None:
        require_replica_id(replica_id)
        clock = HybridClock(replica_id, drift_ms_max=options.drift_max_ms)
        events: list[OutputEvent] = []
        self.options: Final = options
        self._systems: Final = Systems(options, clock, events)
        self.recent: Final = self._systems.recent
        self._kernel = kernel = Kernel(options, node, self._systems, events, now_ns=now_ns, wall_ms=wall_ms)
        self._has_kept_calls = False
        self._expiry: Final = Expiry(options, self._systems, wall_ms=wall_ms, now_ns=now_ns, changed=kernel.changed)
        self._outlet: Final = EventWriter(kernel, self._expiry)
        self._updates: Final = Updates(kernel, self._outlet, self._expiry)
        self.begin_long: Final = self._updates.begin_long
        self.unmeasured: Final = self._updates.unmeasured
        self.takes_long: Final = self._updates.takes_long
        self._repairer: Final = Repairer(kernel, rng)
        self._quorum: Final = Quorum(kernel, self._updates, rng)
        self.founding: Final = self._quorum.founding
        self.lease: Final = self._quorum.lease
        self._tokens: Final = Tokens(kernel)
        self._polls: Final = Polls(kernel, self._quorum, self._expiry)
        self._removal: Final = ExpiryRemoval(kernel, self._expiry, self._quorum.voters, self._polls, self._updates)
        self._explainer: Final = PeerExplainer(kernel)
        long_messages = OffloadedMessages(self._systems, kernel.emit, options)
        self._transfer: Final = Transfer(kernel, self._outlet, self._repairer, long_messages, rng)
        self._exchange: Final = Exchange(
            kernel, self._outlet, self._repairer, self._quorum, self._transfer, long_messages
        )
        self._receiver: Final = Receiver(
            kernel, self._exchange, self._transfer, self._quorum, self._explainer, long_messages
        )
        self._on_chore: Final = {**self._exchange.on_chore, **self._transfer.on_chore}
        kernel.takers[OwnCopy] = self._quorum.own_copy
        kernel.takers[RelayBatch] = self._outlet.pass_on
        kernel.takers[Poll] = self._polls.on_told
        self._on_timer: Final[Mapping[Timer, Callable[[Any], None]]] = {
            Timer.LEVEL: self._quorum.on_due,
            Timer.TOKEN: self._tokens.expire,
            Timer.EXPLANATION: self._explainer.give_up,
            Timer.WRITE: lambda _: self._outlet.settle(),
            Timer.PASS_ON: lambda _: kernel.due.add(FlushStep.OUTLET),
            Timer.PUSH: lambda _: None,  # there is a turn: that is all they waited for
            Timer.LEASE: lambda _: self._quorum.renew_lease(),
            Timer.AGE: lambda _: self.founding.grow_older(),
        }
        self._on_flush: Final[Mapping[FlushStep, Callable[[], None]]] = {
            **self._quorum.on_flush,
            FlushStep.TOKENS: self._tokens.flush,
            FlushStep.OUTLET: self._outlet.flush,
        }

    # --- storage

    def load(self, loaded: Iterable[Loaded], *, disk_id: str = "") -> None:
        """Loads the records of the disk; to be called before anything else.

        Args:
            loaded: from the store.
            disk_id: names the disk in `session_token`; empty for one that has no name.

        Raises:
            CorruptRecord: a record is none that this version writes; the replica is not to be used.
            ValueError: the replica id of this start was used before.
        """
        self._tokens.disk_id = disk_id
        self.recent.is_on = False
        loader = load_rows(loaded, self._systems, self._outlet.checkpoints, Replay(self._systems, self._outlet).take)
        if any(shard.known.greatest(shard.mutation.replica) for shard in self._systems):
            raise ValueError("replica_id was used before; pass 16 fresh random bytes at every start")
        self._quorum.promises.load(loader.promises)
        self._quorum.loaded(loader.peers)
        drift_max_ms, bound_ms = self.options.drift_max_ms, loader.clock_bound_ms
        self._systems.renew(HybridClock(self.replica_id, drift_ms_max=drift_max_ms, bound_ms=bound_ms))
        if bound_ms and self._quorum.voters.everyone() <= {self._kernel.node}:
            self._quorum.promises.begin_above(bound_ms)
        self.recent.is_on = True
        self._kernel.look_again()
        self._expiry.loaded()
        self._removal.tick(self._kernel.wall_ms)

    def persisted(self, seq: int, *, now_ns: int) -> bool:
        """Takes that the groups up to `seq` are on disk; True if replies or messages that waited for them may leave."""
        self._kernel.now_ns = now_ns
        return self._kernel.persisted(seq) or self._outlet.checkpoints.is_running

    def persist_failed(self, seq: int, reason: str) -> None:
        """Group `seq` and those after it will never be on disk: nothing is applied or acknowledged from here on."""
        self._outlet.give_up()
        self._kernel.persist_failed(reason)

    # --- peers

    def peer_up(self, peer: str, *, now_ns: int) -> None:
        """A link to a peer is up."""
        kernel = self._kernel
        kernel.now_ns = now_ns
        if len(kernel.outbox) >= PEERS_MAX and peer not in kernel.outbox:
            kernel.reject(peer, "too_many_peers", f"at most {PEERS_MAX} links expected")
            return
        kernel.outbox.up(peer)
        self._receiver.peer_up(peer)
        self._exchange.trimmer.linked(peer, is_up=True)
        self._repairer.linked(peer)
        if kernel.read_only_reason is None:
            if self._repairer.asks_first(peer):
                self._repairer.ask(peer)
            self._quorum.peer_up(peer)

    def peer_down(self, peer: str, *, now_ns: int) -> None:
        """The link to a peer is down; messages that waited for it are dropped."""
        self._kernel.outbox.down(peer)
        self._kernel.ahead.pop(peer, None)
        self._outlet.relay.forget(peer)
        self._repairer.forget(peer)
        self._receiver.peer_down(peer)
        self._exchange.trimmer.linked(peer, is_up=False)
        self._transfer.peer_down(peer)
        self._explainer.peer_down(peer)
        self._quorum.peer_down(peer)

    def refused(self, peer: str, *, now_ns: int) -> None:
        """The link had no room for a `SendTo`: the peer is repaired in one of the next rounds."""
        self._kernel.outbox.refused(peer)

    def worked(self, aside: OffloadedWork, *, now_ns: int, wall_ms: int) -> None:
        """Takes back an `OffloadedWork` whose `work` is done."""
        kernel = self._kernel
        if kernel.read_only_reason is None or not aside.changes_state():
            kernel.now_ns, kernel.wall_ms, self.recent.at_ms = now_ns, wall_ms, wall_ms
            aside.use()

    def receive(self, payload: bytes, source: str, *, now_ns: int, wall_ms: int) -> None:
        """Takes a payload of a peer; a bad one is `Rejected` and changes nothing."""
        kernel = self._kernel
        if kernel.read_only_reason is not None:
            return
        kernel.now_ns, kernel.wall_ms, self.recent.at_ms = now_ns, wall_ms, wall_ms
        self._receiver.receive(payload, source)
        if now_ns >= self._repairer.history.next_ns:
            self._repairer.history.look(self._systems, now_ns)

    # --- commands

    def apply(self, update: Update, *, ticket: Hashable | None = None, wall_ms: int) -> UpdateResult:
        """Applies an update as one event, here and on every other replica; all of it or, if it raises, none.

        Args:
            update: entries that have a snapshot open are changed through it only.
            ticket: named by the `Committed` that acknowledges the update; None for nobody.
            wall_ms: wall clock, milliseconds since 1970.

        Raises:
            UnknownType, InvalidOperation, ReplicationError: nothing was changed.
        """
        try:
            return self._updates.apply(update, ticket=ticket, wall_ms=wall_ms)
        except InsufficientRights:
            for key, _ in update.parts:
                if key.type_name == BOUNDED_COUNTER.name:
                    self._kernel.emit(RightsWanted(key))
            raise

    def update(
        self, key: EntryKey, operations: Sequence[Operation], *, ticket: Hashable | None, wall_ms: int
    ) -> UpdateResult:
        """Applies operations to one entry, without options; see `apply`."""
        return self.apply(Update(key, operations), ticket=ticket, wall_ms=wall_ms)

    def require_format(self, version: int) -> None:
        """Raises the store's format with the open commit group; for data that `log.formats` has no rule for."""
        self._outlet.formats.require(version)

    def await_store(self) -> None:
        """Holds all later replies and messages until the store has confirmed a commit, also if nothing is written."""
        if self._kernel.read_only_reason is None:
            self._kernel.keep(RequireFormat(FORMAT_FIRST))

    def note_kept_calls(self) -> None:
        """States have calls that are kept in them: an earlier version, which would drop them, refuses this store."""
        if not self._has_kept_calls:
            self._has_kept_calls = True
            self._kernel.keep(StateRecord(CALLS_KEY, b""))

    def snapshot(self, key: EntryKey, *, is_agreed: bool = False) -> Snapshot:
        """Opens the view of a turn; the entry comes into being if it is new, without an event.

        An expired entry is removed before; with `is_agreed`, as in an `Update`, it stays until it is written to.

        Raises:
            UnknownType, LimitExceeded, SnapshotInUse: nothing was changed.
        """
        return self._updates.snapshot(key, is_agreed=is_agreed)

    def is_long(self, view: EntryView) -> bool:
        """Whether to read an entry takes more than some milliseconds, so that it is done in a thread."""
        return self.options.is_long(length_of(view))

    def work_apart(self, aside: OffloadedWork) -> None:
        """Has the driver do the `work` of an `OffloadedWork` in a thread, and then give it to `worked`."""
        self._kernel.emit(aside)

    def expires_ms(self, key: EntryKey) -> int | None:
        """When an entry expires, in milliseconds since 1970; None for never."""
        return self._expiry.of(key)

    def explain(self, key: EntryKey) -> Explanation:
        """All that is known here of an entry. Show it to others only behind a `barrier`."""
        noted = self.noted(key)
        noted.work()
        return noted.found

    def noted(self, key: EntryKey) -> EntryCapture:
        """The explanation of an entry, to be worked out in a thread."""
        return EntryCapture(self._systems, key)

    def explain_at(self, peer: str, key: EntryKey, *, ticket: Hashable, timeout_ns: int, now_ns: int) -> None:
        """Has `PeerExplained(ticket, ...)` emitted with all that a peer knows of an entry; None in it for no answer.

        Raises:
            LimitExceeded: no entry can have this name; no event follows.
        """
        require_name(key)
        self._explainer.ask(ticket, peer, key, timeout_ns=timeout_ns, now_ns=now_ns)

    def retire(self) -> None:
        """This node stops: peers that look for an heir get no answer, and no push is held back any more."""
        self._explainer.is_silent = True
        self._outlet.hurry()

    def barrier(self, ticket: Hashable | None) -> None:
        """Has `Committed(ticket)` emitted when every event that was readable so far is on disk; at once if it is."""
        self._kernel.wait(ticket)

    @property
    def is_read_only(self) -> bool:
        """Whether the disk has failed: nothing is written any more, nor taken from peers."""
        return self._kernel.read_only_reason is not None

    @property
    def is_settled(self) -> bool:
        """Whether every event that is readable is on disk."""
        return self._kernel.is_settled

    @property
    def awaits_disk(self) -> bool:
        """Whether anything waits for groups that are on their way to the disk; else `persisted` may be told later."""
        return self._kernel.barrier.is_awaited or self._outlet.checkpoints.is_running

    def acknowledge(
        self,
        ticket: Hashable,
        key: EntryKey,
        run: EventRun | None,
        *,
        level: Level,
        timeout_ns: int,
        now_ns: int,
        others: Sequence[EntryKey] = (),
        ballots: Mapping[EntryKey, Ballot] = MappingProxyType({}),
    ) -> None:
        """Has an update acknowledged when so many voters as a level asks for have it applied and on disk.

        One event follows for the ticket: `Committed`, `CommitFailed` or `LevelTimeout`. After the last two the outcome
        is unknown: the update stays, and spreads if it can.

        Args:
            ticket: named by that event.
            key: the entry that was updated.
            run: the event of the `UpdateResult`. None, for an update without effect, waits until the level has the
                state that the update saw.
            level: for `local`, as `barrier`.
            timeout_ns: for everything, from now on.
            now_ns: monotonic time.
            others: further entries of the same update.
            ballots: by entry, under which it was made: voters that have promised a higher one do not count.
        """
        if level.is_local:
            self.barrier(ticket)
        else:
            self._quorum.acknowledge(
                ticket, (key, *others), run, level=level, timeout_ns=timeout_ns, now_ns=now_ns, ballots=ballots
            )

    def prepare(
        self,
        key: EntryKey,
        ballot: Ballot | None = NO_BALLOT,
        *,
        above: Ballot = NO_BALLOT,
        ticket: Hashable,
        timeout_ns: int,
        now_ns: int,
    ) -> None:
        """Has a majority promise a ballot for an entry, and joins their states of the entry.

        Exactly one event follows for the ticket: `ReadAt` with the ballot that was promised, `CommitFailed` or
        `LevelTimeout`. A ballot that is too low by now is replaced by a higher one.

        Args:
            key: which entry; its name was checked when it came into being.
            ballot: one that was promised before, or NO_BALLOT for a new one. With None no ballot is taken unless a
                voter has promised one.
            above: the ballot of the present value.
            ticket: named by that event.
            timeout_ns: for everything, from now on.
            now_ns: monotonic time.
        """
        self._quorum.prepare(ticket, key, ballot, above=above, timeout_ns=timeout_ns, now_ns=now_ns)

    def promised(self, key: EntryKey) -> Ballot:
        """Returns the highest ballot that this node has promised for an entry; NO_BALLOT for none."""
        return self._quorum.promises.of(key)

    def read_at(self, key: EntryKey, *, level: Level, ticket: Hashable, timeout_ns: int, now_ns: int) -> None:
        """Reads an entry at a level: joined from so many voters, and repaired at them before the answer.

        Exactly one event follows for the ticket: `ReadAt`, `CommitFailed` or `LevelTimeout`.

        Args:
            key: which entry.
            level: how many voters are asked, this node among them if it counts.
            ticket: named by that event.
            timeout_ns: for everything, from now on.
            now_ns: monotonic time.

        Raises:
            LimitExceeded: no entry can have this name; no event follows.
        """
        require_name(key)
        self._quorum.read(ticket, key, level=level, timeout_ns=timeout_ns, now_ns=now_ns)

    def read_range_at(
        self, system: str, prefix: str, new_ticket: Callable[[], T], *, level: Level, timeout_ns: int, now_ns: int
    ) -> list[T]:
        """Joins all entries below a prefix with the states of so many voters, and repairs them there.

        For each of the tickets, one for each shard, follows `Committed`, `CommitFailed` or `LevelTimeout`.

        Raises:
            LimitExceeded: there can be no such system; no event follows.
        """
        checked_system(system)
        tickets, key = [new_ticket() for _ in range(self._systems.shards)], EntryKey(system, prefix, "")
        for shard, ticket in enumerate(tickets):
            self._quorum.read_range(ticket, key, shard, level=level, timeout_ns=timeout_ns, now_ns=now_ns)
        return tickets

    def token(self, key: EntryKey) -> bytes:
        """A token of the events applied in a key's shard, for `await_token` elsewhere. Show it behind a `barrier`."""
        return self._tokens.make(key.system, self.shard_of(key))

    def session_token(self, key: EntryKey) -> str:
        """The token as text for clients: SHARD-DISK.TOKEN, where a later one replaces those that begin alike."""
        return self._tokens.text(self.shard_of(key), self.token(key))

    def unsure_token(self, key: EntryKey) -> str:
        """The token for an update whose outcome is unknown: a read that brings it shows the update, if it counts."""
        number = self.shard_of(key)
        return self._tokens.text(number, self._tokens.make_own(key.system, number))

    def await_token(self, token: bytes, *, ticket: Hashable, timeout_ns: int, now_ns: int) -> None:
        """Has `Committed(ticket)` emitted when all events of a token are applied and on disk here.

        Otherwise `LevelTimeout` follows, or `CommitFailed`; nothing is changed in any case.

        Raises:
            TokenInvalid: the token is not of this cluster; no event follows.
        """
        self._tokens.await_token(token, ticket, timeout_ns=timeout_ns, now_ns=now_ns)

    def voters(self, system: str) -> list[str]:
        """The nodes that count for a system, sorted."""
        return sorted(self._quorum.voters.of(system))

    def voter_list(self) -> VoterList:
        """The voter list of the mesh itself."""
        return self._quorum.voter_list()

    def take_over(self, ticket: Hashable, *, timeout_ns: int, now_ns: int) -> None:
        """Brings all events and promises of a majority to this node's disk; `ReadAt` or `LevelTimeout` follows."""
        self._quorum.take_over(ticket, timeout_ns=timeout_ns, now_ns=now_ns)

    def reconcile(self) -> None:
        """Has this node count again only once it has all events of another node; then `Reconciled` is emitted."""
        self._quorum.recovery.begin_again()

    @property
    def is_reconciled(self) -> bool:
        """Whether this node has caught up since its start, so that it counts where it is a voter."""
        return self._quorum.recovery.is_reconciled

    def renew_replica_id(self, replica_id: bytes) -> None:
        """Continues under a new replica id, 16 fresh random bytes: the answer to `ReplicaIdNeeded`."""
        require_replica_id(replica_id)
        self._outlet.encode_unsent()  # events of two replica ids can't be joined
        bound_ms = self._systems.clock.time >> 16
        drift_max_ms = self.options.drift_max_ms
        self._systems.renew(HybridClock(replica_id, drift_ms_max=drift_max_ms, bound_ms=bound_ms + 1))
        self._kernel.is_identity_lost = False

    def counters(self) -> dict[str, int]:
        """Counts since the start, by name; `docs/reference/metrics.md` explains each counter."""
        return self._transfer.counters() | {
            "index.forced": self._exchange.trimmer.forced,
            "expiry.removed": self._removal.count,
            "expiry.waiting": len(self._polls),
        }

    def audit_warnings(self) -> list[str]:
        """Findings of audits of shards that an operator should look at."""
        return self._transfer.auditor.warnings()

    def relieve(self) -> None:
        """Memory is short: removes expired entries without waiting for voters that are away."""
        self._polls.hurry()

    @property
    def lagging(self) -> frozenset[str]:
        """Peers to which deltas were dropped, and that no repair has reached since."""
        return frozenset(self._kernel.outbox.lagging)

    @property
    def drifting(self) -> frozenset[str]:
        """Linked peers whose latest stamp is further ahead of this node's clock than `drift_max_ms`."""
        return self._kernel.drifting()

    # --- reads; their results are shown to others only behind a `barrier`

    @property
    def replica_id(self) -> bytes:
        """The id that owns the dots of this run's next events."""
        return self._systems.clock.replica_id

    def read(self, key: EntryKey) -> EntryView | None:
        """The entry, or None when it has no state."""
        return self._systems.read(key)

    def remove_with(self, belongings: Callable[[EntryKey], Sequence[EntryKey]]) -> None:
        """Takes the function that finds the entries beside an expired one, which are removed with it."""
        self._updates.belongings = belongings

    def peek(self, key: EntryKey) -> EntryView | None:
        """The entry as `read` gives it. One that nobody else uses stays packed, so a look at all takes no memory."""
        return self._systems.peek(key)

    def written(self, key: EntryKey) -> EntryView | None:
        """The entry, also when it has expired and is not removed yet: for a write that goes on from its history."""
        entry = self._systems.entry(key)
        return None if entry is None or entry.is_bottom else entry

    def has_done(self, key: EntryKey, operation_id: str, *, wall_ms: int) -> bool:
        """Whether an update of this entry was done under this id, as far as this replica knows."""
        return operation_ids.is_repeated(self.read(operation_ids.beside(key)), operation_id, wall_ms=wall_ms)

    def answer_to(self, key: EntryKey, operation_id: str, *, wall_ms: int) -> operation_ids.Answer:
        """The answer that was given under an operation id, if it is kept."""
        return operation_ids.answer_to(self.read(operation_ids.beside(key)), operation_id, wall_ms=wall_ms)

    def ids_until_ms(self, wall_ms: int) -> int:
        """Until when an operation id is kept that comes now."""
        return operation_ids.kept_until_ms(self._systems.clock, wall_ms)

    def changes(self, key: EntryKey, count: int) -> list[EntryChange]:
        """The last changes of an entry in this run, oldest first; at most so many. Complexity: O(entry) for each."""
        entry = self._systems.entry(key)
        return self.recent.of(key, -1 if entry is None else entry.version, count)

    def entries(self, system: str, prefix: str = "", after: tuple[str, str] = ("", "")) -> Iterator[EntryView]:
        """The entries with state below a prefix, in order of key and type; only those that come behind `after`."""
        return self._systems.entries(system, prefix, after)

    def keys(self, system: str, prefix: str = "", type_name: str = "") -> Iterator[EntryKey]:
        """The keys of entries below a prefix, also of expired ones that are not removed yet. Nothing is decoded."""
        return self._systems.keys(system, prefix, type_name)

    def keys_up_to(self, most: int, system: str, prefix: str = "", type_name: str = "") -> list[EntryKey] | None:
        """The keys that `keys` gives and those of entries that are bottom, if there are at most so many; else None.

        Complexity: O(keys), in a tenth of the time that `keys` takes.
        """
        return self._systems.keys_up_to(most, system, prefix, type_name)

    def kept_calls(self) -> Iterator[EntryKey]:
        """All calls that are kept beside states (`kept_calls`). Nothing is decoded."""
        return self.marked(CALL_TYPE, CALLS_MARK)

    def given_up_calls(self) -> Iterator[EntryKey]:
        """All kept calls that were given up, and are not forgotten yet. Nothing is decoded."""
        return self.marked(CALL_TYPE, GIVEN_UP_MARK)

    def message_blocks(self) -> Iterator[EntryKey]:
        """All entries that have kept messages (`kept_calls`). Nothing is decoded."""
        return self.marked(BLOCK_TYPE, CALLS_MARK)

    def marked(self, type_name: str, mark: str) -> Iterator[EntryKey]:
        """All entries of a type that are kept beside others under a mark. Nothing is decoded. Complexity: O(keys)."""
        for shard in self._systems:
            names = [name for name in shard.entries.keys_of(type_name) if mark.encode() in name]
            yield from (EntryKey(shard.system, name.decode(), type_name) for name in names)

    def writer_of(self, key: EntryKey, dot: Dot) -> bytes:
        """Returns the replica id of a dot in the entry with this key."""
        shard = self._systems.find_for(key)
        return b"" if shard is None else shard.table.id_of(replica_of(dot))

    def has_all_between(self, key: EntryKey, first: Dot, last: Dot) -> bool:
        """Whether all events from one to another are applied that a node has made in the shard of this key."""
        shard = self._systems.find_for(key)
        return shard is not None and covers(shard.applied, first, last)

    def awaits_between(self, key: EntryKey, first: Dot, last: Dot) -> bool:
        """Whether a repair is going to bring some of these events: a linked peer has them, and this node has not."""
        shard = self._systems.find_for(key)
        if shard is None:
            return False
        missing = CausalContext.of_bounds(shard.table, [first, last + 1]).difference(shard.applied)
        return self._exchange.trimmer.is_at_a_peer(shard, missing)

    def types_of(self, system: str, key: str) -> list[str]:
        """The types of all entries under a key, also of empty ones."""
        return self._systems.types_of(system, key)

    def shard_of(self, key: EntryKey) -> int:
        """The number of the shard that a key lies in, regardless of its type."""
        return shard_number(key.key, self._systems.shards)

    def digest(self, system: str) -> bytes:
        """A hash of all entries with state, the same on every node that holds the same. Complexity: O(state)."""
        *_, digest = self.digesting(system)
        return digest

    def digesting(self, system: str) -> Iterator[bytes]:
        """The digest in steps: empty until the last. An entry that changes meanwhile counts as before or as after."""
        return self._systems.digesting(system)

    def systems(self) -> list[str]:
        """The systems that this replica holds, sorted."""
        return self._systems.names

    def applied_by_run(self) -> dict[bytes, int]:
        """How many events of each replica id, which is one run of one node, are applied here."""
        return self._systems.applied_by_run()

    def summary(self) -> list[SystemSummary]:
        """Sizes of each system."""
        return self._systems.summary()

    # --- verbs

    def tick(self, *, now_ns: int, wall_ms: int) -> None:
        """Does the work that is due."""
        kernel = self._kernel
        kernel.now_ns = kernel.turn_ns = now_ns
        kernel.wall_ms = wall_ms
        self._expiry.advance(wall_ms, now_ns)
        if wall_ms >= self._expiry.due_ms or wall_ms >= self._polls.due_ms:
            self._removal.tick(wall_ms)
        while now_ns >= kernel.timers.due_ns and (timer := kernel.timers.pop_due(now_ns)) is not None:
            self._on_timer[timer[0][0]](timer[0][1])
        if kernel.read_only_reason is not None:
            return
        if now_ns >= self._repairer.history.next_ns:
            self._repairer.history.look(self._systems, now_ns)
        while now_ns >= kernel.chores.due_ns and (chore := kernel.chores.pop_due(now_ns)) is not None:
            self._on_chore[chore[0]]()

    def next_deadline_ns(self) -> int | None:
        """When `tick` is wanted; None for never."""
        return self._kernel.next_deadline_ns(min(self._expiry.due_ms, self._polls.due_ms))

    @property
    def has_news(self) -> bool:
        """Whether outputs wait to be taken, regardless of the time: the last steps of a turn may have made some."""
        return self._kernel.has_news

    def settle(self) -> None:
        """Before the end of a run: has the next `take_outgoing` write all records that were to be written later."""
        self._outlet.settle()

    def take_outgoing(self) -> list[Outgoing]:
        """Closes the open group: at most one `Persist`, then the payloads that may leave."""
        kernel = self._kernel
        if kernel.due:
            for part, flush in self._on_flush.items():
                if part in kernel.due:
                    kernel.due.remove(part)
                    flush()
        payloads = kernel.outbox.take(kernel.turn_ns)
        if not payloads and (due_ns := kernel.outbox.due_ns) is not None:
            kernel.timers.arm_by((Timer.PUSH, None), due_ns)
        if kernel.group is None:
            return payloads
        group, kernel.group = kernel.group, None
        return [group, *payloads]

    def take_events(self) -> list[OutputEvent]:
        """The events since the last call, in order."""
        if not self._kernel.events:  # mostly so: the engine asks three times in a turn
            return []
        events = self._kernel.events.copy()
        self._kernel.events.clear()
        return events
