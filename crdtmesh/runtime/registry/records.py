"""Records of calls, activations, hosts and peers.

The four refer to each other, so they stand together: a call knows where it waits, and each place knows its calls. A
call's `caller` is None as soon as the caller has its reply, or no longer waits for one: so each call gets exactly one.
`phases` has the tables of the phases that a call and an activation go through.
"""

from collections import deque
from collections.abc import Mapping, Sequence
from dataclasses import replace
from types import MappingProxyType
from typing import Final

from crdtmesh.common.call_metadata import WAITING_METADATA
from crdtmesh.crdts.core.base import WHOLE, Touched
from crdtmesh.replication.agreement.ballots import Ballot
from crdtmesh.replication.levels import MAJORITY, Level
from crdtmesh.replication.outputs import EntryKey, EventRun
from crdtmesh.replication.state.entry import Snapshot
from crdtmesh.replication.state.operation_ids import NO_ANSWER
from crdtmesh.replication.update import Part, Update
from crdtmesh.runtime.address import ActorAddress, declared_as, state_key
from crdtmesh.runtime.definition import ActorDefinition, StateKind
from crdtmesh.runtime.messages import CallerId, CallExtra, CallFailure, HostId, Operations, ReplyColumns, TurnColumns
from crdtmesh.runtime.registry.claims import Claim
from crdtmesh.runtime.registry.phases import TRANSITIONS, LifecycleEvent, Phase, TurnKind, TurnPhase
from crdtmesh.runtime.state.durable_calls import DurableCall
from crdtmesh.runtime.state.history.archiving import ArchiveProgress, UnconfirmedEvents
from crdtmesh.runtime.state.history.offsets import OffsetProgress, UnconfirmedOffsets
from crdtmesh.runtime.state.history.rows import RowProgress, UnconfirmedRows
from crdtmesh.runtime.state.opaque_state import OpaqueState
from crdtmesh.runtime.state.state_lineage import NO_STAMP, Lineage
from crdtmesh.runtime.workflow import Workflow

CallTuple = tuple[int, ActorAddress, str, str, bytes, int, CallExtra | None]
"""The fields of `messages.Call`."""

STALE: Final = -1
"""No version of an entry: the host's copy is none that we could name."""

# Elements that others touched, kept to tell the host of them alone. Above this the whole state is about as short.
TOUCHED_MAX: Final = 1_024


class Caller:
    """A caller that waits for replies: a stream or the unary calls of the edge, or a peer.

    Attributes:
        id: the edge's number; None for a peer, and for the node itself.
        peer: name of the peer; None for a caller of the edge, and for the node itself.
        is_node: it is the node itself (`messaging.workflow_runner`).
        calls: the calls that it waits for, by its own ids.
        out: replies that were not taken yet.
    """

    __slots__ = ("calls", "id", "is_node", "out", "peer")

    def __init__(self, caller_id: CallerId | None, peer: str | None) -> None:
        self.id = caller_id
        self.peer = peer
        self.calls: dict[int, Turn] = {}
        self.is_node = caller_id is None and peer is None
        self.out: ReplyColumns | None = None


