"""Checkers of replicated state: each guarantee as a pure function of a history and the final states.

Each returns one message for each violation. They know nothing of how replication works: expected values follow from the
clients' requests, the replies, and the events that each call could see. A call whose outcome is `unknown` may or may
not have taken effect.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Final

from crdtmesh.common.lock_tickets import KEY_PREFIX, QUEUE_PREFIX
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS, SECOND_NS
from gossip.messages import MemberState
from simulations.checks.operations import operations_of
from simulations.checks.specifications import SPECIFICATIONS, SUMS_SURVIVE_LOSS
from simulations.checks.state import STATE_CHECKERS, watches_exact
from simulations.checks.stops import check_fault_free, stops_answered
from simulations.clients.history import Call, FinalState, History, Outcome, Route, holds, touches
from simulations.clients.state_clients import is_once
from simulations.clients.workload import COUNTER, TTL_LONG_MS, TTL_SHORT_MS_MAX, is_brief, is_expiring, is_up_counter
from simulations.messages.instances import INSTANCE_PREFIXES

Checker = Callable[[History, Sequence[FinalState]], list[str]]

# The longest time that counts as a prompt reply. Allows for the slowest sync of a healthy disk and a few iterations of
# a busy loop.
PROMPT_NS: Final = SECOND_NS
# How long the manual lets a decrement wait for rights.
RIGHTS_WAIT_NS: Final = 5 * SECOND_NS
# How long after a restart the manual lets it first wait for a majority to return the node's own rights.
RECLAIM_WAIT_NS: Final = 5 * SECOND_NS
# How long it lets a returning node read an entry that looks expired, before a write empties it.
EXPIRY_READ_NS: Final = 5 * SECOND_NS
# For how long after its start a node fetches what it missed, and how long that write may wait for the entry's shard.
RETURN_NS: Final = 15 * SECOND_NS
CATCH_UP_NS: Final = 60 * SECOND_NS


def convergence(history: History, finals: Sequence[FinalState]) -> list[str]:
    """After the faults have healed and the mesh has settled, all nodes hold equal bytes and read equal values."""
    del history
    failures = []
    first = finals[0]
    for other in finals[1:]:
        if first.digest != other.digest:
            failures.append(f"{first.node} and {other.node} hold different bytes: {_difference(first, other)}")
        elif _lasting(first) != _lasting(other):
            failures.append(f"{first.node} and {other.node} have equal digests but different values")
    return failures


def no_lost_update(history: History, finals: Sequence[FinalState]) -> list[str]:
    """Every event that a node with a surviving disk acknowledged is applied on every node."""
    return [
        f"call {call.number} was acknowledged by {call.node} and is missing on {final.node}: {_shown(call)}"
        for call in history.calls
        if call.event is not None and history.promised(call)
        for final in finals
        if not holds(final.applied, call.event)
    ]


def backups_whole(history: History, finals: Sequence[FinalState]) -> list[str]:
    """A backup holds every update that its node acknowledged before the backup began, despite concurrent writes."""
    del finals
    return [
        f"call {call.number} was acknowledged by {copy.node} before its backup, which lacks it: {_shown(call)}"
        for copy in history.restored
        for call in history.calls
        if (call.ran_on, call.outcome) == (copy.node, Outcome.OK) and call.event is not None
        # Updates that do not wait for the disk may be missing from a backup too.
        if call.completed_ns < copy.begun_ns and not is_brief(call.key)
        if not history.wipes_between(copy.node, call.invoked_ns, copy.begun_ns)
        if not holds(copy.applied, call.event)
    ]


def all_or_nothing(history: History, finals: Sequence[FinalState]) -> list[str]:
    """No event is partly applied."""
    return [
        f"call {call.number} is partly applied on {final.node}: {_shown(call)}"
        for call in history.calls
        if call.event is not None
        for final in finals
        if touches(final.applied, call.event) and not holds(final.applied, call.event)
    ]


def counter_exact(history: History, finals: Sequence[FinalState]) -> list[str]:
    """Acknowledged <= value <= acknowledged + unknown, for amounts of either sign."""
    failures = []
    for key, calls in _updates(history):
        if not is_up_counter(key) and key.type_name != COUNTER:
            continue
        low = high = 0
        for call in calls:
            amount = amount_of(call)
            most = amount * max(1, call.times_applied) if history.may_repeat(call) else amount
            if history.promised(call):
                low += amount
                high += most
            elif call.outcome is not Outcome.FAILED:
                low += min(0, amount)
                high += max(0, most)
        for final in finals:
            value = final.values.get(key, 0)
            if not isinstance(value, int) or not low <= value <= high:
                failures.append(f"{key.key} on {final.node} is {value!r}, not within {low}..{high}")
    return failures


def counted_once(history: History, finals: Sequence[FinalState]) -> list[str]:
    """A counter is exactly the sum of the updates that its node has, also after lost disks and starts on old disks.

    A total includes the earlier updates of its run, even if their own events were lost.
    """
    failures = []
    for key, calls in _updates(history):
        if not is_up_counter(key) and key.type_name != COUNTER:
            continue
        updates = [(event, amount_of(call)) for call in calls for event in call.events]
        for final in finals:
            held = sorted((event.first, event.replica_id) for event, _ in updates if holds(final.applied, event))
            newest = {run: first for first, run in held}
            expected = sum(amount for event, amount in updates if event.first <= newest.get(event.replica_id, 0))
            if (value := final.values.get(key, 0)) != expected:
                failures.append(f"{key.key} on {final.node} is {value!r}, but its updates add up to {expected}")
    return failures


def meaning(history: History, finals: Sequence[FinalState]) -> list[str]:
    """Every entry has the value that its type's specification gives: nothing is lost, invented or resurrected."""
    failures = []
    for key, calls in _updates(history):
        specification = SPECIFICATIONS.get(key.type_name)
        if (
            specification is None
            or is_expiring(key)
            or is_once(key)
            or (history.wipes and key.type_name in SUMS_SURVIVE_LOSS)
        ):
            continue
        done = [call for call in calls if call.event is not None or _promises_without_event(history, call)]
        done += [call for call in history.compactions if call.key == key]
        for final in finals:
            ops = operations_of(done, partial(_is_held, final))
            problem = specification(ops, final.values.get(key))
            if problem:
                failures.append(f"{key.key} on {final.node} {problem}")
    return failures


