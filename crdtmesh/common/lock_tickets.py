"""The keys of a lock, and the rules of its queue, which nodes and SDKs share. `sdks/wire.md` has the format.

The queue only decides who tries next. Mutual exclusion rests on the lock's register alone, so the queue needs no
majority, its errors can be ignored, and programs that do not know it are still excluded.

It is a replicated set of tickets, as in Lamport's bakery algorithm. Waiters send no heartbeats. If the first waiter
leaves the lock free for too long, the tickets ahead of a later one are removed. A live waiter whose ticket is missing
adds it again, and so keeps its position.
"""

import math
import re
from collections.abc import Sequence
from typing import Final, TypeGuard

KEY_PREFIX: Final = "lock/"
"""Prefix of the keys of locks, so that they do not collide with actors of the same name."""

QUEUE_PREFIX: Final = "lock-queue/"

QUEUE_TTL_MS: Final = 60_000
"""The queue expires this long after its last change, which removes the tickets that dead waiters left behind."""

# A ticket is a number and the waiter's name. The number has a fixed width, so that tickets sort as text.
_DIGITS: Final = 15
_TICKET: Final = re.compile(rf"[0-9]{{{_DIGITS}}} ")


def is_ticket(element: object) -> TypeGuard[str]:
    """Whether an element of a queue is a ticket. Other elements are ignored."""
    return isinstance(element, str) and _TICKET.match(element) is not None


def next_ticket(tickets: Sequence[str], waiter: str) -> str:
    """Returns a ticket for the waiter with this unique name, which sorts after all of the sorted `tickets`."""
    last = int(tickets[-1][:_DIGITS]) if tickets else 0
    return f"{last + 1:0{_DIGITS}} {waiter}"


def skip_after_s(ahead: int) -> float:
    """Returns how long the first ticket may leave the lock free before a waiter skips the `ahead` tickets before it.

    Each doubling of the position adds a step, so that the first live waiter acts first, and a hundred dead waiters cost
    only a few seconds. Callers sum the free time, because programs that bypass the queue may keep it short.
    """
    return 1.0 + 0.25 * math.log2(ahead)
