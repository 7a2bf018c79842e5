"""Kernel of a runtime: the state that all of its parts share.

A part is given the kernel and, by name, the parts that it asks. Some questions go the other way: the life cycle has
calls that need another place, which the router finds, and the router asks the life cycle. These stand in the table
`takers`, by need, and are written down in one place: `wiring`.
"""

import enum
from collections.abc import Callable
from typing import Any, Final

from crdtmesh.crdts.counters.counter_bounded import BOUNDED_COUNTER
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.address import ActorAddress, state_key
from crdtmesh.runtime.events import Event
from crdtmesh.runtime.options import RuntimeOptions
from crdtmesh.runtime.registry.lease_view import LeaseView
from crdtmesh.runtime.registry.phases import TimedTask
from crdtmesh.runtime.registry.placement import Placement
from crdtmesh.runtime.registry.records import Turn
from crdtmesh.runtime.state.history.rows import ViewTable
from gossip.timers import Timers


class Need(enum.Enum):
    """A need of a part that a part made after it sees to, and the subject that is passed along."""

    PLACE = enum.auto()
    """The turn has lost its place before it was handed out."""
    LATER = enum.auto()
    """The turn is a call that is to be made later."""
    SUBMIT = enum.auto()
    """The turn is a call whose answer is to be kept."""
    COMMAND = enum.auto()
    """The turn is a command that a node sends to another one beside calls."""
    CONFIRM = enum.auto()
    """The value of an entry is to be confirmed under a new ballot."""
    UNROUTE = enum.auto()
    """Nobody waits for the reply to the turn any more, which another actor was to give."""
    RIGHTS = enum.auto()
    """The turn is an update that lacks rights of a bounded counter which this node is about to take back."""
    EVENTS_LOST = enum.auto()
    """Events are about to be truncated or deleted, and projections may not have applied them."""
    VIEW = enum.auto()
    """The turn is a call of a projection's view, which this node answers from its own copy of the rows."""
    ACTIVATED = enum.auto()
    """An actor of this definition came into memory."""


class Kernel:
    """Shared state of one runtime.

    Args:
        placement: where actors run, as this node sees it.
        replica: the replicated state.

    Attributes:
        now_ns, wall_ms: monotonic and wall-clock time, as the driver told last.
        live: the turns that have not ended, by number.
        timers: of all parts, but for the deadlines of turns.
        events: the events for the driver, in order.
        takers: by need, the functions that see to it, in this order.
        awaited_rights: bounded counters of which this node is about to take back the rights of its earlier runs.
        view_tables: the projections for which this node's contracts declare views.
        name_of: gives the name of a turn's caller, for people.
        lease: says which durable work this node may start.
        is_missing: whether a majority has no link to a node, which a takeover requires (`durable.witnesses`).
        earlier_runs: the replica ids under which this node wrote before.
        records_owners: all nodes have `Ability.OWNERSHIP`. Until then, owners are computed from the members.
        keeps_work: all nodes that could drop or misread them understand schedules, jobs, kept messages and histories
            (`abilities`); until then they are refused, or wait.
    """

    def __init__(self, options: RuntimeOptions, *, placement: Placement, replica: Replica, now_ns: int) -> None:
        self.options: Final = options
        self.placement: Final = placement
        self.replica: Final = replica
        self.now_ns, self.wall_ms = now_ns, 0
        self.live: Final[dict[int, Turn]] = {}
        self.timers: Final[Timers[TimedTask]] = Timers()
        self.events: list[Event] = []
        self.takers: Final[dict[Need, tuple[Callable[[Any, int], None], ...]]] = {}
        self.awaited_rights: frozenset[EntryKey] = frozenset()
        self.keeps_work = False
        self.view_tables: dict[ActorAddress, ViewTable] = {}
        self.records_owners = False
        self.is_missing: Callable[[str], bool] = lambda _: False
        self.earlier_runs: set[bytes] = set()
        self.lease: Final = LeaseView(replica.lease, placement.node, lambda: self.now_ns)
        self.name_of: Callable[[Turn], str] = _name_of

    @property
    def agreed_ms(self) -> int:
        """The voters' median wall clock, in Unix milliseconds. Use it for steps that cannot be undone."""
        return self.replica.lease.clock.median_ms(self.now_ns, self.wall_ms)

    def awaits_rights(self, address: ActorAddress) -> bool:
        """Whether an actor's state is one of the `awaited_rights`."""
        awaited = self.awaited_rights
        return bool(awaited) and EntryKey(address.system, state_key(address), BOUNDED_COUNTER.name) in awaited

    def emit(self, event: Event) -> None:
        """Tells the driver of something."""
        self.events.append(event)

    def pass_on(self, need: Need, subject: Any, now_ns: int) -> None:
        """Has a need seen to, now."""
        for take in self.takers[need]:
            take(subject, now_ns)


def _name_of(turn: Turn) -> str:
    """The actor that calls; nobody else has a name in here."""
    extra = turn.call[6]
    return "" if extra is None or extra.caller is None else str(extra.caller)
