"""YDocument: a whole Yjs document, as editors write it: text, XML, maps and arrays under any names.

State: DotFun from dot to an update in version 1 of the Yjs format, as editors and actors write it.
Join: that of DotFun. Value: one update that contains the whole document, with equal bytes for equal documents. An empty
document is two zero bytes.

Conflicts: concurrent edits are merged as in Yjs, because every editor eventually receives all updates. If a client id
is used twice, two updates can give the same items different contents, and Yjs libraries would diverge permanently. Here
the update whose writer has the smaller replica id wins on all nodes.

`clear` removes the updates that it has seen. An editor that still has the document open restores them with its next
sync.

Size: one update for each replication event, until a writer has 32 updates that together are as large as its previously
merged data. One of its next updates then contains its writes, without deleted content, and supersedes the separate
updates. An update is not merged again once it reaches 16 KiB. `rewrite` compacts the updates of all writers in the same
way, a few at a time (`yjs_rewriting`). Two concurrent rewrites leave two equivalent results. A rewritten update has a
new dot, so it survives a concurrent `clear`.

An update with missing dependencies is stored, and becomes visible when they arrive. A large update is stored under
several dots (`yjs_pieces`). No library is needed: `yjs_merging` merges updates, and `yjs_updates` validates every
update, whatever its source.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import Final

from crdtmesh.crdts.core.base import WHOLE, Delta, Mutation, Touched
from crdtmesh.crdts.core.clock import Stamp
from crdtmesh.crdts.core.codec import Reader, Writer
from crdtmesh.crdts.core.context import CausalContext, require_same_table
from crdtmesh.crdts.core.dots import Dot, replica_of
from crdtmesh.crdts.core.operations import Operation, require_operation
from crdtmesh.crdts.core.stores import dots_in_context, join_dot_funs, read_dot_fun, write_dot_fun
from crdtmesh.crdts.errors import CodecError, InvalidOperation, shorten
from crdtmesh.crdts.yjs.yjs_coverage import Coverage
from crdtmesh.crdts.yjs.yjs_merging import EMPTY, condensed, contradiction, gathered, merged
from crdtmesh.crdts.yjs.yjs_pieces import Piece, check, cut_up, groups_of, is_part, put_together, updates_of
from crdtmesh.crdts.yjs.yjs_rewriting import FULL_BYTES, Outline, outline, wasteful
from crdtmesh.crdts.yjs.yjs_updates import ROOTS_MAX, Span, Update, pack, parse

MERGED_COUNT: Final = 32
"""Minimum number of a writer's updates before they are merged. Each merge resends the merged content."""

MERGED_BYTES_MAX: Final = 256 * 1024
"""Maximum total size of the updates in one merge."""

_PIECE_BYTES: Final = 12
"""Approximate encoded size of a piece, excluding its update."""


