"""Admission: before a new link carries state, both nodes check that merging their disks keeps all counts exact.

Each side sends these messages, in this order:

    Checksums  of its pages of the `ledger`
    Records    of the pages that differ
    Verdict    on its own disk

There are two kinds of conflict. A disk has more events of a run than the other side's seal, so it holds a newer total
than the one that was folded. Or each side has a fold that the other lacks, by two copies of one disk. Without a
conflict the link is admitted. Otherwise it stays idle, and the node with the old disk is refused. That node first asks
which of its events the peer has (`Query`, `Progress`), so that it can list the rest. If it has other links, the mesh is
split, and each side's `Summary` says which side to empty (`sides`).

A node forwards state between its links, so an empty or equally stale node could join two disks that conflict. It
therefore keeps the records that an admitted peer has shown (`Ledger.announced`), and shows them to further peers as its
own. Its earlier links were not checked against these records, so they are closed, and checked when they open again.
"""

import sys
from collections.abc import Callable
from typing import Any, Final, NamedTuple

from crdtmesh.crdts.core.codec import AMOUNT_MAX, Reader
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.errors import CodecError
from crdtmesh.replication.ended_runs.ledger import FoldRecord, Ledger, Seal, count_events
from crdtmesh.replication.ended_runs.sides import Side, Summary, entries_beyond, greatest_events, old_side
from crdtmesh.replication.ended_runs.succession import CatchUp, Succession
from crdtmesh.replication.fields import BINARY, FLAG, Field, Fields, body_of, integer, many
from crdtmesh.replication.messages import decode
from crdtmesh.replication.outputs import EntryKey

# Limit on the seals, and on the fold records, in one message. A start adds one of each, so the message has 2 MiB, or
# 7 MiB with the longest node names. The oldest are sent, because they show where two disks have diverged.
_RECORDS_MAX: Final = 40_000

# Limit on the items of a list in a message. A link's limit on the size of a message is reached first.
_ITEMS_MAX: Final = 1 << 20

# Limit on the runs in a query. A node remembers 64 of its own.
_RUNS_MAX: Final = 128


class Checksums(NamedTuple):
    """The key and the checksum of each page of the sender's ledger."""

    pages: tuple[tuple[str, bytes], ...]


class LedgerPages(NamedTuple):
    """The sender's records in the pages that differ, and those that were announced to it."""

    seals: tuple[Seal, ...]
    folds: tuple[FoldRecord, ...]


class Verdict(NamedTuple):
    """What a node has found out about its own disk.

    Attributes:
        has_conflict: the disks must not be merged.
        is_cause: this disk has unsent events of a sealed run, or is one of two copies that have both folded.
        has_mesh: the node has, or has had, other members.
    """

    has_conflict: bool
    is_cause: bool
    has_mesh: bool


class Query(NamedTuple):
    """Asks which events of these runs the peer has."""

    runs: tuple[bytes, ...]


class Progress(NamedTuple):
    """The answer to a `Query`.

    Attributes:
        greatest: the system, shard, run and greatest applied number, for each run and each shard that it wrote.
        may_be_behind: the sender has not caught up with the mesh, so other nodes may have more events.
    """

    greatest: tuple[tuple[str, int, bytes, int], ...]
    may_be_behind: bool


class Refusal(NamedTuple):
    """This node's disk must not be merged.

    Attributes:
        peer: the node that showed the conflict.
        has_sealed_events: the disk has unsent events of a folded run. Otherwise a copy of it has folded too.
        unsent: the entries that hold updates which the peer lacks.
        may_list_too_many: the peer had not caught up, so other nodes may have some of those updates.
    """

    peer: str
    has_sealed_events: bool
    unsent: list[EntryKey]
    may_list_too_many: bool = False


_TEXT: Final = Field(lambda writer, value: writer.text(value), lambda reader: reader.text())
_NUMBER: Final = integer(AMOUNT_MAX)
_SEAL: Final = Fields(Seal, BINARY, _NUMBER)
_FOLD: Final = Fields(FoldRecord, BINARY, _TEXT, _NUMBER, _NUMBER, _NUMBER)

# The first byte of a message is its position here.
_KINDS: Final[list[Any]] = [Checksums, LedgerPages, Verdict, Query, Progress, Summary]
_FORMATS: Final[list[Fields[Any]]] = [
    Fields(Checksums, many(_ITEMS_MAX, _TEXT, BINARY)),
    Fields(
        LedgerPages, many(_ITEMS_MAX, Field(_SEAL.write, _SEAL.read)), many(_ITEMS_MAX, Field(_FOLD.write, _FOLD.read))
    ),
    Fields(Verdict, FLAG, FLAG, FLAG),
    Fields(Query, many(_RUNS_MAX, BINARY)),
    Fields(Progress, many(_ITEMS_MAX, _TEXT, _NUMBER, BINARY, _NUMBER), FLAG),
    Fields(Summary, FLAG, many(_ITEMS_MAX, _TEXT), many(_ITEMS_MAX, _TEXT, _NUMBER, BINARY, _NUMBER)),
]