def expiry(history: History, finals: Sequence[FinalState]) -> list[str]:
    """An entry with a long TTL survives any other TTL set earlier or elsewhere; an entry with a short TTL expires.

    The second half is not checked when a wall clock was wrong: that clock may have set a much later expiry.
    """
    failures = []
    for key, calls in _updates(history):
        if not is_expiring(key):
            continue
        kept = [call for call in calls if call.ttl_ms == TTL_LONG_MS]
        for final in finals:
            value = final.values.get(key)
            shown = value if isinstance(value, tuple | list) else ()
            failures += [
                f"{key.key} on {final.node} lost an update with a long TTL: {_shown(call)}"
                for call in kept
                if history.promised(call) and call.operations[0].arguments[0] not in shown
            ]
            over = all(call.completed_ns + TTL_SHORT_MS_MAX * MILLISECOND_NS < history.ended_ns for call in calls)
            if not kept and over and not history.clocks_erred and value is not None:
                failures.append(f"{key.key} on {final.node} has expired but reads {value!r}")
    return failures


def applied_once(history: History, finals: Sequence[FinalState]) -> list[str]:
    """No call takes effect twice, and a call that was reported as failed takes no effect."""
    del finals
    return [
        f"call {call.number} to {call.node} was {call.outcome} and produced {call.times_applied} events: {_shown(call)}"
        for call in history.calls
        if call.times_applied > (0 if call.outcome is Outcome.FAILED else 1)
        # A call with an operation id may be repeated where its first event was lost; see `done_once`.
        and (call.outcome is Outcome.FAILED or not call.operation_id)
    ]


