"""The pauses of queues: which jobs, durable calls and durable messages must not start.

All pauses are in one add-wins set. They need no majority and no clock: a resume ends only the pauses that its node has
seen, so a pause wins over a concurrent resume. A resume leaves a record, because time limits restart with it.

An element is `[system, actor, action, at_ms, is_paused]`, and holds everything that has this name or this template.
A sixth field, the template, makes it the pause of one instance. The pause of a declared actor is stored in both
formats, with an empty sixth field. The second element exempts namesakes for as long as the first exists.
"""

from typing import Any, Final, NamedTuple

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.hidden import mesh_kinds
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.address import ActorAddress

PAUSES: Final[EntryKey] = mesh_kinds.PAUSED_QUEUES.key()

PAUSES_MAX: Final = 1_000
"""The most pauses, and the most records of resumes. Each change decodes them all, which takes some milliseconds."""


class Selector(NamedTuple):
    """Selects work by its target. An empty field matches everything.

    Attributes:
        actor: the name of an actor, of an instance or of a template.
        parent: the template of the instance `actor`. If both are equal, they select that actor without its instances.
        is_declared: `actor` names a declared actor or a template, so instances that have this name are not selected.
    """

    system: str = ""
    actor: str = ""
    action: str = ""
    parent: str = ""
    is_declared: bool = False

    @property
    def names(self) -> Selector:
        """The selector as an operator writes it, whether or not its actor is declared. It identifies a pause."""
        return self._replace(is_declared=False)

    @property
    def may_be_ambiguous(self) -> bool:
        """Whether it would select the instances of several templates that have the same name."""
        return bool(self.actor) and not (self.parent or self.is_declared)

    def matches(self, actor: ActorAddress, action: str) -> bool:
        """Whether the work for an action of an actor is selected."""
        if self.system not in ("", actor.system) or self.action not in ("", action):
            return False
        if self.parent:
            return self.actor == actor.name and self.parent == (actor.parent or actor.name)
        if self.is_declared:
            return self.actor == (actor.parent or actor.name)
        return self.actor in ("", actor.name, actor.parent)


class _StoredPause(NamedTuple):
    at_ms: int
    selector: Selector
    is_paused: bool

    def operations(self, name: str) -> list[Operation]:
        system, actor, action, parent, is_declared = self.selector
        short: list[Any] = [system, actor, action, self.at_ms, self.is_paused]
        elements = [[*short, parent] if parent else short]
        if is_declared:
            elements.append([*short, ""])
        return [Operation(name, (element,)) for element in elements]


