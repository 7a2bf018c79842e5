"""Durability modes: how long an update may wait for the disk when no ticket waits for it.

- `sync`, the default: an update is on this node's disk before anything leaves that could show it.
- `interval(ms)`: it is shown, acknowledged and sent at once, and on this node's disk so many milliseconds later.
- `none`: it is shown, acknowledged and sent at once, and on disk with the next records that are written.

All updates go into one log in their order, so everything that a `sync` update has seen is on disk with it. Other nodes
may keep updates that a crashed node has lost, and give them back: replica ids are never used again, so these updates
are like any others.
"""

from collections.abc import Iterable, Sequence

from crdtmesh.common.durations import NEVER_MS, SYNC_MS
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.events import Event
from crdtmesh.replication.state.key_rules import KeyRules


class Durability:
    """How long updates may wait for the disk, by rules of (pattern of keys, interval)."""

    def __init__(self, rules: Sequence[tuple[str, int]]) -> None:
        self._rules = KeyRules(rules)

    def of(self, system: str, events: Iterable[Event]) -> int:
        """The shortest interval that the entries of events ask for; NEVER_MS when all of them are `none`."""
        if self._rules.is_empty:
            return SYNC_MS
        shortest = NEVER_MS
        for event in events:
            for part in event.parts:
                interval_ms = self._rules.of(EntryKey(system, *part.name))
                if not interval_ms:
                    return SYNC_MS
                if interval_ms > 0 and (shortest == NEVER_MS or interval_ms < shortest):
                    shortest = interval_ms
        return shortest