class Updates:
    """DotFun⟨Piece⟩: a document, or a delta of one.

    Attributes:
        live: maps each live dot to its piece. Only `absorb` changes it.
        rewritten: number of joins that replaced existing items with different items under the same ids.
        edition: a token that is replaced by each join that may change the document's value. Copies share it.
    """

    __slots__ = ("_coverage", "_news", "_outlines", "_value", "edition", "live", "rewritten")
    __hash__ = None  # type: ignore[assignment]  # it is mutable

    def __init__(self, live: dict[Dot, Piece] | None = None) -> None:
        self.live: dict[Dot, Piece] = {} if live is None else live
        self.rewritten = 0
        self.edition = object()
        # Caches that are built on demand. Once built, the coverage is updated incrementally.
        self._coverage: Coverage | None = None
        self._value: bytes | None = None
        # The piece that `expect` announced, with its new items. The next join clears it.
        self._news: tuple[bytes, Update] | None = None
        # Cached outlines for `rewrite`, by the first dot of each update.
        self._outlines: dict[Dot, Outline] = {}

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Updates):
            return NotImplemented
        return self.live == other.live

    def __repr__(self) -> str:
        return f"Updates({self.live!r:.200})"

    def in_order(self) -> Iterator[Update]:
        """Yields the parsed updates in an order that is the same on all nodes."""
        for _, update in updates_of(self.live):
            yield parse(update)

    def coverage(self) -> Coverage:
        """Returns the clock ranges that the updates cover. `rewritten` is counted only after this was called."""
        if self._coverage is None:
            self._coverage = Coverage(self.in_order())
        return self._coverage

    def value(self) -> bytes:
        """The document that these updates make, as one update."""
        if self._value is None:
            self._value = pack(merged(self.in_order())) if self.live else EMPTY
        return self._value

    def wasteful(self, deleted: Mapping[int, Sequence[Span]]) -> list[tuple[list[Dot], bytes]]:
        """Returns the updates that are worth merging into one without their deleted content, each with its dots."""
        found = [(dots, known) for dots in groups_of(self.live) if (known := self._outline(dots)) is not None]
        chosen = [found[at][0] for at in wasteful([known for _, known in found], deleted)]
        return [(dots, update) for dots in chosen if (update := put_together(self.live, dots)) is not None]

    def absorb(self, context: CausalContext, delta: Delta[Updates]) -> bool:
        """Joins a delta in place, and returns whether anything changed."""
        require_same_table(context, delta.context)
        live, theirs = self.live, delta.store.live
        added = {
            dot: piece
            for dot, piece in theirs.items()
            if (dot not in context if (ours := live.get(dot)) is None else ours < piece)
        }
        is_all_live = len(delta.context) == len(theirs)  # the common case: an edit that supersedes nothing
        removed = [] if is_all_live else [dot for dot in dots_in_context(live, delta.context) if dot not in theirs]
        if not (added or removed):
            return False
        self._value = None
        edition = self.edition
        self.edition = object()
        check_replaced = (
            None if self._add_if_only_new(added, removed) else self._update_coverage(added, removed, edition)
        )
        if self._outlines:
            for dot in (*removed, *added):
                self._outlines.pop(dot, None)
        for dot in removed:
            del live[dot]
        live.update(added)
        if check_replaced is not None:
            self.rewritten += check_replaced()
        return True

    def expect(self, data: bytes, update: Update) -> None:
        """Records a piece that supersedes nothing, and its new items, so that joining it needs no comparison."""
        self._news = data, update

    def _add_if_only_new(self, added: Mapping[Dot, Piece], removed: Sequence[Dot]) -> bool:
        """Fast path for a delta whose single piece has only new items. Updates the coverage and returns True if so."""
        coverage, expected, self._news = self._coverage, self._news, None
        if coverage is None or len(added) != 1:
            return False
        [piece] = added.values()
        if expected is not None and expected[0] is piece.update:
            update = expected[1]
        elif removed or is_part(piece.update):
            return False
        else:
            update = parse(piece.update)
            if not coverage.goes_on(update):
                return False
        coverage.add(update)
        return True

    def _update_coverage(
        self, added: Mapping[Dot, Piece], removed: Sequence[Dot], edition: object
    ) -> Callable[[], bool] | None:
        """Updates the coverage for added and removed pieces, and restores `edition` if the value is unchanged.

        Returns:
            A function to call after `live` is updated, which returns whether existing items were replaced by different
            ones. None if no replacement is possible or the coverage is unavailable.
        """
        coverage, self._coverage = self._coverage, None
        news = None if coverage is None else _reassembled(added)
        if coverage is None or news is None:
            return None
        if not removed and not any(map(coverage.meets, news)):  # the common case: ordinary edits
            if all(map(coverage.has, news)):
                self.edition = edition
            for update in news:
                coverage.add(update)
            self._coverage = coverage
            return None
        gone = _reassembled({dot: self.live[dot] for dot in removed})
        if gone is None:
            return None
        items, before = Coverage(news), Coverage(gone)
        has_others = any(coverage.clashes(update, before) for update in news)
        adds_nothing = all(map(coverage.has, news))
        # A merge or rewrite still covers all items of the removed updates; a `clear` does not.
        if all(map(items.has, gone)):
            for update in news:
                coverage.add(update)
            self._coverage = coverage
        if has_others:
            known = self._updates_touching(items)

            def has_replaced() -> bool:
                is_replaced = contradiction(known, self._updates_touching(items)) is not None
                if self._coverage is not None and adds_nothing and not is_replaced:
                    self.edition = edition
                return is_replaced

            return has_replaced
        if {*map(replica_of, removed)} <= {*map(replica_of, added)}:
            is_changed = False  # a writer merged its own updates, or only added items
        else:
            is_changed = contradiction(gathered(gone), gathered(news)) is not None
        if self._coverage is not None and adds_nothing and not is_changed:
            self.edition = edition
        return (lambda: True) if is_changed else None

    def _updates_touching(self, items: Coverage) -> Update:
        """Returns the union of all updates that contain any of the given items."""
        found = []
        for dots in groups_of(self.live):
            known = self._outline(dots)
            if known is not None and items.touches(known.written):
                found.append(put_together(self.live, dots) or EMPTY)
        return gathered(map(parse, found))

    def _outline(self, dots: Sequence[Dot]) -> Outline | None:
        """Returns the cached outline of the update stored under `dots`, or None if the parts are not a valid update."""
        known = self._outlines.get(dots[0])
        if known is None:
            update = put_together(self.live, dots)
            if update is not None:
                known = self._outlines[dots[0]] = outline(parse(update), len(update))
        return known


