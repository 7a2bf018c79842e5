"""Repair session: the entries of one shard that one peer lacks, cut into chunks that are each legal on their own.

Of an entry only the difference is sent: the live dots that the receiver has not applied, with a context K_k that holds
dots of this entry alone. A dot of another entry in K_k would claim that its entry is known, and the receiver would
never ask for that one. Beside all entries stands `base`: dots that the receiver has applied, the sender knows, and none
of these entries holds any more. It removes the elements that were superseded on the sender's side:

    receiver: {a: dot 1}      sender: {} (dot 1 was removed by dot 2)
    K_k = {2}, base = {1}     the receiver drops a
    K_k = {2}, base = {}      a stays at the receiver for ever

A live dot that the receiver has applied is in neither set: the receiver keeps it if it is live there, and it stays
removed if it was removed there. So the cost is that of the difference, also within an entry. A session gives no
guarantee: when a chunk is lost the session ends, the chunks that arrived are applied, and the next round asks for the
rest.
"""

from collections import deque
from collections.abc import Iterable, Sequence
from typing import Final

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import Dot
from crdtmesh.replication import messages
from crdtmesh.replication.anti_entropy.missing_parts import encode_lacking
from crdtmesh.replication.options import OFFLOAD_BYTES_MIN, PAYLOAD_BYTES_MAX, REPAIR_BYTES_MAX, ReplicationOptions
from crdtmesh.replication.state.entry import Entry
from crdtmesh.replication.state.entry_sizes import length_of, measure
from crdtmesh.replication.state.events import EntryName, EntryState, covers
from crdtmesh.replication.state.rows import name_in
from crdtmesh.replication.state.shard import Shard
from crdtmesh.replication.state.unknown_types import type_of

# An estimate above this is checked by encoding the entry before it is used. That of a long entry, which is no less than
# its size, is good enough, unless no message would hold the entry by it.
_MEASURED_ABOVE_BYTES: Final = 4096

_RUN_BYTES: Final = 8

Runs = list[tuple[Dot, Dot]]


