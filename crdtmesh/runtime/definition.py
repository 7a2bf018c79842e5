"""Actor definitions: an actor and its actions as a host declares them, and the declarations that this version runs.

A definition comes from Spawn's `RegistrationRequest`; the adapter in `crdtmesh.wire` makes it. NAMED actors run, and
UNNAMED ones, which are templates: their instances have names of their own and bear the template's as parent. The other
kinds are refused here, with the reason; where an actor runs is decided in `placement`.
"""

import enum
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final, NamedTuple

from crdtmesh.common.cron_times import CronTimes
from crdtmesh.common.entry_keys import MESH_SYSTEM
from crdtmesh.common.levels import LevelKind
from crdtmesh.common.retry_policy import RetryPolicy
from crdtmesh.replication.levels import Level
from crdtmesh.replication.options import SYSTEM_BYTES_MAX
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.errors import RegistrationRefused
from crdtmesh.runtime.state.opaque_state import NO_STATE, OpaqueState

__all__ = [
    "INIT_ACTIONS",
    "MESH_SYSTEM",
    "READ_ACTIONS",
    "RESOLVE_ACTION",
    "STATE_TYPE_PREFIX",
    "ActorDefinition",
    "Channel",
    "Follow",
    "Kind",
    "StateKind",
    "check_definitions",
    "check_name",
]

STATE_TYPE_PREFIX: Final = "crdtmesh.v1."
"""A `state_type` that begins so names a replicated data type; the rest is the name in `crdtmesh.crdts.registry`."""

READ_ACTIONS: Final = frozenset({"get", "Get", "get_state", "getState", "GetState"})
"""Answered by the node with the state, unless the actor declares one of them itself: then all five go to its host."""

FOLD_ACTION: Final = "crdtmesh.fold"
"""Of an actor whose state its events make: tells the state that the oldest ones had led to, before they are cut."""

INIT_ACTIONS: Final = ("init", "Init", "setup", "Setup")
"""The first of these that an actor declares is called at each activation, without payload. Its answer counts for the
state alone; that it failed is nobody's business."""

RESOLVE_ACTION: Final = "resolve"
"""Called with each value of an opaque state that lost, but not to a higher ballot, while the one that won is the state;
the state that it leaves stays."""

OPAQUE_TYPE: Final = "LWWRegister"
"""The data type that holds an opaque state: it keeps values that were written concurrently until somebody saw them all,
and knows the later one by the hybrid clock."""

JOB_CONCURRENCY_DEFAULT: Final = 16
"""Long work keeps a core or more busy, or waits for others; this is above the cores of most machines."""

DEACTIVATION_TIMEOUT_MS: Final = 10_000
SNAPSHOT_INTERVAL_MS: Final = 2_000
"""Spawn's defaults."""

# A name is a key of the replicated state, travels with every delta and stands in messages to people. 256 bytes hold a
# URN with a UUID or two; a thousand names of this length make a quarter of a megabyte of announcements.
NAME_SIZE_BYTES_MAX: Final = 256
# An SDK declares one action per method. 1,024 is far above any actor seen, and 256 KiB of names at worst.
ACTIONS_MAX: Final = 1_024
# They stand in announcements, which every node holds.
CHANNELS_MAX: Final = 256
# Each is an item of a heap for every instance that was ever active.
TIMERS_MAX: Final = 64


class Kind(enum.IntEnum):
    """Spawn's kinds of actors, with the numbers of `spawn.actors.Kind`.

    UNKNOWN and PROXY, which stand for nothing in Spawn, are NAMED by another number. So is a PROJECTION, beside the
    sources that it follows.
    """

    UNKNOWN = 0
    NAMED = 1
    UNNAMED = 2
    POOLED = 3
    PROXY = 4
    TASK = 5
    PROJECTION = 6


class StateKind(enum.Enum):
    """The kind of an actor's state; decides where the actor runs and how its turns are applied."""

    NONE = enum.auto()
    MERGED = enum.auto()
    """A replicated data type: concurrent changes merge."""
    OPAQUE = enum.auto()
    """Bytes that nobody here can merge."""


class Channel(NamedTuple):
    """A topic that an actor listens to, and the action that its messages run; empty for the default."""

    topic: str
    action: str = ""


class Follow(NamedTuple):
    """Whose events run an action: those of an actor of the same system, or of all instances of a template.

    Attributes:
        action: that gets them.
        source: name of the actor or template.
        from_start: with those that are kept already; else with those of turns that end from now on.
        routes: by the action that was called there, the one that gets its events in place of `action`; the others are
            left out. Empty for none.
        since_ms: with `from_start`, events before this time are left out.
        track: the name under which the node stores the offsets, if it has assigned one (`durable.projection_tracks`).
    """

    action: str
    source: str
    from_start: bool = False
    routes: tuple[tuple[str, str], ...] = ()
    since_ms: int = 0
    track: str = ""

    def action_for(self, called: str) -> str:
        """The action that runs for an event of a call; empty for none."""
        return dict(self.routes).get(called, "") if self.routes else self.action


