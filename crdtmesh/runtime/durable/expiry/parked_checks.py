"""The checks of `instance_expiry` that wait for the cluster, such as for a missing voter."""

from collections import OrderedDict
from collections.abc import Callable, Iterator

from crdtmesh.replication.outputs import EntryKey


class ParkedChecks:
    """Instances that wait for the same condition. A long outage leaves many, so only the oldest is polled.

    Args:
        may_resume: returns whether the wait has ended for the instance with this state.
    """

    def __init__(self, may_resume: Callable[[EntryKey], bool]) -> None:
        self._may_resume = may_resume
        self._states: OrderedDict[EntryKey, None] = OrderedDict()

    def __len__(self) -> int:
        return len(self._states)

    def add(self, state: EntryKey) -> None:
        """Parks an instance, until `take` or `discard` removes it."""
        self._states[state] = None

    def discard(self, state: EntryKey) -> None:
        """Removes an instance, if it is parked."""
        self._states.pop(state, None)

    def can_resume(self) -> bool:
        """Whether `take` would yield an instance."""
        return bool(self._states) and self._may_resume(next(iter(self._states)))

    def take(self, most: int) -> Iterator[EntryKey]:
        """Removes and yields up to `most` instances whose wait has ended, the oldest first."""
        for _ in range(most):
            if not self.can_resume():
                return
            yield self._states.popitem(last=False)[0]