class RepairSession:
    """The entries of one shard of which one peer lacks events, and how far they were sent.

    Args:
        shard: of this replica.
        theirs: the events that the peer has applied.
        number: names the session in its chunks.
        chunk_bytes: entries are gathered until they are so large together.
        wants_back: the peer has events that are missing here.
        only: numbers of the entries to send, with those that share events of several keys; None: all of which the peer
            lacks events.
        options: say which entries are long; None has all chunks encoded at once.

    Attributes:
        number: names the session in its chunks.
        theirs: the events that the peer has applied.
        is_done: its last chunk was made.
        is_overfull: some entries belong together and are too large for one message; the peer needs the whole shard.
    """

    __slots__ = (
        "_base",
        "_chunk_bytes",
        "_dots",
        "_next_chunk",
        "_options",
        "_queue",
        "_seen",
        "_sent",
        "_wants_back",
        "is_done",
        "is_overfull",
        "number",
        "shard",
        "theirs",
    )

    def __init__(
        self,
        shard: Shard,
        theirs: CausalContext,
        number: int,
        *,
        chunk_bytes: int,
        wants_back: bool,
        only: Iterable[int] | None = None,
        options: ReplicationOptions | None = None,
    ) -> None:
        self.shard = shard
        self.number = number
        self.is_done = False
        self.is_overfull = False
        self._chunk_bytes = chunk_bytes
        self.theirs = theirs
        self._wants_back = wants_back
        self._options: Final = options
        self._base = CausalContext(shard.table)
        self._seen = theirs
        self._dots: dict[int, Runs] = {}
        self._sent: set[int] = set()
        self._next_chunk = 0
        if only is None:
            missing = shard.applied.difference(theirs).intervals()
            only = (number for first, last in missing for _, _, number in shard.owners_within(first, last))
        self._queue = deque(dict.fromkeys(only))
        self._refresh()

    @property
    def has_nothing(self) -> bool:
        """The peer lacks no events, and has none that are missing here."""
        return not self._queue and not self._wants_back

    def chunk(self, clock: int, *, may_wait: bool) -> tuple[bytes, bool]:
        """The body of the next REPAIR message, made at once, and whether it asks for an acknowledgement."""
        repair, body = self.draft(clock, may_wait=may_wait)
        return self.written(repair, body), repair.wants_ack

    def draft(self, clock: int, *, may_wait: bool) -> tuple[messages.Repair, bytes | None]:
        """The next REPAIR message, which the payload limit bounds unless one event or a long entry needs more.

        Args:
            may_wait: the peer is to acknowledge this chunk if more follows.

        Returns:
            The message and its body, for `written`. One with a long entry has copies, and no body yet: a thread is to
            make that, by `encode_lacking`.
        """
        self._refresh()
        numbers, spans = self._gather()
        while True:
            is_long = self._has_long(numbers)
            repair = self._draft(numbers, spans, clock, asks=may_wait or bool(self._queue), is_copied=is_long)
            body = None if is_long else encode_lacking(repair, self.theirs)
            if body is None or len(body) < PAYLOAD_BYTES_MAX - messages.HEADER_BYTES_MAX or len(numbers) == 1 or spans:
                break
            kept = max(1, int(0.9 * len(numbers) * PAYLOAD_BYTES_MAX / len(body)))
            self._queue.extendleft(reversed(numbers[kept:]))
            numbers = numbers[:kept]
        self._sent.update(numbers)
        self._next_chunk += 1
        self.is_done = not self._queue
        return repair, body

    def written(self, repair: messages.Repair, body: bytes | None) -> bytes:
        """The body to send: made now if a thread has failed to; without entries if they are too large together."""
        if body is None:
            body = encode_lacking(repair, self.theirs)
        if len(body) <= REPAIR_BYTES_MAX:
            return body
        self.is_overfull = True
        return messages.encode_repair(self.shard.table, repair._replace(entries=(), spans=()))

    @property
    def sent_chunks(self) -> int:
        """Number of chunks so far."""
        return self._next_chunk

    def _refresh(self) -> None:
        """Takes up dots that this replica has learnt since the last chunk, so that contexts fit the present entries.

        The base too: this replica may have learnt more of the events that the peer has applied, and superseded them in
        its entries (scenario `removal_learnt_between_chunks`). The peer's E only grows, so its earlier E stays a base.
        """
        self._base = self.shard.known.intersection(self.theirs)
        for first, last in self.shard.known.difference(self._seen).intervals():
            for low, high, number in self.shard.owners_within(first, last):
                self._dots.setdefault(number, []).append((low, high))
        self._seen = self._seen.union(self.shard.known)

    def _gather(self) -> tuple[list[int], list[tuple[Dot, Dot]]]:
        """The entries of the next chunk; those that share an event of several keys go together, at any size."""
        numbers: dict[int, None] = {}
        spans: dict[tuple[Dot, Dot], None] = {}
        size = 0
        limit = self._chunk_bytes
        while self._queue and size < limit:
            number = self._queue.popleft()
            if number in self._sent or number in numbers or not self.shard.entries.is_taken(number):
                continue
            together, cost = self._closure(number, spans)
            if numbers and size + cost > limit:
                self._queue.appendleft(number)
                break
            if cost > REPAIR_BYTES_MAX:
                self.is_overfull = True
                self._sent.update(together)
                spans.clear()
                continue
            numbers.update(dict.fromkeys(together))
            size += cost
        return list(numbers), list(spans)

    def _closure(self, number: int, spans: dict[tuple[Dot, Dot], None]) -> tuple[list[int], int]:
        """An entry and those that share events of several keys with it, and their cost; not all if that is too high."""
        found = {number: None}
        waiting = [number]
        counted: list[int] = []
        cost = 0
        is_exact = False
        while waiting and cost <= REPAIR_BYTES_MAX:
            number = waiting.pop()
            counted.append(number)
            cost += self._cost(number, is_exact=is_exact)
            if cost > REPAIR_BYTES_MAX and not is_exact:
                is_exact = True
                cost = sum([self._cost(each, is_exact=True) for each in counted])
            for first, last in self._dots.get(number, ()):
                for span in self.shard.spans.within(first, last):
                    if span in spans:
                        continue
                    spans[span] = None
                    others = [other for _, _, other in self.shard.owners_within(*span) if other not in found]
                    found.update(dict.fromkeys(others))
                    waiting += others
        return list(found), cost

    def _cost(self, number: int, *, is_exact: bool = False) -> int:
        row = self.shard.entries.packed(number)
        around = _RUN_BYTES * (2 + len(self._dots.get(number, ())))
        if row is not None and not is_exact:
            return len(row) + around
        entry = self._entry(number)
        if _MEASURED_ABOVE_BYTES < entry.size_bytes < OFFLOAD_BYTES_MIN or entry.size_bytes > REPAIR_BYTES_MAX:
            measure(entry, self.shard.table)
        return self._size(entry, is_exact=is_exact) + len(entry.key.key) + around

    def _size(self, entry: Entry, *, is_exact: bool) -> int:
        """Roughly the bytes that are sent of an entry's store: of a large one, its size by the share of its dots.

        To count the dots of a long entry takes long: it counts in full, unless that would leave it out.
        """
        is_long = entry.size_bytes >= OFFLOAD_BYTES_MIN and not is_exact
        if entry.size_bytes <= _MEASURED_ABOVE_BYTES or is_long or not self.theirs:
            return entry.size_bytes
        dots = list(entry.data_type.dots(entry.store))
        return entry.size_bytes * sum(dot not in self.theirs for dot in dots) // max(1, len(dots))

    def _draft(
        self, numbers: Sequence[int], spans: Iterable[tuple[Dot, Dot]], clock: int, *, asks: bool, is_copied: bool
    ) -> messages.Repair:
        applied = self.shard.applied if self._wants_back and not self._queue else None
        return messages.Repair(
            shard=self.shard.number,
            session=self.number,
            chunk=self._next_chunk,
            clock=clock,
            base=self._base,
            entries=tuple([self._whole(number, is_copied=is_copied) for number in numbers]),
            spans=tuple(spans),
            applied=applied.copy() if applied is not None and is_copied else applied,
            wants_ack=asks,
        )

    def _has_long(self, numbers: Sequence[int]) -> bool:
        """Whether a chunk of these entries is encoded in a thread."""
        options = self._options
        return options is not None and any(options.is_long(self._length(number)) for number in numbers)

    def _length(self, number: int) -> int:
        row = self.shard.entries.packed(number)
        return length_of(self._entry(number)) if row is None else len(row)

    def _entry(self, number: int) -> Entry:
        entry = self.shard.entries.peek(number)
        assert entry is not None  # it is looked up in the step in which it was found, or owns dots above L
        return entry

    def _whole(self, number: int, *, is_copied: bool) -> EntryState:
        """An entry with its whole store, or its row if it was never decoded, and the dots that the peer lacks of it."""
        row = self.shard.entries.packed(number)
        if row is not None:
            name = EntryName(*name_in(row))
            return EntryState(name, type_of(name.type_name), row, *self._own_dots(number))
        entry = self._entry(number)
        store = entry.data_type.copy(entry.store) if is_copied else entry.store
        return EntryState(entry.name, entry.data_type, store, *self._own_dots(number))

    def _own_dots(self, number: int) -> tuple[CausalContext, CausalContext]:
        """The dots of an entry that the peer lacks, and those of them whose events are not applied here either."""
        shard = self.shard
        context = CausalContext(shard.table)
        unapplied = CausalContext(shard.table)
        for first, last in self._dots.get(number, ()):
            context.add_run(first, last)
            if not covers(shard.applied, first, last):
                run = CausalContext.of_bounds(shard.table, [first, last + 1])
                unapplied.update(run.difference(shard.applied))
        return context, unapplied