def session_order(history: History, finals: Sequence[FinalState]) -> list[str]:
    """On one node, reads of an increment-only counter are monotonic and include the updates acknowledged there.

    This holds across restarts, because a value is synced before it is shown. It does not hold across a disk loss, and a
    client that retries until its node is back may be answered from the new disk.
    """
    del finals
    failures = []
    by_node: dict[tuple[str, EntryKey], list[Call]] = defaultdict(list)
    for call in history.calls:
        # Another node may serve an actor, and this node need not see that node's state immediately.
        if call.outcome is Outcome.OK and is_up_counter(call.key) and (call.is_update or call.route is Route.STATE):
            by_node[call.ran_on or call.node, call.key].append(call)
    for (node, key), calls in sorted(by_node.items()):
        for read in calls:
            if read.is_update:
                continue
            before = [
                call
                for call in calls
                if call.completed_ns <= read.invoked_ns
                and not history.wipes_between(node, call.invoked_ns, read.completed_ns)
            ]
            acknowledged = sum(amount_of(call) for call in before if call.is_update)
            shown = max((int(str(call.value or 0)) for call in before if not call.is_update), default=0)
            value = int(str(read.value or 0))
            if value < max(acknowledged, shown):
                failures.append(
                    f"read {read.number} of {key.key} on {node} got {value}, "
                    f"{shown} was shown and {acknowledged} acknowledged there before"
                )
    return failures


def answered(history: History, finals: Sequence[FinalState]) -> list[str]:
    """Every call ends: level `local` never blocks on other nodes."""
    del finals
    return [
        f"call {call.number} on {call.node} was never answered: {_shown(call)}"
        for call in history.calls
        if call.outcome is Outcome.OPEN
    ]


def progress(history: History, finals: Sequence[FinalState]) -> list[str]:
    """Level `local` waits for no other node: a node that is not stalled promptly answers reads and updates.

    Entries that actors use are excluded, because updates wait for running turns and reads wait for those updates. An
    update that spends a bounded counter's rights may wait for them, for a limited time. So may a write for the read of
    an entry that looks expired, or at a restarted node for its shard, which may have a longer ttl.
    """
    del finals
    acted = {call.key for call in history.calls if call.route is Route.ACTOR}
    failures = []
    for call in history.calls:
        took_ns = call.completed_ns - call.invoked_ns
        if call.route is not Route.STATE or call.level != "local" or took_ns <= PROMPT_NS or call.key in acted:
            continue
        allowed_ns = PROMPT_NS + _rights_wait_ns(history, call)
        if call.is_update and _may_look_expired(history, call):
            allowed_ns += CATCH_UP_NS if _may_lack_shard(history, call) else EXPIRY_READ_NS
        if took_ns > allowed_ns + history.stalled_ns(call.node, call.invoked_ns, call.completed_ns):
            failures.append(f"call {call.number} to {call.node} took {took_ns / 1e9:.1f} s: {_shown(call)}")
    return failures


def _may_lack_shard(history: History, call: Call) -> bool:
    """Whether the call's node had just restarted, and another node had applied an update before that."""
    restarts_ns = [start_ns for start_ns, _ in history.runs.get(call.node, [])[1:]]
    return any(
        each.events and (each.ran_on or each.node) != call.node and each.invoked_ns < start_ns
        for start_ns in restarts_ns
        if start_ns <= call.invoked_ns < start_ns + RETURN_NS
        for each in history.calls
    )


def _may_look_expired(history: History, call: Call) -> bool:
    """Whether the call's node had a short ttl of the entry that had ended, and no long ttl.

    The history does not record links, so it cannot show whether the node was returning.
    """
    updates = [each for each in history.calls if each.key == call.key and each.events and each is not call]
    arrived_ns = call.invoked_ns + PROMPT_NS + history.stalled_ns(call.node, call.invoked_ns, call.completed_ns)
    has_ended_ttl = any(
        call.event is None or holds(call.visible, event)
        for each in updates
        if each.ttl_ms and each.ttl_ms <= TTL_SHORT_MS_MAX
        if each.invoked_ns + (0 if history.clocks_erred else each.ttl_ms * MILLISECOND_NS) <= arrived_ns
        for event in each.events
    )
    return has_ended_ttl and not _was_extended(history, call, updates)


def _was_extended(history: History, call: Call, updates: Sequence[Call]) -> bool:
    """Whether the call's process had applied or seen a long ttl before the call. Only a deletion could end that ttl."""
    if any(each.is_deletion for each in updates):
        return False
    started_ns = max((at_ns for at_ns, _ in history.runs.get(call.node, []) if at_ns <= call.completed_ns), default=0)
    extensions = [event for each in updates if each.ttl_ms == TTL_LONG_MS for event in each.events]
    return any(
        event == earlier.event or holds(earlier.visible, event)
        for earlier in updates
        if earlier.outcome is Outcome.OK and earlier.ran_on == call.node
        if started_ns <= earlier.invoked_ns and earlier.completed_ns < call.invoked_ns
        for event in extensions
    )


