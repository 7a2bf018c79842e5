"""Stores and finds the operation ids that have left a key's windows.

They move in blocks (`blocks`) to *pages*. A page is a hidden entry with the type and the suffix of a set of ids, so
`expiry` removes it ten minutes after its last change, unless stored work still needs one of its blocks. Its key is

    KEY, "journal", generation, kind, the writer's run and a counter, "operations"

and has no time in it, so that no wrong clock can hide a page. The *generation* names one single-writer value, whose
successor after a removal must not find its ids. It is empty for the records of companion sets.

Only `to_write` creates blocks, and it changes nothing but a counter: the index follows the stored pages, whichever node
wrote them. So a refused update leaves no trace, and a node that takes an actor over has nothing to build.
"""

from collections.abc import Callable, Collection, Sequence
from typing import Any, Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.hidden import companion_kinds
from crdtmesh.replication.hidden.kind import SEPARATOR
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.state.entries.operation_ids import IDS_MARK, IDS_TYPE, CanRun
from crdtmesh.replication.state.journal import blocks
from crdtmesh.replication.state.journal.blocks import Block, Kind, check_of, token_of
from crdtmesh.replication.state.journal.index import Index, Page, WorkRecords
from crdtmesh.replication.state.shards.systems import Systems

Part = tuple[EntryKey, Sequence[Operation]]
"""One entry of an update, and its operations."""

JOURNAL_MARK: Final[str] = companion_kinds.JOURNAL_PAGE.mark
"""Follows an entry's key in the key of each of its pages."""

# A page takes no further blocks beyond these. The time bounds how long a result outlasts its ten minutes, and the
# sizes bound the cost of indexing a change and of repairing a page.
_PAGE_NS: Final = 60_000_000_000
_PAGE_BYTES: Final = 64 * 1024
_PAGE_BLOCKS: Final = 256

DETAILS_BYTES_MAX: Final = 16 * 1024 * 1024
"""The most details of one key that no work holds. Beyond this the oldest go, and their retries get no result."""

HELD_BYTES_MAX: Final = 64 * 1024 * 1024
"""The most held records of one key. Further ones are stored without their results."""

_DETAILS: Final = (Kind.RECORDS, Kind.ACTIONS, Kind.LARGE_RESULTS, Kind.RESULTS)
_KINDS: Final = {kind.value: kind for kind in Kind}


