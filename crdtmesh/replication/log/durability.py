"""Durability modes: how soon an update must be written to the local disk.

- `sync`, the default: the update is on disk before any reply or message can reveal it, but see `early_sends`.
- `interval(ms)`: the update is visible, acknowledged and sent immediately, and written within the interval.
- `none`: the update is visible, acknowledged and sent immediately, and written with the next commit.

All updates go into one log in order, so everything that a `sync` update has seen reaches the disk with it. Peers may
hold updates that a crashed node has lost, and send them back. This needs no special handling, because a restarted node
has a new replica id.
"""

from collections.abc import Iterable, Sequence

from crdtmesh.common.durations import NEVER_MS, SYNC_MS
from crdtmesh.common.entry_keys import KeyPattern
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.events import Event
from crdtmesh.replication.state.entries.key_rules import KeyRules


class Durability:
    """Looks up how long updates may wait to be written, from pairs of key pattern and interval."""

    def __init__(self, rules: Sequence[tuple[KeyPattern, int]]) -> None:
        self._rules = KeyRules(rules)
        self.misses = self._rules.misses

    def of(self, system: str, events: Iterable[Event]) -> int:
        """Returns how many milliseconds these events may wait to be written, by the strictest rule of their keys.

        The result is SYNC_MS if a key is `sync` or has no rule, and NEVER_MS if all keys are `none`.
        """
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
