"""The objects for calls, activations, hosts and peers.

They share a module because they refer to each other: a call knows where it waits, and each activation and peer knows
its calls. A call's `caller` is set to None as soon as the caller has its reply or stops waiting, so no call is answered
twice. `phases` describes the phases of calls and activations.
"""

from collections import OrderedDict, deque
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final

from crdtmesh.common.call_metadata import (
    QUERY_METADATA,
    RAISED_METADATA,
    RECEIPT_METADATA,
    RESPONSE_STREAM_METADATA,
    ROUTED_METADATA,
    STORE_METADATA,
    STREAM_METADATA,
    WAITING_METADATA,
)
from crdtmesh.common.levels import OPERATION_METADATA, level_in
from crdtmesh.common.nested_calls import NESTED_METADATA, NestedCall, parse_nested
from crdtmesh.common.work_tags import NO_WORK, WorkTag
from crdtmesh.crdts.core.base import WHOLE, Touched
from crdtmesh.crdts.json.json_changes import ListOrders
from crdtmesh.crdts.parts import DIVISIBLE
from crdtmesh.replication.agreement.ballots import Ballot
from crdtmesh.replication.agreement.registers import current, is_still_base
from crdtmesh.replication.levels import MAJORITY, Level
from crdtmesh.replication.outputs import EntryKey, EventRun
from crdtmesh.replication.state.entries.entry import Snapshot
from crdtmesh.replication.state.entries.operation_ids import NO_ANSWER, PENDING_ROUTE, IdSource
from crdtmesh.replication.state.entries.spare_store import SpareStore
from crdtmesh.replication.update import Part, Update
from crdtmesh.runtime.address import ActorAddress, declared_as, state_key
from crdtmesh.runtime.definition import ActorDefinition, StateKind
from crdtmesh.runtime.messages import CallerId, CallExtra, CallFailure, HostId, Operations, ReplyColumns, TurnColumns
from crdtmesh.runtime.model.claims import Claim
from crdtmesh.runtime.model.event_window import EventWindow
from crdtmesh.runtime.model.phases import TRANSITIONS, LifecycleEvent, Phase, TurnKind, TurnPhase
from crdtmesh.runtime.model.queue_times import Shedder
from crdtmesh.runtime.model.start_window import ActionPaces, Handler, StartWindow
from crdtmesh.runtime.model.task_window import TaskWindow
from crdtmesh.runtime.origins import Origin, origin_of, route_id_source
from crdtmesh.runtime.state.ancestry import Parent
from crdtmesh.runtime.state.durable_calls import DurableCall
from crdtmesh.runtime.state.history.archiving import ArchiveProgress, UnconfirmedEvents
from crdtmesh.runtime.state.history.offsets import OffsetProgress, UnconfirmedOffsets
from crdtmesh.runtime.state.history.view_rows import UnconfirmedViewRows, ViewRowProgress
from crdtmesh.runtime.state.id_moves import IdMoves
from crdtmesh.runtime.state.linearizable_registers import is_nothing
from crdtmesh.runtime.state.opaque_state import OpaqueState
from crdtmesh.runtime.state.state_lineage import NO_STAMP, Lineage
from crdtmesh.runtime.workflow import Workflow

CallTuple = tuple[int, ActorAddress, str, str, bytes, int, CallExtra | None]
"""The fields of `messages.Call`."""

STALE: Final = -1
"""A version number that no state ever has. It marks a host's cached copy of a state as outdated or unknown."""

# The most changed parts that are tracked in order to update a host's copy of a state, unless the state itself has more
# parts. Beyond this, sending the whole state costs about as much.
TOUCHED_MAX: Final = 1_024