def _rights_wait_ns(history: History, call: Call) -> int:
    """Returns how long a call may wait for rights. A transfer waits only for its own node's, and fetches none."""
    names = {operation.name for operation in call.operations} if call.key.type_name == "BoundedCounter" else set()
    if "decrement" in names:
        return _reclaiming_ns(history, call) + RIGHTS_WAIT_NS
    return _reclaiming_ns(history, call) if "transfer" in names else 0


def _reclaiming_ns(history: History, call: Call) -> int:
    """Returns how long a call may wait for its restarted node's own rights, before that node asks its peers."""
    restarts = [start_ns for start_ns, _ in history.runs.get(call.node, [])[1:] if start_ns <= call.invoked_ns]
    return max(0, restarts[-1] + RECLAIM_WAIT_NS - call.invoked_ns) if restarts else 0


def hidden_entries_declared(history: History, finals: Sequence[FinalState]) -> list[str]:
    """Each hidden entry is of a declared kind, so that changes, transfers, deletions and listings know it."""
    del history
    return [f"{final.node} has the undeclared entry {key!r}" for final in finals for key in final.undeclared]


def nothing_queued(history: History, finals: Sequence[FinalState]) -> list[str]:
    """After the mesh has settled, no link has queued data."""
    del history
    return [
        f"{final.node} still has {final.queued_bytes} bytes queued on its links"
        for final in finals
        if final.queued_bytes > 0
    ]


def known_identities(history: History, finals: Sequence[FinalState]) -> list[str]:
    """No node knows more replica ids than were created, so causal contexts are bounded by the number of starts."""
    failures = []
    for final in finals:
        ids = {replica_id for _, replica_id in final.applied}
        if len(ids) > history.identities:
            failures.append(f"{final.node} knows {len(ids)} replica ids, but only {history.identities} were created")
    return failures


BEHAVIOUR_CHECKERS: Final[tuple[Checker, ...]] = (applied_once, answered, progress, nothing_queued)
"""The checkers that must pass even if peers send false data."""

CHECKERS: Final[tuple[Checker, ...]] = (
    no_lost_update,
    backups_whole,
    all_or_nothing,
    applied_once,
    counter_exact,
    counted_once,
    expiry,
    meaning,
    session_order,
    answered,
    progress,
    nothing_queued,
    hidden_entries_declared,
    known_identities,
    stops_answered,
    *STATE_CHECKERS,
)
"""Checkers that judge each node by itself; `convergence`, which compares nodes, and `watches_exact` are not here."""


def check_all(history: History, finals: Sequence[FinalState]) -> list[str]:
    """Runs all checkers and returns the violations, each with the name of its checker."""
    failures = [f"convergence: {failure}" for failure in convergence(history, finals)]
    failures += [f"watches_exact: {failure}" for failure in watches_exact(history, finals)]
    # Nodes with equal states are checked once, so a converged run checks only one node.
    distinct: list[FinalState] = []
    for final in finals:
        if not any(final.applied == other.applied and final.values == other.values for other in distinct):
            distinct.append(final)
    return failures + [
        f"{checker.__name__}: {failure}" for checker in CHECKERS for failure in checker(history, distinct)
    ]


def check_behaviour(history: History, finals: Sequence[FinalState]) -> list[str]:
    """Runs only the checkers that must pass even if a peer sends false data."""
    return [f"{checker.__name__}: {failure}" for checker in BEHAVIOUR_CHECKERS for failure in checker(history, finals)]


def amount_of(call: Call) -> int:
    """Returns the amount that an update adds to its counter."""
    return sum(_amount(operation) for operation in call.operations)


# --- inside


def _amount(operation: Operation) -> int:
    amount = operation.arguments[0] if operation.arguments else 1
    assert isinstance(amount, int)
    return -amount if operation.name == "decrement" else amount


def _updates(history: History) -> Iterator[tuple[EntryKey, list[Call]]]:
    """Yields each entry's update calls in key order, without the calls that definitely failed."""
    by_key: dict[EntryKey, list[Call]] = defaultdict(list)
    for call in history.calls:
        if call.is_update and call.outcome is not Outcome.FAILED:
            for key in call.keys:
                by_key[key].append(call)
    yield from sorted(by_key.items())