class YDocument:
    """A whole Yjs document, as Yjs editors write it: texts, XML, maps and arrays under any names.

    ```
    both have the paragraph "milk"
    editor at A   types "oat " in front   ──┐
                                            ├─ sync ─  both editors show "oat milk, eggs"
    editor at B   types ", eggs" after it ──┘
    ```

    - `merge(update)`: applies a Yjs update (version 1); no effect if the document already contains it
    - `clear()`: removes the whole document
    - `rewrite()`: compacts the stored updates without changing the content. Nodes do this automatically

    It reads as bytes: one update with the whole document, which you can pass to `Y.applyUpdate` or its equivalent;
    `0000` when it is empty. Equal documents read as equal bytes on all nodes.

    Concurrent edits merge by Yjs's rules. All insertions into a text or array are kept. Of two values under one key of
    a map, one wins, and a losing shared type is lost with its content. Give each part that several editors may create
    a root of its own, such as `text("days/monday")`.

    If two editors use the same client id, Yjs alone would diverge permanently. Here the update with the smaller replica
    id wins on all nodes, and a node refuses an update that contradicts what it has. An update whose predecessors are
    missing is kept, and becomes visible when they arrive. `clear` removes what it has seen; an editor that still has
    the document open brings it back. A client that sends only its changes must read the entry again after a `clear`,
    because changes of the removed content stay invisible.

    An update must be smaller than 8 MiB. A document can have 64 MiB ([configurable](settings.md)) and 4,096 named
    texts, maps and arrays, and a plain value in it 100 levels; anything larger is rejected. A node writes only the
    changed parts to disk. Nodes merge updates, so that a document is about as large as a Yjs library's encoding of it.
    Each deletion leaves a permanent tombstone of a few bytes.

    Use [Text](#text) for plain text that actors and commands edit by index, and `YDocument` for editors. No key of an
    `ORMap`, `UWMap` or `RWMap` can hold one.

    Nodes need no library for it: updates are checked, joined and put together by [our own
    code](../internals/design/crdts.md#yjs-documents).
    """

    name: Final = "YDocument"
    operations: Final[Mapping[str, tuple[str, ...]]] = {"merge": ("update",), "clear": (), "rewrite": ()}

    def bottom(self) -> Updates:
        """Returns a new empty store."""
        return Updates()

    def is_bottom(self, store: Updates) -> bool:
        """Whether the store holds nothing."""
        return not store.live

    def dots(self, store: Updates) -> Iterator[Dot]:
        """The live dots."""
        return iter(store.live)

    def copy(self, store: Updates) -> Updates:
        """A store that can be changed independently; updates are immutable and shared."""
        copied = Updates(store.live.copy())
        copied._value, copied.rewritten, copied.edition = store._value, store.rewritten, store.edition
        copied._outlines = store._outlines.copy()
        return copied

    def restrict(self, store: Updates, keep: Callable[[Dot], bool]) -> Updates:
        """Returns a new store with only the dots for which `keep` returns True."""
        return Updates({dot: update for dot, update in store.live.items() if keep(dot)})

    def join(self, a: Updates, a_context: CausalContext, b: Updates, b_context: CausalContext) -> Updates:
        """The join, as a new store."""
        require_same_table(a_context, b_context)
        return Updates(join_dot_funs(a.live, a_context, b.live, b_context))

    def absorb(self, store: Updates, context: CausalContext, delta: Delta[Updates]) -> tuple[Updates, Touched]:
        """Joins a delta in place, in O(min(updates in the store, dots in the delta))."""
        return store, WHOLE if store.absorb(context, delta) else ()

    def mutate(self, store: Updates, operation: Operation, mutation: Mutation) -> Delta[Updates] | None:
        """Returns the delta of an operation.

        Returns None for merging a known update, clearing an empty document, or a `rewrite` that would save too little.
        """
        require_operation(self.name, operation, self.operations)
        if operation.name == "merge":
            data, update = _read(operation)
            if store.coverage().goes_on(update):  # the common case: an edit with only new items
                superseded, data = _merged(store, mutation, data)
                store.expect(data, update)
                return _written([data], superseded, mutation)
        return self.mutate_all(store, (operation,), mutation)

    def mutate_all(self, store: Updates, operations: Sequence[Operation], mutation: Mutation) -> Delta[Updates] | None:
        """Returns the joined delta of several operations. Their small updates are combined into one update.

        A `rewrite` is skipped if there are other operations too.
        """
        for operation in operations:
            require_operation(self.name, operation, self.operations)
        edits = [operation for operation in operations if operation.name != "rewrite"]
        if not edits:
            return self._rewritten(store, mutation) if operations else None
        given = [None if operation.name == "clear" else _read(operation) for operation in edits]
        superseded: list[Dot] = []
        if None in given:
            given = given[len(given) - given[::-1].index(None) :]
            superseded = list(store.live)
            store = self.bottom()
        news = _news(store, [each for each in given if each is not None])
        if not news:
            if not superseded:
                return None
            return Delta(self.bottom(), CausalContext(mutation.table, (mutation.next_dot(), *superseded)))
        pieces = _combine_small(news)
        if not superseded:
            superseded, pieces[0] = _merged(store, mutation, pieces[0])
        return _written(pieces, superseded, mutation)

    def _rewritten(self, store: Updates, mutation: Mutation) -> Delta[Updates] | None:
        """Returns a delta that compacts several updates into one, or None if that would save too little."""
        found = store.wasteful({} if mutation.keeps_deleted else store.coverage().deleted)
        if not found:
            return None
        update = _compacted(store, [data for _, data in found], mutation)
        return _written([update], [dot for dots, _ in found for dot in dots], mutation)

    def stamp(self, store: Updates) -> Stamp | None:
        """Returns None, because this type has no stamps."""
        return None

    def value(self, store: Updates) -> bytes:
        """The whole document, as one update."""
        return store.value()

    def encode(self, store: Updates, writer: Writer) -> None:
        """Write the updates by their dots."""
        write_dot_fun(store.live, writer, lambda piece: writer.binary(piece.update))

    def decode(self, reader: Reader) -> Updates:
        """Reads and validates the updates."""

        def read(dot: Dot) -> Piece:
            update = reader.binary()
            check(update)
            return Piece(reader.table.id_of(replica_of(dot)), update)

        return Updates(read_dot_fun(reader, read))


