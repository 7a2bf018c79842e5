"""The values that go into a `Runtime` and come out of it.

A value that passes once per call is a plain tuple or stands in columns; nothing here is built by a constructor on the
hot path. `Call` and `TurnAnswer` *name* the fields of a tuple: the edge may pass `zip(ids, addresses, actions, ...)`
straight from a batch's columns, and the outputs are columns that it can hand to protobuf as they are.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple, NewType, TypeAlias

from crdtmesh.common.retry_policy import RetryPolicy
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.crdts.errors import InvalidOperation
from crdtmesh.replication.state.entry import EntryView
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import Channel, Kind, StateKind
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.state.history.recording import BaseSnapshot, Emitted
from crdtmesh.runtime.state.opaque_state import OpaqueState
from crdtmesh.runtime.workflow import Workflow

HostId = NewType("HostId", int)
"""One open `ActorHost.Connect` stream; numbered by the edge, never used again."""

CallerId = NewType("CallerId", int)
"""One open `InvokeStream`, or one unary call; numbered by the edge, never used again."""

LOCAL_CALLER: Final = "local"
"""The name of a client that showed none: it is on the machine of its node."""

ONE_WAY_TIMEOUT_MS: Final = (1 << 32) - 1
"""In the place of a timeout, between nodes too: nobody waits for the call. Its time begins with its turn, and not while
it stands behind others. An older node takes it for a long timeout, and cuts it to its own longest."""

NO_PAYLOAD: Final = ""
"""The type URL of a call or reply without payload."""


NOOP_URL: Final = "type.googleapis.com/spawn.Noop"
"""The type URL of Spawn's explicit nothing."""

STATE_VALUE: Final = "type.googleapis.com/crdtmesh.v1.Value"
"""The type URL of a read action's answer."""

STATE_CHANGED: Final = "changed"
STATE_UNCHANGED: Final = "unchanged"
STATE_REPEATED: Final = "repeated"
"""Stand in the place of the type URL in replies to `Runtime.update`; the last one for an update that was done before
under the operation id of an agreed value, and in replies to calls for an answer that was too long to be kept."""


STOP: Final = "\x1fstop"
MESSAGE: Final = "\x1fmessage"
CONFLICT: Final = "\x1fconflict"
RESTORE: Final = "\x1frestore"
"""Starts an actor from one of its revisions; a call to where the actor runs, whose payload is the number in digits."""

CALLS: Final = "\x1fcalls"
"""Asks a node for the facts that it alone knows of kept calls."""

CONFIRM: Final = "\x1fconfirm"
"""Has the owner of an actor confirm its opaque state under the actor's own ballot; the reply is the state's value."""

SUBSCRIBED: Final = "\x1fsubscribed"
"""Asks a node to reply when it has an actor's subscription on disk. The type URL holds the topic."""

COMMANDS: Final = frozenset({SUBSCRIBED, STOP, MESSAGE, CONFLICT, CALLS, CONFIRM})
"""Names of the requests that nodes send each other beside calls (`commands`). Not printable, so no action has them."""


class TaskGuard(NamedTuple):
    """What an opaque state needs to apply a durable task exactly once (`turns.task_pins`). It never leaves the node.

    Attributes:
        pin: identifies the task in the state.
        is_open: whether the task is still stored at this node.
        is_only_task: whether its actor has no other task that is due.
    """

    pin: bytes
    is_open: Callable[[], bool]
    is_only_task: Callable[[], bool]


class CallExtra(NamedTuple):
    """The fields that few calls carry.

    Attributes:
        metadata: passed on to the host.
        caller: the actor that calls, if any; passed on to the host.
        hops: pipes and forwards that led to this call.
        scheduled_ms: Unix time from which on it is to be made; 0 for now. Its reply then says that it is kept.
        by: the caller that asks for the call to be kept, if no actor does.
        is_kept: the caller makes the call again if its host is lost.
        guard: of a durable task for an opaque state.
    """

    metadata: dict[str, str]
    caller: ActorAddress | None
    hops: int = 0
    scheduled_ms: int = 0
    by: str = ""
    is_kept: bool = False
    guard: TaskGuard | None = None


class Call(NamedTuple):
    """One call. Any tuple of these seven will do.

    `id` is unique among the caller's calls in flight; `timeout_ms` counts from arrival, 0 means the node's default;
    `type_url` and `payload` are the parts of an Any that nobody here reads.
    """

    id: int
    actor: ActorAddress
    action: str
    type_url: str = NO_PAYLOAD
    payload: bytes = b""
    timeout_ms: int = 0
    extra: CallExtra | None = None


class CallFailure(NamedTuple):
    """How a call failed; see `refusals` for the last field, which the edges fill."""

    id: int
    code: ErrorCode
    outcome: Outcome
    message: str
    refusal: str = ""


class TurnEffects(NamedTuple):
    """The effects of a turn, where they are more than operations.

    Attributes:
        operations: the turn's operations on a replicated state.
        state: the opaque state that the turn left; None when it left the state alone, tags included.
        workflow: the steps to take next; None for none.
        is_checkpoint: the state must be on disk before the reply. It always is, where there is anything to keep.
        events: the events that the turn emitted, for the history of its actor.
        beginning: the state that the oldest events had led to; they are to be cut then.
    """

    operations: Sequence[Operation] | InvalidOperation = ()
    state: OpaqueState | None = None
    workflow: Workflow | None = None
    is_checkpoint: bool = False
    events: Sequence[Emitted] = ()
    beginning: BaseSnapshot | None = None


