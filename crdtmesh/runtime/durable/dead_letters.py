"""Calls that were given up: nobody makes them any more; they are kept for a week, with the reason, for operators.

The event that clears a kept call notes it in its shard (`replication.state.durable_calls`), so a call waits, or was
given up, and is never lost in between. `retry` takes it back in the same way, and the scheduler makes it again under
its operation id.
"""

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import CrdtError
from crdtmesh.replication.errors import LimitExceeded
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.state.durable_calls import given_up, kept_as
from crdtmesh.replication.state.entry_sizes import length_of
from crdtmesh.replication.update import Part, Update
from crdtmesh.runtime.durable.scheduled_calls import ScheduledCall, schedule_in

RETENTION_MS: Final = 7 * 24 * 3_600_000

# A handler that fails at each call gives up thousands in a minute. The latest tell as much as all of them.
COUNT_MAX: Final = 10_000
SIZE_BYTES_MAX: Final = 64 << 20

_REASON_CHARS_MAX: Final = 1_024

_CLEAR: Final = (Operation("clear"),)


class DeadLetter(NamedTuple):
    """A call that nobody makes any more.

    Attributes:
        key: where it is noted.
        call: as it was kept.
        at_ms: when it was given up, in Unix milliseconds.
    """

    key: EntryKey
    call: ScheduledCall
    at_ms: int
    reason: str


class DeadLetters:
    """All that were given up lately, by any node."""

    def __init__(self, replica: Replica) -> None:
        self._replica = replica
        # By entry, the oldest first: their sizes.
        self._sizes: dict[EntryKey, int] = {}
        self._size_bytes = 0
        for key in sorted(replica.given_up_calls(), key=lambda key: (replica.expires_ms(key) or 0, key)):
            self.changed(key)

    def __iter__(self) -> Iterator[DeadLetter]:
        """The latest first."""
        return (found for key in reversed(list(self._sizes)) if (found := self.find(key)) is not None)

    def changed(self, key: EntryKey) -> None:
        """One was given up, retried or dropped, or is forgotten after its week."""
        self._size_bytes -= self._sizes.pop(key, 0)
        view = self._replica.read(key)
        if view is not None and not view.is_hidden:
            self._sizes[key] = size_bytes = length_of(view)
            self._size_bytes += size_bytes

    def find(self, key: EntryKey) -> DeadLetter | None:
        """The one under a key; None when it was retried, dropped or forgotten."""
        view = self._replica.read(key)
        match None if view is None or view.is_hidden else view.value():
            case (kept, int(at_ms), str(reason)):
                call = schedule_in(kept_as(key), kept)
                return None if call is None else DeadLetter(key, call, at_ms, reason)
        return None

    def add(self, call: ScheduledCall, reason: str, others: Sequence[Part] = (), *, wall_ms: int) -> None:
        """Clears a kept call, and keeps why; the oldest give way to it.

        Args:
            others: further changes that are written with the call, in its shard, and kept for as long.

        Raises:
            ReplicationError: nothing was changed.
        """
        for key in list(self._sizes):
            if len(self._sizes) < COUNT_MAX and self._size_bytes < SIZE_BYTES_MAX:
                break
            self.drop(key, wall_ms=wall_ms)
        try:
            self._note(call, reason[:_REASON_CHARS_MAX], others, wall_ms)
        except (CrdtError, LimitExceeded):
            shortened = call._replace(type_url="", payload=b"")
            self._note(
                shortened, f"{reason[:_REASON_CHARS_MAX]} (too long to be kept with its arguments)", others, wall_ms
            )

    def _note(self, call: ScheduledCall, reason: str, others: Sequence[Part], wall_ms: int) -> None:
        noted = [Operation("set", ([call.value, wall_ms, reason],))]
        update = Update(given_up(call.key), noted, others, beside=[call.ending], ttl_ms=RETENTION_MS)
        self._replica.apply(update, wall_ms=wall_ms)

    def retry(self, found: DeadLetter, *, wall_ms: int) -> None:
        """Has a call made again.

        Raises:
            ReplicationError: nothing was changed.
        """
        kept = [Operation("set", (found.call.value,))]
        self._replica.apply(Update(found.call.key, kept, beside=[(found.key, _CLEAR)]), wall_ms=wall_ms)

    def drop(self, key: EntryKey, *, wall_ms: int) -> None:
        """Forgets a call.

        Raises:
            ReplicationError: nothing was changed.
        """
        self._replica.update(key, _CLEAR, ticket=None, wall_ms=wall_ms)
        self.changed(key)