def news(store: Updates, old: Updates) -> bytes:
    """Returns the updates that are in `store` but not in its older state `old`, combined into one update."""
    fresh = [update for _, update in updates_of({dot: store.live[dot] for dot in store.live.keys() - old.live.keys()})]
    return fresh[0] if len(fresh) == 1 else pack(gathered(map(parse, fresh)))


def _reassembled(pieces: Mapping[Dot, Piece]) -> list[Update] | None:
    """Reassembles and parses the updates in `pieces`. Returns None if any update is incomplete or invalid."""
    found = [*updates_of(pieces)]
    return [parse(update) for _, update in found] if len(pieces) == sum(len(dots) for dots, _ in found) else None


def _written(updates: Iterable[bytes], superseded: Sequence[Dot], mutation: Mutation) -> Delta[Updates]:
    writer = mutation.table.id_of(mutation.replica)
    live = {mutation.next_dot(): Piece(writer, data) for update in updates for data in cut_up(update)}
    if len(live) == 1 and not superseded:
        return Delta(Updates(live), CausalContext.of_one(mutation.table, *live))
    return Delta(Updates(live), CausalContext(mutation.table, (*live, *superseded)))


def _compacted(store: Updates, updates: Iterable[bytes], mutation: Mutation) -> bytes:
    """Combines updates into one, and drops deleted content unless `mutation.keeps_deleted` is set."""
    both = gathered(map(parse, updates))
    return pack(both if mutation.keeps_deleted else condensed(both, store.coverage().deleted))


