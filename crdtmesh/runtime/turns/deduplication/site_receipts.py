"""The receiving side of other meshes' durable calls: checks and stores receipts, and reports retry policies.

`state.receipts` has the rules. The sending mesh retries, so a failure tells it what it needs in its machine-readable
part (`refusals`).
"""

from typing import Final, NamedTuple

from crdtmesh.common.call_metadata import RECEIPT_METADATA
from crdtmesh.common.retry_policy import RetryPolicy, checked_policy
from crdtmesh.common.sites import caller_of, short_hash, site_in
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.hidden import mesh_kinds
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.state.entries.operation_ids import PENDING_ROUTE
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import CallFailure, not_applied
from crdtmesh.runtime.model.objects import Turn
from crdtmesh.runtime.refusals import is_rights_unreachable, refusal_value, refused
from crdtmesh.runtime.state import receipts
from crdtmesh.runtime.state.receipts import Attempt, ReceiptsOfSite

_FORGOTTEN: Final = mesh_kinds.FORGOTTEN_SITES.key()

_UNCONFIRMED: Final = "unconfirmed_calls"
_RETRY: Final = "retry_policy"

# The errors whose retries an action's policy decides (`durable.tasks.retry`).
_RETRIED_BY_POLICY: Final = (ErrorCode.HANDLER_ERROR, ErrorCode.TIMEOUT, ErrorCode.HOST_LOST)


class SiteCall(NamedTuple):
    """An attempt of a site's durable call, and what its target's state has recorded for that site."""

    site: str
    attempt: Attempt
    record: ReceiptsOfSite
    is_crowded: bool

    @property
    def is_applied(self) -> bool:
        """Whether the state has the call's receipt."""
        return self.record.has_applied(self.attempt)

    def refusal(self) -> CallFailure | None:
        """Returns why the call, which has no receipt, must wait; None if it may run."""
        count = len(self.record.after(self.attempt).receipts)
        count_max = receipts.CROWDED_RECEIPTS_MAX if self.is_crowded else receipts.RECEIPTS_MAX
        if self.record.is_outdated(self.attempt):
            code = ErrorCode.UNDONE
            message = "the calling node must catch up with a majority of its mesh, which may have delivered this call"
        elif count > max(count_max, len(self.record.receipts)):
            code = ErrorCode.LIMIT_REACHED
            message = f"the calling mesh has not confirmed {count - 1} earlier calls; it needs its majority for that"
        else:
            return None
        return refused(not_applied(code, message), _UNCONFIRMED, listing=self.record.listing(self.attempt))


def site_call(replica: Replica, turn: Turn, stored: str) -> SiteCall | None:
    """Returns None unless a turn runs a site's durable call, and its state, whose receipts are `stored`, records it."""
    extra = turn.extra
    if extra is None or not (site := site_in(extra.metadata)):
        return None
    attempt = receipts.parse_attempt(extra.metadata.get(RECEIPT_METADATA, ""))
    stored = receipts.without_forgotten(stored, _generations(replica))
    record = receipts.record_in(stored, site)
    if attempt is None or record is None:
        return None
    return SiteCall(site, attempt, record, len(stored) > receipts.CROWDED_CHARS)


def receipts_after(replica: Replica, turn: Turn, stored: str) -> str:
    """Returns a state's receipts for the write of a turn."""
    call = site_call(replica, turn, stored)
    if call is None and not stored:
        return stored
    generations = _generations(replica)
    stored = receipts.without_forgotten(stored, generations)
    if call is None:
        return stored
    generation = generations.get(caller_of(call.site), 0)
    record = call.record.after(call.attempt, has_route=turn.answer.type_url == PENDING_ROUTE)
    return receipts.with_record(stored, call.site, record, generation)


def forget_site(replica: Replica, name: str, *, wall_ms: int) -> None:
    """Voids the receipts of the sites with this name. Each state drops them with its next turn that writes.

    Raises:
        ReplicationError: nothing was changed.
    """
    caller = short_hash(name)
    put = Operation("put", (caller, _generations(replica).get(caller, 0) + 1))
    replica.update(_FORGOTTEN, [put], ticket=None, wall_ms=wall_ms)


def _generations(replica: Replica) -> dict[str, int]:
    view = replica.read(_FORGOTTEN)
    value = None if view is None else view.value()
    if not isinstance(value, dict):
        return {}
    return {caller: count for caller, count in value.items() if caller.isalnum() and isinstance(count, int)}


def with_policy(turn: Turn, failure: CallFailure) -> CallFailure:
    """Returns a turn's failure, with its action's retry policy if a site is to retry it by that policy."""
    extra = turn.extra
    if extra is None or RECEIPT_METADATA not in extra.metadata or turn.activation is None:
        return failure
    policy = dict(turn.activation.definition.retries).get(turn.action)
    is_deliberate = failure.refusal or failure.is_final or failure.is_unreadable or failure.is_invalid_argument
    if policy is not None and policy.retries_unreachable and is_rights_unreachable(failure):
        failure = failure._replace(code=ErrorCode.HANDLER_ERROR)  # a code that every sender retries by the policy
    elif policy is None or is_deliberate or failure.code not in _RETRIED_BY_POLICY:
        return failure
    return refused(failure, _RETRY, policy=[policy.attempts, policy.backoff_ms, policy.max_backoff_ms])


def policy_in(failure: CallFailure) -> RetryPolicy | None:
    """Returns the policy that `with_policy` has added to a failure, or None."""
    values = refusal_value(failure, _RETRY, "policy")
    try:
        return checked_policy(*values) if isinstance(values, list) and len(values) == 3 else None
    except ValueError:
        return None


def listing_in(failure: CallFailure) -> ReceiptsOfSite | None:
    """Returns the mark and the receipts of a `SiteCall.refusal`; None for any other failure."""
    return receipts.parse_listing(refusal_value(failure, _UNCONFIRMED, "listing"))
