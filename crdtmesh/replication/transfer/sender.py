"""Sender of whole shards, for peers that lack events which the index has forgotten.

    A                                          B
    OFFER  C, E and L of A, sums of its     ──►
           entries in buckets
            ◄── WANT  the buckets that differ
    STAGE  entries, in chunks               ──►  staged
            ◄── ACK  of each chunk               with the last, all in one step: entries, C, E and L

A sends three kinds of entries: those of the buckets whose sums differ; those that own a dot above L which B has not
applied; and, all in the last chunk, those that changed since the offer. So B takes over the shard as it was at one
moment, that of the last chunk, with its C and E. An entry of a sent bucket that is not among the sent ones is empty at
A. A bucket with equal sums needs no entries: equal live parts stay equal under any union of contexts.

A transfer that breaks off has changed nothing. B keeps the chunks for a while, and asks the next one only for buckets
that it lacks or that changed since.
"""

from collections import deque
from functools import partial
from typing import Final

from crdtmesh.common.entry_keys import key_text
from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.core.dots import Dot
from crdtmesh.replication import messages as wire
from crdtmesh.replication.anti_entropy.repair_session import RepairSession
from crdtmesh.replication.fields import body_of
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.offload import DeferredMessage
from crdtmesh.replication.options import MESSAGE_BYTES_MAX, ReplicationOptions
from crdtmesh.replication.state.entry import Entry
from crdtmesh.replication.state.fingerprints import pack_sums
from crdtmesh.replication.state.shard import Shard
from crdtmesh.replication.transfer import messages as shard_wire
from crdtmesh.replication.transfer.chunks import Chunk, Unwritten, encode_chunk

# Entries hashed in one step while sums are prepared: about 5 ms.
SUMMED_PER_STEP: Final = 512

# The bytes around a row in its message.
_ROW_BYTES: Final = 8

# Entries that change while a handover runs have to fit into its last chunk. When they don't, they are sent, and those
# that changed since are looked for again; after so many times they make a last chunk of any size.
_TAILS_MAX: Final = 8


