"""Keeps a stateless turn of stored work from storing its outbox calls again in each attempt.

The first write holds an id for the set of calls, and an attempt that requests the same set skips it. So a retry does
not restore a call that a client has cancelled. Two kinds of request are repeated nevertheless, because the work must
end as a single run would: a cancellation, and a call whose first copy the same work has cancelled (*revoked*).

An attempt that runs without an ignored field (`ignored_fields`) may pass other arguments than an attempt that had the
field, and its calls then have other ids. So the held id has a *signature* as its reply, which names the turn and has
the `outline` of its calls. If the outlines of two such attempts are equal, the first attempt's calls stand. Otherwise
the later attempt fails, because skipping its calls could lose one, and storing them could repeat one.
"""

from hashlib import blake2b
from typing import Final, NamedTuple

from crdtmesh.common.call_metadata import CALL_ID_METADATA, JOB_METADATA
from crdtmesh.crdts.errors import InvalidOperation
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries import operation_ids
from crdtmesh.replication.state.entries.durable_calls import CALLS_MARK
from crdtmesh.replication.state.entries.operation_ids import NO_ANSWER, NO_JOBS_MS, Answer, IdSource
from crdtmesh.replication.update import Part, Update
from crdtmesh.runtime.hazards import Hazard
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.model.objects import Turn
from crdtmesh.runtime.state import applied_ids
from crdtmesh.runtime.state.ancestry import ancestry_in, is_derived_job
from crdtmesh.runtime.state.durable_calls import DurableCall, cancelled_by, has_call_id, job_submitted_by, turn_name
from crdtmesh.runtime.turns.deduplication.ignored_fields import may_lack_field
from crdtmesh.runtime.turns.outbox.anchors import OutboxAnchors
from crdtmesh.runtime.workflow import Workflow

# Short hashes suffice, because only the signatures of one work are compared.
_HASH_BYTES: Final = 6


class _Signature(NamedTuple):
    """Says which turn has stored a set of calls."""

    turn: bytes
    outline: bytes

    def encoded(self) -> bytes:
        return self.turn + self.outline


def _signature_in(data: bytes) -> _Signature:
    return _Signature(data[:_HASH_BYTES], data[_HASH_BYTES:])


def outline(workflow: Workflow) -> bytes:
    """Hashes a turn's durable requests without their arguments.

    A job's id counts, because the handler may pass it on. So does a named call's argument, because a retry replaces
    that call.
    """
    digest = blake2b(digest_size=_HASH_BYTES)
    for effect in workflow.effects:
        if effect.scheduled_ms:
            job, call_id = effect.metadata.get(JOB_METADATA, ""), effect.metadata.get(CALL_ID_METADATA, "")
            digest.update("\0".join((*effect.actor, effect.action, job, call_id, "")).encode())
            if call_id:
                digest.update(effect.payload)
    if workflow.broadcast is not None and workflow.broadcast.is_durable:
        digest.update(f"{workflow.broadcast.channel}\0{workflow.broadcast.action}".encode())
    return digest.digest()


def deduplicate(kernel: Kernel, turn: Turn, anchor: EntryKey, prefix: str, anchors: OutboxAnchors) -> list[Part]:
    """Removes the calls that an earlier attempt has stored from a turn's outbox. Returns what to write with the rest.

    `prefix` is the turn's `OutboxCalls.turn_name`.

    Raises:
        CrdtError, ReplicationError: the outbox must not be stored.
    """
    name = turn_name(turn.actor, turn.outbox_names)
    signature = _Signature(bytes.fromhex(prefix)[:_HASH_BYTES], turn.outbox_outline)
    has_holds = applied_ids.has_holds_of(kernel.replica, anchor, turn.work.owner)
    is_retry = has_holds and _is_held(kernel, turn, anchor, name)
    if is_retry:
        if any(job and not is_derived_job(job) for job in map(job_submitted_by, turn.outbox_calls)):
            kernel.warn(Hazard.SUBMISSION_SKIPPED, turn.actor, turn.action)  # the handler may have got a new id
        turn.outbox_calls = tuple([call for call in turn.outbox_calls if _must_repeat(kernel, turn, anchor, call)])
    elif may_lack_field(kernel, turn) and (earlier := _earlier_outlines(kernel, turn, anchors, name, signature)):
        if signature.outline in earlier:
            turn.outbox_calls = tuple([call for call in turn.outbox_calls if has_call_id(call) or cancelled_by(call)])
        elif not turn.work.is_forced:
            raise InvalidOperation("another release has requested other durable calls; retry the work on that release")
    _record_revoked(kernel, turn)
    return [] if is_retry else [_holding(kernel, turn, anchor, name, Answer(payload=signature.encoded()))]


def _earlier_outlines(kernel: Kernel, turn: Turn, anchors: OutboxAnchors, name: str, own: _Signature) -> list[bytes]:
    """Returns the outlines that a turn's earlier attempts have stored.

    stored data: 0.9.0 wrote no signatures, so any turn of the work may have stored such a set. Its outline is empty.
    """
    owner, signatures = turn.work.owner, []
    for key in anchors.ids_keys(turn):
        held = operation_ids.held_answers(kernel.replica.read(key), owner)
        signatures += [_signature_in(answer.payload) for found, answer in held if len(found) == len(name)]
    return [each.outline for each in signatures if each.turn in (own.turn, b"")]


def _must_repeat(kernel: Kernel, turn: Turn, anchor: EntryKey, call: DurableCall) -> bool:
    if cancelled_by(call):
        return turn.as_parent is not None
    ancestry = ancestry_in(call.name)
    return ancestry is not None and _is_held(kernel, turn, anchor, ancestry.pin.hex())


def _record_revoked(kernel: Kernel, turn: Turn) -> None:
    """Holds the pin of each call of the turn's own work that the turn cancels, and does not replace by a copy."""
    cancelled = [key for call in turn.outbox_calls for key in cancelled_by(call)]
    if not cancelled:
        return
    requested = {ancestry_in(call.name) for call in turn.outbox_calls}
    for key in cancelled:
        ancestry = ancestry_in(key.key)
        if ancestry is not None and ancestry.parent == turn.work.owner and ancestry not in requested:
            anchor = key._replace(key=key.key.partition(CALLS_MARK)[0])  # perhaps another actor's, in another shard
            kernel.replica.apply(Update(*_holding(kernel, turn, anchor, ancestry.pin.hex())), wall_ms=kernel.wall_ms)


def _is_held(kernel: Kernel, turn: Turn, anchor: EntryKey, name: str) -> bool:
    ids = applied_ids.records(kernel.replica, anchor, name)
    return operation_ids.held_since_ms(ids, name, turn.work.owner, NO_JOBS_MS) < NO_JOBS_MS


def _holding(kernel: Kernel, turn: Turn, anchor: EntryKey, name: str, answer: Answer = NO_ANSWER) -> Part:
    replica, key = kernel.replica, operation_ids.ids_key(anchor)
    return key, operation_ids.adding(
        replica.read(key),
        name,
        answer=answer,
        wall_ms=replica.ids_now_ms(kernel.wall_ms),
        until_ms=replica.ids_until_ms(kernel.wall_ms),
        jobs_ms=replica.jobs_ms(),
        source=IdSource.JOB if turn.id_source is IdSource.JOB else IdSource.TASK,
        owner=turn.work.owner,
        can_run=replica.can_run,
    )
