"""Flow control for the tasks of a single-writer actor: how many turns may be at its host when a task joins them.

A host runs all that it has received, also after its node has lost the majority. The next owner runs those tasks again,
and the actor cannot return meanwhile. So only tasks that have been quick are pipelined.
"""

from typing import Final

AHEAD_NS: Final = 200_000_000
"""The time that a pipelined task may spend at the host. It is well below the time of a failover."""

SIZE_MAX: Final = 256


class TaskWindow:
    """The window of one activation, with a size for each action. A size doubles with each quick round trip."""

    def __init__(self) -> None:
        self._sizes: dict[str, int] = {}

    def admits(self, action: str, in_flight: int) -> bool:
        """Whether a task may join this many turns."""
        return in_flight < self._sizes.get(action, 1)

    def record(self, action: str, at_host_ns: int) -> None:
        """Records how long a task took from its dispatch to its result."""
        size = self._sizes.get(action, 1)
        self._sizes[action] = min(size + 1, SIZE_MAX) if at_host_ns <= AHEAD_NS else max(1, size // 2)