class Turn:
    """A call on its way.

    Attributes:
        number: this node's own number; the turn's id on a host's stream, and the call's id towards a peer.
        caller: the caller that waits for the reply; None when none does.
        id: the caller's number for it.
        call: the fields of `messages.Call`.
        activation: where it runs or waits; None while it has no place here.
        peer: where it was routed; None while it wasn't.
        is_unheard: nobody waits for its outcome; its time begins with its turn.
        is_void: the host's answer is thrown away: the turn ran on a copy that was wrong.
        has_written: it changed the state, in memory so far.
        type_url, payload, failure: the held reply.
        update: of an UPDATE; None otherwise.
        operation_id: of a call that is not to be done twice; empty otherwise.
        node: that is to run it; empty where any may.
        write_level: that the call asks for; None when it does not say.
        run: the events that it wrote; None while it wrote nothing.
        workflow: the work that its answer asks for, to be done when the reply may leave.
        tried: peers that had no host for it.
        place_until_ns: until when it waits for its actor's node to be in reach; 0 while it never had to.
        stamp: of the latest write under a ballot that its reply shows; empty for none.
        looked_ns: when a majority was asked whether the state that it only looked at still stands; 0 for never.
        ballots: of an UPDATE of several entries: those under which it wrote opaque states.
        left: the calls that are written with its changes.
        carried: calls inside the opaque state that its reply shows.
        answer: that is kept for callers that repeat the call.
        long: its update of a replicated state, if that takes long to apply; None otherwise.
        shown: how far its actor's events and places are once a majority has confirmed the write that its reply shows.
    """

    # Defaults stand in the class, not in slots: most calls set none of them, and this saves a tenth of a call's cost.
    kind = TurnKind.HANDLER
    phase = TurnPhase.QUEUED
    activation: "Activation | None" = None
    peer: "Peer | None" = None
    is_one_way = False
    is_void = False
    has_written = False
    type_url = ""
    payload = b""
    failure: CallFailure | None = None
    update: "Update | None" = None
    operation_id = ""
    node = ""
    write_level: "Level | None" = None
    run: "EventRun | None" = None
    workflow: "Workflow | None" = None
    tried: tuple[str, ...] = ()
    place_until_ns = 0
    stamp = NO_STAMP
    read_check_ns = 0
    ballots: Mapping["EntryKey", "Ballot"] = MappingProxyType({})
    outbox_calls: "tuple[DurableCall, ...]" = ()
    carried: "tuple[DurableCall, ...]" = ()
    answer = NO_ANSWER
    large_update: "Update | None" = None
    shown: "tuple[UnconfirmedEvents | UnconfirmedOffsets | UnconfirmedRows, ...]" = ()

    def __init__(self, number: int, caller: Caller | None, call: CallTuple, deadline_ns: int) -> None:
        self.number = number
        self.caller = caller
        self.id = call[0]
        self.call = call
        self.deadline_ns = deadline_ns

    @property
    def others(self) -> Sequence[Part]:
        """The further entries of an UPDATE of several."""
        return () if self.update is None else self.update.others

    @property
    def is_read_only_call(self) -> bool:
        """Whether it left all as it was, and did so under no operation id before."""
        return self.read_check_ns > 0 and not self.operation_id

    @property
    def is_clients_own(self) -> bool:
        """Whether a client of this node has asked for it: no actor has, and no other node."""
        caller, extra = self.caller, self.call[6]
        is_client = caller is not None and caller.id is not None
        return is_client and (extra is None or WAITING_METADATA not in extra.metadata)

    @property
    def is_due(self) -> bool:
        """Whether it is to be made: its caller waits, or nobody ever did."""
        return self.caller is not None or self.is_one_way


class Activation:
    """One actor in memory.

    Attributes:
        definition: as its host declares it.
        state: the kind of state that the definition declares.
        key: the entry of its state; None for an actor without state.
        host: where its turns run.
        mailbox: calls that wait, in order.
        in_flight: turns at the host, and reads riding behind them, in order.
        view: open exactly while turns are in flight, for an actor with a state.
        copy_version: the entry's version that the host's copy equals while nothing is in flight, or STALE.
        seen_version: the greatest version of the entry that is accounted for in `touched` or in the copy.
        touched: elements that others changed since the copy; None means that only the whole state will do.
        is_blocked: it waits for its host to have room.
        resolves: the losers of an opaque state are shown to the actor.
        runs_apart: its turns go on beside each other.
        resolved_version: the entry's version at which the actor was last shown the losers.
        write_level: the level that its writes wait for unless a call says otherwise; None for this node's disk.
        unconfirmed: the last write that has not reached its level yet; replies that show it wait for it too.
        asks_majority: its state is opaque, and must be that of a majority.
        claim: the word of a majority on that state.
        inside: calls that its state has inside since its latest write.
        moving: how far its events have got; None while it wrote none.
        places: the same of the places that it notes as a follower.
        rows: the same of the rows of its views.
        latest: version, opaque state and history that the last turn left: the next turn needs them at once.
        late_answers: answers of its host that wait for word of a majority.
        revised_ms: wall-clock time before which no further revision is due.
        memory: the opaque state of an actor without replicated state; as long-lived as the activation.
        used_ns: when it last had something to do.
    """

    __slots__ = (
        "archive",
        "asks_majority",
        "claim",
        "copy_version",
        "definition",
        "host",
        "in_flight",
        "inside",
        "is_blocked",
        "key",
        "late_answers",
        "latest",
        "mailbox",
        "memory",
        "offsets",
        "phase",
        "resolved_version",
        "resolves",
        "revised_ms",
        "rows",
        "runs_apart",
        "seen_version",
        "state",
        "touched",
        "unconfirmed",
        "used_ns",
        "view",
        "write_level",
    )

    def __init__(self, definition: ActorDefinition, host: "Host", *, now_ns: int) -> None:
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
        self.is_blocked = False
        self.write_level = definition.write_level or (MAJORITY if definition.state is StateKind.OPAQUE else None)
        self.unconfirmed: EventRun | None = None
        level = self.write_level
        is_opaque = definition.state is StateKind.OPAQUE and not definition.is_available
        self.asks_majority = is_opaque and level is not None and not level.is_local
        self.claim = Claim(asks_majority=self.asks_majority)
        self.inside: tuple[DurableCall, ...] = ()
        self.archive: ArchiveProgress | None = None
        self.offsets: OffsetProgress | None = None
        self.rows: RowProgress | None = None
        self.latest: tuple[int, OpaqueState, Lineage] | None = None
        self.late_answers: tuple[tuple[int, str, bytes, Operations], ...] = ()
        self.resolves = definition.resolves
        self.runs_apart = definition.runs_apart
        self.resolved_version = STALE
        self.revised_ms = 0
        self.memory: OpaqueState = definition.initial
        self.used_ns = now_ns

    def happen(self, happening: LifecycleEvent) -> None:
        """Moves on by the table; anything else is a mistake of ours."""
        self.phase = TRANSITIONS[self.phase, happening]

    def forget_copy(self) -> None:
        """The host's copy can't be trusted: only the whole state will do."""
        self.copy_version = STALE
        self.touched = None

    def account(self, touched: Touched, version: int) -> None:
        """Somebody else changed the entry."""
        if version <= self.seen_version:
            return
        self.claim.changed()
        if self.touched is not None:
            is_gap = version != self.seen_version + 1
            if is_gap or touched is WHOLE or len(self.touched) + len(touched) > TOUCHED_MAX:
                # After a gap something changed of which nobody told us what.
                self.touched = None
            else:
                self.touched.update(touched)
        self.seen_version = version

    def account_own(self, version: int) -> None:
        """A turn changed the entry; its host's copy has that already."""
        if version > self.seen_version + 1:
            self.touched = None
        self.seen_version = version

    def record_copy(self, version: int) -> None:
        """The host's copy is being made equal to the entry at this version."""
        self.copy_version = self.seen_version = version
        self.touched = set()

    def wrote(self, written: bytes, version: int) -> None:
        """A turn changed the entry, by a write with this stamp."""
        self.claim.wrote(written)
        self.account_own(version)

    def promised(self, ballot: Ballot) -> None:
        """A majority has promised its ballot."""
        if self.claim.promised(ballot):
            self.unconfirmed = None

    @property
    def shown(self) -> "tuple[UnconfirmedEvents | UnconfirmedOffsets | UnconfirmedRows, ...]":
        """How far its own events, and those that it follows, are as of its latest write."""
        if self.offsets is None and self.rows is None:
            return () if self.archive is None else (self.archive.latest,)
        return tuple([each.latest for each in (self.archive, self.offsets, self.rows) if each is not None])

    @property
    def is_preempted(self) -> bool:
        """Its turns in flight work on a state that somebody else has changed meanwhile."""
        return self.claim.is_agreed and self.view is not None and self.view.is_detached

    def is_ready(self, now_ns: int) -> bool:
        """Whether it may go on at once."""
        return self.phase is Phase.ACTIVE and self.claim.is_fresh(now_ns)

    @property
    def is_idle(self) -> bool:
        """Nothing waits and nothing is in flight."""
        return not self.mailbox and not self.in_flight

    @property
    def idle_deadline_ns(self) -> int:
        """When it is put out of memory, if nothing happens until then."""
        return self.used_ns + self.definition.idle_timeout_ns