class Handler(NamedTuple):
    """What identifies an action that follows events, besides its name.

    Attributes:
        events: the names of the event classes that it takes, sorted; empty if it takes all, or if that is unknown.
        was: earlier names of the action, if the program states them.
    """

    action: str
    events: tuple[str, ...] = ()
    was: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class ActorDefinition:
    """A host's declaration of one actor.

    Attributes:
        address: system, name and parent.
        kind: Spawn's kind; UNKNOWN means NAMED.
        is_stateful: the actor has a state that outlives its activation.
        state_type: `crdtmesh.v1.<Type>` for a replicated data type, any other name for an opaque state, or None.
        actions: names of the actions that can be called.
        deactivation_timeout_ms: idle time after which the activation is dropped; 0 or less means the default.
        initial: the opaque state and the tags that an activation begins with when nothing else is known.
        write_level: the level that its writes wait for unless a call says otherwise; None for this node's disk.
        channels: topics that it listens to, and the action for each; an empty one means the default.
        timers: (action, period in milliseconds).
        crons: (action, times): calls that are made once in the mesh.
        is_eager: it is activated as soon as it is registered, and not only by its first call.
        is_available: an opaque state is served by another node when the actor's own is out of reach, at the price that
            both may write; the later one is kept, the other counted and put aside.
        in_order: actions that get kept messages one after the other, in the order in which they were published.
        revisions_max: earlier opaque states to keep; 0 for none.
        snapshot_interval_ms: the least time between two of them; 0 or less means the default.
        history_ms: for how long its events are kept; 0 for an actor without a history.
        follows: whose events it gets.
        handlers: details of the actions in `follows`.
        tells_states: its events are the states that its turns leave, in place of its calls.
        limits: (action, how many of its turns one host has beside each other): of jobs, and of TASK actors.
        retries: (action, its retry policy as a job, durable call or subscriber).
    """

    address: ActorAddress
    kind: Kind = Kind.NAMED
    is_stateful: bool = False
    state_type: str | None = None
    actions: frozenset[str] = frozenset()
    deactivation_timeout_ms: int = DEACTIVATION_TIMEOUT_MS
    initial: OpaqueState = NO_STATE
    write_level: Level | None = None
    channels: tuple[Channel, ...] = ()
    timers: tuple[tuple[str, int], ...] = ()
    crons: tuple[tuple[str, CronTimes], ...] = ()
    is_eager: bool = False
    is_available: bool = False
    in_order: frozenset[str] = frozenset()
    revisions_max: int = 0
    snapshot_interval_ms: int = SNAPSHOT_INTERVAL_MS
    history_ms: int = 0
    follows: tuple[Follow, ...] = ()
    handlers: tuple[Handler, ...] = ()
    tells_states: bool = False
    limits: tuple[tuple[str, int], ...] = ()
    retries: tuple[tuple[str, RetryPolicy], ...] = ()

    @property
    def type_name(self) -> str | None:
        """Name of the replicated data type, such as `PNCounter`; None for an actor without one."""
        if self.is_stateful and self.state_type and self.state_type.startswith(STATE_TYPE_PREFIX):
            return self.state_type.removeprefix(STATE_TYPE_PREFIX)
        return None

    @property
    def state(self) -> StateKind:
        """The kind of the actor's state."""
        if not self.is_stateful:
            return StateKind.NONE
        return StateKind.OPAQUE if self.type_name is None else StateKind.MERGED

    @property
    def entry_type(self) -> str | None:
        """Name of the data type of the entry that holds the state; None when there is none to hold."""
        return OPAQUE_TYPE if self.state is StateKind.OPAQUE else self.type_name

    @property
    def is_template(self) -> bool:
        """Instances can be spawned from it."""
        return self.kind is Kind.UNNAMED

    @property
    def has_instances(self) -> bool:
        """It never runs under its own name: it is a template, or a pool with members."""
        return self.kind in {Kind.UNNAMED, Kind.POOLED}

    @property
    def keeps_calls(self) -> bool:
        """Whether a call that changes its state is an event, if its action emits none."""
        return self.history_ms > 0 and not self.tells_states

    @property
    def idle_timeout_ns(self) -> int:
        """How long an activation without calls stays; Spawn's 0 and less mean the default."""
        timeout_ms = self.deactivation_timeout_ms
        return (timeout_ms if timeout_ms > 0 else DEACTIVATION_TIMEOUT_MS) * 1_000_000

    @property
    def revision_interval_ms(self) -> int:
        """The least time between two revisions; Spawn's 0 and less mean the default."""
        return self.snapshot_interval_ms if self.snapshot_interval_ms > 0 else SNAPSHOT_INTERVAL_MS

    @property
    def runs_apart(self) -> bool:
        """Each of its turns goes on beside the others, as Spawn's TASK actors have it."""
        return self.kind is Kind.TASK and self.state is StateKind.NONE

    def handler(self, action: str) -> Handler:
        """Returns the details of an action that follows events."""
        return next((each for each in self.handlers if each.action == action), Handler(action))

    def retry_policy(self, action: str) -> RetryPolicy | None:
        """Returns the retry policy that an action declares, or None."""
        return dict(self.retries).get(action)

    def beside_max(self, action: str) -> int:
        """How many turns of an action one host has at once, where they go on beside each other."""
        return dict(self.limits).get(action, JOB_CONCURRENCY_DEFAULT)

    @property
    def init_action(self) -> str | None:
        """The action that is called at each activation before anything else; None for none."""
        return next((action for action in INIT_ACTIONS if action in self.actions), None)

    @property
    def resolves(self) -> bool:
        """The actor wants to see the values of its opaque state that were written at two places at once."""
        return self.state is StateKind.OPAQUE and RESOLVE_ACTION in self.actions

    @property
    def answers_reads(self) -> bool:
        """Whether the read actions go to the host."""
        return not READ_ACTIONS.isdisjoint(self.actions)