class Journal:
    """The id journals of all keys.

    Attributes:
        is_latched: returns whether the upgrade gate has latched. No id moves before that.
        has_lease: returns whether this node's lease is current. Without one, it may lack work that needs a block.
    """

    def __init__(self, systems: Systems, now_ns: Callable[[], int]) -> None:
        self.is_latched: Callable[[], bool] = lambda: False
        self.has_lease: Callable[[], bool] = lambda: False
        self._systems: Final = systems
        self._now_ns: Final = now_ns
        self._indexes: Final[dict[tuple[str, str], Index]] = {}
        # The pages that have changed since they were indexed, by system and key.
        self._unread: Final[dict[tuple[str, str], dict[str, None]]] = {}
        self._page_count = 0

    # --- following the pages

    def changed(self, page: EntryKey, store: Any) -> None:
        """Indexes the new state of a page, and one page that has been left for later."""
        self._update(page.system, page.key, store.keys)
        if self._unread:
            name = next(iter(self._unread))
            self._read(name[0], self._unread[name].popitem()[0])
            if not self._unread[name]:
                del self._unread[name]

    def changed_in_bulk(self, page: EntryKey) -> None:
        """Records that a repair or a transfer has changed a page. It is indexed before its key's next lookup."""
        self._unread.setdefault((page.system, page.key.partition(JOURNAL_MARK)[0]), {})[page.key] = None

    def clear(self) -> None:
        """Forgets all pages, because each is about to be reported again."""
        self._indexes.clear()
        self._unread.clear()

    def _read(self, system: str, name: str) -> None:
        entry = self._systems.peek(EntryKey(system, name, IDS_TYPE))
        self._update(system, name, () if entry is None else entry.store.keys)

    def _update(self, system: str, name: str, elements: Collection[bytes]) -> None:
        key, _, rest = name.partition(JOURNAL_MARK)
        index = self._indexes.get((system, key))
        if index is None:
            index = Index()
        page = index.pages.get(name)
        if page is None:
            fields = rest.split(SEPARATOR)
            if len(fields) < 3 or fields[1] not in _KINDS:
                return
            page = Page(name, _KINDS[fields[1]], fields[0], self._now_ns())
            if fields[2].startswith(self._run()):
                index.latest[page.generation, page.kind] = page
        index.update(page, elements)
        if index.pages:
            self._indexes[system, key] = index
        else:
            self._indexes.pop((system, key), None)

    def _index(self, key: EntryKey) -> Index | None:
        name = key.system, key.key
        if self._unread:
            for page in self._unread.pop(name, {}):
                self._read(key.system, page)
        return self._indexes.get(name)

    def _run(self) -> str:
        return self._systems.clock.replica_id.hex()

    # --- lookups

    def _blocks(self, key: EntryKey, text: str) -> list[tuple[Page, Block]]:
        index = self._index(key)
        return [] if index is None else index.find(token_of(text))

    def mentions(self, key: EntryKey, operation_id: str) -> bool:
        """Whether any block of a key has an id's token. If not, no other lookup finds the id."""
        return bool(self._blocks(key, operation_id))

    def has_done(self, key: EntryKey, generation: str, operation_id: str, now_ms: int) -> bool:
        """Whether a generation has the proof of an id that has not expired."""
        return any(
            blocks.proves(block, token_of(operation_id), check_of(operation_id), now_ms)
            for page, block in self._blocks(key, operation_id)
            if page.kind is Kind.PROOFS and page.generation == generation
        )

    def holds(self, key: EntryKey, generation: str, operation_id: str, owner: bytes) -> bool:
        """Whether a value's generation has applied an id for the stored work `owner`, however long ago."""
        return any(
            blocks.holds(block, token_of(operation_id), owner)
            for page, block in self._blocks(key, operation_id)
            if page.kind is Kind.HOLDS and page.generation == generation
        )

    def has_holds_of(self, key: EntryKey, owner: bytes) -> bool:
        """Whether a key has any block that the stored work `owner` needs."""
        index = self._index(key)
        return index is not None and owner in index.owned

    def owners(self, key: EntryKey, generation: str) -> list[bytes]:
        """Returns the work for which a value's generation holds ids. Complexity: O(held blocks)."""
        index = self._index(key)
        if index is None:
            return []
        return [each for each in index.owned if any(page.generation == generation for page in index.pages_of(each))]

    def records(self, key: EntryKey, text: str, kind: Kind) -> list[bytes]:
        """Returns the elements that have left one of a key's sets, of all blocks with an id or a call's hash."""
        found: list[bytes] = []
        for page, block in self._blocks(key, text):
            if page.kind is Kind.RESULTS:
                found += blocks.shared_records(block, text, kind)
            elif page.kind is kind or (page.kind is Kind.HELD_RECORDS and kind is Kind.RECORDS):
                found += blocks.records_in(block)
        return found

    def work_records(self, key: EntryKey, owner: bytes, family_chars: int) -> WorkRecords:
        """Returns the summary of the records that have left a key's set, and that are held for a work."""
        index = self._index(key)
        work = None if index is None else index.work_records(owner, family_chars)
        return WorkRecords() if work is None else work

    def may_lack_details(self, key: EntryKey) -> bool:
        """Whether a key has so many details that it may have dropped those of an id that has not expired."""
        index = self._index(key)
        return index is not None and _details_bytes(index) > DETAILS_BYTES_MAX // 2

    def is_needed(self, page: EntryKey, can_run: CanRun) -> bool:
        """Whether stored work may still need a block of a page."""
        entry = self._systems.peek(page)
        elements: Collection[bytes] = () if entry is None else entry.store.keys
        owners = [owner for each in elements for owner in blocks.split(blocks.block_in(each).owners)]
        return bool(owners) and (not self.has_lease() or any(can_run(owner) for owner in owners))

    # --- writing

    def has_room_for_held(self, key: EntryKey) -> bool:
        """Whether a key's held records are below `HELD_BYTES_MAX`."""
        index = self._index(key)
        return index is None or index.size_bytes[Kind.HELD_RECORDS] < HELD_BYTES_MAX

    def to_write(self, key: EntryKey, kind: Kind, block: Block, generation: str = "") -> list[Part]:
        """Returns the changes that store a block, and that remove the kind's oldest page if details lack room."""
        index = self._index(key)
        page = None if index is None else index.latest.get((generation, kind))
        if page is not None and self._is_open(page):
            name = page.name
        else:
            self._page_count += 1
            fields = SEPARATOR.join([generation, kind.value, f"{self._run()}.{self._page_count}"])
            name = f"{key.key}{JOURNAL_MARK}{fields}{IDS_MARK}"
        element = block.tokens, block.owners, block.body
        parts: list[Part] = [(EntryKey(key.system, name, IDS_TYPE), [Operation("add", (element,))])]
        if index is not None and kind in _DETAILS and _details_bytes(index) > DETAILS_BYTES_MAX:
            # Only a page of this kind, because an update may store several kinds and must name each entry once.
            oldest: Sequence[str] = [each.name for each in index.pages.values() if each.kind is kind][:1]
            parts += [(EntryKey(key.system, each, IDS_TYPE), [Operation("clear")]) for each in oldest if each != name]
        return parts

    def _is_open(self, page: Page) -> bool:
        is_young = self._now_ns() - page.opened_ns < _PAGE_NS
        return is_young and page.size_bytes < _PAGE_BYTES and len(page.numbers) < _PAGE_BLOCKS


def _details_bytes(index: Index) -> int:
    return sum([index.size_bytes[kind] for kind in _DETAILS])
