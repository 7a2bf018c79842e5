"""Pending routes: the records by which a retry repeats a pipe or forward that has not succeeded.

A turn's operation id is committed before its route runs, so a retry skips the handler. The route is therefore stored in
place of the turn's result, until it has succeeded. Its call has an id that is derived from the turn's. Whether a retry
may repeat it depends on whether the target can deduplicate that id:

| Target | Retry of a task | Retry of any other call |
|---|---|---|
| Opaque state | Repeated | Repeated |
| CRDT state | Repeated | Repeated at the node that got the first attempt |
| Stateless | Repeated: tasks run at least once | Fails as `unknown` |

A task's record outlasts the deduplication window, for example during a pause, and so does the derived id in an opaque
state. An expired id counts only for a repetition (`deduplication_ms`), because a later task may reuse an operation id.
If the state may have applied the route and has since displaced the id, another opaque state does not repeat the route.

A record expires with its operation id, and may reach a node later than an opaque state does. Such a state therefore
also notes that the turn had a route (`marker_of`, `task_pins`), so that a missing record is not taken for a success.
"""

from collections.abc import Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from crdtmesh.common.call_metadata import RECEIPT_METADATA, ROUTED_METADATA
from crdtmesh.common.nested_calls import RESULT_BYTES_MAX
from crdtmesh.crdts.core.values import decode, encode
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state import operation_ids
from crdtmesh.replication.state.operation_ids import (
    ANSWER_BYTES_MAX,
    OPERATION_ID_MS,
    PENDING_ROUTE,
    Answer,
    IdSource,
    ids_key,
)
from crdtmesh.replication.update import Part, Update
from crdtmesh.runtime.address import ActorAddress, state_key
from crdtmesh.runtime.definition import OPAQUE_TYPE, Kind, StateKind
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.messages import STATE_REPEATED, CallFailure
from crdtmesh.runtime.origins import ROUTE_ID_PREFIXES, Origin
from crdtmesh.runtime.refusals import as_final
from crdtmesh.runtime.registry.instances import Instances
from crdtmesh.runtime.registry.kernel import Kernel
from crdtmesh.runtime.registry.records import Turn
from crdtmesh.runtime.state.durable_calls import turn_name
from crdtmesh.runtime.state.opaque_state import lineage_in
from crdtmesh.runtime.turns import retry_records
from crdtmesh.runtime.workflow import Route, RouteKind

_SUCCEEDED: Final = Answer(STATE_REPEATED)


class RouteCall(NamedTuple):
    """The call that a pipe or forward makes.

    Attributes:
        node: the node that must run it; empty for any.
        may_be_duplicate: the target may have applied an earlier attempt.
        first_ms: the time of the first attempt, if a task repeats the route; otherwise 0.
    """

    actor: ActorAddress
    action: str
    type_url: str
    payload: bytes
    node: str = ""
    may_be_duplicate: bool = False
    first_ms: int = 0


class _Record(NamedTuple):
    """A pending route as it is stored.

    Attributes:
        name, parent, action: the target, in the system of the first actor.
        node: the node that got the first attempt; empty if that is not known.
        is_pipe: the argument is the stored result. A forward takes the argument of the retry.
        first_ms: the time of the first attempt, on the clock by which operation ids expire.
        until_ms: the end of the deduplication window of the earliest attempt whose outcome is unknown; 0 for none.
        type_url, payload: a pipe's result. The payload is None if it was too large.
    """

    name: str
    parent: str
    action: str
    node: str
    is_pipe: bool
    first_ms: int
    until_ms: int
    type_url: str = ""
    payload: bytes | None = b""


