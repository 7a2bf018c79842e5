"""The model of the shop's books. It is written from the manual, and imports nothing from the product."""

from __future__ import annotations

import copy
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any, Literal

Outcome = Literal["applied", "not_applied", "unknown"]

ACCOUNTS = ("ann", "ben", "cem", "dora")
# This account has no sale after the first step, so its stored state stays in the format of an earlier release.
DORMANT = "dora"
# Single-writer actors that list the ids which one feature has delivered.
LEDGERS = ("direct", "desk", "routed", "outbox", "delayed", "nested", "replies", "topic", "audit", "slow", "fronted")
EXTRA_DEFAULT = 7
# How many members, the first by name, are deleted by mistake before a `state restore`.
DELETED_MEMBERS = 3


@dataclass(frozen=True)
class Release:
    """One version of the application.

    Attributes:
        fields, actions, actors: the numbers of the optional ones that it declares.
        field_name, action_name, actor_name: how often each has been renamed.
        has_offline_work: it declares actors that the previous version refuses.
    """

    fields: tuple[int, ...] = (0,)
    actions: tuple[int, ...] = (0,)
    actors: tuple[int, ...] = (0,)
    field_name: int = 0
    action_name: int = 0
    actor_name: int = 0
    has_offline_work: bool = False

    @property
    def template(self) -> str:
        return f"account{self.actor_name}"

    @property
    def action(self) -> str:
        return f"buy{self.action_name}"

    @property
    def points(self) -> str:
        return f"points{self.field_name}"


@dataclass
class Book:
    """The ids that must be stored exactly once, and those that may be, because their outcome is unknown."""

    sure: set[str] = field(default_factory=set)
    maybe: set[str] = field(default_factory=set)

    def record(self, name: str, outcome: Outcome) -> None:
        if outcome != "not_applied":
            (self.sure if outcome == "applied" else self.maybe).add(name)

    def differences(self, stored: Iterable[str]) -> Iterator[str]:
        counts = Counter(stored)
        kinds = {
            "lost": self.sure - counts.keys(),
            "repeated": {name for name, count in counts.items() if count > 1},
            "stored although refused": counts.keys() - self.sure - self.maybe,
        }
        return (f"{kind}: {sorted(names)[:8]}" for kind, names in kinds.items() if names)


@dataclass
class Count:
    """The bounds of a counter. They are equal unless an outcome is unknown."""

    low: int = 0
    high: int = 0

    def record(self, amount: int, outcome: Outcome) -> None:
        if outcome == "applied":
            self.low += amount
            self.high += amount
        elif outcome == "unknown":
            self.low += min(amount, 0)
            self.high += max(amount, 0)

    def differences(self, stored: int) -> Iterator[str]:
        if not max(self.low, 0) <= stored <= self.high:
            yield f"expected {self.low} to {self.high}, got {stored}"


@dataclass
class Model:
    """What the mesh must hold.

    Attributes:
        books: by ledger or account, and for each other entry, table, stream and history.
        extras: the values that were written to each account's optional fields. A release that lacks one keeps it.
        earlier: the releases to which a rollback is allowed, oldest first.
        token: the highest fencing token so far.
        tax: a value on the board that is set once, and for which `init` writes a default.
    """

    release: Release = field(default_factory=Release)
    earlier: list[Release] = field(default_factory=list)
    books: dict[str, Book] = field(default_factory=lambda: defaultdict(Book))
    counts: dict[str, Count] = field(default_factory=lambda: defaultdict(Count))
    amounts: dict[str, Decimal] = field(default_factory=dict)
    extras: dict[str, dict[int, int]] = field(default_factory=lambda: defaultdict(dict))
    token: int = 0
    tax: int = 0

    def account(self, name: str, ids: list[str]) -> dict[str, Any]:
        """Returns the state that the running release must show for an account with these sales."""
        return {
            "ids": ids,
            "total": str(sum((self.amounts[sale] for sale in ids), Decimal("0.00"))),
            self.release.points: len(ids),
            **{f"extra{number}": self.extras[name].get(number, EXTRA_DEFAULT) for number in self.release.fields},
        }

    def drop(self, number: int) -> None:
        for extras in self.extras.values():
            extras.pop(number, None)

    def restore(self, backup: Model) -> None:
        """Applies `state restore` of the accounts and prices. Histories and projections are not restored."""
        for name in (*ACCOUNTS, "prices"):
            self.books[name] = copy.deepcopy(backup.books[name])
        self.extras = copy.deepcopy(backup.extras)
