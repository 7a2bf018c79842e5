"""The kinds of actor, their features, and the combinations that are refused. Every other combination must work.

`test_features.py` checks each cell, and `docs/reference/actor-kinds.md` is generated from this data.
"""

from collections.abc import Callable, Mapping
from enum import Enum
from typing import Any, Final, NamedTuple

from crdtmesh.sdk import PNCounter

FAMILIES: Final[Mapping[str, Mapping[str, Any]]] = {
    "single-writer": {"state": dict},
    "history": {"state": dict, "history": "9d"},
    "available": {"state": dict, "placement": "available"},
    "local": {"state": dict, "write": "local"},
    "CRDT": {"state": PNCounter},
    "stateless": {},
    "concurrent": {"concurrent": True},
}
"""The options of `System.actor` for each column whose actors can move between nodes."""

COLUMNS: Final[Mapping[str, Mapping[str, Any]]] = {**FAMILIES, "per-node": {"state": dict, "per_node": True}}
"""The options for all columns."""

_AT_MAJORITY: Final = ("single-writer", "history")


class Kind(NamedTuple):
    """A named actor of a family, or an instance of a template of that family."""

    family: str
    is_instance: bool

    @property
    def name(self) -> str:
        """The name of the actor that the tests declare for this kind."""
        if self == PER_NODE:
            return "n1"
        return f"{self.family}-instance" if self.is_instance else self.family

    @property
    def parent(self) -> str:
        """The name of that actor's template, if it has one."""
        return f"{self.family}-template" if self.is_instance else ""

    @property
    def state(self) -> type | None:
        """The class of its state."""
        return COLUMNS[self.family].get("state")


KINDS: Final = [Kind(family, is_instance) for family in FAMILIES for is_instance in (False, True)]

PER_NODE: Final = Kind("per-node", is_instance=True)
"""The first node's instance of a per-node actor. It neither moves nor can be deleted, so tests add it to `KINDS`."""


class Feature(Enum):
    """A row of the table. Its value is the row's heading."""

    CALL = "Calls, after `init`"
    ONE_WAY_CALL = "One-way calls"
    DELAYED_CALL = "Delayed calls from a client"
    OUTBOX_CALL = "Durable calls from a turn"
    ROUTE = "Pipes and forwards"
    RETRY = "Retry policies"
    TIMER = "`@timer(every=...)`"
    CRON = "`@timer(cron=...)`"
    SCHEDULE = "`client.schedule`"
    MESSAGE = "Messages"
    DURABLE_MESSAGE = "Durable messages"
    MESSAGE_REPLY = "Replies to its messages"
    JOB_REPLY = "Replies of its jobs"
    JOB = "Running jobs"
    ANSWERS = "`client.answers`"
    CHOSEN_NODE = "Calls with `node=`"
    SELF_DELETION = "`ctx.delete()`"
    TTL = "`ttl=`"
    REVISIONS = "`revisions=`"
    HISTORY = "`history=`"
    PROJECTION = "`@follows`"


class Refusal(NamedTuple):
    """Which kinds lack a feature.

    Attributes:
        needs: what the feature needs, for the reference.
        error: what a user gets otherwise, for the reference.
        pattern: matches the class and the message of that error.
    """

    applies_to: Callable[[Kind], bool]
    needs: str
    error: str
    pattern: str


REFUSALS: Final = {
    Feature.SCHEDULE: Refusal(
        applies_to=lambda kind: kind == PER_NODE,
        needs="An actor that is not per-node",
        error="`InvalidRequest`",
        pattern="InvalidRequest: .*per-node",
    ),
    Feature.JOB: Refusal(
        applies_to=lambda kind: kind.state is not None,
        needs="An actor without state that is not per-node",
        error="`InvalidRequest`",
        pattern="InvalidRequest: .*job",
    ),
    Feature.CHOSEN_NODE: Refusal(
        applies_to=lambda kind: kind.state is dict and kind != PER_NODE,
        needs="CRDT state, no state, or a per-node actor",
        error="`InvalidRequest`",
        pattern="InvalidRequest: .*node",
    ),
    Feature.SELF_DELETION: Refusal(
        applies_to=lambda kind: kind != Kind("single-writer", is_instance=True),
        needs="An instance whose state is written at a majority, without a history",
        error="`TypeError` in the handler",
        pattern="HandlerError: .*cannot delete itself",
    ),
    Feature.TTL: Refusal(
        applies_to=lambda kind: not kind.is_instance or kind.state is None or kind.family in ("history", "per-node"),
        needs="An instance of a template with a state other than a `BoundedCounter`, without a history",
        error="`DefinitionError`",
        pattern="DefinitionError: ttl",
    ),
    Feature.REVISIONS: Refusal(
        applies_to=lambda kind: kind.state is not dict,
        needs="Single-writer state, without `@applies`",
        error="`DefinitionError`",
        pattern="DefinitionError: .*revisions",
    ),
    Feature.HISTORY: Refusal(
        applies_to=lambda kind: kind.family not in _AT_MAJORITY,
        needs="Single-writer state that is written at a majority",
        error="`DefinitionError`",
        pattern="DefinitionError: history",
    ),
    Feature.PROJECTION: Refusal(
        applies_to=lambda kind: kind.is_instance or kind.family not in (*_AT_MAJORITY, "stateless"),
        needs="A named actor whose state is written at a majority. A stateless actor gets such a state.",
        error="`DefinitionError`, or the node refuses the host",
        pattern="DefinitionError: .*@follows|a projection needs|cannot follow other actors",
    ),
}


def works(feature: Feature, kind: Kind) -> bool:
    """Whether a kind of actor has a feature."""
    return feature not in REFUSALS or not REFUSALS[feature].applies_to(kind)