class Pauses:
    """Says which queued work must wait. The selector of a pause always has a system and an actor.

    Attributes:
        since_ms: when each pause began, in Unix milliseconds, by `Selector.names`.
        withheld: the work that is being dropped, and until when (monotonic) it must not start at this node.
    """

    def __init__(self, replica: Replica) -> None:
        self._replica = replica
        self._records: list[_StoredPause] = []
        self._orphans: list[_StoredPause] = []
        self._paused: set[Selector] = set()
        self._resumed_ms: dict[Selector, int] = {}
        self.since_ms: dict[Selector, int] = {}
        self.withheld: dict[Selector, int] = {}
        self.load()

    def load(self) -> None:
        """Reads the pauses from the replica. Call it when `PAUSES` has changed."""
        view = self._replica.read(PAUSES)
        elements: Any = () if view is None else view.value()
        records: set[_StoredPause] = set()
        exemptions: list[_StoredPause] = []
        for element in elements:
            match element:
                case (str(system), str(actor), str(action), int(at_ms), bool(is_paused)):
                    records.add(_StoredPause(at_ms, Selector(system, actor, action), is_paused))
                case (str(system), str(actor), str(action), int(at_ms), bool(is_paused), str(parent)):
                    if not parent:
                        exemptions.append(
                            _StoredPause(at_ms, Selector(system, actor, action, is_declared=True), is_paused)
                        )
                    else:
                        records.add(_StoredPause(at_ms, Selector(system, actor, action, parent), is_paused))
        self._orphans = []  # stored data: exemptions whose pause 0.5.0 has removed; the next resume removes them
        for exemption in exemptions:
            short = exemption._replace(selector=exemption.selector.names)
            if short in records:
                records.remove(short)
                records.add(exemption)
            else:
                self._orphans.append(exemption)
        self._records = sorted(records)
        self._paused = {each.selector for each in self._records if each.is_paused}
        self.since_ms = {each.selector.names: each.at_ms for each in reversed(self._records) if each.is_paused}
        self._resumed_ms = {each.selector: each.at_ms for each in self._records if not each.is_paused}

    @property
    def holds_any(self) -> bool:
        """Whether any work is paused or withheld."""
        return bool(self.since_ms or self.withheld)

    def holds(self, actor: ActorAddress, action: str) -> bool:
        """Whether the work for an action must not start. The address of an instance must include its template."""
        if not self.holds_any:
            return False
        return bool(self.holding(actor, action)) or any(each.matches(actor, action) for each in self.withheld)

    def holding(self, actor: ActorAddress, action: str) -> list[Selector]:
        """Returns the pauses that apply to an action."""
        return [each for each in _selectors_of(actor, action) if each in self._paused]

    def age_ms(self, actor: ActorAddress, action: str, due_ms: int, now_ms: int) -> int:
        """Returns for how long a task has been free to run: since its due time, or since its queue was resumed."""
        if self.holds(actor, action):
            return 0
        if not self._resumed_ms:
            return now_ms - due_ms
        resumed_ms = max([self._resumed_ms.get(each, 0) for each in _selectors_of(actor, action)])
        return now_ms - max(due_ms, resumed_ms)

    def covered_by(self, selector: Selector) -> list[Selector]:
        """Returns the pauses that a resume ends. Resuming an actor also resumes its actions."""
        names = selector.names
        return [each for each in self.since_ms if names in (each, each._replace(action=""))]

    def pause(self, selector: Selector, *, now_ms: int, wall_ms: int) -> None:
        """Stores a pause. An existing pause is added again, so that it survives a resume that is still in transit.

        Raises:
            CrdtError, ReplicationError: nothing was changed.
        """
        existing = (each for each in self._records if each.is_paused and each.selector.names == selector.names)
        record = next(existing, _StoredPause(now_ms, selector, True))
        self._replica.update(PAUSES, record.operations("add"), ticket=None, wall_ms=wall_ms)
        self.load()

    def resume(self, selector: Selector, *, now_ms: int, wall_ms: int) -> None:
        """Ends the pauses that `covered_by` returns.

        Raises:
            CrdtError, ReplicationError: nothing was changed.
        """
        ended = set(self.covered_by(selector))
        if not ended:
            return
        ended.add(selector.names)
        outdated = [each for each in self._records if each.selector.names in ended]
        # Time limits restart for exactly the work that was held.
        is_declared = all(each.selector.is_declared for each in outdated if each.is_paused)
        outdated += [each for each in self._records if not each.is_paused][:-PAUSES_MAX]
        operations = [step for each in dict.fromkeys(outdated + self._orphans) for step in each.operations("remove")]
        operations += _StoredPause(now_ms, selector._replace(is_declared=is_declared), False).operations("add")
        self._replica.update(PAUSES, operations, ticket=None, wall_ms=wall_ms)
        self.load()


def _selectors_of(actor: ActorAddress, action: str) -> list[Selector]:
    """Returns the selectors under which a pause would apply to an action."""
    declared = actor.parent or actor.name
    found: list[Selector] = []
    for each in ("", action):
        found += [Selector(actor.system, declared, each), Selector(actor.system, declared, each, is_declared=True)]
        found.append(Selector(actor.system, actor.name, each, declared))
        if actor.parent:
            found.append(Selector(actor.system, actor.name, each))
    return found
