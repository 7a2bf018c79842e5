"""Recognizes the turns of work that runs without a field of another release (`crdtmesh calls ignore-field`).

An attempt without the field and an attempt with it may make different requests, which then have different ids. So the
later attempt checks its requests against the records of the earlier one (`held_outboxes`, `deduplication`), and waits
until its node has those records. That also holds after the ignoring has ended, for work that was due by then.

    key      IGNORED_FIELDS_PREFIX system actor action
    ORSet    NAME, ...                                  the fields that are ignored
             (NAME, ENDED_MS), ...                      the fields that were ignored until that time
"""

import json
import re
from collections.abc import Iterable
from typing import Any, Final

from crdtmesh.common.call_metadata import ATTEMPT_METADATA, JOB_ENDED_METADATA
from crdtmesh.common.entry_keys import INSTANCE_SEPARATOR
from crdtmesh.common.levels import OPERATION_METADATA
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.hidden import mesh_kinds
from crdtmesh.replication.hidden.kind import HiddenKind
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.operation_ids import IdSource
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.messages import CallExtra, CallFailure, not_applied
from crdtmesh.runtime.model.objects import Turn
from crdtmesh.runtime.origins import Origin, route_id_source
from crdtmesh.runtime.turns.deduplication.task_pins import StoredWork

# How long another node may go on ignoring a field, until it has received the end or has noticed a lost link.
_END_MARGIN_MS: Final = 10_000


def action_key(kind: HiddenKind, actor: ActorAddress, action: str) -> EntryKey:
    """Returns the key of a set of an action's fields. The actor and the action must have their stored names."""
    names = (actor.system, actor.parent or actor.name, action)
    return kind.key(INSTANCE_SEPARATOR.join(names))


def ending(names: Iterable[str], now_ms: int) -> list[Operation]:
    """Returns the operations that end the ignoring of some fields."""
    operations = []
    for name in sorted(names):
        operations += [Operation("remove", (name,)), Operation("add", ((name, now_ms),))]
    return operations


def is_route_of_task(extra: CallExtra | None) -> bool:
    """Whether a call is a pipe or forward of stored work, whose target may ignore a field as the work itself may.

    A reply action's route is exempt, because a host reads a queued call with its metadata as the job's outcome.
    """
    if extra is None or not extra.hops or not extra.work.owner or JOB_ENDED_METADATA in extra.metadata:
        return False
    return route_id_source(extra.metadata.get(OPERATION_METADATA, "")) is IdSource.TASK


def may_lack_field(kernel: Kernel, turn: Turn) -> bool:
    """Whether a host may have dropped a field in any attempt of the stored work that a turn is part of."""
    if turn.work.may_lack_field:
        return True
    if not turn.work.owner or turn.origin is Origin.PLAIN:
        return False
    view = kernel.replica.read(action_key(mesh_kinds.IGNORED_FIELDS, turn.actor, turn.action))
    if view is None:
        return False
    elements: Any = view.value()
    return any(_applies_to(turn, element) for element in elements)


def may_change_result(kernel: Kernel, turn: Turn) -> bool:
    """Whether an earlier attempt of a task may have had another result, because only one of the two had a field."""
    work = turn.work
    may_have_run = work.doubt_ms > 0 or work.inherited_ms > 0 or ATTEMPT_METADATA in turn.metadata
    return may_have_run and not work.is_forced and may_lack_field(kernel, turn)


def wait_for_members(kernel: Kernel, work: StoredWork, turn: Turn) -> CallFailure | None:
    """Returns the failure that makes work without a ballot wait, if another release may have attempted it unseen."""
    if turn.work.is_forced or not may_lack_field(kernel, turn) or not work.may_have_run_unseen(turn.work.born_ms):
        return None
    message = "it has a field that is or was ignored, and waits for all members, because one may have run it"
    return not_applied(ErrorCode.UNKNOWN_ACTION, message)._replace(is_unreadable=True)


def _applies_to(turn: Turn, element: Any) -> bool:
    match element:
        case str(name):
            return _has_field(turn.argument, name)
        case (str(name), int(ended_ms)):
            return turn.work.due_ms <= ended_ms + _END_MARGIN_MS and _has_field(turn.argument, name)
    return False


def _has_field(payload: bytes, name: str) -> bool:
    spellings = (json.dumps(name), json.dumps(name, ensure_ascii=False))
    return any(re.search(re.escape(each.encode()) + rb"\s*:", payload) for each in spellings)
