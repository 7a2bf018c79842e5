"""Judges whether a release can read the states and the queued work that a mesh has stored. No handler runs."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from typing import Any, Final, Literal, TypeAlias

from crdtmesh.common.call_metadata import READ_ACTIONS
from crdtmesh.common.field_paths import declared_paths
from crdtmesh.sdk.actors.binding import BindingError
from crdtmesh.sdk.actors.schemas.json_schema import action_schemas
from crdtmesh.sdk.actors.system import ActorSpec, System
from crdtmesh.sdk.stored_states.opaque import LoadedState, OpaqueType, StateUnreadable
from crdtmesh.sdk.stored_states.stored_fields import StoredField
from crdtmesh.sdk.values.other_fields import OtherFields
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1.actors_pb2 import StoredItem
from crdtmesh.wire.payloads import PayloadError, carrying_bytes
from crdtmesh.wire.tags import REVISIONS_TAG

Problem: TypeAlias = Literal[
    "refused", "undeclared", "unreadable_state", "unreadable_work", "blocking_fields", "unknown_fields"
]

_FIELDS_SHOWN: Final = 5


@dataclass(slots=True, kw_only=True)
class Finding:
    """One problem of one actor or template, with the first example of it.

    Attributes:
        actor: the declared name; empty for a refusal, whose message names the actor.
        action: the action of queued work; otherwise empty.
        instance: the example's name, if it is an instance of a template.
        count: how many states, values or tasks have the problem.
    """

    problem: Problem
    actor: str = ""
    action: str = ""
    instance: str = ""
    message: str
    count: int = 1

    @property
    def is_unsafe(self) -> bool:
        """Whether the release should not be deployed. Unknown fields are kept, as after a rollback, so they warn."""
        return self.problem not in {"blocking_fields", "unknown_fields"}


class ReleaseCheck:
    """Collects the findings for one release. Its memory grows with the declared names, not with the data.

    Attributes:
        states, tasks: how many were checked.
    """

    def __init__(self, system: System) -> None:
        self.states = self.tasks = 0
        self._system = system
        self._own_fields = {(each.actor, each.action): declared_paths(each.argument) for each in action_schemas(system)}
        self._refusals: list[Finding] = []
        self._found: dict[tuple[Problem, str, str], Finding] = {}
        self._unchecked: dict[str, None] = {}

    @property
    def findings(self) -> list[Finding]:
        """The findings so far, refusals first."""
        return [*self._refusals, *self._found.values()]

    @property
    def unchecked(self) -> list[str]:
        """Describes what the release will read, but the check has not tried."""
        found = []
        for name, spec in self._system.actors.items():
            if spec.has_history:
                found.append(f"the stored events and base snapshots of {name}")
            if any(action.follows for action in spec.actions.values()):
                found.append(f"the events that the projection {name} has yet to apply")
            if REVISIONS_TAG in spec.settings:
                found.append(f"the earlier revisions of {name}")
        return [*found, *self._unchecked]

    def add_refusal(self, message: str) -> None:
        """Records why the mesh would refuse the release."""
        self._refusals.append(Finding(problem="refused", message=message))

    def check(self, item: StoredItem) -> None:
        """Tries to read a state or a task as a host of the release would."""
        is_state = item.kind == "state"
        self.states += is_state
        self.tasks += not is_state and item.kind != "reply"
        spec = self._system.actors.get(item.actor.parent or item.actor.name)
        if spec is None:
            what = "state" if is_state else "queued work"
            self._add("undeclared", item, f"it has {what}, but the release lacks the actor; if it is renamed, add was=")
        elif is_state:
            self._check_state(spec, item)
        elif item.kind == "reply":
            self._check_reply(spec, item)
        else:
            self._check_task(spec, item)

    def _check_state(self, spec: ActorSpec, item: StoredItem) -> None:
        stored, declared = item.data_type or "single-writer", _state_kind(spec)
        if stored != declared:
            self._add("unreadable_state", item, f"it has {stored} state, but the release declares {declared} state")
        elif isinstance(spec.state, OpaqueType):
            self._check_value(spec.state, item, partial(spec.state.read, item.value.type_url, item.value.value))
        elif isinstance(of := getattr(spec.state, "of", None), OpaqueType):
            if not item.HasField("crdt_value"):
                self._unchecked[f"the values of {spec.name}, which the node has not sent"] = None
                return
            with carrying_bytes():
                for value in _objects_in(item):
                    self._check_value(of, item, partial(of.read_record, value))

    def _check_value(self, kind: OpaqueType, item: StoredItem, read: Callable[[], LoadedState]) -> None:
        unknown: list[StoredField] = []

        def record(field: StoredField) -> bool:
            unknown.append(field)
            return False

        try:
            kind.rewritten(read(), record)
        except (StateUnreadable, PayloadError) as error:
            self._add("unreadable_state", item, str(error))
            return
        # The values of a CRDT are written one by one, and `actors migrate` leaves them alone.
        if blocking := _names(field for field in unknown if field.may_block and not item.data_type):
            message = (
                f"{kind.name} lacks the stored fields {', '.join(blocking)}; they are kept, but a turn that replaces "
                "their objects with edited copies may be refused, until a release declares them again or "
                "`crdtmesh actors migrate` removes them"
            )
            self._add("blocking_fields", item, message)
        elif unknown:
            advice = "they are kept, but a renamed field needs @evolves(upcast=...)"
            self._add(
                "unknown_fields", item, f"{kind.name} lacks the stored fields {', '.join(_names(unknown))}; {advice}"
            )

    def _check_reply(self, spec: ActorSpec, item: StoredItem) -> None:
        """Checks the reply action of a waiting job or message. Its argument does not exist yet."""
        if item.action not in spec.actions:
            message = "waiting work has this reply action, but the release lacks it; if it is renamed, add was="
            self._add("undeclared", item, message)
        else:
            self._unchecked[f"the results that {spec.name} {item.action} will get as a reply action"] = None

    def _check_task(self, spec: ActorSpec, item: StoredItem) -> None:
        action = spec.actions.get(item.action)
        if action is None:
            if item.action not in READ_ACTIONS:
                message = f"a {item.kind} waits, but the release lacks the action; if it is renamed, add was="
                self._add("undeclared", item, message)
        elif item.kind == "job" and spec.state is not None:
            self._add("unreadable_work", item, "a job waits, but only an actor without state can run jobs")
        else:
            others = self._other_fields(spec, item)
            try:
                if item.is_outcome:
                    action.signature.read_outcome(item.value.type_url, item.value.value, others)
                else:
                    action.signature.read(item.value.type_url, item.value.value, is_queued=True, other_fields=others)
            except (BindingError, PayloadError) as error:
                self._add("unreadable_work", item, f"a {item.kind} does not fit: {error}")

    def _other_fields(self, spec: ActorSpec, item: StoredItem) -> OtherFields | None:
        """Returns what the node would tell a host of the release; see `binding.may_ignore_unknown`."""
        own = self._own_fields.get((spec.name, item.action))
        if own is None or not item.HasField("declared_fields"):
            return None
        return OtherFields([path for path in item.declared_fields.paths if path not in own], item.ignored_fields)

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


def _names(fields: Iterable[StoredField]) -> list[str]:
    return list(dict.fromkeys(".".join(field.path) for field in fields))[:_FIELDS_SHOWN]


def _objects_in(item: StoredItem) -> Iterable[Any]:
    """Returns the values of a typed map or register."""
    value: Any = values.plain_from_value(item.crdt_value)[1]
    if item.data_type == "LWWMap":
        return list(value.values())
    if item.data_type == "MVRegister":
        return list(value)
    return [] if value is None else [value]
