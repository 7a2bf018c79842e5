"""The limits on the work that a node starts by itself: stored work, timers, plain messages and expiry.

One message, or a night off, can make the work of 100,000 instances due at once. If it all started, the loop would
stall, and the loads would queue at the voters until they time out, along with the node's lease and its clients' calls.
"""

from typing import Final

STARTS_PER_PASS_MAX: Final = 32
"""The most actors whose timers, messages or tasks one loop iteration takes up, in each of their queues.

Each takes up to a millisecond, and another client's call needs about ten iterations.
"""

LOADS_MAX: Final = 32
"""The most reads from a majority that one queue has in flight. With their turns, they cost each voter about 40 ms."""

ENDS_PER_PASS: Final = 8
"""The instances that each stage of expiry handles in a loop iteration while none are created.

It is lower than the limit on starts, because expiry rarely waits for a response, and so runs in every iteration.
"""

_ENDS_PER_PASS_MAX: Final = 128
_STEPS_PER_END: Final = 4


def expiry_budget(created_count: int) -> int:
    """Returns how many instances a stage of expiry may handle, to keep up with those created since its last tick."""
    return min(ENDS_PER_PASS + _STEPS_PER_END * max(0, created_count), _ENDS_PER_PASS_MAX)
