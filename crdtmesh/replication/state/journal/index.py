"""The index of one key's journal. It finds the blocks that have a token, and takes 12 bytes for each token."""

from collections.abc import Collection
from typing import Final

from crdtmesh.replication.state.entries import operation_ids
from crdtmesh.replication.state.entries.operation_ids import CallHashes
from crdtmesh.replication.state.journal.blocks import TOKEN_BYTES, Block, Kind, block_in, records_in, split

_NUMBER_BYTES: Final = 4
_ITEM_BYTES: Final = TOKEN_BYTES + _NUMBER_BYTES
_NUMBERS: Final = 1 << 8 * _NUMBER_BYTES


class Page:
    """A hidden set with blocks of one kind and generation.

    Attributes:
        name: the key of its entry.
        opened_ns: when this node first saw it.
        numbers: the number of each indexed block, by its element.
    """

    def __init__(self, name: str, kind: Kind, generation: str, opened_ns: int) -> None:
        self.name: Final = name
        self.kind: Final = kind
        self.generation: Final = generation
        self.opened_ns: Final = opened_ns
        self.numbers: Final[dict[bytes, bytes]] = {}
        self.size_bytes = 0


class WorkRecords:
    """What the journal has of one work's calls. Each block is read once, so a long job's cost stays linear.

    Attributes:
        ids, dropped: the ids, and their `CallHashes.dropped`, by the prefix that names their family.
        places: the different pairs of `CallHashes.dropped` and `CallHashes.slot`.
        read_count: how many of the work's blocks have been read.
    """

    def __init__(self) -> None:
        self.ids: Final[dict[str, set[str]]] = {}
        self.dropped: Final[dict[str, set[str]]] = {}
        self.places: Final[set[CallHashes]] = set()
        self.read_count = 0


class Index:
    """Indexes the pages of one key.

    Attributes:
        pages: by name, in the order in which this node first saw them.
        latest: the page that this run has last written, by generation and kind.
        owned: the numbers of the blocks that each work needs.
        size_bytes: the size of all blocks of each kind.
    """

    def __init__(self) -> None:
        self.pages: Final[dict[str, Page]] = {}
        self.latest: Final[dict[tuple[str, Kind], Page]] = {}
        self.owned: Final[dict[bytes, list[bytes]]] = {}
        self.size_bytes: Final = dict.fromkeys(Kind, 0)
        # Each token is followed by the number of its block. A bucket has the tokens with the same first 12 bits.
        self._buckets: Final[dict[int, bytearray]] = {}
        self._blocks: Final[dict[bytes, tuple[Page, bytes]]] = {}
        self._work: Final[dict[bytes, WorkRecords]] = {}
        self._count = 0

    def update(self, page: Page, elements: Collection[bytes]) -> None:
        """Indexes the current elements of a page. Complexity: O(elements + tokens of the changed ones)."""
        numbers = page.numbers
        for element in [each for each in elements if each not in numbers]:
            self._add(page, element)
        if len(numbers) > len(elements):
            for element in [each for each in numbers if each not in elements]:
                self._remove(page, element)
        if numbers:
            self.pages[page.name] = page
            return
        self.pages.pop(page.name, None)
        if self.latest.get((page.generation, page.kind)) is page:
            del self.latest[page.generation, page.kind]

    def find(self, token: bytes) -> list[tuple[Page, Block]]:
        """Returns the blocks that have a token."""
        bucket = self._buckets.get(_bucket_of(token))
        found: list[tuple[Page, Block]] = []
        start = -1 if bucket is None else bucket.find(token)
        while bucket is not None and start >= 0:
            if start % _ITEM_BYTES == 0:
                page, element = self._blocks[bytes(bucket[start + TOKEN_BYTES : start + _ITEM_BYTES])]
                found.append((page, block_in(element)))
            start = bucket.find(token, start + 1)
        return found

    def pages_of(self, owner: bytes) -> list[Page]:
        """Returns the page of each block that a work needs."""
        return [self._blocks[number][0] for number in self.owned.get(owner, ())]

    def work_records(self, owner: bytes, family_chars: int) -> WorkRecords | None:
        """Returns the summary of a work's held records; None if it has no block."""
        numbers = self.owned.get(owner)
        if numbers is None:
            return None
        work = self._work.get(owner)
        if work is None:
            work = self._work[owner] = WorkRecords()
        for number in numbers[work.read_count :]:
            page, element = self._blocks[number]
            if page.kind is Kind.HELD_RECORDS:
                for operation_id, hashes in operation_ids.held_calls(records_in(block_in(element)), owner):
                    work.ids.setdefault(operation_id[:family_chars], set()).add(operation_id)
                    work.dropped.setdefault(operation_id[:family_chars], set()).add(hashes.dropped)
                    work.places.add(CallHashes(hashes.dropped, slot=hashes.slot))
        work.read_count = len(numbers)
        return work

    def _add(self, page: Page, element: bytes) -> None:
        self._count = (self._count + 1) % _NUMBERS
        block, number, buckets = block_in(element), self._count.to_bytes(_NUMBER_BYTES, "big"), self._buckets
        page.numbers[element] = number
        page.size_bytes += len(element)
        self.size_bytes[page.kind] += len(element)
        self._blocks[number] = page, element
        for token in split(block.tokens):
            bucket = buckets.get(_bucket_of(token))
            if bucket is None:
                buckets[_bucket_of(token)] = bytearray(token + number)
            else:
                bucket.extend(token + number)
        for owner in split(block.owners):
            self.owned.setdefault(owner, []).append(number)

    def _remove(self, page: Page, element: bytes) -> None:
        block, number = block_in(element), page.numbers.pop(element)
        page.size_bytes -= len(element)
        self.size_bytes[page.kind] -= len(element)
        del self._blocks[number]
        for token in split(block.tokens):
            bucket = self._buckets[_bucket_of(token)]
            start = bucket.index(token + number)
            del bucket[start : start + _ITEM_BYTES]
            if not bucket:
                del self._buckets[_bucket_of(token)]
        for owner in split(block.owners):
            self._work.pop(owner, None)
            self.owned[owner].remove(number)
            if not self.owned[owner]:
                del self.owned[owner]


def _bucket_of(token: bytes) -> int:
    return token[0] << 4 | token[1] >> 4