def check_definitions(definitions: Iterable[ActorDefinition]) -> None:
    """Lets definitions pass that this version can run.

    Raises:
        RegistrationRefused: for the first definition that it can't run; names the change to make.
    """
    for definition in definitions:
        check_name("actor system", definition.address.system, SYSTEM_BYTES_MAX)
        check_name("actor", definition.address.name)
        if definition.address.system == MESH_SYSTEM:
            raise RegistrationRefused(f"actor system {MESH_SYSTEM!r} is the mesh's own; choose another name")
        if len(definition.actions) > ACTIONS_MAX:
            raise RegistrationRefused(
                f"at most {ACTIONS_MAX} actions expected, got {len(definition.actions)} for actor {definition.address}"
            )
        if len(definition.timers) + len(definition.crons) > TIMERS_MAX or any(
            period_ms < 1 for _, period_ms in definition.timers
        ):
            raise RegistrationRefused(
                f"actor {definition.address}: at most {TIMERS_MAX} timers of 1 ms or more expected, "
                f"got {len(definition.timers) + len(definition.crons)}, "
                f"the shortest of {min((period for _, period in definition.timers), default=0)} ms"
            )
        for action in definition.actions:
            check_name(f"action of actor {definition.address}", action)
        _check_channels(definition)
        _check_follows(definition)
        _check_history(definition)


def check_name(label: str, name: str, size_bytes_max: int = NAME_SIZE_BYTES_MAX) -> None:
    """Lets a name pass that can be one.

    Raises:
        RegistrationRefused: it can't; says why.
    """
    size = len(name.encode("utf-8", "surrogatepass"))
    if not 1 <= size <= size_bytes_max:
        raise RegistrationRefused(f"{label} name of 1 to {size_bytes_max} bytes expected, got {size} bytes")
    if not name.isprintable():
        raise RegistrationRefused(f"{label} name of printable characters expected, got {name[:64]!r}")


def _check_history(definition: ActorDefinition) -> None:
    if not definition.history_ms:
        return
    if definition.state is not StateKind.OPAQUE:
        raise RegistrationRefused(
            f"actor {definition.address}: a history needs an opaque state, whose changes have one order; those of a "
            "replicated one are told by crdtmesh watch and crdtmesh state explain"
        )
    level = definition.write_level
    if definition.is_available or (level is not None and level.kind not in (LevelKind.MAJORITY, LevelKind.ALL)):
        raise RegistrationRefused(
            f"actor {definition.address}: a history needs the placement owner and writes at majority or all: "
            "otherwise two nodes may write different events at one place"
        )


def _check_channels(definition: ActorDefinition) -> None:
    if len(definition.channels) > CHANNELS_MAX:
        raise RegistrationRefused(
            f"actor {definition.address}: at most {CHANNELS_MAX} channels expected, got {len(definition.channels)}"
        )
    for topic, action in definition.channels:
        check_name(f"topic of actor {definition.address}", topic)
        if action:
            check_name(f"action of actor {definition.address}", action)


def _check_follows(definition: ActorDefinition) -> None:
    if not definition.follows:
        return
    level = definition.write_level
    is_agreed = level is None or level.kind in (LevelKind.MAJORITY, LevelKind.ALL)
    if definition.state is not StateKind.OPAQUE or definition.is_available or not is_agreed:
        raise RegistrationRefused(
            f"actor {definition.address}: who follows others needs an opaque state, the placement owner, and writes at "
            "majority or all: otherwise two nodes may count one event"
        )
    if definition.has_instances:
        raise RegistrationRefused(f"actor {definition.address}: an actor with a name of its own can follow others")
    for follow in definition.follows:
        if follow.source == definition.address.name:
            raise RegistrationRefused(f"actor {definition.address} follows itself, which would never end")