def encode_message(message: object) -> bytes:
    """Encodes one of this module's messages."""
    kind = _KINDS.index(type(message))
    return bytes((kind,)) + body_of(ReplicaTable(), _FORMATS[kind].write, message)


def decode_message(payload: bytes) -> object:
    """Decodes the result of `encode_message`. Raises `CodecError` if it is malformed."""
    if not payload or payload[0] >= len(_FORMATS):
        raise CodecError(f"expected an admission message, got {payload[:8].hex()}")
    read: Callable[[Reader], object] = _FORMATS[payload[0]].read
    return decode(payload[1:], ReplicaTable(), read)


def announced_records(ledger: Ledger) -> LedgerPages:
    """Returns the records that peers have shown to this node, and whose pages it still lacks."""
    seals = sorted([each for each in ledger.announced if isinstance(each, Seal)])
    return LedgerPages(tuple(seals), tuple(sorted([each for each in ledger.announced if isinstance(each, FoldRecord)])))


class Admission:
    """The check of one link. The node does not fold until `has_ended`, or until `close` is called.

    Args:
        send: sends a message to the peer, reliably and in order.

    Attributes:
        has_ended: both verdicts are known.
        has_conflict: one of them forbids the merge.
        refusal: set if this node must stop. A node that has other links is never refused, so that one stray disk
            cannot stop a mesh.
        unshown: the owner adds what other checks have `learned`. The peer was not checked against those records.
        is_outdated: there was no conflict, but this node's records or events have changed, so the link must be closed.
        learned: the peer's records that this node did not know.
        outdates_links: they have a new seal or a new run, so the links that were admitted earlier must be closed.
        summary: the peer's side of a conflict, once it has arrived.
    """

    def __init__(self, succession: Succession, peer: str, send: Callable[[bytes], object]) -> None:
        self._succession: Final = succession
        self._peer: Final = peer
        self._send: Final = send
        self.has_ended = False
        self.has_conflict = False
        self.refusal: Refusal | None = None
        self.unshown: set[Seal | FoldRecord] = set()
        self.is_outdated = False
        self.learned: list[Seal | FoldRecord] = []
        self.outdates_links = False
        self.summary: Summary | None = None
        self._unknown_overrun: list[bytes] = []
        self._sent = self._received = LedgerPages((), ())
        self._has_sent = False
        self._verdict: Verdict | None = None
        self._overrun: list[bytes] = []
        self._query: Query | None = None
        self._unanswered: Query | None = None
        self._catch_up: CatchUp | None = None
        succession.pause_for(peer, is_paused=True)
        succession.ledger.refresh()
        pages = succession.ledger.pages
        send(encode_message(Checksums(tuple([(key, page.checksum) for key, page in pages.items()]))))

    def close(self) -> None:
        """Lets the node fold again, because the check has ended or the link is down."""
        self._succession.pause_for(self._peer, is_paused=False)

    def receive(self, payload: bytes) -> None:
        """Handles a message of the peer. Raises `CodecError` if it is malformed or out of order."""
        message = decode_message(payload)
        if isinstance(message, Checksums) and not self._has_sent:
            self._has_sent = True
            self.unshown.clear()
            self._sent = self._records_for(message)
            self._send(encode_message(self._sent))
        elif isinstance(message, LedgerPages) and self._has_sent and self._verdict is None:
            self._received = message
            self._verdict = self._judge(self._sent, message)
            self._send(encode_message(self._verdict))
        elif isinstance(message, Verdict) and self._verdict is not None and not self.has_ended:
            self._end(self._verdict, message)
        elif isinstance(message, Summary) and self.has_conflict:
            self.summary = message
        elif isinstance(message, Query) and self.has_conflict:
            self._unanswered = message
            self.answer_query()
        elif isinstance(message, Progress) and self._query is not None and self.refusal is None:
            if not (self._succession.has_links or self._may_be_blamed_for_an_image()):
                # This reads the whole state, but the node stops afterwards.
                systems = self._succession.systems
                unsent = sorted(entries_beyond(systems, message.greatest, self._query.runs, sys.maxsize))
                self.refusal = Refusal(self._peer, bool(self._overrun), unsent, message.may_be_behind)
        else:
            raise CodecError(f"the admission message of kind {payload[0]} is out of order")

    @property
    def old_side(self) -> Side | None:
        """The side of a conflict that has the old disk; None if that is not known."""
        if self.summary is None:
            return None
        return old_side(self.summary, has_overrun=bool(self._overrun), members=self._succession.members())

    @property
    def is_bypassed(self) -> bool:
        """Whether a seal that caused the conflict has since arrived through another link, so that the sides are one.

        That happens if the disk has returned before all members had the seal, and so before the run was folded.
        """
        return any(run in self._succession.ledger.seals for run in self._unknown_overrun)

    def answer_query(self, *, may_wait: bool = True) -> None:
        """Answers the peer's query once this node has caught up. The owner calls this whenever state arrives.

        An earlier answer would make the peer list updates as unsent that the mesh has. The arrival of the announced
        pages shows that this node has caught up, and so does a fetch from every other node. It does not wait for a node
        that is down, because meanwhile the peer would acknowledge updates that can never be merged.
        """
        if self._unanswered is None:
            return
        succession = self._succession
        may_be_behind = False
        if succession.ledger.announced:
            self._catch_up = self._catch_up or succession.begin_catch_up()
            if may_wait and succession.is_fetching(self._catch_up):
                return
            may_be_behind = not succession.has_caught_up(self._catch_up, without=self._peer)
        self._send(encode_message(self._progress(self._unanswered, may_be_behind=may_be_behind)))
        self._unanswered = None

    def peer_has_admitted(self) -> None:
        """Ends the check because the peer sends state, which may overtake its verdict on another channel."""
        if self._verdict is not None and not self._verdict.has_conflict and not self.has_ended:
            self._end(self._verdict, self._verdict)

    def _may_be_blamed_for_an_image(self) -> bool:
        """Whether this member has only overrun the seals of other disks, and the ledger cannot tell which side is old.

        An empty peer may have those seals from an image that ran alone. This disk may then be the mesh's last copy.
        """
        succession = self._succession
        is_bystander = bool(self._overrun) and set(self._overrun).isdisjoint(succession.own_runs())
        return is_bystander and succession.has_mesh and self.summary is not None and self.old_side is None

    def _records_for(self, theirs: Checksums) -> LedgerPages:
        known = set(theirs.pages)
        ledger = self._succession.ledger
        ledger.refresh()
        differing = [page for key, page in sorted(ledger.pages.items()) if (key, page.checksum) not in known]
        announced = announced_records(ledger)
        seals = [seal for page in differing for seal in page.seals] + list(announced.seals)
        folds = [record for page in differing for record in page.folds] + list(announced.folds)
        return LedgerPages(tuple(seals[:_RECORDS_MAX]), tuple(folds[:_RECORDS_MAX]))

    def _judge(self, ours: LedgerPages, theirs: LedgerPages) -> Verdict:
        succession = self._succession
        for run, events in sorted(set(theirs.seals).difference(ours.seals)):
            if count_events(run, succession.systems) > events:
                self._overrun.append(run)
        only_ours = set(ours.folds).difference(theirs.folds)
        only_theirs = set(theirs.folds).difference(ours.folds)
        forked = {one.node for one in only_ours for other in only_theirs if one.conflicts_with(other)}
        if any(succession.is_rival(record) for record in only_theirs):
            succession.stop_folding()
        is_cause = bool(self._overrun) or succession.node in forked
        return Verdict(is_cause or bool(forked), is_cause, succession.has_mesh or bool(succession.ledger.announced))

    def _end(self, ours: Verdict, theirs: Verdict) -> None:
        self.has_ended = True
        self.has_conflict = ours.has_conflict or theirs.has_conflict
        if self.has_conflict:
            succession = self._succession
            self._unknown_overrun = [run for run in self._overrun if run not in succession.ledger.seals]
            members = tuple(sorted(succession.members()))
            self._send(encode_message(Summary(bool(self._overrun), members, greatest_events(succession.systems))))
        else:
            self._learn(self._received)
        self.close()
        # A disk from before the mesh existed seals runs by itself, so the mesh's further events are not the cause.
        is_old = ours.is_cause if ours.has_mesh == theirs.has_mesh else theirs.has_mesh
        if self.has_conflict and is_old and not self._succession.has_links:
            self._query = Query(tuple([*self._overrun, *self._succession.own_runs()][-_RUNS_MAX:]))
            self._send(encode_message(self._query))

    def _learn(self, theirs: LedgerPages) -> None:
        """Adds the peer's records to the ledger, unless another link has outdated the verdicts."""
        ledger = self._succession.ledger
        is_unchecked = bool(self.unshown.difference(theirs.seals, theirs.folds))
        self.is_outdated = is_unchecked or self._judge(self._sent, theirs).has_conflict
        if not self.is_outdated:
            seals, folds = ledger.unknown(theirs.seals, theirs.folds)
            self.learned = [*seals, *folds]
            self.outdates_links = bool(seals) or any(record.run not in ledger.folds for record in folds)
            ledger.announce(seals, folds)

    def _progress(self, query: Query, *, may_be_behind: bool) -> Progress:
        found: list[tuple[str, int, bytes, int]] = []
        for shard in self._succession.systems:
            for run in query.runs:
                replica = shard.table.find(run)
                if replica is not None and (greatest := shard.applied.greatest(replica)):
                    found.append((shard.system, shard.number, run, greatest))
        return Progress(tuple(found), may_be_behind)
