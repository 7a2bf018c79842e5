"""Checkers of the service `State`: reads at a level, session tokens, batches, operation ids, expiry, and watches.

Each is a pure function of a history and the final states, as in `simulations.checks.history`.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.testing.cluster.world.scheduler import MILLISECOND_NS
from simulations.clients.history import Call, FinalState, History, Outcome, Route, holds
from simulations.clients.state_clients import is_sure
from simulations.clients.watch_model import WatchModel
from simulations.clients.workload import is_expiring

QUORUMS: Final = frozenset({"majority", "all"})
"""Levels whose quorums always intersect."""

# How long an entry may stay visible after its expiry. Allows for a due timer and a few iterations of a busy loop.
LATE_MS: Final = 1_000


def reads_at_levels(history: History, finals: Sequence[FinalState]) -> list[str]:
    """A majority read or list shows every write that was acknowledged by a majority before the read began.

    The write quorum and the read quorum intersect if their sizes add up to more than the number of voters that either
    call had on its list while it waited. A voter that lost its disk in between does not count toward the write quorum.
    """
    del finals
    failures = []
    written = [call for call in _at_quorums(history) if call.is_update]
    for read in _at_quorums(history):
        if read.is_update or not is_sure(read.key):
            continue
        shown = read.value if read.is_list and isinstance(read.value, Mapping) else {read.key.key: read.value}
        elements = {key: set(_elements(value)) for key, value in shown.items()}
        failures += [
            f"{'list' if read.is_list else 'read'} {read.number} of {read.key.key} by {read.route} at {read.level} on "
            f"{read.node} lacks the update of call {call.number} to {call.node} at {call.level}"
            for call in written
            if (is_sure(call.key) if read.is_list else call.key == read.key)
            and call.completed_ns < read.invoked_ns
            and call.operations[0].arguments[0] not in elements.get(call.key.key, ())
            and _meet(history, call, read)
        ]
    return failures


def tokens_cover(history: History, finals: Sequence[FinalState]) -> list[str]:
    """A read with a session token shows at least what the reply with that token showed, on any node."""
    del finals
    failures = []
    for read in history.calls:
        if read.after is None or read.outcome is not Outcome.OK:
            continue
        source = history.calls[read.after]
        lacking = set(_elements(source.value)) - set(_elements(read.value))
        if lacking:
            failures.append(
                f"read {read.number} of {read.key.key} on {read.node} lacks {sorted(map(str, lacking))!r:.80} with the "
                f"token of call {source.number} on {source.node}, which was shown it"
            )
    return failures


def batches_whole(history: History, finals: Sequence[FinalState]) -> list[str]:
    """An update of several keys in one event is visible in all of them or in none, on every node at every moment."""
    batches = [call for call in history.calls if call.others]
    failures = []
    for read in history.calls:
        if read.is_list and read.outcome is Outcome.OK and isinstance(read.value, Mapping):
            shown = read.value
            torn = _torn(batches, shown)
            failures += [f"read {read.number} on {read.node} shows only part of {text}" for text in torn]
    for final in finals:
        held = {key.key: value for key, value in final.values.items()}
        failures += [f"{final.node} holds only part of {text}" for text in _torn(batches, held)]
    return failures


def done_once(history: History, finals: Sequence[FinalState]) -> list[str]:
    """An update that is retried with the same operation id is applied at most once on every node."""
    return [
        f"call {call.number} to {call.node} was sent {call.attempts} times and applied {count} times on {final.node}"
        for call in history.calls
        if call.operation_id and len(call.events) > 1 and not history.may_repeat(call)
        for final in finals
        if (count := sum(holds(final.applied, event) for event in call.events)) > 1
    ]


def expiry_in_time(history: History, finals: Sequence[FinalState]) -> list[str]:
    """An entry is visible until most clocks reach its expiry, disappears by its node's clock, and does not return.

    Not early: an applied element is visible until most clocks have reached its expiry. If the node's own clock is
    ahead, the node hides the element until its peers confirm that it is live, and a write on that node treats it as
    expired. Not late: if no clock was wrong, an entry is invisible one second after its latest expiry. No return: a
    node that showed it as expired never shows it again, unless the node lost its disk, clocks jumped, or an update
    arrived that had extended the entry's life.
    """
    del finals
    failures = []
    for key, added in _expiring(history).items():
        reads = [
            call
            for call in history.calls
            if call.key == key and not call.is_update and call.route is Route.EDGE and call.outcome is Outcome.OK
        ]
        for read in reads:
            failures += _too_early(read, added)
            if not history.clocks_erred:
                failures += _too_late(history, read, added)
        if not history.clocks_jumped:
            failures += _back(history, reads, added)
    return failures


def watches_exact(history: History, finals: Sequence[FinalState]) -> list[str]:
    """A watch's snapshot and later changes have no gaps or duplicates, and add up to the node's state."""
    by_name = {final.node: final for final in finals}
    failures = []
    for watch in history.watches:
        model = WatchModel()
        problems = [text for _, event in watch.steps if (text := model.take(event))]
        failures += [f"reader {watch.reader}: {text}" for text in problems[:1]]
        final = by_name.get(watch.steps[-1][0]) if watch.steps else None
        if final is None or watch.is_over or problems:
            continue
        held = {
            key: value
            for key, value in final.values.items()
            if key.key.startswith(watch.prefix) and watch.type_name in ("", key.type_name)
        }
        differences = model.differences(held, is_typed=bool(watch.type_name))
        failures += [f"reader {watch.reader} of {final.node} {text}" for text in differences]
    return failures


# --- inside


def _at_quorums(history: History) -> Iterable[Call]:
    return (call for call in history.calls if call.level in QUORUMS and call.outcome is Outcome.OK)


def _meet(history: History, write: Call, read: Call) -> bool:
    lost = {node for node, lost_ns in history.wipes if write.invoked_ns <= lost_ns <= read.completed_ns}
    is_known = bool(write.voters and read.voters)
    return is_known and write.needed - len(lost) + read.needed > len(write.voters | read.voters)


def _torn(batches: Sequence[Call], values: Mapping[str, PlainValue]) -> list[str]:
    """Finds the atomic multi-key updates whose element is in some of their keys but not in all."""
    torn = []
    for call in batches:
        element = call.operations[0].arguments[0]
        shown = [element in _elements(values.get(key.key)) for key in call.keys]
        if any(shown) and not all(shown):
            torn.append(f"call {call.number} to {call.node}: {call.key.key} and {len(call.others)} more")
    return torn


def _expiring(history: History) -> dict[EntryKey, list[Call]]:
    """Returns the additions to each expiring set that are known to have been applied."""
    added: dict[EntryKey, list[Call]] = defaultdict(list)
    for call in history.calls:
        if is_expiring(call.key) and call.is_update and call.event is not None:
            added[call.key].append(call)
    return added


def _expires_ms(call: Call) -> int:
    return call.wall_ms + (call.ttl_ms or 0)


def _elements(value: PlainValue) -> Sequence[PlainValue]:
    return value if isinstance(value, list | tuple) else ()


def _has_applied(read: Call, call: Call) -> bool:
    return call.event is not None and holds(read.visible, call.event)


def _too_early(read: Call, added: Sequence[Call]) -> list[str]:
    return [
        f"read {read.number} of {read.key.key} on {read.node} lacks what call {call.number} added, "
        f"{_expires_ms(call) - read.most_ms} ms before its expiry by most clocks"
        for call in added
        if _has_applied(read, call)
        and read.most_ms < _expires_ms(call)
        and read.wall_ms < _expires_ms(call)
        and call.operations[0].arguments[0] not in _elements(read.value)
        and not any(_expires_ms(call) <= later.wall_ms and _has_applied(read, later) for later in added)
    ]


def _too_late(history: History, read: Call, added: Sequence[Call]) -> list[str]:
    if not _elements(read.value) or any(call.ttl_ms is None for call in added):
        return []
    last_ms = max((_expires_ms(call) for call in added if call.invoked_ns <= read.completed_ns), default=0)
    stalled_ms = history.stalled_ns(read.node, read.invoked_ns - LATE_MS * MILLISECOND_NS, read.completed_ns)
    late_ms = read.wall_ms - last_ms - LATE_MS - stalled_ms // MILLISECOND_NS
    if late_ms <= 0:
        return []
    return [
        f"read {read.number} of {read.key.key} on {read.node} shows an entry that expired {late_ms + LATE_MS} ms before"
    ]


def _back(history: History, reads: Sequence[Call], added: Sequence[Call]) -> list[str]:
    failures = []
    for call in added:
        element = call.operations[0].arguments[0]
        gone: dict[str, Call] = {}
        for read in sorted(reads, key=lambda each: each.completed_ns):
            before = gone.get(read.node)
            if element not in _elements(read.value):
                if before is None and _has_applied(read, call):
                    gone[read.node] = read
            elif (
                before is not None
                and before.completed_ns <= read.invoked_ns
                and not history.wipes_between(read.node, before.invoked_ns, read.completed_ns)
                and not any(_has_applied(read, each) and not _has_applied(before, each) for each in added)
            ):
                failures.append(
                    f"read {read.number} of {read.key.key} on {read.node} shows again what call {call.number} added; "
                    f"it was gone for read {before.number}"
                )
    return failures


STATE_CHECKERS: Final = (reads_at_levels, tokens_cover, batches_whole, done_once, expiry_in_time)
"""The checkers of this module, except `watches_exact`, which needs the reader's own node."""
