"""A store's contents in memory: the simulator's disks hold them, and tests compare the real stores with them."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Final

from crdtmesh.persistence.base import Loaded, LogRecord, RequireFormat, StateRows, StoreWrite, TrimLog

# Batch size of `StoreImage.load`. It is small, so that simulated restarts often cross batch boundaries.
_ROWS_AT_ONCE: Final = 4


@dataclass(slots=True)
class StoreImage:
    """The contents of a disk after the commit groups applied so far. It is the reference for the semantics of records.

    Attributes:
        log: the log rows, oldest first.
    """

    state: dict[bytes, bytes] = field(default_factory=dict)
    log: list[bytes] = field(default_factory=list)

    def apply(self, records: Iterable[StoreWrite]) -> None:
        """Applies one commit group. Complexity: O(records), plus O(rows in the log) when it trims."""
        length = len(self.log)
        for record in records:
            if isinstance(record, LogRecord):
                self.log.append(record.data)
            elif isinstance(record, TrimLog):
                count = min(record.rows, length)
                del self.log[:count]
                length -= count
            elif isinstance(record, RequireFormat):
                continue
            elif record.data is None:
                self.state.pop(record.key, None)
            else:
                self.state[record.key] = record.data

    def load(self) -> Iterator[Loaded]:
        """State rows in order of their key, then log rows."""
        rows = sorted(self.state.items())
        for start in range(0, len(rows), _ROWS_AT_ONCE):
            yield StateRows(*zip(*rows[start : start + _ROWS_AT_ONCE], strict=True))
        for data in self.log:
            yield LogRecord(data)


def records_of(loaded: Iterable[Loaded]) -> Iterator[StoreWrite]:
    """Flattens the result of `Store.load` into individual records."""
    for each in loaded:
        if isinstance(each, StateRows):
            yield from each.records()
        else:
            yield each
