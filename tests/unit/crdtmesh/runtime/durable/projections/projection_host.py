"""A host for a projection and its sources, which keeps a copy of the projection's state as an SDK does."""

from collections import deque
from typing import NamedTuple

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import StateUpdate, TurnEffects
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.state.history.recording import Emitted
from crdtmesh.runtime.state.opaque_state import OpaqueState
from crdtmesh.runtime.workflow import Invocation, Workflow
from tests.unit.crdtmesh.runtime.durable.projections.projections_helpers import SALES, SALES_KEY, sales
from tests.unit.crdtmesh.runtime.mesh import ECHO, SYSTEM, TYPE_URL

RAISES = "raises"
"""The handler fails, and the host rolls its copy back."""

REFUSED = "refused"
"""The handler succeeds, but the node refuses its result."""


class Queued(NamedTuple):
    number: int
    action: str
    event: str
    after_turn: int


class ProjectionHost:
    """Runs the projection `sales`, whose state lists its events. Any action but `echo` is a query.

    Attributes:
        fate: returns how the handler ends for an event: `RAISES`, `REFUSED`, or "" for success.
        obeys_chains: it gives back a chained turn whose predecessor has not succeeded.
        has_effects: each event requests a durable call of `echo`.
        runs: the events for which the handler has run.
    """

    def __init__(self, node, *, chains=True):
        self.node = node
        self.host = node.connect(sales())
        if chains:
            node.runtime.host_supports(self.host.id, chains=True)
        self.fate = lambda event: ""
        self.obeys_chains = True
        self.has_effects = False
        self.runs = []
        self._queue = deque()
        self._copy = b""
        self._succeeded = 0

    def waiting(self):
        """Reads the node's messages, and returns the turns that have not run."""
        for columns in self.node.turns.pop(self.host.id, []):
            self._queue += columns.states
            for number, action, payload in zip(columns.turns, columns.actions, columns.payloads, strict=True):
                self._queue.append(Queued(number, action, payload.decode(), columns.predecessors.get(number, 0)))
            recalled = [each for each in self._queue if isinstance(each, Queued) and each.number in columns.recalled]
            for turn in recalled:
                self._queue.remove(turn)
            self.host.answer([], [(turn.number, "given back", ErrorCode.NO_HOST) for turn in recalled])
        return [each for each in self._queue if isinstance(each, Queued)]

    def run(self, count):
        """Runs up to `count` turns, and answers them in one message."""
        answers, failures = [], []
        self.waiting()
        while self._queue and len(answers) + len(failures) < count:
            item = self._queue.popleft()
            if isinstance(item, StateUpdate):
                self._copy = item.opaque.data
            elif self.obeys_chains and item.after_turn not in (0, self._succeeded):
                failures.append((item.number, "given back", ErrorCode.NO_HOST))
            elif (changes := self._handle(item)) is None:
                failures.append((item.number, f"no such item: {item.event}", ErrorCode.HANDLER_ERROR))
            else:
                self._succeeded = item.number
                answers.append((item.number, TYPE_URL, self._copy, changes))
        self.host.answer(answers, failures)

    def _handle(self, turn):
        if turn.action != "echo":
            return ()
        self.runs.append(turn.event)
        fate = self.fate(turn.event)
        if fate == RAISES:
            return None
        self._copy += f"{turn.event} ".encode()
        effect = Invocation(ECHO, "echo", TYPE_URL, turn.event.encode(), True, SALES, {}, self.node.wall_ms, ())
        workflow = Workflow([effect], None, None) if self.has_effects else None
        return TurnEffects([Operation("explode")] if fate == REFUSED else (), OpaqueState("t", self._copy), workflow)


def emit(host, cart, count, deliver=lambda: None):
    """Makes a cart emit its name with the numbers below `count`. `deliver` carries the messages between nodes."""
    host.node.call(ActorAddress(SYSTEM, cart, "cart"), "add")
    deliver()
    (turn,) = host.take()
    events = [Emitted("Put", TYPE_URL, f"{cart}{number}".encode()) for number in range(count)]
    host.answer([(turn.number, TYPE_URL, b"", TurnEffects(state=OpaqueState("t", b"full"), events=events))], [])
    deliver()


def applied(node):
    """Returns the events in the projection's state on a node."""
    entry = node.replica.read(SALES_KEY)
    return [] if entry is None else opaque.from_plain(opaque.current(entry.store)).data.decode().split()