class Caller:
    """A party that makes calls and waits for the replies: a client connection, a peer, or this node itself.

    Attributes:
        id: the number that the API server assigned; None for a peer and for this node.
        peer: the name of the peer; None for other callers.
        is_node: the caller is this node itself (`effects.workflow_runner`).
        calls: the calls that it waits for, by its own call ids.
        out: replies that have not been collected for sending yet.
    """

    __slots__ = ("calls", "id", "is_node", "out", "peer")

    def __init__(self, caller_id: CallerId | None, peer: str | None) -> None:
        self.id = caller_id
        self.peer = peer
        self.calls: dict[int, Turn] = {}
        self.is_node = caller_id is None and peer is None
        self.out: ReplyColumns | None = None


class Turn:
    """The runtime's record of one call or state update, from its arrival until it ends.

    Attributes:
        number: unique on this node. It identifies the turn on a host's stream, and the call on a link.
        caller: the caller that waits for the reply; None if nobody waits.
        id: the caller's id for the call.
        actor, action: the target. Placement replaces an alias with the stored name.
        argument_type, argument: the type URL and the bytes of the call's argument.
        timeout_ms, extra: as in `messages.Call`.
        origin: what the call is. It is decided once, from `extra`.
        activation: the local activation at which it runs or waits, if any.
        queued_ns: when it first reached an activation. It keeps this time if it is routed again.
        sent_ns: when it was sent to its host, if other calls were waiting for that host; otherwise 0.
        dispatched_ns: when it was sent to its host, if it is a task of an actor with a ballot; otherwise 0.
        peer: the peer to which it was routed, if any.
        forwarded_ns: when it was routed to that peer.
        is_one_way: no client waits for its outcome. Its timeout restarts when it is dispatched.
        is_existing_only: it is refused if its instance does not exist.
        is_void: the host's result will be discarded, because the turn saw the changes of an earlier turn that the node
            rejected. If it still has a caller, it then returns to the mailbox.
        predecessor: for a chained event, the turn that must succeed before it may start
            (`turns.mailboxes.event_pipeline`).
        projection_pass: for a dispatched event, the name of its projection's pass (`history.generations`).
        is_cut_short: its deadline was moved forward, because its stream must end (`turns.mailboxes.open_streams`).
        is_recalled: its host or peer was asked to give it back (`durable.control.recalls`).
        is_counted: its outcome is in the metrics of its action.
        has_written: it changed the state. The change is not necessarily committed yet.
        type_url, payload, failure: the reply, while it waits for the commit.
        update: the update of an UPDATE turn; None otherwise.
        operation_id: the id by which retries are deduplicated; empty if there is none.
        ids_ms: the time as of which that id was looked up. An id that had expired by then was another operation's.
        node: the node that the caller chose; empty if any node may run it.
        write_level: the consistency level that the call requests; None for the actor's default.
        run: the replication events that its reply waits for; None if there are none.
        workflow: the further calls and the broadcast that its result requests. They start when the reply may be sent.
        tried: the peers that declined the call without running it.
        place_until_ns: until when it may wait for a host or peer that can run it; 0 if it has not had to wait.
        stamp: the ballot and number of the latest write that its reply depends on; empty if there is none.
        read_check_ns: for a read-only turn, when a majority was asked to confirm the state; 0 if it was not asked.
        ballots: for a multi-entry UPDATE, the ballot under which it wrote each opaque state.
        outbox_calls: the durable calls that are written atomically with its changes.
        outbox_names: for stored work, the names of all durable calls that it has requested (`held_outboxes`).
        outbox_outline: for stored work, the `held_outboxes.outline` of these calls.
        to_relay: outbox calls that are still embedded in the opaque state. They must be moved to entries of their own
            before the reply is sent.
        answer: the result that is stored with the operation id, for retries.
        retry_records: the changes of hidden entries that are written with that id
            (`turns.deduplication.retry_records`).
        shared_action: the request and the action of its `SharedResult`; None if its details go to the companion sets.
        has_generated_id: it runs a task of this node, whose operation id no program has chosen.
        write_refusal: why it fails if its handler writes (`retried_requests.SimilarCall`); empty if it may write.
        lacks_host: its latest nested call has waited for a host, and has not found one (`routing.absent_hosts`).
        is_repeat: a client waits for it, and an earlier attempt was applied.
        is_deletion: it, or an earlier attempt, has deleted its instance, which must end before the reply.
        is_site_work: it runs another mesh's durable call, whose end must be recorded (`turns.deduplication.site_work`).
        has_work_ended: one of its nested calls has failed with `CallFailure.has_work_ended`.
        replayed_call: names a nested call that has given it a stored result, for the error of a failing event.
        has_unread_call: the target of its nested call lacks a field of another release (`replies.unread_calls`).
        large_update: its update of a CRDT state, if the update is large enough for a worker thread; None otherwise.
        called: the latest targets of its nested calls, which a timeout names.
        to_confirm: the history events, projection offsets and view rows in the write that the reply waits for. They are
            marked as confirmed once a majority has that write.
    """

    # The defaults are class attributes, not slots that `__init__` fills. Most calls never set them, so this saves a
    # tenth of a call's CPU time.
    origin = Origin.PLAIN
    kind = TurnKind.HANDLER
    phase = TurnPhase.QUEUED
    activation: Activation | None = None
    queued_ns = 0
    sent_ns = 0
    dispatched_ns = 0
    peer: Peer | None = None
    forwarded_ns = 0
    is_one_way = False
    is_existing_only = False
    is_void = False
    predecessor: Turn | None = None
    projection_pass = 0
    is_cut_short = False
    is_recalled = False
    is_counted = False
    has_written = False
    type_url = ""
    payload = b""
    failure: CallFailure | None = None
    update: Update | None = None
    operation_id = ""
    ids_ms = 0
    node = ""
    write_level: Level | None = None
    run: EventRun | None = None
    workflow: Workflow | None = None
    tried: tuple[str, ...] = ()
    # The expired entries for which it has waited, and whether its level demands a read that it has not got.
    awaited_keys: tuple[EntryKey, ...] = ()
    lacks_read = False
    place_until_ns = 0
    stamp = NO_STAMP
    read_check_ns = 0
    ballots: Mapping[EntryKey, Ballot] = frozendict()
    outbox_calls: tuple[DurableCall, ...] = ()
    outbox_names = ""
    outbox_outline = b""
    to_relay: tuple[DurableCall, ...] = ()
    answer = NO_ANSWER
    retry_records: tuple[Part, ...] = ()
    shared_action: tuple[str, str] | None = None
    has_generated_id = False
    is_repeat = False
    write_refusal = ""
    lacks_host = False
    is_deletion = False
    is_site_work = False
    has_work_ended = False
    replayed_call = ""
    has_unread_call = False
    called: tuple[ActorAddress, ...] = ()
    large_update: Update | None = None
    to_confirm: tuple[UnconfirmedEvents | UnconfirmedOffsets | UnconfirmedViewRows, ...] = ()

    def __init__(self, number: int, caller: Caller | None, call: CallTuple, deadline_ns: int) -> None:
        self.number = number
        self.caller = caller
        self.id, self.actor, self.action, self.argument_type, self.argument, self.timeout_ms, extra = call
        self.extra = extra
        self.deadline_ns = deadline_ns
        if extra is not None:
            self.origin = origin_of(extra)

    def as_call(self) -> CallTuple:
        """Returns the call in the format in which it leaves the runtime."""
        return self.id, self.actor, self.action, self.argument_type, self.argument, self.timeout_ms, self.extra

    @property
    def handler(self) -> Handler:
        """The actor and the action."""
        return self.actor, self.action

    @property
    def metadata(self) -> Mapping[str, str]:
        """The call's metadata, with the control keys."""
        return {} if self.extra is None else self.extra.metadata

    @property
    def work(self) -> WorkTag:
        """The stored work that the call is part of."""
        return NO_WORK if self.extra is None else self.extra.work

    @property
    def declares_repeat_calls(self) -> bool:
        """Whether the action's retry policy has `repeat_calls`."""
        return self.activation is not None and self.action in self.activation.definition.repeating_actions

    @property
    def as_parent(self) -> Parent | None:
        """The parent of the tasks that the turn requests; None unless another run of it may store them too."""
        work = self.work
        if not work.born_ms or self.activation is None or self.activation.claim.has_ballot:
            return None
        return Parent(work.owner, work.born_ms)

    @property
    def repeats_calls(self) -> bool:
        """Whether an earlier attempt has raised, and the action then gives its nested calls and its route new ids."""
        return self.declares_repeat_calls and RAISED_METADATA in self.metadata

    @property
    def routed_ms(self) -> int:
        """When a route that a task repeats was first attempted, in Unix milliseconds; 0 for other calls."""
        text = self.metadata.get(ROUTED_METADATA, "") if self.origin is Origin.ROUTE else ""
        return int(text) if text.isdecimal() and len(text) < 19 else 0

    @property
    def others(self) -> Sequence[Part]:
        """For an update of several entries, the (key, operations) pairs after the first; otherwise empty."""
        return () if self.update is None else self.update.others

    @property
    def is_read_only_call(self) -> bool:
        """Whether the call wrote nothing, and has asked a majority to confirm the state that it read.

        A call with an operation id never counts as read-only.
        """
        return self.read_check_ns > 0 and not self.has_written and not self.operation_id

    @property
    def is_stream_step(self) -> bool:
        """Whether the call is a step of a response stream."""
        extra = self.extra
        return extra is not None and RESPONSE_STREAM_METADATA in extra.metadata and STREAM_METADATA in extra.metadata

    @property
    def is_query(self) -> bool:
        """Whether the call stores neither its instance nor its operation id, unless it changes something."""
        return QUERY_METADATA in self.metadata

    @property
    def is_clients_own(self) -> bool:
        """Whether the call comes directly from a client of this node, not from an actor or another node."""
        caller, extra = self.caller, self.extra
        is_client = caller is not None and caller.id is not None
        return is_client and (extra is None or WAITING_METADATA not in extra.metadata)

    @property
    def is_waiting_call(self) -> bool:
        """Whether this is a client's call whose reply is its result. It may have come through a peer."""
        return self.origin is Origin.PLAIN and self.kind is TurnKind.HANDLER and not self.is_one_way

    @property
    def nested(self) -> NestedCall | None:
        """The calling host's description, if this is a nested call with an operation id."""
        extra = self.extra
        if extra is None or NESTED_METADATA not in extra.metadata:
            return None
        # `operation_id` differs from the given id if the call comes from another mesh.
        return parse_nested(extra.metadata[NESTED_METADATA], extra.metadata.get(OPERATION_METADATA, ""))

    @property
    def id_source(self) -> IdSource:
        """Who chose the call's operation id."""
        extra = self.extra
        if extra is None:
            return IdSource.CLIENT
        if self.origin is Origin.ROUTE:
            return route_id_source(self.operation_id)
        # A durable message from a peer arrives as a one-way call.
        if extra.is_durable or (self.is_one_way and not self.is_clients_own):
            return IdSource.TASK
        # Only the ids of tasks keep a pending route beyond the window, which another mesh's durable call needs too.
        if RECEIPT_METADATA in extra.metadata and self.answer.type_url == PENDING_ROUTE:
            return IdSource.TASK
        if WAITING_METADATA not in extra.metadata:
            return IdSource.CLIENT
        nested = self.nested
        return IdSource.JOB if nested is not None and nested.is_of_job else IdSource.NESTED

    @property
    def store_level(self) -> Level | None:
        """The level at which a client wants its durable call, job or message stored; None for the local disk."""
        extra = self.extra
        return None if extra is None or extra.is_durable else level_in(extra.metadata, STORE_METADATA)

    @property
    def is_wanted(self) -> bool:
        """Whether the call should still run: its caller is waiting, or it is a one-way call."""
        return self.caller is not None or self.is_one_way


