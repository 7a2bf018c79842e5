"""An application as data: its actors, its work, and what its operator does. `handlers` and `driver` interpret it.

Each piece of work is a tree of calls, and each call has an action of its own. The default of a field is its simplest
value, which `shrinker` tries and `source` leaves out.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

# --- kinds of actors

STATELESS = ("stateless", "concurrent")
CRDTS = ("set", "document")
SINGLE_WRITERS = ("single", "history", "projection")
"""The kinds that apply an operation id once. `write="local"` and `placement="available"` give that up."""
KINDS = (*STATELESS, *CRDTS, *SINGLE_WRITERS, "local", "available")
PER_NODE = "per-node"
"""Has a single-writer state, and is called at `OWN_NODE`. It is not in `KINDS`, because only `offline` draws it."""
OWN_NODE = "n1"
EXPIRING = (*CRDTS, "single", "local", "available")

# --- how a call is made

REQUESTS = ("client", "client with id", "contract")
"""A client waits for the reply. With an operation id it retries, and "contract" also marks a user's gRPC service."""
WITH_ID = ("client with id", "contract")
ONE_WAY = ("one-way", "plain message")
MESSAGES = ("plain message", "message", "ordered message")
TASKS = ("durable", "delayed", "job", "message", "ordered message", "schedule")
MAY_EXPIRE = ("durable", "delayed", "message", "ordered message")
NESTED = ("nested", "named")
ROUTES = ("pipe", "forward")
ORIGINS = (*REQUESTS, *ONE_WAY, *TASKS)
EFFECTS = (*ONE_WAY, "durable", "delayed", "job", "message", "ordered message", "event")

FAULTS = ("crash host", "crash node", "stop node", "freeze node", "partition", "disconnect")

RETRIES = ("retry", "force")
"""Of dead letters."""

LONG_PARTITION_S = 750
"""Outlasts the deduplication window."""

PARTINGS = ("broken link", "removal", "restore", "postponement")
"""What a long partition may be combined with."""

NAMINGS = ("replace", "cancel and replace")

SENDINGS = ("in turn", "together", "twice")
EVERY_NODE = "*"

LATE_S = 7_200
"""Work and operations from this time on start only when all earlier work has come to rest."""


@dataclass(frozen=True)
class Actor:
    """A named actor, or a template with one instance. A remote actor has a host only at the last node."""

    name: str
    kind: str = "single"
    is_template: bool = False
    ttl_s: int = 0
    is_remote: bool = False


@dataclass(frozen=True)
class Write:
    """Adds the name of this run to the state."""


@dataclass(frozen=True)
class Read:
    """Returns whether the state has a write of this action, for the same copy."""

    action: str


@dataclass(frozen=True)
class Delete:
    """Calls `ctx.delete()`."""


@dataclass(frozen=True)
class Wait:
    """Sleeps, in the first run of the first copy."""

    duration_s: float


@dataclass(frozen=True)
class Fail:
    """Raises in the first runs of the first copy: an "error", a "refusal", a "status", "retry in 2s" or "in 1h"."""

    how: str = "error"
    times: int = 1


@dataclass(frozen=True)
class Fault:
    """Starts a fault in the first run of the first copy, by default at the node that runs it.

    With a delay, the fault may strike between the handler's end and its commit, route or reply.
    """

    kind: str = "crash host"
    duration_s: int = 1
    delay_ms: int = 0
    node: str = ""


@dataclass(frozen=True)
class Policy:
    """The arguments of an action's `Retry`."""

    attempts: int = 30
    repeat_calls: bool = False


@dataclass(frozen=True)
class Call:
    """A call of an action, with the steps of its handler. A route is the last step.

    Attributes:
        by: how the call is made.
        catch: what the handler does if this nested call fails: "ignore" it, "retry" after `unknown`, or "compensate"
            by the nested call `undo` and raise again. By default the error is not caught.
        times: how many equal calls the handler makes in one turn. Each is an operation of its own.
        naming: one of `NAMINGS`, if this delayed call has a call id. It then waits longer than any retry.
        expires_s: the expiry of a client's call or message that is made in one of the ways `MAY_EXPIRE`.
    """

    by: str
    actor: str
    action: str
    steps: tuple[Write | Read | Delete | Wait | Fail | Fault | Call, ...] = ()
    policy: Policy | None = None
    timeout_s: int = 0
    catch: str = ""
    undo: Call | None = None
    times: int = 1
    naming: str = ""
    expires_s: int = 0

    @property
    def calls(self) -> list[Call]:
        """The calls that the handler may make."""
        steps = [step for step in self.steps if isinstance(step, Call)]
        return [*steps, *[step.undo for step in steps if step.undo]]

    @property
    def route(self) -> Call | None:
        return next((call for call in self.calls if call.by in ROUTES), None)

    @property
    def repeats_calls(self) -> bool:
        return self.policy is not None and self.policy.repeat_calls


@dataclass(frozen=True)
class Work:
    """A client makes a call, once for each copy. The number of the copy is the argument.

    Attributes:
        node: where the client calls. With `EVERY_NODE`, each copy goes to the next node.
        sending: the copies are sent "in turn", or "together". With "twice" they are sent together, and each as a double
            click: two requests with one operation id.
    """

    call: Call
    at_s: float = 0
    copies: int = 1
    node: str = "n1"
    sending: str = "in turn"


