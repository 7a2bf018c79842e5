"""Specifications of single-winner registers, two-phase sets, votes and bounded counters as functions of a history."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import Any, cast

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.testing.histories import Event, History
from crdtmesh.testing.worlds import REPLICA_IDS


def _kept(history: History, name: str, removal: str) -> list[Event]:
    """The events of a name that no removal has seen."""
    removals = [event for event in history if event.operation.name == removal]
    return [
        event
        for event in history
        if event.operation.name == name and not any(event in removal.seen for removal in removals)
    ]


def fww_register(history: History) -> PlainValue:
    """Of the writes that no clear has seen, the one with the least time; ids break ties.

    A write's time is its wall clock, or just beyond the greatest time it has seen.
    """

    def time(write: Event) -> int:
        seen = [time(other) + 1 for other in write.seen if other.operation.name == "set"]
        return max([write.now_ms << 16, *seen])

    writes = _kept(history, "set", "clear")
    if not writes:
        return None
    return values.decode(min(writes, key=lambda write: (time(write), REPLICA_IDS[write.at])).element)


def _extreme(history: History, choose: Callable[..., Any]) -> PlainValue:
    numbers = [cast("float", write.operation.arguments[0]) for write in _kept(history, "set", "clear")]
    return cast("PlainValue", choose(numbers, key=lambda number: (number, values.encode(number)), default=None))


def max_register(history: History) -> PlainValue:
    """The greatest number whose set no clear has seen."""
    return _extreme(history, max)


def min_register(history: History) -> PlainValue:
    """The least number whose set no clear has seen."""
    return _extreme(history, min)


def two_phase_set(history: History) -> PlainValue:
    """The elements that have an add and no removal, ignoring events that a reset has observed."""
    added = {event.element for event in _kept(history, "add", "reset")}
    removed = {event.element for event in _kept(history, "remove", "reset")}
    return tuple(values.decode(element) for element in sorted(added - removed))


def vote(history: History) -> PlainValue:
    """Each replica's last ballot, if it was not withdrawn and no reset has seen it."""
    kept = _kept(history, "vote", "reset")
    ballots: list[PlainValue] = []
    for at in range(len(REPLICA_IDS)):
        own = [event for event in history if event.at == at and event.operation.name in {"vote", "withdraw"}]
        last = max(own, key=lambda event: event.first_n, default=None)
        if last in kept:
            ballots.append(last.operation.arguments[0])
    return {"against": ballots.count(False), "for": ballots.count(True)}


def bounded_counter(history: History) -> PlainValue:
    """Increments create rights, decrements destroy them, transfers move them, and a reclaim inherits them."""
    held: Counter[str] = Counter()
    for event in history:
        own = REPLICA_IDS[event.at].hex()
        if event.operation.name == "reclaim":
            continue
        amount = cast("int", event.operation.arguments[-1])
        if event.operation.name == "increment":
            held[_heir(history, own)] += amount
        else:
            held[_heir(history, own)] -= amount
        if event.operation.name == "transfer":
            held[_heir(history, cast("str", event.operation.arguments[0]))] += amount
    assert all(rights >= 0 for rights in held.values()) or any(event.operation.name == "reclaim" for event in history)
    rights = {replica: rights for replica, rights in held.items() if rights}
    return {"rights": rights, "value": max(0, sum(held.values()))}


def winning_claims(history: History) -> dict[str, Event]:
    """Returns the winning reclaim for each replica id: the one at the end of the longest causal chain of reclaims."""

    def rank(claim: Event) -> tuple[int, bytes]:
        before = [rank(other)[0] for other in claim.seen if _is_claim_on(other, claim.operation.arguments[0])]
        return 1 + max(before, default=0), REPLICA_IDS[claim.at]

    winners: dict[str, Event] = {}
    for gone in {cast("str", event.operation.arguments[0]) for event in history if event.operation.name == "reclaim"}:
        winners[gone] = max((event for event in history if _is_claim_on(event, gone)), key=rank)
    return winners


def _is_claim_on(event: Event, gone: PlainValue) -> bool:
    return event.operation == Operation("reclaim", (gone,))


def _heir(history: History, replica: str) -> str:
    """Returns the replica that finally inherits a replica's rights. In a cycle of reclaims, the least id inherits."""
    heirs = {gone: REPLICA_IDS[claim.at].hex() for gone, claim in winning_claims(history).items()}
    line = [replica]
    while line[-1] in heirs:
        heir = heirs[line[-1]]
        if heir in line:
            return min(line[line.index(heir) :])
        line.append(heir)
    return line[-1]