class Activation:
    """An actor that is in memory on this node.

    Attributes:
        definition: the actor's definition, as declared by its host.
        state: the kind of state that the definition declares.
        key: the entry that holds its state; None for a stateless actor.
        host: the host that runs its turns.
        mailbox: the turns that have not started, in order.
        in_flight: the turns at the host and the reads that are pending after them, in order.
        view: the snapshot of the state on which the turns in flight run; None while there are none.
        copy_version: the entry version of the host's cached copy of the state, or STALE. It is exact only while no turn
            is in flight.
        seen_version: the entry version up to which all changes are in the host's copy or listed in `touched`.
        touched: the parts in which the host's copy may differ from the state, up to `touched_max`. None means that the
            whole state must be sent.
        list_orders: the order of some lists in the host's copy of a document; None until it has needed edits.
        spare: lends each view its own store; None unless the state is a set, map or document.
        is_blocked: it waits because its host has `host_turns_max` turns in flight, or too many unstarted turns.
        window_max: the most turns that it may have in flight. It is below its host's limit if its turns are slow.
        paces: how fast its turns end, while `turns.mailboxes.backlogs` watches it; otherwise None.
        is_provisional: its actor's record, timers and subscriptions wait for a call. Either the instance does not exist
            yet, or the activation only serves to truncate a history.
        needs_init: its init action is postponed until a call is accepted.
        has_changed_state: one of its turns has changed the state, so a failed init action is not retried.
        written_action: the action of the last turn that has changed the state (`turns.surviving_writes`).
        written_version: the version of a CRDT state after that turn.
        deferred_init: the changes of its init action, while they wait for a successful call (`turns.first_calls`).
        has_lost_state: its instance may have ended since its last turn began (`turns.restarts`).
        ignores_state: it has started again beside an expired state, which only its next write removes.
        resolves: the actor has a `resolve` action, which receives the values that lost to a concurrent write.
        runs_concurrently: its turns run concurrently (`Turns.dispatch_concurrent`).
        slots: for a concurrent actor, the slots of its calls at the host; otherwise None.
        overlapping: the calls that it has started in temporary activations, by activation.
        parent: for such a temporary activation, the activation that started it.
        resolved_version: the entry version that was last checked for values to pass to `resolve`.
        write_level: the default consistency level of its writes; None for the local disk.
        unconfirmed: the latest write that has not reached its level. Replies that depend on it wait for it too.
        asks_majority: its state is opaque, and must be loaded from a majority.
        claim: its Paxos ballot, and how long it may trust its local value.
        embedded_calls: the outbox calls that are embedded in its state as of its latest write.
        archive: the progress of archiving its history events; None until it writes a history.
        id_moves: the progress of moving operation ids to the journal; None until its value has many.
        offsets: for a projection, the progress of moving its offsets out of the state.
        rows: for a projection, the progress of moving its view rows out of the state.
        event_window: for a projection, how many of its events may be waiting.
        task_window: how many turns may be in flight when a task joins them; None until a task has ended.
        latest: a cache of the decoded opaque state after the last turn, as (entry version, state, embedded metadata).
        late_answers: results that arrived from the host after the last majority confirmation had expired. They are
            applied after a new confirmation.
        revised_ms: the earliest wall-clock time at which the state may next be saved as a revision.
        memory: the opaque state of an actor that has no stored state. It is lost when the activation ends.
        used_ns: when it last received or finished a call.
    """

    __slots__ = (
        "archive",
        "asks_majority",
        "claim",
        "copy_version",
        "deferred_init",
        "definition",
        "embedded_calls",
        "event_window",
        "has_changed_state",
        "has_lost_state",
        "host",
        "id_moves",
        "ignores_state",
        "in_flight",
        "is_blocked",
        "is_provisional",
        "key",
        "late_answers",
        "latest",
        "list_orders",
        "mailbox",
        "memory",
        "needs_init",
        "offsets",
        "overlapping",
        "paces",
        "parent",
        "phase",
        "resolved_version",
        "resolves",
        "revised_ms",
        "rows",
        "runs_concurrently",
        "seen_version",
        "slots",
        "spare",
        "state",
        "task_window",
        "touched",
        "touched_max",
        "unconfirmed",
        "used_ns",
        "view",
        "window_max",
        "write_level",
        "written_action",
        "written_version",
    )

    def __init__(self, definition: ActorDefinition, host: Host, *, now_ns: int) -> None:
        address = definition.address
        type_name = definition.entry_type
        self.definition = definition
        self.state = definition.state
        self.key = None if type_name is None else EntryKey(address.system, state_key(address), type_name)
        self.host = host
        self.phase = Phase.COLD
        self.mailbox: deque[Turn] = deque()
        self.in_flight: deque[Turn] = deque()
        self.view: Snapshot | None = None
        self.copy_version = STALE
        self.seen_version = STALE
        self.touched: set[bytes] | None = None
        self.touched_max = TOUCHED_MAX
        self.list_orders: ListOrders | None = None
        self.spare = SpareStore(type_name) if type_name is not None and type_name in DIVISIBLE else None
        self.is_blocked = False
        self.window_max = host.window_max
        self.paces: ActionPaces | None = None
        self.is_provisional = False
        self.needs_init = False
        self.has_changed_state = False
        self.has_lost_state = False
        self.ignores_state = False
        self.written_action = ""
        self.written_version = STALE
        self.deferred_init: Operations | None = None
        self.write_level = definition.write_level or (MAJORITY if definition.state is StateKind.OPAQUE else None)
        self.unconfirmed: EventRun | None = None
        self.asks_majority = definition.asks_majority
        self.claim = Claim(asks_majority=self.asks_majority)
        self.embedded_calls: tuple[DurableCall, ...] = ()
        self.archive: ArchiveProgress | None = None
        self.id_moves: IdMoves | None = None
        self.offsets: OffsetProgress | None = None
        self.rows: ViewRowProgress | None = None
        self.event_window: EventWindow | None = None
        self.task_window: TaskWindow | None = None
        self.latest: tuple[int, OpaqueState, Lineage] | None = None
        self.late_answers: tuple[tuple[int, str, bytes, Operations], ...] = ()
        self.resolves = definition.resolves
        self.runs_concurrently = definition.runs_concurrently
        self.slots = host.slots_of(definition) if definition.is_concurrent else None
        self.overlapping: dict[Activation, Turn] = {}
        self.parent: Activation | None = None
        self.resolved_version = STALE
        self.revised_ms = 0
        self.memory: OpaqueState = definition.initial
        self.used_ns = now_ns

    def transition(self, event: LifecycleEvent) -> None:
        """Moves the activation to its next phase. An illegal transition is a bug, and raises KeyError."""
        self.phase = TRANSITIONS[self.phase, event]

    def forget_copy(self) -> None:
        """Marks the host's cached state as invalid, so that the whole state is sent before the next turn."""
        self.copy_version = STALE
        self.touched = None

    def account(self, touched: Touched, version: int) -> None:
        """Records that another writer changed these elements of the state, so that the host's copy can be updated.

        An activation with a ballot must then reload the state. A version that is already recorded is ignored.
        """
        if version <= self.seen_version:
            return
        self.claim.changed()
        # After a version gap, the changed parts are unknown.
        self._touch(touched if version == self.seen_version + 1 else WHOLE)
        self.seen_version = version
        if self.spare is not None:
            self.spare.changed(touched, version)

    def distrust(self, parts: Touched) -> None:
        """Marks parts of the host's cached state as invalid, so that they are sent before the next turn."""
        self.copy_version = STALE
        self._touch(parts)

    def _touch(self, parts: Touched) -> None:
        if self.touched is None:
            return
        if parts is WHOLE or len(self.touched) + len(parts) > self.touched_max:
            self.touched = None
        else:
            self.touched.update(parts)

    def account_own(self, version: int) -> None:
        """Records that one of this activation's own turns changed the state.

        The host's cached copy of the state already has that change.
        """
        if version > self.seen_version + 1:
            self.touched = None
        self.seen_version = version

    def record_copy(self, version: int, part_count: int = 0) -> None:
        """Records that the host's cached copy of the state is being updated to this version."""
        self.copy_version = self.seen_version = version
        self.touched = set()
        self.touched_max = max(TOUCHED_MAX, part_count)

    def wrote(self, written: bytes, version: int) -> None:
        """Records that this activation wrote its opaque state. `written` is the write's stamp (ballot and number)."""
        self.claim.wrote(written)
        self.account_own(version)

    def promised(self, ballot: Ballot) -> None:
        """Records the ballot that a majority has promised to this activation."""
        if self.claim.promised(ballot):
            self.unconfirmed = None

    @property
    def to_confirm(self) -> tuple[UnconfirmedEvents | UnconfirmedOffsets | UnconfirmedViewRows, ...]:
        """The data that the latest write embedded in the actor's state: history events, offsets and view rows.

        Call `confirm` on each item once a majority has that write. Only then may the data be moved out of the state,
        into separate entries.
        """
        if self.offsets is None and self.rows is None:
            return () if self.archive is None else (self.archive.latest,)
        return tuple([each.latest for each in (self.archive, self.offsets, self.rows) if each is not None])

    @property
    def is_preempted(self) -> bool:
        """Whether another writer has changed the opaque state since the turns in flight started.

        The unconfirmed write of a node that returns with an older ballot is no change, because it will lose.
        """
        view = self.view
        if view is None or not (self.claim.has_ballot and view.is_detached):
            return False
        if not view.entry.store and is_nothing(current(view.store)):  # only the removal marker has gone
            return False
        return not is_still_base(view.store, view.entry.store, self.claim.snapshot_ballot)

    def is_ready(self, now_ns: int) -> bool:
        """Whether the activation has loaded its state and can start a turn without asking a majority first."""
        return self.phase is Phase.ACTIVE and self.claim.is_fresh(now_ns)

    @property
    def is_idle(self) -> bool:
        """Whether no turn is queued or in flight."""
        return not self.mailbox and not self.in_flight

    @property
    def idle_deadline_ns(self) -> int:
        """When the activation will be passivated, unless it is used before then."""
        return self.used_ns + self.definition.idle_timeout_ns