class PendingRoutes:
    """Stores the routes of turns that have an operation id, and decides what a retry does with them."""

    def __init__(self, kernel: Kernel, instances: Instances) -> None:
        self._kernel = kernel
        self._replica = kernel.replica
        self._instances = instances

    def first_call(self, turn: Turn, route: Route) -> RouteCall:
        """Returns the call that a turn has just requested."""
        if route.kind is RouteKind.PIPE:
            return RouteCall(self._target(turn, route), route.action, turn.type_url, turn.payload)
        return RouteCall(self._target(turn, route), route.action, turn.argument_type, turn.argument)

    def to_store(self, turn: Turn, route: Route, type_url: str, payload: bytes) -> Answer:
        """Returns what to store with the operation id of a turn that has a route and this result."""
        # Version 0.4.0 would return a record to the caller as a result.
        if turn.activation is None or turn.activation.key is None or not self._kernel.gate_0_5.is_open:
            return _SUCCEEDED
        actor = self._target(turn, route)
        record = _Record(
            actor.name,
            actor.parent,
            route.action,
            self._expected_node(actor),
            is_pipe=route.kind is RouteKind.PIPE,
            first_ms=self._replica.ids_now_ms(self._kernel.wall_ms),
            until_ms=self._replica.ids_until_ms(self._kernel.wall_ms),
        )
        if record.is_pipe:
            ids, size_bytes = self._replica.read(ids_key(_key_of(turn))), len(payload)
            fits = size_bytes <= ANSWER_BYTES_MAX or (
                size_bytes <= RESULT_BYTES_MAX and operation_ids.has_room(ids, size_bytes)
            )
            record = record._replace(type_url=type_url, payload=payload if fits else None)
        return _encoded(record)

    def repeated_call(self, turn: Turn) -> RouteCall | CallFailure | None:
        """Returns the call that a deduplicated turn must repeat, or why it cannot. None if the route has succeeded."""
        answer = self._stored(turn)
        if answer.type_url == STATE_REPEATED:
            return None
        record = _record_in(answer)
        if record is None:  # not final, because the record or the task's removal may still arrive
            return _failure(turn, ErrorCode.TIMEOUT, "its record has expired, or has not reached this node")
        actor = ActorAddress(turn.actor.system, record.name, record.parent)
        if record.payload is None:
            cause = f"the result for {actor} was too large to be stored (at most {RESULT_BYTES_MAX} bytes)"
            return _failure(turn, ErrorCode.INVALID_REQUEST, as_final(cause))
        call = RouteCall(actor, record.action, turn.argument_type, turn.argument, may_be_duplicate=record.until_ms > 0)
        if record.is_pipe:
            call = call._replace(type_url=record.type_url, payload=record.payload)
        if _is_of_task(turn):
            if not record.until_ms:
                until_ms = self._replica.ids_until_ms(self._kernel.wall_ms)
                self._replace(turn, _encoded(record._replace(until_ms=until_ms)))
            elif answer.stamp and self._may_have_forgotten(actor, route_id(turn), record):
                return _failure(turn, ErrorCode.TIMEOUT, f"{actor} may have applied it, and no longer has its id")
            return call._replace(first_ms=record.first_ms)
        offer = self._instances.described(self._resolved(actor))
        state = StateKind.NONE if offer is None or offer.kind is Kind.POOLED else offer.state
        if state is StateKind.OPAQUE:
            return call
        if state is StateKind.MERGED and record.node:
            return call._replace(node=record.node)
        return _failure(turn, ErrorCode.INVALID_REQUEST, f"{actor} might then run {record.action[:64]!r} twice")

    def succeeded(self, turn: Turn, result: Answer) -> None:
        """Records that a turn's route has succeeded, so that a retry gets its result and does not repeat it."""
        records: list[Part] = []
        if not _is_of_task(turn):
            stamped = result._replace(stamp=self._stored(turn).stamp)
            records = retry_records.result_parts(self._kernel, turn, _key_of(turn), stamped)
        self._replace(turn, _SUCCEEDED, records)

    def result_of(self, turn: Turn) -> Answer:
        """Returns the result of a route that has succeeded, or `STATE_REPEATED` if it is not stored."""
        succeeded = _SUCCEEDED._replace(stamp=self._stored(turn).stamp)
        return retry_records.with_result(self._kernel, _key_of(turn), turn.operation_id, succeeded)

    def failed(self, turn: Turn, attempt: Turn) -> None:
        """Corrects the record of a turn's route if its first attempt went to another node than expected."""
        record = _record_in(turn.answer)
        if record is not None and (attempt.peer is not None or attempt.activation is not None):
            node = self._kernel.placement.node if attempt.peer is None else attempt.peer.name
            if node != record.node:
                self._replace(turn, _encoded(record._replace(node=node)))

    def not_applied(self, turn: Turn) -> None:
        """Records that no attempt of a route was applied, so that a task may repeat it however long it waits."""
        answer = self._stored(turn)
        record = _record_in(answer)
        if record is not None and answer.stamp and _is_of_task(turn):
            self._replace(turn, _encoded(record._replace(until_ms=0)))

    def _may_have_forgotten(self, target: ActorAddress, operation_id: str, record: _Record) -> bool:
        """Whether an attempt's deduplication window has ended, and an opaque target may have displaced its id."""
        now_ms = self._replica.ids_now_ms(self._kernel.wall_ms)
        entry = self._replica.written(EntryKey(target.system, state_key(self._resolved(target)), OPAQUE_TYPE))
        if entry is None or now_ms < record.until_ms:
            return False
        lineage = lineage_in(entry.store)
        since_ms = record.until_ms - OPERATION_ID_MS  # a margin, because the target's node has its own clock
        return not (lineage.has_done(operation_id, wall_ms=record.first_ms) or lineage.remembers_routes_since(since_ms))

    def _stored(self, turn: Turn) -> Answer:
        return self._replica.answer_to(_key_of(turn), turn.operation_id, wall_ms=self._kernel.wall_ms)

    def _replace(self, turn: Turn, answer: Answer, records: Sequence[Part] = ()) -> None:
        key = ids_key(_key_of(turn))
        if operations := operation_ids.replacing_pending(self._replica.read(key), turn.operation_id, answer):
            with suppress(CrdtError, ReplicationError):  # the route stays pending, as after a crash
                self._replica.apply(Update(key, operations, companions=records), wall_ms=self._kernel.wall_ms)

    def _target(self, turn: Turn, route: Route) -> ActorAddress:
        actor = self._instances.spawned(ActorAddress(turn.actor.system, route.actor, route.parent), route.templates)
        return self._instances.called_by(turn.actor, actor, route.action)

    def _resolved(self, actor: ActorAddress) -> ActorAddress:
        """Returns an actor's canonical address, without advancing the round robin of a pool."""
        return actor if self._instances.kind(actor) is Kind.POOLED else self._instances.resolve(actor)

    def _expected_node(self, actor: ActorAddress) -> str:
        """Returns the node that will run a call of a CRDT actor; empty if there is a choice among peers."""
        actor = self._resolved(actor)
        nodes = self._instances.remote_offers.nodes(actor)
        if self._instances.hosts.has_host(actor) or not nodes:
            return self._kernel.placement.node
        return nodes[0] if len(nodes) == 1 else ""