def _read(operation: Operation) -> tuple[bytes, Update]:
    """Validates the argument of a `merge`, and returns its bytes and the parsed update."""
    [given] = operation.arguments
    if not isinstance(given, bytes | bytearray | memoryview):
        raise InvalidOperation(f"YDocument.merge takes the bytes of an update of Yjs, got {shorten(given)}")
    data = bytes(given)
    if is_part(data):
        raise InvalidOperation("YDocument.merge: expected an update of Yjs, got one that begins with a long zero")
    try:
        return data, parse(data, roots_max=ROOTS_MAX)
    except CodecError as error:
        raise InvalidOperation(f"YDocument.merge: {error}") from error


def _news(store: Updates, given: list[tuple[bytes, Update]]) -> list[tuple[bytes, Update]]:
    """Returns the given updates that add something to the document.

    Raises:
        InvalidOperation: an update reuses existing item ids for different items, or there are too many roots.
    """
    known = store.coverage()
    news: list[tuple[bytes, Update]] = []
    brought = Coverage()
    for data, update in given:
        if known.meets(update) and not any(data == piece.update for piece in store.live.values()):
            _compare(store, update)
        if news and brought.meets(update):
            _require_agreement(gathered(each for _, each in news), update)
        if not (known.has(update) or (news and brought.has(update))):
            news.append((data, update))
            brought.add(update)
    if not brought.roots <= known.roots and len(brought.roots | known.roots) > ROOTS_MAX:
        raise InvalidOperation(f"YDocument.merge: a document of at most {ROOTS_MAX} names of roots expected, got more")
    return news


def _compare(store: Updates, update: Update) -> None:
    """Raises `InvalidOperation` if an update contradicts the document.

    Small pieces are compared first, because editors often send back the edits that they just received.
    """
    seen, items = Coverage(), Update(update.runs, {})
    parts = {dot: piece for dot, piece in store.live.items() if is_part(piece.update)}
    small = sorted((piece.update for dot, piece in store.live.items() if dot not in parts), key=len)
    for data in chain(small, (update for _, update in updates_of(parts))):
        other = parse(data)
        if Coverage([other]).meets(items):
            _require_agreement(other, items)
            seen.add(other)
            if seen.has(items):
                return


def _combine_small(news: list[tuple[bytes, Update]]) -> list[bytes]:
    """Combines the small updates into one, and returns it followed by the large updates."""
    large = [data for data, _ in news if len(data) > FULL_BYTES]
    small = [(data, update) for data, update in news if len(data) <= FULL_BYTES]
    if len(small) > 1:
        return [pack(gathered(update for _, update in small)), *large]
    return [*(data for data, _ in small), *large]


def _require_agreement(document: Update, update: Update) -> None:
    client = contradiction(document, update)
    if client is not None:
        raise InvalidOperation(
            f"YDocument.merge: client {client} has written something else here; each copy of a document that is "
            "edited needs a client id of its own"
        )


def _merged(store: Updates, mutation: Mutation, data: bytes) -> tuple[list[Dot], bytes]:
    """Merges the local replica's small updates into its new update, if there are enough of them.

    Returns the dots to supersede and the update to store.
    """
    if len(store.live) < MERGED_COUNT or len(store.live) % 8:
        return [], data
    own = sorted((len(piece.update), dot) for dot, piece in store.live.items() if replica_of(dot) == mutation.replica)
    own = [(length, dot) for length, dot in own if not is_part(store.live[dot].update)]
    size, loose = len(data), []
    for length, dot in own:
        size += length + _PIECE_BYTES
        if length >= FULL_BYTES or size > MERGED_BYTES_MAX:
            break
        loose.append(dot)
    if len(loose) < MERGED_COUNT or size < 2 * len(store.live[loose[-1]].update):
        return [], data
    return loose, _compacted(store, [*(store.live[dot].update for dot in sorted(loose)), data], mutation)


Y_DOCUMENT: Final = YDocument()
"""The data type's only instance."""
