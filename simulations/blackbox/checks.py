"""Checkers of black-box records. They use only calls, replies, times and final reads.

Each returns one message for each violation.
"""

from collections import defaultdict
from collections.abc import Sequence
from typing import Final

from simulations.blackbox.record import Kind, Record, Request
from simulations.clients.history import Outcome

ANY_NUMBER: Final = 1_000_000

READS_MISS_NS: Final = 2_000_000_000
"""A read-only actor call may miss changes that were made elsewhere within this time, as the manual states."""


def acknowledged_once(record: Record) -> list[str]:
    """An acknowledged call is in the final state exactly once, a refused call never, an unknown call at most once.

    An accepted delayed call may appear more than once. So may a call that was retried with its operation id after a
    clock jump, because ids are kept for only ten minutes.

    Example: a node is partitioned with a call in flight, the actor continues elsewhere, and the partition heals.
    Acknowledging that call is wrong if the other side's state wins.
    """
    failures = []
    for request in record.of(Kind.ADD, Kind.LATER):
        is_done = request.outcome is Outcome.OK and record.is_owed(request)
        least = int(is_done and not (request.kind is Kind.LATER and record.clocks_erred))
        may_repeat = request.kind is Kind.LATER or (request.operation_id and record.clocks_erred)
        most = 0 if request.outcome is Outcome.FAILED else ANY_NUMBER if may_repeat else 1
        for node, elements in record.held(request.target).items():
            count = elements.count(request.element)
            if not least <= count <= most:
                failures.append(f"{request} was {request.outcome} and is {count} times in the state that {node} shows")
    return failures


def one_order(record: Record) -> list[str]:
    """An actor's results form one order that respects real time, as if a single process ran the actor.

    Example of a violation: two nodes both activate the actor, and both return position 3.
    """
    failures = []
    by_target: dict[str, list[Request]] = defaultdict(list)
    for request in record.of(Kind.ADD, Kind.SHOW):
        if request.outcome is Outcome.OK and request.answer is not None and record.is_owed(request):
            by_target[request.target].append(request)
    for requests in by_target.values():
        adds = sorted((each for each in requests if each.kind is Kind.ADD), key=lambda each: (each.answer, each.number))
        failures += _places(adds)
        for show in (each for each in requests if each.kind is Kind.SHOW):
            failures += _shown(show, adds)
    return failures


def session_sees_itself(record: Record) -> list[str]:
    """A read in a session shows everything that the session wrote or read before, on any node.

    Example: milk is added at one node and eggs at another. A read there shows both or fails, even if the outcome of
    adding the milk was reported as unknown.
    """
    failures = []
    seen: dict[tuple[int, str], list[Request]] = defaultdict(list)
    for request in record.of(Kind.PUT, Kind.GET):
        if request.outcome is Outcome.OK or request.has_token:
            seen[request.session, request.target].append(request)
    for requests in seen.values():
        for read in (each for each in requests if each.kind is Kind.GET):
            for earlier in requests:
                known = (earlier.element,) if earlier.kind is Kind.PUT else earlier.answer
                missing = sorted(set(known) - set(read.answer)) if earlier.is_before(read) else []
                if missing and record.is_owed(earlier):
                    failures.append(f"{read} lacks {', '.join(missing)}, which {earlier} had in the same session")
    return failures


def touched_lives(record: Record) -> list[str]:
    """The elements that a touch returns survive on every node for the TTL that the touch set.

    Example: a basket has seven seconds left when its owner is partitioned and extends it by an hour. It survives the
    partition. Runs with a wrong clock are not checked, because that clock may have expired the entry much earlier. Nor
    are touches at a node that is on no voter list yet, because no peer polls that node before expiring the entry.
    """
    if record.clocks_erred:
        return []
    return [
        f"{request} showed {element}, which {node} has lost"
        for request in record.of(Kind.TOUCH)
        if request.outcome is Outcome.OK and not request.is_by_newcomer and record.is_owed(request)
        for node, elements in record.held(request.target).items()
        for element in request.answer
        if element not in elements
    ]


def later_is_made(record: Record) -> list[str]:
    """An acknowledged delayed call runs at least once.

    Runs with a wrong clock are not checked, because a clock that is ahead postpones the call by its error.
    """
    if record.clocks_erred:
        return []
    return [
        f"{request} was stored but never ran, according to {node}"
        for request in record.of(Kind.RING)
        if request.outcome is Outcome.OK and record.is_owed(request)
        for node, elements in record.held(request.target).items()
        if request.element not in elements
    ]


# --- inside


def _places(adds: Sequence[Request]) -> list[str]:
    """Checks the positions that additions returned. `adds` is sorted by position."""
    failures = []
    latest: Request | None = None
    for before, add in zip([None, *adds], adds, strict=False):
        if before is not None and before.answer == add.answer:
            failures.append(f"{before} and {add} both returned {add.answer}")
        if latest is not None and add.is_before(latest):
            failures.append(f"{add} returned {add.answer} before {latest} began, which returned {latest.answer}")
        if latest is None or add.began_ns > latest.began_ns:
            latest = add
    return failures


def _shown(show: Request, adds: Sequence[Request]) -> list[str]:
    """Checks a read against the positions that additions returned."""
    failures = []
    for add in adds:
        found = show.answer[add.answer - 1] if add.answer <= len(show.answer) else None
        if found != add.element and (found is not None or add.ended_ns + READS_MISS_NS < show.began_ns):
            failures.append(f"{show} has {found} at position {add.answer}, which {add} returned")
    return failures
