"""What `test_crdt_specifications` shares with other tests."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import cache

from crdtmesh.crdts.core import values
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.testing.histories import Event, History
from tests.property import specifications_dots as dotted
from tests.property import specifications_json as json
from tests.property import specifications_maps as maps
from tests.property import specifications_row, specifications_text, specifications_y_document
from tests.property import specifications_slots as slots
from tests.property.strategies import REPLICA_IDS


def pn_counter(history: History) -> PlainValue:
    """Each replica's running sum at its last update, unless a reset has seen that update.

    A reset restarts a replica's sum only if the replica has seen it, and it had seen the replica's update before: an
    update concurrent with a reset carries the whole earlier sum past it.
    """
    updates = [event for event in history if event.operation.name != "reset"]
    resets = [event for event in history if event.operation.name == "reset"]

    def last_of(at: int, events: Iterable[Event]) -> Event | None:
        own = [event for event in events if event.at == at and event.operation.name != "reset"]
        return max(own, key=lambda event: event.first_n, default=None)

    def running(update: Event) -> int:
        before = last_of(update.at, update.seen)
        was_reset = before is None or any(before in reset.seen and reset in update.seen for reset in resets)
        sign = 1 if update.operation.name == "increment" else -1
        amount = update.operation.arguments[0]
        assert isinstance(amount, int)
        return sign * amount + (0 if was_reset or before is None else running(before))

    lasts = [last for at in range(3) if (last := last_of(at, updates)) is not None]
    return sum(running(last) for last in lasts if not any(last in reset.seen for reset in resets))


def or_set(history: History) -> PlainValue:
    """The elements that have an add that no removal or clear has observed."""

    def removes(event: Event, element: bytes) -> bool:
        name = event.operation.name
        return name == "clear" or (name == "remove" and event.element == element)

    adds = [event for event in history if event.operation.name == "add"]
    alive = {
        add.element for add in adds if not any(add in event.seen and removes(event, add.element) for event in history)
    }
    return tuple(values.decode(element) for element in sorted(alive))


def lww_register(history: History) -> PlainValue:
    """Of the writes that no later write or clear has seen, the one with the greatest time; ids break ties.

    A write's time is its wall clock, or just beyond the greatest time it has seen.
    """

    @cache
    def time(write: Event) -> int:
        seen = [time(other) + 1 for other in write.seen if other.operation.name == "set"]
        return max([write.now_ms << 16, *seen])

    writes = [
        event
        for event in history
        if event.operation.name == "set" and not any(event in other.seen for other in history)
    ]
    if not writes:
        return None
    winner = max(writes, key=lambda write: (time(write), REPLICA_IDS[write.at]))
    return values.decode(winner.element)


MIXED_MAPS = maps.Maps(
    {
        **dotted.SPECIFICATIONS,
        **json.SPECIFICATIONS,
        "PNCounter": pn_counter,
        "GCounter": pn_counter,
        "PNCounterMap": maps.counter_map(pn_counter),
        "ORSet": or_set,
        "ORMultiMap": maps.multi_map(or_set),
        "MaxRegister": slots.max_register,
        "MinRegister": slots.min_register,
        "TwoPhaseSet": slots.two_phase_set,
        "Vote": slots.vote,
        "LWWRegister": lww_register,
        "FWWRegister": slots.fww_register,
        "LWWMap": maps.lww_map,
        **specifications_text.SPECIFICATIONS,
    }
)

FIRST_OPERATIONS: Mapping[str, tuple[str, PlainValue]] = {
    **dotted.FIRST_OPERATIONS,
    **maps.FIRST_OPERATIONS,
    **json.FIRST_OPERATIONS,
    **specifications_row.FIRST_OPERATIONS,
    **specifications_text.FIRST_OPERATIONS,
    **specifications_y_document.FIRST_OPERATIONS,
    "PNCounter": ("increment", 2),
    "ORSet": ("add", "x"),
    "LWWRegister": ("set", "x"),
    "BoundedCounter": ("increment", 2),
    "FWWRegister": ("set", "x"),
    "MaxRegister": ("set", 2),
    "MinRegister": ("set", 2),
    "TwoPhaseSet": ("add", "x"),
    "Vote": ("vote", True),
}