@dataclass(frozen=True)
class Operation:
    """An operator's action.

    The kinds are "pause" of an actor, "restart" of a node, a rolling "release" of all hosts, an "absence" of the remote
    actors' host, and the `RETRIES`. A "partition" isolates a node for `duration_s`.

    Attributes:
        parting: one of `PARTINGS`. The node has lacked its link to one peer before, so that the third carried its work;
            it is removed meanwhile; it later starts offline from a backup; or the others postpone its named calls.
    """

    kind: str
    at_s: float = 0
    target: str = ""
    duration_s: int = 15
    parting: str = ""


@dataclass(frozen=True)
class Join:
    """Nodes start with empty disks, and fetch the state for several seconds. Until then their clients call `n3`.

    Attributes:
        replaces: the nodes have been running, and are stopped first.
        outage: the nodes that lose power `outage_after_s` into the transfer. The first stays off for `outage_s`.
    """

    nodes: tuple[str, ...]
    at_s: float = 0
    replaces: bool = False
    expected_nodes: int = 0
    outage: tuple[str, ...] = ()
    outage_after_s: float = 0
    outage_s: int = 1


@dataclass(frozen=True)
class Absence:
    """`n1` is away from `LEAVES_AT_S` until `RETURNS_AT_S`, by a "stop node", "crash node", "suspend" or "partition".

    With `backlog_s`, it returns behind a slow line, and needs that long for the directory alone.
    """

    kind: str
    backlog_s: int = 0


LEAVES_AT_S = 2
RETURNS_AT_S = 22


class Place(NamedTuple):
    """A call, the calls that lead to it, and their work."""

    call: Call
    parent: Place | None
    work: Work

    def path(self) -> Iterator[Place]:
        """Yields this place, and then its ancestors."""
        yield self
        if self.parent is not None:
            yield from self.parent.path()


@dataclass(frozen=True)
class Application:
    """A whole program. With `has_small_limits`, a few calls fill the records that otherwise hold a thousand.

    With `has_records`, clients also use a table and a stream (`records`).
    """

    actors: tuple[Actor, ...]
    works: tuple[Work, ...]
    operations: tuple[Operation, ...] = ()
    nodes: int = 1
    has_small_limits: bool = False
    network_seed: int = 0
    join: Join | None = None
    absence: Absence | None = None
    has_records: bool = False

    def actor(self, name: str) -> Actor:
        return next(actor for actor in self.actors if actor.name == name)

    def places(self) -> list[Place]:
        """Returns all calls, each after its parent."""
        places = [Place(work.call, None, work) for work in self.works]
        for place in places:
            places.extend(Place(call, place, place.work) for call in place.call.calls)
        return places


def may_call(by: str, caller: Actor | None, target: Actor) -> bool:
    """Whether the SDK allows such a call, and it cannot deadlock. A client's call has no `caller`."""
    if by not in (ORIGINS if caller is None else (*NESTED, *ROUTES, *EFFECTS)):
        return False
    if by in (*NESTED, *ROUTES):
        return caller.name < target.name
    if by == "event":
        return caller.kind == "history" and target.kind == "projection"
    if by in MESSAGES:
        return not target.is_template
    if by == "job":
        return target.kind in STATELESS
    if by == "schedule":
        return target.kind != PER_NODE
    return by not in WITH_ID or target.kind not in STATELESS


def may_take(step: object, actor: Actor) -> bool:
    """Whether an actor's handler can have a step that is no call."""
    if isinstance(step, Delete):
        return actor.kind == "single" and actor.is_template
    return not isinstance(step, Write | Read) or actor.kind not in STATELESS


def _has_valid_options(call: Call) -> bool:
    if call.naming and (call.by != "delayed" or call.times > 1):
        return False
    return (call.catch != "retry" or call.by == "named") and (call.catch == "compensate") == (call.undo is not None)


def is_valid(application: Application) -> bool:
    """Whether the application is a right program, so that every violation is the product's fault."""
    names = {actor.name for actor in application.actors}
    places = application.places()
    if not all(place.call.actor in names for place in places):
        return False
    if application.join is not None and not (application.nodes == 3 and application.join.nodes):
        return False
    if application.absence is not None and application.nodes != 3:
        return False
    for actor in application.actors:
        if actor.ttl_s and not (actor.is_template and actor.kind in EXPIRING):
            return False
    if any(work.sending == "twice" and work.call.by not in WITH_ID for work in application.works):
        return False
    for call, parent, _ in places:
        actor = application.actor(call.actor)
        caller = None if parent is None else application.actor(parent.call.actor)
        if not may_call(call.by, caller, actor) or not all(may_take(step, actor) for step in call.steps):
            return False
        if not _has_valid_options(call) or (call.expires_s and (parent or call.by not in MAY_EXPIRE)):
            return False
    return bool(places) and all(each.target in names for each in application.operations if each.kind == "pause")


def source(value: object, indent: int = 0) -> str:
    """Returns the Python expression for an application or a part of it."""
    if dataclasses.is_dataclass(value):
        opening, parts = f"{type(value).__name__}(", []
        for field in dataclasses.fields(value):
            if (part := getattr(value, field.name)) != field.default:
                keyword = "" if field.default is dataclasses.MISSING else f"{field.name}="
                parts.append(keyword + source(part, indent + 4))
    elif isinstance(value, tuple):
        opening, parts = "(", [source(part, indent + 4) for part in value]
    else:
        return repr(value).replace("'", '"')
    line = opening + ", ".join(parts) + (",)" if opening == "(" and len(parts) == 1 else ")")
    if "\n" not in line and indent + len(line) <= 110:
        return line
    return opening + "".join(f"\n{' ' * (indent + 4)}{part}," for part in parts) + f"\n{' ' * indent})"


def from_source(text: str) -> Application:
    """The inverse of `source`."""
    return eval(text, dict(globals()))
