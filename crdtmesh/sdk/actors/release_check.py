"""Judges whether a release can read the states and the queued work that a mesh has stored. No handler runs."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, Literal, TypeAlias

from crdtmesh.sdk.actors.binding import BindingError
from crdtmesh.sdk.actors.opaque import OpaqueType, StateUnreadable
from crdtmesh.sdk.actors.system import ActorSpec, System
from crdtmesh.wire.gen.crdtmesh.v1.actors_pb2 import StoredItem
from crdtmesh.wire.payloads import PayloadError

Problem: TypeAlias = Literal["refused", "undeclared", "unreadable_state", "unreadable_work", "unknown_fields"]

# The node answers these itself if an actor does not declare them.
_BUILT_IN_READS: Final = frozenset({"get", "Get", "get_state", "getState", "GetState"})

_FIELDS_SHOWN: Final = 5


@dataclass(slots=True, kw_only=True)
class Finding:
    """One problem of one actor or template, with the first example of it.

    Attributes:
        actor: the declared name; empty for a refusal, whose message names the actor.
        action: the action of queued work; otherwise empty.
        instance: the example's name, if it is an instance of a template.
        count: how many states or tasks have the problem.
    """

    problem: Problem
    actor: str = ""
    action: str = ""
    instance: str = ""
    message: str
    count: int = 1

    @property
    def is_unsafe(self) -> bool:
        """Whether the release should not be deployed. Unknown fields are only a warning, because hosts keep them."""
        return self.problem != "unknown_fields"


class ReleaseCheck:
    """Collects the findings for one release. Its memory grows with the declared names, not with the data.

    Attributes:
        states, tasks: how many were checked.
    """

    def __init__(self, system: System) -> None:
        self.states = self.tasks = 0
        self._system = system
        self._refusals: list[Finding] = []
        self._found: dict[tuple[Problem, str, str], Finding] = {}

    @property
    def findings(self) -> list[Finding]:
        """The findings so far, refusals first."""
        return [*self._refusals, *self._found.values()]

    def add_refusal(self, message: str) -> None:
        """Records why the mesh would refuse the release."""
        self._refusals.append(Finding(problem="refused", message=message))

    def check(self, item: StoredItem) -> None:
        """Tries to read a state or a task as a host of the release would."""
        is_state = item.kind == "state"
        self.states += is_state
        self.tasks += not is_state
        spec = self._system.actors.get(item.actor.parent or item.actor.name)
        if spec is None:
            what = "state" if is_state else "queued work"
            self._add("undeclared", item, f"it has {what}, but the release lacks the actor; if it is renamed, add was=")
        elif is_state:
            self._check_state(spec, item)
        else:
            self._check_task(spec, item)

    def _check_state(self, spec: ActorSpec, item: StoredItem) -> None:
        stored, declared = item.data_type or "single-writer", _state_kind(spec)
        if stored != declared:
            self._add("unreadable_state", item, f"it has {stored} state, but the release declares {declared} state")
        elif isinstance(spec.state, OpaqueType):
            try:
                paths = spec.state.read(item.value.type_url, item.value.value).unknown.paths
            except StateUnreadable as error:
                self._add("unreadable_state", item, str(error))
                return
            if paths:
                fields = ", ".join(paths[:_FIELDS_SHOWN])
                advice = "they are kept, but a renamed field needs @evolves(upcast=...)"
                self._add("unknown_fields", item, f"{spec.state.name} lacks the stored fields {fields}; {advice}")

    def _check_task(self, spec: ActorSpec, item: StoredItem) -> None:
        action = spec.actions.get(item.action)
        if action is None:
            if item.action not in _BUILT_IN_READS:
                message = f"a {item.kind} waits, but the release lacks the action; if it is renamed, add was="
                self._add("undeclared", item, message)
        elif item.kind == "job" and spec.state is not None:
            self._add("unreadable_work", item, "a job waits, but only an actor without state can run jobs")
        else:
            try:
                action.signature.read(item.value.type_url, item.value.value, is_queued=True)
            except (BindingError, PayloadError) as error:
                self._add("unreadable_work", item, f"a {item.kind} does not fit: {error}")

    def _add(self, problem: Problem, item: StoredItem, message: str) -> None:
        name, parent = item.actor.name, item.actor.parent
        key = problem, parent or name, item.action
        if key in self._found:
            self._found[key].count += 1
            return
        self._found[key] = Finding(
            problem=problem, actor=parent or name, action=item.action, instance=name if parent else "", message=message
        )


def _state_kind(spec: ActorSpec) -> str:
    if spec.state is None:
        return "no"
    return "single-writer" if isinstance(spec.state, OpaqueType) else spec.state.type_name
