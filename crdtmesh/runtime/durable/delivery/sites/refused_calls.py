"""Paces the retries of durable calls that another mesh has refused, like a circuit breaker with a slow start.

A backlog may be refused for days, and each retry crosses a wide-area network. The refused calls of one action therefore
wait in line, and are retried one by one as probes. Each success releases two more calls, so that the backlog drains at
full speed once the cause is gone, and backs off from a rate limit.
"""

from collections import OrderedDict
from typing import Final, NamedTuple

from crdtmesh.common.keyed_heap import KeyedHeap
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress, declared_as
from crdtmesh.runtime.durable.tasks.task import ScheduledCall

PROBE_SPACING_NS: Final = 200_000_000
RELEASED_PER_SUCCESS: Final = 2


class _Target(NamedTuple):
    actor: ActorAddress
    action: str


class RefusedCalls:
    """The refused calls of each remote action, in the order of their refusals."""

    def __init__(self) -> None:
        # Each call has the earliest time at which it may be a probe.
        self._lines: dict[_Target, OrderedDict[EntryKey, int]] = {}
        self._probes: KeyedHeap[_Target] = KeyedHeap()

    def add(self, call: ScheduledCall, earliest_ns: int) -> None:
        """Puts a call at the end of its line."""
        target = _target_of(call)
        if target not in self._lines:
            self._lines[target] = OrderedDict()
            self._probes.put(target, earliest_ns)
        self._lines[target][call.key] = earliest_ns

    def remove(self, call: ScheduledCall) -> None:
        """Takes a call out of its line, if it is in one."""
        target = _target_of(call)
        if target in self._lines:
            self._lines[target].pop(call.key, None)
            self._drop_if_empty(target)

    def released_by(self, succeeded: ScheduledCall) -> list[EntryKey]:
        """Removes and returns the calls to retry now, because a call of their action has succeeded."""
        target = _target_of(succeeded)
        count = min(RELEASED_PER_SUCCESS, len(self._lines.get(target, ())))
        return [self._pop(target) for _ in range(count)]

    def due(self, most: int, now_ns: int) -> list[EntryKey]:
        """Removes and returns up to `most` probes."""
        keys = []
        for target in self._probes.pop_due(now_ns, most):
            keys.append(self._pop(target))
            if target in self._lines:
                earliest_ns = next(iter(self._lines[target].values()))
                self._probes.put(target, max(earliest_ns, now_ns + PROBE_SPACING_NS))
        return keys

    def hurry(self, now_ns: int) -> None:
        """Makes the next probe of each action due."""
        for target in self._lines:
            self._probes.put(target, now_ns)

    def next_ns(self) -> int | None:
        """Returns when the next probe is due, or None."""
        return self._probes.next_due()

    def _pop(self, target: _Target) -> EntryKey:
        key, _ = self._lines[target].popitem(last=False)
        self._drop_if_empty(target)
        return key

    def _drop_if_empty(self, target: _Target) -> None:
        if not self._lines[target]:
            del self._lines[target]
            self._probes.remove(target)


def _target_of(call: ScheduledCall) -> _Target:
    return _Target(declared_as(call.actor), call.action)
