"""Receiver of whole shards: stages the chunks of a shard, and applies all of them in one step.

`sender` describes the protocol. Chunks are kept when a transfer breaks off. The next one, from whichever peer, asks
only for the buckets that are missing here, or whose sum has changed.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from crdtmesh.crdts.core.context import CausalContext
from crdtmesh.crdts.errors import CodecError
from crdtmesh.replication.errors import LimitExceeded
from crdtmesh.replication.options import STAGED_BYTES_MAX, STAGED_KEPT_NS, ReplicationOptions
from crdtmesh.replication.state.events import EntryName, EntryState, Offered
from crdtmesh.replication.state.fingerprints import bucket_of
from crdtmesh.replication.state.operation_ids import SEPARATOR
from crdtmesh.replication.state.rows import context_of_foreign, name_in, read_row, require_below
from crdtmesh.replication.state.shard import Change, Shard
from crdtmesh.replication.state.systems import Systems
from crdtmesh.replication.transfer import lost_parts
from crdtmesh.replication.transfer import messages as shard_wire
from crdtmesh.replication.transfer.sender import SUMMED_PER_STEP

ShardName = tuple[str, int]


class _Chunk(NamedTuple):
    """A chunk: the message, for the log, and its content."""

    message: bytes
    stage: shard_wire.Stage


class Complete(NamedTuple):
    """A shard that is here whole.

    Attributes:
        messages: the chunks as they came, for the log.
        takeover: the row that makes them count.
        states: their entries.
        rows: further entries, as they stand on disk.
        spans: events of several keys among them.
        wants_back: the sender wants to be offered this replica's shard.
        began_ns: when it was offered.
    """

    messages: tuple[bytes, ...]
    takeover: shard_wire.Takeover
    states: tuple[EntryState, ...]
    rows: tuple[bytes, ...]
    spans: tuple[tuple[int, int], ...]
    wants_back: bool
    began_ns: int


class Taken(NamedTuple):
    """The changes by a shard that was taken over.

    Attributes:
        changes: the entries that became different, but for those of `cold`.
        cold: names of the entries that came as rows and were put in as such.
        lost: names of the entries of which a part had been lost here without an event, and is back.
    """

    changes: list[Change]
    cold: list[EntryName]
    lost: list[EntryName]


class Staging:
    """One shard that a peer hands over.

    Attributes:
        peer: the peer; None after its link went down.
        offer: its contexts and sums.
        progress_ns: when the last chunk came.
        began_ns: when it was offered.
        is_compared: the sums were compared, and the buckets asked for.
        wanted: those buckets.
    """

    __slots__ = (
        "_awaited",
        "_before",
        "_changed",
        "_chunks",
        "_done",
        "_next_chunk",
        "_sums",
        "began_ns",
        "is_compared",
        "offer",
        "peer",
        "progress_ns",
        "wanted",
    )

    def __init__(self, peer: str, offer: shard_wire.Offer, sums: list[int], now_ns: int) -> None:
        self.peer: str | None = peer
        self.offer = offer
        self.progress_ns = self.began_ns = now_ns
        self.is_compared = False
        self.wanted: tuple[int, ...] = ()
        self._chunks: list[_Chunk] = []
        # The buckets that are here whole, each with the sum that it was sent for.
        self._done: dict[int, int] = {}
        # The wanted buckets of which more is to come.
        self._awaited: set[int] = set()
        # Buckets with entries that are younger than the offer, and so than their sums.
        self._changed: set[int] = set()
        self._before = CausalContext(offer.known.table)
        self._next_chunk = 0
        self._sums = sums

    def resume(self, earlier: "Staging") -> None:
        """Takes over the chunks of an earlier handover whose buckets are still the same at the new sender.

        A bucket may begin in one chunk and end in the next: it is whole only with all of its chunks. So a chunk that is
        dropped takes with it those that share a bucket with it. Nodes of earlier releases send nearly all chunks so.
        """
        chunks = [chunk for chunk in earlier._chunks if chunk.stage.buckets]
        holding: dict[int, list[int]] = {}
        for at, chunk in enumerate(chunks):
            for bucket in chunk.stage.buckets:
                holding.setdefault(bucket, []).append(at)
        dropped: set[int] = set()
        missing = [bucket for bucket in holding if earlier._done.get(bucket) != self._sums[bucket]]
        for bucket in missing:  # it grows meanwhile
            for at in holding[bucket]:
                if at not in dropped:
                    dropped.add(at)
                    missing += chunks[at].stage.buckets
        self._chunks = [chunk for at, chunk in enumerate(chunks) if at not in dropped]
        self._done = {bucket: self._sums[bucket] for chunk in self._chunks for bucket in chunk.stage.buckets}

    def compare(self, shard: Shard) -> shard_wire.Want | None:
        """The answer to the offer; None while sums are being prepared, call again then."""
        if not shard.fingerprints.sum_up(SUMMED_PER_STEP):
            return None
        self.is_compared = True
        self._before = shard.known.copy()
        pairs = zip(shard.fingerprints.sums, self._sums, strict=True)
        self.wanted = tuple(
            bucket for bucket, (ours, theirs) in enumerate(pairs) if ours != theirs and bucket not in self._done
        )
        self._awaited = set(self.wanted)
        return shard_wire.Want(self.offer.session, self.wanted)

    def add(self, message: bytes, stage: shard_wire.Stage, contexts: Sequence[CausalContext] = ()) -> bool:
        """Puts a chunk by; False for one that is not the next.

        Args:
            contexts: of its rows, if they were read before.

        Raises:
            CodecError: one of its rows is none, or speaks of more than the offer; or it is the last one, and leaves out
                buckets, whose entries would count as removed.
            LimitExceeded: the shard is larger than STAGED_BYTES_MAX.
        """
        if not self.is_compared or stage.session != self.offer.session or stage.chunk != self._next_chunk:
            return False
        low = self.offer.low
        for context in contexts or [context_of_foreign(row, low.table) for row in stage.rows]:
            require_below(context, low)
        self._awaited.difference_update(stage.done)
        if stage.grown is not None and self._awaited:
            raise CodecError(f"expected {len(self._awaited)} more buckets before the last chunk")
        self._chunks.append(_Chunk(message, stage))
        if sum(len(chunk.message) for chunk in self._chunks) > STAGED_BYTES_MAX:
            raise LimitExceeded(f"at most {STAGED_BYTES_MAX} bytes of one shard expected, more found")
        self._next_chunk += 1
        known = self.offer.known
        self._changed.update(bucket_of(each.name) for each in stage.entries if not each.context.issubset(known))
        # Once such an entry is removed again, the old sum is right and these chunks are not: they are not kept (seed
        # 355).
        self._done.update({bucket: self._sums[bucket] for bucket in stage.done if bucket not in self._changed})
        return True

    def complete(self, shard: Shard) -> Complete:
        """The whole shard, after its last chunk."""
        offer, last = self.offer, self._chunks[-1].stage
        assert last.grown is not None  # it is the last one
        assert last.unapplied is not None
        known = offer.known.union(last.grown)
        late = known.difference(self._before).intersection(shard.known)
        buckets = tuple(sorted({*self.wanted, *self._done}))
        return Complete(
            messages=tuple(chunk.message for chunk in self._chunks),
            takeover=shard_wire.Takeover(offer.shard, known, last.unapplied, offer.low, late, buckets),
            states=tuple(state for chunk in self._chunks for state in chunk.stage.entries),
            rows=tuple(row for chunk in self._chunks for row in chunk.stage.rows),
            spans=tuple(span for chunk in self._chunks for span in chunk.stage.spans),
            wants_back=offer.wants_back,
            began_ns=self.began_ns,
        )


class Stagings:
    """The shards that are being handed over to this replica.

    Attributes:
        count: shards taken over since the start.
        entries: that came in chunks since the start.
    """

    def __init__(self, options: ReplicationOptions) -> None:
        self._options = options
        self._stagings: dict[ShardName, Staging] = {}
        self.count = self.entries = 0

    def __len__(self) -> int:
        """Number of shards that come, or of which chunks are kept."""
        return len(self._stagings)

    @property
    def is_preparing(self) -> bool:
        """Whether sums are being prepared, so that `tick` is wanted soon."""
        return any(staging.peer is not None and not staging.is_compared for staging in self._stagings.values())

    def holds(self, shard: Shard) -> bool:
        """Whether a shard is being handed over now."""
        staging = self._stagings.get((shard.system, shard.number))
        return staging is not None and staging.peer is not None

    def forget(self, peer: str) -> None:
        """The link to a peer is gone; its chunks are kept for a while."""
        for staging in self._stagings.values():
            if staging.peer == peer:
                staging.peer = None

    def heard(self, peer: str, now_ns: int) -> None:
        """A part of a message came from a peer: a chunk may be on its way for long."""
        for staging in self._stagings.values():
            if staging.peer == peer:
                staging.progress_ns = now_ns

    def on_offer(self, peer: str, shard: Shard, offer: shard_wire.Offer, sums: list[int], *, now_ns: int) -> None:
        """Takes an offer, unless the shard is being handed over by another peer; `tick` sends the answer.

        A repeated offer is ignored: its sums are old by now, and a second comparison would wait for buckets that
        the sender was not asked for the first time.
        """
        name = shard.system, shard.number
        earlier = self._stagings.get(name)
        if earlier is not None and (earlier.peer not in (None, peer) or earlier.offer.session == offer.session):
            return
        staging = Staging(peer, offer, sums, now_ns)
        if earlier is not None:
            staging.resume(earlier)
        self._stagings[name] = staging

    def tick(self, systems: Systems, *, now_ns: int) -> Iterator[tuple[str, shard_wire.Want]]:
        """Gives up handovers that make no progress, and answers offers that were compared."""
        for name, staging in list(self._stagings.items()):
            waited_ns = now_ns - staging.progress_ns
            if waited_ns >= STAGED_KEPT_NS:
                del self._stagings[name]
            elif waited_ns >= self._options.repair_timeout_ns:
                staging.peer = None
            elif staging.peer is not None and not staging.is_compared:
                shard = systems.find(*name)
                want = None if shard is None else staging.compare(shard)
                staging.progress_ns = now_ns
                if want is not None:
                    yield staging.peer, want

    def on_stage(
        self,
        peer: str,
        shard: Shard,
        message: bytes,
        stage: shard_wire.Stage,
        *,
        contexts: Sequence[CausalContext] = (),
        now_ns: int,
    ) -> bool:
        """Puts a chunk by; False for one that is not awaited. `contexts` is as in `Staging.add`.

        Raises:
            CodecError: its rows are not of the offer; nothing was changed.
            LimitExceeded: the shard is larger than STAGED_BYTES_MAX; it is forgotten.
        """
        name = shard.system, shard.number
        staging = self._stagings.get(name)
        if staging is None or staging.peer != peer:
            return False
        try:
            if not staging.add(message, stage, contexts):
                return False
        except LimitExceeded:
            del self._stagings[name]
            raise
        staging.progress_ns = now_ns
        self.entries += len(stage.entries) + len(stage.rows)
        return True

    def take(self, shard: Shard) -> Complete:
        """The shard whose last chunk came; it is forgotten here."""
        self.count += 1
        return self._stagings.pop((shard.system, shard.number)).complete(shard)


def take_over(
    shard: Shard,
    takeover: shard_wire.Takeover,
    states: Iterable[EntryState],
    rows: Sequence[bytes],
    spans: Iterable[tuple[int, int]],
) -> Taken:
    """Applies a shard that was handed over; also from the log.

    Raises:
        StaleOffer: it does not fit the present state of this shard; nothing was changed.
        LimitExceeded: too many entries; nothing was changed.
    """
    buckets = frozenset(takeover.buckets)

    def is_sent(name: tuple[str, str]) -> bool:
        return bool(buckets) and bucket_of(name) in buckets

    # Of an entry that was kept from an earlier handover and sent again, the later state is the greater one.
    latest = {state.name: state for state in states}
    cold, opened = _sorted_out(shard, takeover, rows, latest)
    latest.update(opened)
    applied = takeover.known.difference(takeover.unapplied)
    offered = Offered(takeover.known, applied, takeover.low, takeover.late)
    found = lost_parts.Compared(tuple(latest.values()), ())
    if lost_parts.are_told(shard, takeover.low):
        # The event that removed an entry at the sender is known here too, or comes with its state.
        found = lost_parts.compare(shard, applied, found.states)
        offered = offered._replace(late=CausalContext(shard.table))
        buckets = frozenset()
    changes = shard.take_over(offered, found.states, is_sent=is_sent, rows=cold)
    changes += map(shard.put_back, found.whole)
    for first, last in spans:
        if last not in shard.low and (first, last) not in shard.spans.within(first, last):
            shard.spans.add(first, last)
    return Taken(changes, list(cold), [state.name for state in found.whole])


def _sorted_out(
    shard: Shard, takeover: shard_wire.Takeover, rows: Sequence[bytes], states: Mapping[EntryName, EntryState]
) -> tuple[dict[EntryName, bytes], dict[EntryName, EntryState]]:
    """The rows that can be put in as they are, and the entries of those that have to be joined.

    A row is the whole entry only where none of it was here: no entry of its name, and none of its dots known. Where a
    dot below the mark is known here, which is rare, it may be of any entry. Cells beside entries are decoded when they
    come, for `expiry`. Of an entry that comes as a row and as a state, the state is the later one.
    """
    is_new = shard.known.isdisjoint(takeover.low)
    cold: dict[EntryName, bytes] = {}
    opened: dict[EntryName, EntryState] = {}
    for data in rows:
        name = EntryName(*name_in(data))
        if name in states:
            continue
        if is_new and SEPARATOR not in name.key and shard.entries.takes_row(name):
            cold[name] = data
        else:
            row = read_row(data, shard.table)
            opened[name] = EntryState(name, row.data_type, row.store, row.context, CausalContext(shard.table))
    return cold, opened
