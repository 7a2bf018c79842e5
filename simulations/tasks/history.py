"""The history of one run's durable calls, and the periods in which each node had a problem."""

from dataclasses import dataclass, field

from simulations.checks.connectivity import Connectivity
from simulations.clients.history import Outcome


@dataclass(slots=True, kw_only=True)
class Task:
    """One durable call.

    Attributes:
        number: the call's argument, which identifies it.
        node: where it was submitted.
        target: the name of its actor.
        is_relayed: a stateless actor requests it as an outbox call; otherwise a client sends it.
        is_forwarded: a first turn of its actor forwards it to the action that does the work.
        delay_ms: the delay until it is due.
        work_ms: how long its handler takes.
        failing: the number of initial attempts in which its handler raises.
        is_poison: its handler kills its host.
        cancel_ms: the time from the acknowledgement until a client cancels it; None for never.
        cancelled_ns: when a cancellation returned True; None if none did.
    """

    number: int = 0
    node: str
    target: str
    is_relayed: bool = False
    is_forwarded: bool = False
    delay_ms: int = 0
    work_ms: int = 0
    failing: int = 0
    is_poison: bool = False
    cancel_ms: int | None = None
    sent_ns: int = 0
    outcome: Outcome = Outcome.OPEN
    answered_ns: int = 0
    cancel_outcome: Outcome | None = None
    cancelled_ns: int | None = None
    runs: list[TaskRun] = field(default_factory=list)

    @property
    def has_succeeded(self) -> bool:
        """Whether a handler has finished it."""
        return any(run.has_succeeded for run in self.runs)

    @property
    def may_be_cancelled(self) -> bool:
        """Whether a cancellation has succeeded, or may have."""
        return self.cancelled_ns is not None or self.cancel_outcome in (Outcome.OPEN, Outcome.UNKNOWN)


@dataclass(slots=True, kw_only=True)
class TaskRun:
    """One execution of a handler."""

    node: str
    began_ns: int
    attempt: int
    operation_id: str
    has_raised: bool = False
    has_succeeded: bool = False


class FaultIntervals:
    """The sampled periods in which each node had one kind of problem, such as being isolated."""

    def __init__(self) -> None:
        self._spans: dict[str, list[list[int]]] = {}

    def add(self, node: str, first_ns: int, last_ns: int) -> None:
        """Records that a node had the problem during an interval."""
        spans = self._spans.setdefault(node, [])
        if spans and first_ns <= spans[-1][1]:
            spans[-1][1] = max(spans[-1][1], last_ns)
        else:
            spans.append([first_ns, last_ns])

    def during(self, node: str, first_ns: int, last_ns: int) -> bool:
        """Whether the node had the problem at any time in the interval."""
        return any(begin <= last_ns and first_ns <= end for begin, end in self._spans.get(node, ()))

    def throughout(self, node: str, first_ns: int, last_ns: int) -> bool:
        """Whether the node had the problem throughout the interval."""
        return any(begin <= first_ns and last_ns <= end for begin, end in self._spans.get(node, ()))

    def anywhere(self, first_ns: int, last_ns: int) -> bool:
        """Whether any node had the problem at any time in the interval."""
        return any(self.during(node, first_ns, last_ns) for node in self._spans)


@dataclass(slots=True)
class TaskHistory:
    """Everything that the checkers of durable calls need.

    Attributes:
        failed: when a node was down, read-only or without its lease, had lost its host, or was considered dead.
        isolated: when a node was running, but had links to less than a majority of three or more voters.
        unlinked: when a node lacked a link to a running node.
        hostless: when a node had no host.
        connectivity: which nodes formed a connected majority.
        voters_min: the size of the shortest voter list with several voters that any node has had.
        has_good_links: whether links and disks have no random losses or delays.
    """

    tasks: list[Task] = field(default_factory=list)
    failed: FaultIntervals = field(default_factory=FaultIntervals)
    isolated: FaultIntervals = field(default_factory=FaultIntervals)
    unlinked: FaultIntervals = field(default_factory=FaultIntervals)
    hostless: FaultIntervals = field(default_factory=FaultIntervals)
    connectivity: Connectivity = field(default_factory=Connectivity)
    voters_min: int = 64
    has_good_links: bool = False

    def is_fault_free(self, first_ns: int, last_ns: int) -> bool:
        """Whether all nodes were healthy and linked during this time."""
        return not (self.failed.anywhere(first_ns, last_ns) or self.unlinked.anywhere(first_ns, last_ns))