class CallSlots:
    """The capacity of one host for the calls of a concurrent actor, or of all instances of a concurrent template.

    Attributes:
        limit: the number of slots.
        running: the calls that hold a slot, by their temporary activation.
        waiting: the activations whose next call waits for a slot, in the order of service.
        paces, shedder: shared by these activations, because their calls form one queue (`turns.mailboxes.backlogs`).
    """

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self.running: dict[Activation, Turn] = {}
        self.waiting: OrderedDict[Activation, None] = OrderedDict()
        self.paces = ActionPaces()
        self.shedder: Shedder | None = None

    @property
    def is_full(self) -> bool:
        """Whether a further call has to wait."""
        return len(self.running) >= self.limit


class Host:
    """A connected host: a process that runs the handlers of actors.

    Attributes:
        id: the number that the API server assigned to its stream.
        definitions: the actors that it declares, in the order of declaration.
        activations: the activations that are bound to it.
        turn_count: number of turns that it has not answered.
        step_count: how many of them are steps of the response streams of stateless actors.
        concurrent: a temporary activation for each concurrent turn, by actor and action (`Turns.dispatch_concurrent`).
        call_slots: the slots of its concurrent actors, by declared actor.
        blocked: the activations that wait until it can take a turn, in the order of service. One may be listed for each
            of its calls.
        starts: its flow control; None if it does not report which turns it has started.
        out: the turns and state updates for this host that have not been collected for sending yet.
        keeps_state: it caches a copy of each actor's state. Otherwise it gets the whole state with each turn, and only
            one turn per actor at a time.
        applies_parts: it can update its copy of any set, map or document with only the changed parts.
        applies_edits: it also takes the changed elements of a document's lists, instead of whole lists.
        chains_turns: it gives a turn back if the turn's predecessor has not succeeded.
        window_max: the most turns of one actor that it may have in flight.
        is_finishing: the host or its node is shutting down, so the host gets no new jobs.
        drain_ends_ns: the end of its own drain timeout; None until it has announced its shutdown.
        takes_tasks: False once the host is leaving, and gets no further durable call or message.
        last_turns: once it has withdrawn its actors, the turns whose calls it still serves (`routing.last_turns`).
        last_definitions: the definitions of those actors.
    """

    __slots__ = (
        "activations",
        "applies_edits",
        "applies_parts",
        "blocked",
        "call_slots",
        "chains_turns",
        "concurrent",
        "definitions",
        "drain_ends_ns",
        "id",
        "is_finishing",
        "keeps_state",
        "last_definitions",
        "last_turns",
        "out",
        "starts",
        "step_count",
        "takes_tasks",
        "turn_count",
        "window_max",
    )

    def __init__(self, host_id: HostId, *, keeps_state: bool, window_max: int) -> None:
        self.id = host_id
        self.is_finishing = False
        self.drain_ends_ns: int | None = None
        self.takes_tasks = True
        self.last_turns: set[int] = set()
        self.last_definitions: dict[ActorAddress, ActorDefinition] = {}
        self.keeps_state = keeps_state
        self.applies_parts = False
        self.applies_edits = False
        self.chains_turns = False
        self.window_max = window_max if keeps_state else 1
        self.definitions: dict[ActorAddress, ActorDefinition] = {}
        self.activations: dict[ActorAddress, Activation] = {}
        self.turn_count = 0
        self.step_count = 0
        self.concurrent: dict[tuple[ActorAddress, str], list[Activation]] = {}
        self.call_slots: dict[ActorAddress, CallSlots] = {}
        self.blocked: deque[Activation] = deque()
        self.starts: StartWindow | None = None
        self.out: TurnColumns | None = None

    def definition(self, address: ActorAddress) -> ActorDefinition:
        """Returns the host's definition of an actor. An instance gets the definition of its template."""
        declared = declared_as(address)
        definition = self.definitions.get(declared) or self.last_definitions[declared]
        return replace(definition, address=address) if address.parent else definition

    def slots_of(self, definition: ActorDefinition) -> CallSlots:
        """Returns the slots of a concurrent actor, with the limit of this definition."""
        declared = declared_as(definition.address)
        slots = self.call_slots.get(declared)
        if slots is None:
            slots = self.call_slots[declared] = CallSlots(definition.calls_max)
        slots.limit = definition.calls_max
        return slots


class Peer:
    """The calls between this node and one peer.

    Attributes:
        name: the peer's node name.
        is_up: a link to the peer is up.
        caller: the peer in its role as a caller of this node.
        unsent: calls that are queued for the peer.
        sent: calls that were sent and have no reply yet, by turn number.
        cancelled: numbers of the cancelled calls that the peer has yet to be notified of.
    """

    __slots__ = ("caller", "cancelled", "is_dirty", "is_up", "name", "sent", "unsent")

    def __init__(self, name: str) -> None:
        self.name = name
        self.is_up = False
        self.caller = Caller(None, name)
        self.unsent: list[Turn] = []
        self.sent: dict[int, Turn] = {}
        self.cancelled: list[int] = []
        self.is_dirty = False
