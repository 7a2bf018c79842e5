"""Tells two nodes with one name from one node that has changed its address.

Gossip reports both as a conflict. After a move the reports end, because the former address is declared dead.
"""

from typing import Final

# Longer than gossip takes to declare a silent address dead.
LASTING_S: Final = 15.0
# A report after a longer gap begins a new conflict. A second node repeats its claim more often than this.
_GAP_S: Final = 120.0
# Unauthenticated senders can cause reports, so the oldest names are dropped beyond this number.
_NAMES_MAX: Final = 256


class NameConflicts:
    """The times of the first and the latest report for each contested name."""

    def __init__(self) -> None:
        self._reported_s: dict[str, tuple[float, float]] = {}

    def report(self, name: str, *, now_s: float) -> bool:
        """Records a report. Returns True if the conflict has lasted too long for a change of address."""
        first_s, latest_s = self._reported_s.pop(name, (now_s, now_s))
        if now_s - latest_s > _GAP_S:
            first_s = now_s
        self._reported_s[name] = first_s, now_s
        if len(self._reported_s) > _NAMES_MAX:
            del self._reported_s[next(iter(self._reported_s))]
        return now_s - first_s >= LASTING_S

    def end(self, name: str) -> None:
        """Forgets the reports, because the name has been accepted at an address."""
        self._reported_s.pop(name, None)
