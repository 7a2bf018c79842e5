"""Whether a write is applied once: for each kind of caller, kind of target, and cause of a repetition.

`test_repetitions.py` runs each cell, and compares `docs/concepts/guarantees.md` with this data.
"""

from enum import Enum
from typing import Final


class Caller(Enum):
    CLIENT = "A client's call with an operation id"
    TASK = "A client's durable call or message"
    REQUESTED = "A durable call, message or job that a task requests"
    NESTED = "A task's nested call, pipe or forward"
    EVENT_EFFECT = "A projection's durable call"
    EVENT_NESTED = "A projection's nested call"


class Target(Enum):
    SINGLE = "Single-writer"
    CRDT = "CRDT"
    STATELESS = "Stateless"


class Cause(Enum):
    CRASH = "A crash"
    PARTITION = "A long partition"
    DEAD_LETTER = "A retried dead letter"
    LATE_RETRY = "A client's late retry"


ONCE: Final = "**Once**"
SAME_NODE: Final = "Same node"
EACH_SIDE: Final = "Each side"
WINDOW: Final = "Window"
NO_STATE: Final = "No state"
REFUSED: Final = "Refused"
NEVER: Final = "Cannot occur"

TABLE: Final = {
    (Caller.CLIENT, Target.SINGLE): (WINDOW, WINDOW, NEVER, WINDOW),
    (Caller.CLIENT, Target.CRDT): (WINDOW, EACH_SIDE, NEVER, WINDOW),
    (Caller.CLIENT, Target.STATELESS): (REFUSED, REFUSED, REFUSED, REFUSED),
    (Caller.TASK, Target.SINGLE): (ONCE, ONCE, ONCE, WINDOW),
    (Caller.TASK, Target.CRDT): (SAME_NODE, EACH_SIDE, SAME_NODE, WINDOW),
    (Caller.TASK, Target.STATELESS): (NO_STATE, NO_STATE, NO_STATE, NO_STATE),
    (Caller.REQUESTED, Target.SINGLE): (ONCE, ONCE, ONCE, WINDOW),
    (Caller.REQUESTED, Target.CRDT): (SAME_NODE, EACH_SIDE, SAME_NODE, WINDOW),
    (Caller.REQUESTED, Target.STATELESS): (NO_STATE, NO_STATE, NO_STATE, NO_STATE),
    (Caller.NESTED, Target.SINGLE): (ONCE, ONCE, ONCE, WINDOW),
    (Caller.NESTED, Target.CRDT): (SAME_NODE, EACH_SIDE, SAME_NODE, WINDOW),
    (Caller.NESTED, Target.STATELESS): (NO_STATE, NO_STATE, NO_STATE, NO_STATE),
    (Caller.EVENT_EFFECT, Target.SINGLE): (ONCE, ONCE, ONCE, WINDOW),
    (Caller.EVENT_EFFECT, Target.CRDT): (SAME_NODE, EACH_SIDE, SAME_NODE, WINDOW),
    (Caller.EVENT_EFFECT, Target.STATELESS): (NO_STATE, NO_STATE, NO_STATE, NO_STATE),
    (Caller.EVENT_NESTED, Target.SINGLE): (ONCE, ONCE, NEVER, WINDOW),
    (Caller.EVENT_NESTED, Target.CRDT): (SAME_NODE, EACH_SIDE, NEVER, WINDOW),
    (Caller.EVENT_NESTED, Target.STATELESS): (NO_STATE, NO_STATE, NEVER, NO_STATE),
}
"""The verdicts, in the order of `Cause`."""


def verdict(caller: Caller, target: Target, cause: Cause) -> str:
    """Returns a cell of the table. Raises if it is missing."""
    return dict(zip(Cause, TABLE[caller, target], strict=True))[cause]


def markdown() -> str:
    """Returns the table as the manual has it."""
    rows = [["The write is made by", "Target", *[cause.value for cause in Cause]], ["---"] * (2 + len(Cause))]
    for caller in Caller:
        for number, target in enumerate(Target):
            cells = [verdict(caller, target, cause) for cause in Cause]
            rows.append(["" if number else caller.value, target.value, *cells])
    return "".join(f"| {' | '.join(row)} |\n" for row in rows)
