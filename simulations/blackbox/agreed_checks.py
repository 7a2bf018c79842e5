"""Checkers of linearizable registers and locks. They use only the clients' requests and replies."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise

from simulations.blackbox.record import Kind, Record, Request
from simulations.clients.history import Outcome


def seats_in_order(record: Record) -> list[str]:
    """The writes of a register form one chain in real-time order, and each write follows the value that it expected.

    Each write has a unique value and names its predecessor, so the final value leads back through all of them. Example
    of a violation: clients on both sides of a partition take the seat from the same holder, and both succeed.
    """
    failures = []
    for target, requests in _by_target(record, Kind.SWAP, Kind.LOOK):
        shown = {value[0] if value else "" for value in record.held(target).values()}
        if len(shown) != 1:
            failures.append(f"{target} is {sorted(shown)} at different nodes")
            continue
        places = _chain(shown.pop(), requests)
        failures += [problem for request in requests if (problem := _reply_problem(request, places, record))]
        failures += _stale_replies(requests, places)
    return failures


def tokens_rise(record: Record) -> list[str]:
    """No two holders of a lock have the same fencing token, and a later holder has a higher token."""
    failures = []
    for _, requests in _by_target(record, Kind.HOLD):
        holders = sorted((each for each in requests if each.answer), key=lambda each: (each.answer, each.number))
        for before, holder in pairwise(holders):
            if before.answer == holder.answer:
                failures.append(f"{before} and {holder} both have token {holder.answer}")
        for at, holder in enumerate(holders):
            failures += [
                f"{later} has token {later.answer}, but the earlier holder {holder} had token {holder.answer}"
                for later in holders[:at]
                if holder.is_before(later)
            ]
    return failures


def _by_target(record: Record, *kinds: Kind) -> Iterator[tuple[str, list[Request]]]:
    """Yields the requests of each register or lock, unless disk losses void its guarantees."""
    by_target: dict[str, list[Request]] = defaultdict(list)
    for request in record.of(*kinds):
        by_target[request.target].append(request)
    return ((target, requests) for target, requests in by_target.items() if all(map(record.is_owed, requests)))


def _chain(last: str, requests: Sequence[Request]) -> Mapping[str, int]:
    """Returns the position of each value in the chain of writes that ends in `last`."""
    writes = {request.element: request for request in requests if request.kind is Kind.SWAP}
    found: list[str] = []
    while last in writes and last not in found:
        found.append(last)
        last = writes[last].expected
    return {"": 0} | {value: place for place, value in enumerate(reversed(found), 1)}


def _reply_problem(request: Request, places: Mapping[str, int], record: Record) -> str | None:
    """Returns what is wrong with a reply regardless of its timing, or None.

    After a clock jump an operation id may have expired, so a retry may find its own value or a later value.
    """
    if request.outcome is Outcome.OK:
        applied, value = request.answer if request.kind is Kind.SWAP else (False, request.answer)
        if value not in places:
            return f"{request} returned {value}, which the register never held"
        is_repeat = record.clocks_erred and not applied and places[value] >= places.get(request.element, len(places))
        if request.kind is Kind.SWAP and applied != (request.element in places) and not is_repeat:
            return f"{request} was reported as {'applied' if applied else 'not applied'} over {request.expected!r}"
    elif request.outcome is Outcome.FAILED and request.element in places and request.kind is Kind.SWAP:
        return f"{request} was refused, but took effect"
    return None


def _stale_replies(requests: Sequence[Request], places: Mapping[str, int]) -> list[str]:
    """Returns the replies that show an older value than a reply that completed before they were requested."""
    failures = []
    replies = [
        (request, places.get(request.answer[1] if request.kind is Kind.SWAP else request.answer, 0))
        for request in requests
        if request.outcome is Outcome.OK
    ]
    for earlier, least in replies:
        failures += [
            f"{later} returned an older value than {earlier}"
            for later, place in replies
            if place < least and earlier.is_before(later)
        ]
    return failures