def _promises_without_event(history: History, call: Call) -> bool:
    """Whether a no-op call, which has no event, guarantees that the state it saw persists."""
    return bool(call.ran_on) and history.promised(call) and call.key.type_name == "ORSet"


def _is_held(final: FinalState, call: Call) -> bool:
    """Whether a node's state must reflect a call."""
    return call.event is None or holds(final.applied, call.event)


def _lasting(final: FinalState) -> dict[EntryKey, PlainValue]:
    """Returns the values that all nodes must agree on. Expiring entries and locks depend on each node's clock."""
    return {
        key: value
        for key, value in final.values.items()
        if not (is_expiring(key) or key.key.startswith((KEY_PREFIX, QUEUE_PREFIX, *INSTANCE_PREFIXES)))
    }


def _difference(first: FinalState, second: FinalState) -> str:
    keys = sorted(first.values.keys() | second.values.keys())
    differing = [key for key in keys if first.values.get(key) != second.values.get(key)]
    shown = "; ".join(f"{key.key} {first.values.get(key)!r} / {second.values.get(key)!r}" for key in differing[:3])
    return shown or "values are equal"


def _shown(call: Call) -> str:
    operations = ", ".join(f"{operation.name}{operation.arguments!r}" for operation in call.operations)
    return f"{call.key.key} {operations or 'read'}"[:120]


OWN_FAULTS: Final = ("HANDLER_ERROR", "INVALID_OPERATION", "MAILBOX_FULL", "TIMEOUT", "UNDONE")
"""Errors that can occur without faults, because of the request itself or a slow actor."""

OFFERED_NS: Final = 100 * MILLISECOND_NS
"""By then hosts have offered their actors."""

FAULT_REPORTS: Final = ("alarm.", "link_down.", "member.died", "member.left", "member.suspected", "rejected.")
"""Prefixes of the reports that only a fault can explain, except for `OWN_REPORTS`."""

OWN_REPORTS: Final = frozenset({"alarm.entry_large"})
"""Warnings about the clients' data, which are legitimate without faults."""


def unexpected_without_faults(history: History, reports: Mapping[str, int]) -> list[str]:
    """A run without faults has no suspicions, alarms or lost links, and no unexplained failures at level `local`."""
    failures = [
        f"{kind} was reported {count} times"
        for kind, count in sorted(reports.items())
        if count and kind.startswith(FAULT_REPORTS) and kind not in OWN_REPORTS
    ]
    for call in history.calls:
        is_own = call.reason.startswith(OWN_FAULTS) or call.level != "local"
        is_early = call.reason.startswith("UNKNOWN_ACTOR") and call.invoked_ns < OFFERED_NS
        if call.outcome is not Outcome.OK and not (is_own or is_early):
            failures.append(f"call {call.number} to {call.node} was {call.outcome}: {call.reason or _shown(call)}")
    return failures + check_fault_free(history)


IMPOSSIBLE: Final = ("alarm.audit_mismatch", "alarm.event_forged", "alarm.identity_doubled")
"""Alarms that honest nodes never raise, whatever the faults."""


def unexpected_alarms(reports: Mapping[str, int]) -> list[str]:
    """Returns the alarms that only a forged message or a bug can explain."""
    return [f"{kind} was reported {reports[kind]} times" for kind in IMPOSSIBLE if reports.get(kind)]


def unexpected_members(tables: Mapping[str, Mapping[str, MemberState]], *, running: Iterable[str]) -> list[str]:
    """Every running node sees all running nodes as alive, and all other nodes as gone.

    A suspect is neither, because every suspicion must be resolved.

    Args:
        tables: the membership table of each running node.
        running: names of the nodes that run.
    """
    expected = sorted(running)
    failures = []
    for node, table in sorted(tables.items()):
        not_alive = [name for name in expected if table.get(name) is not MemberState.ALIVE]
        present = (MemberState.ALIVE, MemberState.SUSPECT)
        phantoms = sorted(name for name, state in table.items() if name not in expected and state in present)
        if not_alive or phantoms:
            failures.append(
                f"{node} does not list running nodes {not_alive} as alive, and lists stopped nodes {phantoms}"
            )
    return failures
