"""The state that all components of a runtime share.

Each component gets the kernel and the components that it calls directly. Some calls go against this dependency order.
For example, the router calls the life cycle, but the life cycle also needs the router to place calls again. Such calls
go through the callback table `takers`, which is keyed by `Need` and filled in `wiring`.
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
    """A kind of callback to a component that is constructed later. Each member's docstring describes the argument."""

    PLACE = enum.auto()
    """A turn that lost its target before it was dispatched, and must be placed again."""
    LATER = enum.auto()
    """A turn that is a delayed call, and must be stored until it is due."""
    SUBMIT = enum.auto()
    """A turn that submits a job, which is a durable call whose result is stored."""
    COMMAND = enum.auto()
    """A turn that is a command from one node to another, not a call of an action."""
    CONFIRM = enum.auto()
    """The key of an entry whose value must be confirmed under a new ballot."""
    UNROUTE = enum.auto()
    """A turn whose caller has stopped waiting. It may still have a pipe or a forward in flight."""
    RIGHTS = enum.auto()
    """An update that lacks rights of a bounded counter, which this node is about to reclaim."""
    EVENTS_LOST = enum.auto()
    """A notice of events that are about to be truncated or deleted. Projections may not have applied them."""
    VIEW = enum.auto()
    """A turn that calls a projection's view, which this node answers from its own copy of the rows."""
    ACTIVATED = enum.auto()
    """The definition of an actor that has just been activated."""


class Kernel:
    """Shared state of one runtime.

    Args:
        placement: where actors run, as this node sees it.
        replica: the replicated state.

    Attributes:
        now_ns, wall_ms: monotonic and wall-clock time, as last reported by the driver.
        live: the turns that have not ended, by number.
        timers: the timers of all components. The deadlines of turns are tracked separately.
        events: the events for the driver, in order.
        takers: the callbacks for each `Need`, in the order in which they are called.
        awaited_rights: bounded counters whose rights this node is about to reclaim from its earlier runs.
        view_tables: the projections for which this node's contracts declare views.
        name_of: returns the display name of a turn's caller.
        lease: says which durable work this node may start.
        is_missing: returns True if a majority has no link to the given node. Only then may that node's work be taken
            over (`durable.witnesses`).
        earlier_runs: the replica ids under which this node wrote before.
        records_owners: all nodes have `Ability.OWNERSHIP`. Until then, owners are computed from the members.
        keeps_work: all known nodes support schedules, jobs, durable messages and histories (`abilities`). While it is
            False, requests for these features are refused or wait.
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
        """Queues an event for the driver."""
        self.events.append(event)

    def pass_on(self, need: Need, subject: Any, now_ns: int) -> None:
        """Calls the callbacks for a need with its subject, synchronously."""
        for take in self.takers[need]:
            take(subject, now_ns)


def _name_of(turn: Turn) -> str:
    """Returns the address of the calling actor, or "". The runtime itself does not know the names of clients."""
    extra = turn.call[6]
    return "" if extra is None or extra.caller is None else str(extra.caller)
