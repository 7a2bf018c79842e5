"""The standings of a node's copy, and what each permits. `docs/operations/voters.md` shows the same table."""

import enum
from typing import Final, NamedTuple

PATIENCE_NS: Final = 60_000_000_000
"""For how long in total a node waits for peers that it hears, but that are late, as on a slow or flapping line."""


class Standing(enum.Enum):
    """How good this node's copy is. The values are public."""

    CURRENT = "current"
    """No source has anything more."""
    EXPECTING = "expecting"
    """Links or answers are due."""
    BEHIND = "behind"
    """The node lacks a source's directory."""
    LAGGING = "lagging"
    """The node lacks only other data, or its catch-up has timed out."""
    OFFLINE = "offline"
    """The node has no majority, and hears no source that has more."""
    EMPTY = "empty"
    """The node started empty, and has met nobody."""
    INCOMPLETE = "incomplete"
    """The node lacks its first state."""


class Basis(enum.Enum):
    """The data from which something lasting is decided."""

    DIRECTORY = enum.auto()
    """Which instances, subscriptions, timers, pauses and jobs exist."""
    CALLS = enum.auto()
    """Which durable calls have a caller's id. Those of an actor are stored with its state."""
    QUEUES = enum.auto()
    """All stored work and states: for an operator's drop, retry, rebuild or check, a bulk of rows, or a trim."""
    ENTRY = enum.auto()
    """One entry, which is overwritten or removed without a ballot."""
    FIRST_TURN = enum.auto()
    """That an actor without a ballot has no state, so that its init action or timer may write one."""


class Rule(enum.Enum):
    """What a decision does. `Judge.rule` turns the two conditional waits into WAIT or GO."""

    GO = "go"
    HOLD = "hold"
    """It waits for at most half of its timeout, and then goes on, because this node may be offline."""
    WAIT = "wait"
    """It waits until its deadline, and then fails as `not_applied` with the cause."""
    READ = "read"
    """It first fetches the entry, for a few seconds at most; see `Refresh`."""
    WAIT_IF_ANSWERED = "wait while a majority answers"
    WAIT_IF_PATIENT = "wait until the catch-up times out"


# The columns are in the order of `Basis`: directory, calls, queues, entry, first turn.
_ROWS: Final = {
    Standing.CURRENT: (Rule.GO, Rule.GO, Rule.GO, Rule.GO, Rule.GO),
    Standing.EXPECTING: (Rule.HOLD, Rule.HOLD, Rule.HOLD, Rule.READ, Rule.GO),
    Standing.BEHIND: (Rule.WAIT, Rule.WAIT, Rule.WAIT, Rule.READ, Rule.GO),
    Standing.LAGGING: (Rule.GO, Rule.WAIT_IF_ANSWERED, Rule.WAIT_IF_PATIENT, Rule.READ, Rule.GO),
    Standing.OFFLINE: (Rule.GO, Rule.GO, Rule.GO, Rule.GO, Rule.GO),
    Standing.EMPTY: (Rule.GO, Rule.GO, Rule.GO, Rule.GO, Rule.WAIT),
    Standing.INCOMPLETE: (Rule.WAIT, Rule.WAIT, Rule.WAIT, Rule.WAIT, Rule.WAIT),
}
RULES: Final = {standing: dict(zip(Basis, row, strict=True)) for standing, row in _ROWS.items()}


class Refresh(enum.Enum):
    """How one entry is brought up to date."""

    NONE = enum.auto()
    READ = enum.auto()
    """A read from every voter that is heard suffices."""
    AWAIT = enum.auto()
    """The entry's shard must arrive, because this node is the only voter or expects further links."""


class Absence(enum.Enum):
    """A time in which a majority may have acted unseen, and after which this node has not caught up with one."""

    NONE = enum.auto()
    SLEEP = enum.auto()
    DOWNTIME = enum.auto()


class Join(NamedTuple):
    """How far a node that started empty has got with its first state (`node.voting.first_state`).

    Attributes:
        is_starting: the node's start waits for that state. This implies `is_fetching`.
        is_fetching: the node searches for its cluster, or is fetching from it.
        is_empty: the node has met nobody, and the nodes with its cluster's data may still be off.
        missing: why the copy may be incomplete, as the text of an error; otherwise empty.
    """

    is_starting: bool = False
    is_fetching: bool = False
    is_empty: bool = False
    missing: str = ""
