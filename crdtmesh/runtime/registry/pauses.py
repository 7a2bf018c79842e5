"""The pauses of queues: which jobs, durable calls and durable messages must not start.

All pauses are in one add-wins set. They need no majority and no clock: a resume ends only the pauses that its node has
seen, so a pause wins over a concurrent resume. A resume leaves a record, because time limits restart with it.
"""

from typing import Any, Final, NamedTuple

from crdtmesh.common.entry_keys import MESH_SYSTEM
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.address import ActorAddress

PAUSES: Final = EntryKey(MESH_SYSTEM, "pauses", "ORSet")

PAUSES_MAX: Final = 1_000
"""The most pauses, and the most records of resumes. Each change decodes them all, which takes some milliseconds."""


class Selector(NamedTuple):
    """Selects work by its target. `actor` names an actor or a template. An empty field matches everything."""

    system: str = ""
    actor: str = ""
    action: str = ""

    def matches(self, actor: ActorAddress, action: str) -> bool:
        """Whether the work for an action of an actor is selected."""
        is_actor = self.system in ("", actor.system) and self.actor in ("", actor.name, actor.parent)
        return is_actor and self.action in ("", action)


class _Record(NamedTuple):
    at_ms: int
    selector: Selector
    is_paused: bool

    def operation(self, name: str) -> Operation:
        return Operation(name, ([*self.selector, self.at_ms, self.is_paused],))


class Pauses:
    """Says which queued work must wait. The selector of a pause always has a system and an actor.

    Attributes:
        since_ms: when each pause began, in Unix milliseconds.
        withheld: the work that is being dropped, and until when (monotonic) it must not start at this node.
    """

    def __init__(self, replica: Replica) -> None:
        self._replica = replica
        self._records: list[_Record] = []
        self._resumed_ms: dict[Selector, int] = {}
        self.since_ms: dict[Selector, int] = {}
        self.withheld: dict[Selector, int] = {}
        self.load()

    def load(self) -> None:
        """Reads the pauses from the replica. Call it when `PAUSES` has changed."""
        view = self._replica.read(PAUSES)
        elements: Any = () if view is None else view.value()
        self._records = []
        for element in elements:
            match element:
                case (str(system), str(actor), str(action), int(at_ms), bool(is_paused)):
                    self._records.append(_Record(at_ms, Selector(system, actor, action), is_paused))
        self._records.sort()
        self.since_ms = {each.selector: each.at_ms for each in reversed(self._records) if each.is_paused}
        self._resumed_ms = {each.selector: each.at_ms for each in self._records if not each.is_paused}

    @property
    def holds_any(self) -> bool:
        """Whether any work is paused or withheld."""
        return bool(self.since_ms or self.withheld)

    def holds(self, actor: ActorAddress, action: str) -> bool:
        """Whether the work for an action must not start. The address of an instance must include its template."""
        if not self.holds_any:
            return False
        is_paused = any(each in self.since_ms for each in _selectors_of(actor, action))
        return is_paused or any(each.matches(actor, action) for each in self.withheld)

    def age_ms(self, actor: ActorAddress, action: str, due_ms: int, now_ms: int) -> int:
        """Returns for how long a task has been free to run: since its due time, or since its queue was resumed."""
        if self.holds(actor, action):
            return 0
        resumed_ms = max([self._resumed_ms.get(each, 0) for each in _selectors_of(actor, action)])
        return now_ms - max(due_ms, resumed_ms)

    def covered_by(self, selector: Selector) -> list[Selector]:
        """Returns the pauses that a resume ends. Resuming an actor also resumes its actions."""
        return [each for each in self.since_ms if selector in (each, each._replace(action=""))]

    def pause(self, selector: Selector, *, now_ms: int, wall_ms: int) -> None:
        """Stores a pause. An existing pause is added again, so that it survives a resume that is still in transit.

        Raises:
            CrdtError, ReplicationError: nothing was changed.
        """
        record = _Record(self.since_ms.get(selector, now_ms), selector, True)
        self._replica.update(PAUSES, [record.operation("add")], ticket=None, wall_ms=wall_ms)
        self.load()

    def resume(self, selector: Selector, *, now_ms: int, wall_ms: int) -> None:
        """Ends the pauses that `covered_by` returns.

        Raises:
            CrdtError, ReplicationError: nothing was changed.
        """
        ended = set(self.covered_by(selector))
        if not ended:
            return
        outdated = [each for each in self._records if each.selector in ended or each.selector == selector]
        outdated += [each for each in self._records if not each.is_paused][:-PAUSES_MAX]
        operations = [each.operation("remove") for each in dict.fromkeys(outdated)]
        operations.append(_Record(now_ms, selector, False).operation("add"))
        self._replica.update(PAUSES, operations, ticket=None, wall_ms=wall_ms)
        self.load()


def _selectors_of(actor: ActorAddress, action: str) -> list[Selector]:
    """Returns the selectors under which a pause would apply to an action."""
    return [Selector(actor.system, name, each) for name in (actor.name, actor.parent) if name for each in ("", action)]