Operations: TypeAlias = Sequence[Operation] | InvalidOperation | TurnEffects
"""The operations of a turn on its state; or the reason why they can't be read, which refuses the turn in its place
among the answers; or these and more."""


class TurnAnswer(NamedTuple):
    """A host's answer to a turn. Any tuple of these four will do.

    `operations` are in order; empty when the turn changed nothing, the error itself when they can't be read.
    """

    turn: int
    type_url: str
    payload: bytes
    operations: Operations


class TurnFailure(NamedTuple):
    """A turn that left nothing.

    `code` is HANDLER_ERROR (the handler raised; `message` is its own words), UNKNOWN_ACTION (the host has no such
    action), INVALID_OPERATION (its mutations can't be read, and it stands behind no other answer of its actor; the
    host is given the whole state again), NO_HOST (the host could not be reached, so it did nothing), INVALID_REQUEST
    (no message to it can carry the call, so it did nothing), or HOST_LOST or TIMEOUT (it was reached and did not
    answer, so the effect of the turn is unknown).
    """

    turn: int
    message: str
    code: ErrorCode = ErrorCode.HANDLER_ERROR


class StateUpdate(NamedTuple):
    """Brings a host's copy of one actor's state up to date, before the turns of the same batch.

    Either `value` with `is_whole`, or the elements of a set that others added and removed; or, for an actor without
    replicated state, `opaque`. In place of the value of a long state there is a `copy` of it, to be read in a thread.
    """

    actor: ActorAddress
    type_name: str
    is_whole: bool
    value: PlainValue
    added: Sequence[PlainValue] = ()
    removed: Sequence[PlainValue] = ()
    opaque: OpaqueState | None = None
    copy: EntryView | None = None

    def read(self) -> PlainValue:
        """The whole state."""
        return self.value if self.copy is None else self.copy.value()


class TurnColumns:
    """The batch for one host: states first, then turns, item i of every column being the i-th turn.

    Attributes:
        states: updates of copies, in order; before the turns.
        turns, actors, actions, type_urls, payloads, timeouts_ms: the columns; `timeouts_ms` is the time that is left.
        extras: (turn, extra) of the few turns that have one.
        cancelled: turns whose caller no longer waits.
        released: actors whose copy the host may drop; their next turn comes with a whole state.
    """

    __slots__ = (
        "actions",
        "actors",
        "cancelled",
        "extras",
        "payloads",
        "released",
        "states",
        "timeouts_ms",
        "turns",
        "type_urls",
    )

    def __init__(self) -> None:
        self.states: list[StateUpdate] = []
        self.turns: list[int] = []
        self.actors: list[ActorAddress] = []
        self.actions: list[str] = []
        self.type_urls: list[str] = []
        self.payloads: list[bytes] = []
        self.timeouts_ms: list[int] = []
        self.extras: list[tuple[int, CallExtra]] = []
        self.cancelled: list[int] = []
        self.released: list[ActorAddress] = []


class ReplyColumns:
    """The replies for one caller: item i of the columns is the i-th reply; failures stand apart."""

    __slots__ = ("failures", "ids", "payloads", "type_urls")

    def __init__(self) -> None:
        self.ids: list[int] = []
        self.type_urls: list[str] = []
        self.payloads: list[bytes] = []
        self.failures: list[CallFailure] = []


class ChannelMessage(NamedTuple):
    """A message that an actor has published: the parts of an Any that nobody here reads."""

    type_url: str
    payload: bytes
    publisher: ActorAddress | None


class ToPeer(NamedTuple):
    """A message for the INVOKE channel of a peer. If the link refuses it, give it back by `Runtime.peer_refused`."""

    peer: str
    payload: bytes
    calls: tuple[int, ...]


class Outgoing(NamedTuple):
    """The output to send, emptied by taking it. The columns are the receiver's to keep."""

    hosts: list[tuple[HostId, TurnColumns]]
    callers: list[tuple[CallerId, ReplyColumns]]
    peers: list[ToPeer]
    messages: list[tuple[CallerId, ChannelMessage]]


@dataclass(frozen=True, slots=True, kw_only=True)
class ActorOffer:
    """A node's offer of an actor that it has a host for.

    Attributes:
        address: the actor; instances of a template are not listed.
        state_type: full name of its state's type, or empty.
        actions: names of its actions, sorted.
        kind: NAMED or UNNAMED.
        state: the kind of its state, which decides where it runs.
        is_available: see `placement.where`.
        channels: topics that it listens to.
        consumers: (action, host) for each host that shares the messages of an action; see `messaging.consumers`.
        job_hosts: how many of its hosts accept jobs; None if the node does not announce that.
        retries: the retry policies of its actions, for a node that dispatches its tasks without a host.
        limits: (action, how many jobs one host runs at once), where that is not the default.
    """

    address: ActorAddress
    state_type: str
    actions: tuple[str, ...]
    kind: Kind = Kind.NAMED
    state: StateKind = StateKind.NONE
    is_available: bool = False
    channels: tuple[Channel, ...] = ()
    consumers: tuple[tuple[str, int], ...] = ()
    job_hosts: int | None = None
    limits: tuple[tuple[str, int], ...] = ()
    retries: tuple[tuple[str, RetryPolicy], ...] = ()


Offers: TypeAlias = Sequence[ActorOffer]
"""All actors that one node has hosts for."""
