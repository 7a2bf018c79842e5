"""The guarantees that black-box clients check, and which of them are checked by default.

A promise that the product does not keep yet names a seed that shows it:

    python -m simulations run --seeds SEED --seconds 60 --promises NAME

All runs without `--promises` leave out its checker and its clients.
"""

import enum
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final

from simulations.blackbox import agreed_checks, checks
from simulations.blackbox.record import Record


class Clients(enum.StrEnum):
    """The kinds of client that exercise a guarantee."""

    ACTORS = "actors"
    DELAYED_CALLS = "later"
    SESSIONS = "sessions"
    TOUCHES = "touches"
    SEATS = "seats"
    LOCKS = "locks"


@dataclass(frozen=True, slots=True)
class Promise:
    """One guarantee.

    Attributes:
        check: returns its violations.
        clients: the clients that exercise it.
        broken_by: a seed that shows that the product does not keep it; None once it does.
        is_common: whether runs check it by default. Opaque actors need a mesh that knows its size from the start and
            keeps most of its disks, which only runs with `--promises` ensure.
    """

    check: Callable[[Record], list[str]]
    clients: Clients
    broken_by: int | None = None
    is_common: bool = True

    @property
    def is_checked(self) -> bool:
        """Whether runs check this guarantee by default."""
        return self.broken_by is None and self.is_common

    @property
    def name(self) -> str:
        """The name to use with `--promises`."""
        return self.check.__name__


PROMISES: Final[tuple[Promise, ...]] = (
    Promise(checks.acknowledged_once, Clients.ACTORS, is_common=False),
    Promise(checks.one_order, Clients.ACTORS, is_common=False),
    Promise(checks.later_is_made, Clients.DELAYED_CALLS),
    Promise(checks.session_sees_itself, Clients.SESSIONS),
    Promise(checks.touched_lives, Clients.TOUCHES),
    Promise(agreed_checks.seats_in_order, Clients.SEATS, is_common=False),
    Promise(agreed_checks.tokens_rise, Clients.LOCKS, is_common=False),
)

ALL: Final = "all"

# The most violations reported for one guarantee, because they tend to repeat.
_REPORTED_MAX: Final = 5


def chosen(names: str) -> tuple[str, ...]:
    """Parses comma-separated names of guarantees. `all` selects all, and an empty string selects the defaults.

    Raises:
        ValueError: there is no such promise.
    """
    known = {promise.name: promise for promise in PROMISES}
    if names in ("", ALL):
        return tuple(name for name, promise in known.items() if names or promise.is_checked)
    requested = tuple(name.strip() for name in names.split(","))
    unknown = [name for name in requested if name not in known]
    if unknown:
        raise ValueError(f"no promise {unknown[0]!r:.64}; known: {ALL}, {', '.join(known)}")
    return requested


def broken(record: Record, names: Iterable[str]) -> list[str]:
    """Returns the first few violations of each named guarantee, prefixed with its name."""
    wanted = frozenset(names)
    return [
        f"{promise.name}: {text}"
        for promise in PROMISES
        if promise.name in wanted
        for text in promise.check(record)[:_REPORTED_MAX]
    ]