class OutgoingTransfer(RepairSession):
    """One shard on its way to one peer.

    Attributes:
        is_offered: sums and contexts were read.
        is_wanted: the peer has said which buckets it wants.
        is_failed: an entry is too large for any message.
        oversized: that entry.
        awaited: chunks that were not acknowledged.
        staging: the chunk that is being encoded; the next one follows when it is sent.
    """

    __slots__ = (
        "_applied",
        "_buckets",
        "_is_cut",
        "_known",
        "_offered",
        "_sends_rows",
        "_tails",
        "_wants_return",
        "awaited",
        "is_failed",
        "is_offered",
        "is_wanted",
        "oversized",
        "staging",
    )

    def __init__(
        self, shard: Shard, theirs: CausalContext, number: int, *, options: ReplicationOptions, wants_return: bool
    ) -> None:
        chunk_bytes = options.repair_chunk_bytes
        super().__init__(shard, theirs, number, chunk_bytes=chunk_bytes, wants_back=False, options=options)
        self.staging: Chunk | None = None
        self.is_offered = False
        self.is_wanted = False
        self.is_failed = False
        self.oversized: list[Entry] = []
        self.awaited: deque[int] = deque()
        self._buckets: deque[tuple[int, deque[int]]] = deque()
        # The first of them has begun in an earlier chunk.
        self._is_cut = False
        self._wants_return = wants_return
        # A peer without events has nothing to join: it gets rows of entries that lie below L as they stand on disk.
        self._sends_rows = not theirs
        # C of the offer; then C and E, after which changes are to be sent.
        self._offered = self._known = self._applied = CausalContext(shard.table)
        self._tails = 0

    def offer(self) -> bytes | None:
        """The body of the OFFER; None while sums are being prepared, call again then."""
        shard = self.shard
        if not shard.fingerprints.sum_up(SUMMED_PER_STEP):
            return None
        self.is_offered = True
        self._offered = self._known = shard.known.copy()
        self._applied = shard.applied.copy()
        offer = shard_wire.Offer(
            shard=shard.number,
            session=self.number,
            known=shard.known,
            unapplied=shard.known.difference(shard.applied),
            low=shard.low,
            sums=pack_sums(shard.fingerprints.sums),
            wants_back=self._wants_return,
        )
        return body_of(shard.table, shard_wire.OFFER.write, offer)

    def want(self, buckets: tuple[int, ...]) -> None:
        """The peer's answer to the offer."""
        self.is_wanted = True
        shard = self.shard
        wanted: dict[int, deque[int]] = {bucket: deque() for bucket in buckets}
        for name, number in shard.entries.names():
            numbers = wanted.get(shard.fingerprints.bucket(name, number))
            if numbers is not None and not shard.entries.is_bottom(number):
                numbers.append(number)
        self._buckets = deque(wanted.items())
        self._refresh()
        # A deleted entry with dots that are new to the peer goes here, also from a bucket that is sent.
        within = {number for numbers in wanted.values() for number in numbers}
        self._queue = deque(number for number in self._dots if number not in within)

    def stage(self, clock: int) -> Chunk:
        """The next STAGE; `staged` gives its body."""
        self._refresh()
        numbers: list[int] = []
        buckets: list[int] = []
        done: list[int] = []
        if self._queue or self._buckets:
            numbers, buckets, done = self._collect()
        else:
            numbers = self._changed()
            cost = sum(self._cost(number) for number in numbers)
            self.is_done = cost <= self._chunk_bytes or self._tails == _TAILS_MAX
            self._known, self._applied = self.shard.known.copy(), self.shard.applied.copy()
            self._tails += 1
            if not self.is_done:
                self._queue.extend(numbers)
                numbers, buckets, done = self._collect()
        self.staging = self._draft_stage(numbers, buckets, done, clock)
        self.awaited.append(self._next_chunk)
        self._next_chunk += 1
        return self.staging

    def staged(self, body: bytes | None) -> bytes:
        """The body of the chunk that was made; it is encoded now unless a thread has done so."""
        chunk, self.staging = self.staging, None
        assert chunk is not None
        if body is None:
            body = encode_chunk(self.shard.table, chunk)
        if len(body) > MESSAGE_BYTES_MAX - wire.HEADER_BYTES_MAX:
            self.is_failed = True
            if len(chunk.numbers) == 1 and self.shard.entries.is_taken(chunk.numbers[0]):
                self.oversized.append(self._entry(chunk.numbers[0]))
        return body

    def _draft_stage(self, numbers: list[int], buckets: list[int], done: list[int], clock: int) -> Chunk:
        shard = self.shard
        rows = [number for number in numbers if number not in self._dots] if self._sends_rows else []
        states = [number for number in numbers if number in self._dots] if self._sends_rows else numbers
        is_long = self._has_long(numbers)
        spans: dict[tuple[Dot, Dot], None] = {}
        for number in states:
            for first, last in self._dots.get(number, ()):
                spans.update(dict.fromkeys(shard.spans.within(first, last)))
        stage = shard_wire.Stage(
            shard=shard.number,
            session=self.number,
            chunk=self._next_chunk,
            clock=clock,
            entries=tuple([self._whole(number, is_copied=is_long) for number in states]),
            spans=tuple(spans),
            buckets=tuple(buckets),
            done=tuple(done),
            grown=shard.known.difference(self._offered) if self.is_done else None,
            unapplied=shard.known.difference(shard.applied) if self.is_done else None,
        )
        return Chunk(numbers, stage, [self._row(number, is_copied=is_long) for number in rows], is_long)

    def _size(self, entry: Entry, *, is_exact: bool) -> int:
        return entry.size_bytes

    def _row(self, number: int, *, is_copied: bool) -> bytes | Unwritten:
        """An entry that has no event above L."""
        row = self.shard.entries.packed(number)
        if row is not None:
            return row
        entry = self._entry(number)
        store = entry.data_type.copy(entry.store) if is_copied else entry.store
        return entry.row or Unwritten(entry.name, entry.data_type, store)

    def _cost(self, number: int, *, is_exact: bool = False) -> int:
        row = self.shard.entries.packed(number)
        return super()._cost(number, is_exact=is_exact) if row is None else len(row) + _ROW_BYTES

    def _changed(self) -> list[int]:
        """The entries that changed since C and E were looked at last; nothing changes without growing one of them."""
        shard = self.shard
        runs = [*shard.known.difference(self._known).intervals(), *shard.applied.difference(self._applied).intervals()]
        owners = (number for first, last in runs for _, _, number in shard.owners_within(first, last))
        return [number for number in dict.fromkeys(owners) if shard.entries.is_taken(number)]

    def _collect(self) -> tuple[list[int], list[int], list[int]]:
        """The entries of the next chunk, the buckets that they are of, and those of them that end with it.

        The receiver keeps whole buckets for a later handover, and a chunk only with all that is in it. So a chunk never
        mixes entries of buckets with others, a bucket that does not fit begins the next one, and one that takes several
        chunks has them to itself.
        """
        numbers: list[int] = []
        size = self._take(self._queue, numbers, 0)
        buckets: list[int] = []
        done: list[int] = []
        if numbers:
            return numbers, buckets, done
        while self._buckets and size < self._chunk_bytes:
            bucket, waiting = self._buckets[0]
            taken: list[int] = []
            size = self._take(waiting, taken, size)
            if waiting and buckets:
                waiting.extendleft(reversed(taken))
                break
            numbers += taken
            buckets.append(bucket)
            was_cut, self._is_cut = self._is_cut, bool(waiting)
            if waiting:
                break
            done.append(bucket)
            self._buckets.popleft()
            if was_cut:
                break
        return numbers, buckets, done

    def _take(self, waiting: deque[int], numbers: list[int], size: int) -> int:
        while waiting and size < self._chunk_bytes:
            number = waiting.popleft()
            if self.shard.entries.is_taken(number):
                numbers.append(number)
                size += self._cost(number)
        return size


