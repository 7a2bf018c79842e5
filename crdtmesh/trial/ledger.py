"""Record of a load's calls with their outcomes, and the check of the final state against it. Does no I/O.

A call ends as acknowledged, unknown or refused. Acknowledged updates must be in the final state, refused ones must not,
and unknown ones may be.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from itertools import combinations
from typing import Final, Literal

Outcome = Literal["acknowledged", "unknown", "refused"]

# Up to this many unknown amounts, every subset is tried (65,536 sums). With more, only the bounds are checked.
UNKNOWN_EXACT_MAX: Final = 16


@dataclass(slots=True)
class _Counted:
    acknowledged: int = 0
    unknown: list[int] = field(default_factory=list)


@dataclass(slots=True)
class _Element:
    added: Outcome
    removed: Outcome | None = None


@dataclass(slots=True)
class Ledger:
    """All calls of the load, with their outcomes.

    Attributes:
        outcomes: the number of calls for each outcome.
    """

    outcomes: dict[Outcome, int] = field(default_factory=lambda: {"acknowledged": 0, "unknown": 0, "refused": 0})
    _counters: dict[str, _Counted] = field(default_factory=dict)
    _elements: dict[str, _Element] = field(default_factory=dict)
    _prices: dict[int, Outcome] = field(default_factory=dict)

    @property
    def calls(self) -> int:
        """The number of finished calls."""
        return sum(self.outcomes.values())

    def acknowledged(self, counter: str) -> int:
        """Returns the sum of a counter's acknowledged changes, which is a lower bound if the counter only grows."""
        counted = self._counters.get(counter)
        return 0 if counted is None else counted.acknowledged

    def counted(self, counter: str, amount: int, outcome: Outcome) -> None:
        """Records the outcome of a change to a counter."""
        self.outcomes[outcome] += 1
        counted = self._counters.setdefault(counter, _Counted())
        if outcome == "acknowledged":
            counted.acknowledged += amount
        elif outcome == "unknown":
            counted.unknown.append(amount)

    def added(self, element: str, outcome: Outcome) -> None:
        """Records the outcome of adding an element. Each element is added only once."""
        self.outcomes[outcome] += 1
        self._elements[element] = _Element(outcome)

    def removed(self, element: str, outcome: Outcome) -> None:
        """Records the outcome of removing an element whose addition was acknowledged."""
        self.outcomes[outcome] += 1
        if outcome != "refused":
            self._elements[element].removed = outcome

    def priced(self, price: int, outcome: Outcome) -> None:
        """Records the outcome of setting the price. Each call uses a different value."""
        self.outcomes[outcome] += 1
        self._prices[price] = outcome

    def lost(self, counters: Mapping[str, int], elements: Iterable[str], price: int | None) -> list[str]:
        """Returns one line for each way in which the final state contradicts the recorded outcomes.

        Args:
            counters: final values by name.
            elements: all elements of all lists.
            price: the final price, or None if there is none.
        """
        return [
            *self._lost_counts(counters),
            *self._lost_elements(set(elements)),
            *self._lost_price(price),
        ]

    def _lost_counts(self, values: Mapping[str, int]) -> Iterable[str]:
        for name, counted in sorted(self._counters.items()):
            rest = values.get(name, 0) - counted.acknowledged
            if not _is_sum(rest, counted.unknown):
                yield f"counter {name}: {values.get(name, 0)} can't come from {counted.acknowledged} acknowledged"

    def _lost_elements(self, present: set[str]) -> Iterable[str]:
        for name, element in sorted(self._elements.items()):
            if element.added == "acknowledged" and element.removed is None and name not in present:
                yield f"element {name}: its addition was acknowledged, and it is missing"
            elif (element.added == "refused" or element.removed == "acknowledged") and name in present:
                yield f"element {name}: it should be gone, and it is there"
        for name in sorted(present - self._elements.keys()):
            yield f"element {name}: nobody added it"

    def _lost_price(self, price: int | None) -> Iterable[str]:
        if price is None:
            if "acknowledged" in self._prices.values():
                yield "price: one was acknowledged, and there is none"
        elif self._prices.get(price, "refused") == "refused":
            yield f"price {price}: nobody set it"


def _is_sum(rest: int, amounts: list[int]) -> bool:
    """Whether some of the amounts add up to `rest`."""
    if len(amounts) > UNKNOWN_EXACT_MAX:
        low, high = sum(min(0, amount) for amount in amounts), sum(max(0, amount) for amount in amounts)
        return low <= rest <= high
    return any(sum(chosen) == rest for size in range(len(amounts) + 1) for chosen in combinations(amounts, size))
