"""The limits on the work that a node starts by itself: stored work, timers, plain messages and expiry.

One message, or a night off, can make the work of 100,000 instances due at once. If it all started, the loop would
stall, and the loads would queue at the voters until they time out, along with the node's lease and its clients' calls.
"""

from typing import Final

STARTS_PER_PASS_MAX: Final = 32
"""The most actors whose timers, messages or expiry one loop iteration takes up, in each of their queues.

Each takes up to a millisecond, and another client's call needs about ten iterations.
"""

LOADS_MAX: Final = 32
"""The most reads from a majority that one queue has in flight. With their turns, they cost each voter about 40 ms."""