def route_id(turn: Turn) -> str:
    """Returns the operation id of a turn's route, which is the same in every attempt."""
    if _is_of_task(turn):
        source = IdSource.TASK
    elif turn.id_source is IdSource.JOB:
        source = IdSource.JOB
    else:
        source = IdSource.NESTED
    return ROUTE_ID_PREFIXES[source] + turn_name(turn.actor, turn.operation_id)


def deduplication_ms(turn: Turn, now_ms: int) -> int:
    """Returns the time as of which an opaque state looks up a turn's id: now, or a repeated route's first attempt."""
    if turn.origin is Origin.ROUTE and ROUTED_METADATA in turn.metadata:
        with suppress(ValueError):
            return min(now_ms, int(turn.metadata[ROUTED_METADATA]))
    return now_ms


def marker_of(operation_id: str) -> str:
    """Returns the further id by which an opaque state notes that an operation had a route."""
    return f"{operation_id}\0route"


def _is_of_task(turn: Turn) -> bool:
    """Whether a durable call or message, of this mesh or another, began the chain of routes that a turn is in."""
    if turn.origin is Origin.ROUTE:
        return turn.id_source is IdSource.TASK
    return turn.origin is Origin.TASK or RECEIPT_METADATA in turn.metadata


def _key_of(turn: Turn) -> EntryKey:
    assert turn.activation is not None
    assert turn.activation.key is not None
    return turn.activation.key


def _encoded(record: _Record) -> Answer:
    return Answer(PENDING_ROUTE, encode(list(record)))


def _record_in(answer: Answer) -> _Record | None:
    if answer.type_url != PENDING_ROUTE:
        return None
    try:
        fields = decode(answer.payload)
    except CrdtError:  # a host may return any type URL
        return None
    match fields:
        case (str(name), str(parent), str(action), str(node), is_pipe, int(first_ms), int(until_ms), str(url), payload):
            result = payload if isinstance(payload, bytes) else None
            return _Record(name, parent, action, node, bool(is_pipe), first_ms, until_ms, url, result)
    return None


def _failure(turn: Turn, code: ErrorCode, cause: str) -> CallFailure:
    message = (
        f"actor {turn.actor} has applied this call, but its pipe or forward is not known to have succeeded, "
        f"and cannot be repeated because {cause}"
    )
    return CallFailure(turn.id, code, Outcome.UNKNOWN, message)