class OutgoingTransfers:
    """The shards on their way to peers, one after the other for each peer.

    Attributes:
        count: handovers that ended, since the start.
    """

    def __init__(self, kernel: Kernel, number: int) -> None:
        self._kernel: Final = kernel
        self._number = number
        self._queues: dict[str, deque[OutgoingTransfer]] = {}
        self._progress_ns: dict[str, int] = {}
        self.count = 0

    def __len__(self) -> int:
        """Number of peers that get shards."""
        return len(self._queues)

    @property
    def is_preparing(self) -> bool:
        """Whether sums are being prepared, so that `tick` is wanted soon."""
        return any(
            not queue[0].is_offered or (len(queue) > 1 and not queue[1].shard.fingerprints.is_summed_up)
            for queue in self._queues.values()
        )

    def begin(self, peer: str, shard: Shard, theirs: CausalContext, *, wants_return: bool = False) -> None:
        """Queues a shard for a peer, unless it is queued or too many peers are served; `tick` sends the offer."""
        queue = self._queues.get(peer)
        if queue is None:
            if len(self._queues) >= self._kernel.options.repair_sessions_max:
                return
            queue = self._queues[peer] = deque()
            self._progress_ns[peer] = self._kernel.now_ns
        if self.serves(peer, shard):
            return
        queue.append(self._handover(shard, theirs, wants_return=wants_return))

    def holds(self, shard: Shard) -> bool:
        """Whether a shard is being handed over now, so that its index has to stay as it is."""
        return any(
            handover.shard is shard and handover.is_offered for queue in self._queues.values() for handover in queue
        )

    def serves(self, peer: str, shard: Shard) -> bool:
        """Whether a shard is on its way to a peer, or queued for it."""
        return any(handover.shard is shard for handover in self._queues.get(peer, ()))

    def give_up(self, shard: Shard) -> None:
        """Ends the handovers of a shard that changed as a whole; a peer that still lacks events asks again."""
        for peer, queue in list(self._queues.items()):
            kept = [
                handover
                for handover in queue
                if handover.shard is not shard or not handover.is_offered or handover.is_done
            ]
            if kept:
                self._queues[peer] = deque(kept)
            else:
                self.forget(peer)

    def forget(self, peer: str) -> None:
        """Ends the handovers to a peer whose link is gone."""
        self._queues.pop(peer, None)
        self._progress_ns.pop(peer, None)

    def tick(self) -> None:
        """Gives up handovers that make no progress, and offers the shards that are ready."""
        now_ns = self._kernel.now_ns
        for peer, progress_ns in list(self._progress_ns.items()):
            if now_ns - progress_ns >= self._kernel.options.repair_timeout_ns:
                self.forget(peer)
        for peer, queue in self._queues.items():
            head = queue[0]
            if not head.is_offered:
                self._progress_ns[peer] = now_ns
                body = head.offer()
                if body is not None:
                    self._kernel.tell(peer, wire.Kind.OFFER, body, head.shard.system)
            elif len(queue) > 1:
                # So that the peer need not wait for it when it has this one.
                queue[1].shard.fingerprints.sum_up(SUMMED_PER_STEP)

    def on_want(self, peer: str, want: shard_wire.Want) -> None:
        """Sends the first chunks; nothing for an answer to another offer."""
        head = self._head(peer, want.session)
        if head is not None and not head.is_wanted:
            head.want(want.buckets)
            self._continue(peer, head)

    def on_ack(self, peer: str, ack: wire.Ack) -> None:
        """Sends the next chunks."""
        head = self._head(peer, ack.session)
        if head is None or ack.chunk not in head.awaited:
            return
        while head.awaited.popleft() != ack.chunk:
            pass
        if head.staging is None:
            self._continue(peer, head)
        else:
            self._progress_ns[peer] = self._kernel.now_ns

    def _on_written(self, peer: str, chunk: Chunk, body: bytes | None) -> None:
        """Sends a chunk that was encoded in a thread, and those after it, if its handover still goes on."""
        queue = self._queues.get(peer)
        if queue is not None and (head := queue[0]).staging is chunk and self._send(peer, head, body):
            self._continue(peer, head)

    def _handover(self, shard: Shard, theirs: CausalContext, *, wants_return: bool) -> OutgoingTransfer:
        self._number = self._number + 1 & wire.SESSION_MAX
        return OutgoingTransfer(shard, theirs, self._number, options=self._kernel.options, wants_return=wants_return)

    def _continue(self, peer: str, head: OutgoingTransfer) -> None:
        kernel = self._kernel
        self._progress_ns[peer] = kernel.now_ns
        while not head.is_done and len(head.awaited) < kernel.options.repair_chunks_in_flight:
            chunk = head.stage(kernel.systems.clock.time)
            if chunk.is_long:
                encode = partial(encode_chunk, head.shard.table, chunk)
                kernel.emit(DeferredMessage(encode, partial(self._on_written, peer, chunk)))
                return
            if not self._send(peer, head, None):
                return
        if head.is_done and not head.awaited:
            self.count += 1
            self._end(peer)

    def _send(self, peer: str, head: OutgoingTransfer, encoded: bytes | None) -> bool:
        """Sends the chunk that was made; False, and the handover is over, if no message holds it."""
        body = head.staged(encoded)
        if not head.is_failed:
            self._kernel.tell(peer, wire.Kind.STAGE, body, head.shard.system)
            return True
        for entry in head.oversized:
            self._kernel.alarm("entry_refused", f"entry {key_text(entry.key.key)} is too large to be sent to {peer}")
        self._progress_ns[peer] = self._kernel.now_ns
        self._end(peer)
        return False

    def _end(self, peer: str) -> None:
        queue = self._queues[peer]
        queue.popleft()
        if not queue:
            self.forget(peer)

    def _head(self, peer: str, session: int) -> OutgoingTransfer | None:
        queue = self._queues.get(peer)
        return queue[0] if queue and queue[0].number == session else None