class Host:
    """One connected host.

    Attributes:
        id: the edge's number of its stream.
        definitions: the actors that it declares, in the order of declaration.
        activations: the activations bound to it.
        turn_count: turns that it has not answered.
        apart: by actor and action, activations that have one turn each (`Turns.hand_apart`).
        blocked: activations that wait until it has room.
        out: the output for it that was not taken yet.
        keeps_state: it has a copy of each state that it works on; one that doesn't is given the whole state with each
            turn, and one turn of an actor at a time.
        window_max: turns of one actor that it may have in flight.
        is_finishing: the host or its node is shutting down, so the host gets no new jobs.
    """

    __slots__ = (
        "activations",
        "apart",
        "blocked",
        "definitions",
        "id",
        "is_finishing",
        "keeps_state",
        "out",
        "turn_count",
        "window_max",
    )

    def __init__(self, host_id: HostId, *, keeps_state: bool, window_max: int) -> None:
        self.id = host_id
        self.is_finishing = False
        self.keeps_state = keeps_state
        self.window_max = window_max if keeps_state else 1
        self.definitions: dict[ActorAddress, ActorDefinition] = {}
        self.activations: dict[ActorAddress, Activation] = {}
        self.turn_count = 0
        self.apart: dict[tuple[ActorAddress, str], list[Activation]] = {}
        self.blocked: deque[Activation] = deque()
        self.out: TurnColumns | None = None

    def definition(self, address: ActorAddress) -> ActorDefinition:
        """The host's definition of an actor that it may run; of an instance, its definition of the template."""
        definition = self.definitions[declared_as(address)]
        return replace(definition, address=address) if address.parent else definition


class Peer:
    """The calls that pass between this node and a peer.

    Attributes:
        name: the peer's node name.
        is_up: there is a link.
        caller: the peer as a caller of this node.
        unsent: calls for it that were not taken yet.
        sent: calls that it has, by number.
        cancelled: numbers of calls whose caller no longer waits, to be told.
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
