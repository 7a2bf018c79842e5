"""An index of the blocks of all backlogs, for operators' counts and lists, and for finding a message by its id.

A change only marks its block, and the next query reads the marked blocks. So delivery pays almost nothing, and a query
costs as much as the changes since the previous one, however many messages and subscribed instances there are.
"""

from bisect import bisect_left, insort
from collections.abc import Iterable, Iterator
from heapq import merge
from typing import NamedTuple

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import declared_as
from crdtmesh.runtime.durable.messages.backlog import Backlog
from crdtmesh.runtime.durable.tasks.task import hashed_id
from crdtmesh.runtime.topics.message_blocks import Group, began_at, head_of, message_key, time_ms


class Total(NamedTuple):
    """The messages for one action of a named actor, or of all instances of a template.

    Attributes:
        group: the consumer group that has the oldest message.
        oldest_ms: when that was published, in Unix milliseconds.
    """

    group: Group
    pending: int
    oldest_ms: int


class _Family:
    """The blocks of one `Total`, sorted by their first position and by the prefix of their messages' keys."""

    def __init__(self) -> None:
        self.count = 0
        self.by_age: list[tuple[int, EntryKey]] = []
        self.by_key: list[tuple[EntryKey, EntryKey]] = []


class _Block(NamedTuple):
    backlog: Backlog
    family: Group
    pending: int


def family_of(group: Group) -> Group:
    """Returns a consumer group with its template in place of an instance."""
    return Group(declared_as(group.actor), group.action)


class MessageIndex:
    """Counts, orders and finds the stored messages. A block leaves it with its last message."""

    def __init__(self) -> None:
        self._changed: dict[EntryKey, Backlog] = {}
        self._blocks: dict[EntryKey, _Block] = {}
        self._families: dict[Group, _Family] = {}
        # Ids are hashes, so they are computed only once someone searches for one. Those of a changed block stay valid
        # until it is hashed again, but may include removed messages.
        self._unhashed: dict[EntryKey, Backlog] = {}
        self._ids: dict[EntryKey, dict[bytes, str]] = {}  # by block and operation id
        self._by_id: dict[str, tuple[EntryKey, bytes]] = {}

    def changed(self, backlog: Backlog, block: EntryKey) -> None:
        """Records that a block of a backlog has changed, or that another action now gets its messages."""
        if block in backlog.blocks:
            self._changed[block] = self._unhashed[block] = backlog
            return
        self._changed.pop(block, None)
        self._unhashed.pop(block, None)
        self._remove(block)
        self._forget_ids(block)

    def _update(self) -> None:
        changed, self._changed = self._changed, {}
        for block, backlog in changed.items():
            self._remove(block)
            _, count, _ = backlog.blocks[block]
            known = self._blocks[block] = _Block(backlog, family_of(backlog.current), count)
            family = self._families.get(known.family) or self._families.setdefault(known.family, _Family())
            family.count += count
            insort(family.by_age, (began_at(block), block))
            insort(family.by_key, (message_key(block, b""), block))

    def _remove(self, block: EntryKey) -> None:
        if (known := self._blocks.pop(block, None)) is None:
            return
        family = self._families[known.family]
        family.count -= known.pending
        del family.by_age[bisect_left(family.by_age, (began_at(block), block))]
        del family.by_key[bisect_left(family.by_key, (message_key(block, b""), block))]
        if not family.by_age:
            del self._families[known.family]

    def counts(self) -> dict[Group, int]:
        """Returns the number of messages by `family_of`."""
        self._update()
        return {name: family.count for name, family in self._families.items()}

    def totals(self) -> list[Total]:
        """Returns a total for each action that has messages."""
        self._update()
        return [self._total(family) for family in self._families.values()]

    def _total(self, family: _Family) -> Total:
        oldest: tuple[int, EntryKey] | None = None
        for began, block in family.by_age:
            if oldest is not None and oldest[0] < began:
                break
            first = min(self._heads(block), default=(began, b""))[0], block
            oldest = first if oldest is None else min(oldest, first)
        assert oldest is not None
        place, block = oldest
        return Total(self._blocks[block].backlog.current, family.count, time_ms(place))

    def backlogs(self, family: Group) -> list[Backlog]:
        """Returns the backlogs of a key of `counts`."""
        return list(dict.fromkeys([self._blocks[block].backlog for _, block in self._families[family].by_age]))

    def _heads(self, block: EntryKey) -> list[tuple[int, bytes]]:
        return [head_of(element) for element in self._blocks[block].backlog.elements(block)]

    def oldest(self, families: Iterable[Group], others: Iterable[Backlog]) -> Iterator[tuple[int, EntryKey]]:
        """Yields the publish times and keys of the messages of some keys of `counts` and further backlogs, by block."""
        rest = sorted([(began_at(block), block) for each in others for block in each.blocks])
        for _, block in merge(rest, *[self._families[each].by_age for each in families]):
            for place, name in sorted(self._heads(block)):
                yield time_ms(place), message_key(block, name)

    def keys_after(self, after: EntryKey, families: Iterable[Group], others: Iterable[Backlog]) -> Iterator[EntryKey]:
        """Like `oldest`, but yields the keys that sort after a key, in order."""
        rest = sorted([(message_key(block, b""), block) for each in others for block in each.blocks])
        orders = [rest, *[self._families[each].by_key for each in families]]
        for _, block in merge(*[_from_block_of(after, order) for order in orders]):
            yield from sorted([key for _, name in self._heads(block) if (key := message_key(block, name)) > after])

    def hash_ids(self) -> Iterator[int]:
        """Makes the present messages known to `find`. Yields the size of each block; the runtime may run in between."""
        for block in list(self._unhashed):
            if (backlog := self._unhashed.pop(block, None)) is not None:
                known = self._forget_ids(block)
                names = [head_of(element)[1] for element in backlog.elements(block)]
                ids = self._ids[block] = {
                    name: known.get(name) or hashed_id(*message_key(block, name)) for name in names
                }
                self._by_id.update({each: (block, name) for name, each in ids.items()})
                yield len(ids)

    def _forget_ids(self, block: EntryKey) -> dict[bytes, str]:
        ids = self._ids.pop(block, {})
        for each in ids.values():
            self._by_id.pop(each, None)
        return ids

    def find(self, name: str) -> EntryKey | None:
        """Returns the key for an id that `hash_ids` has reached, or None. The message may have been removed since."""
        found = self._by_id.get(name)
        return None if found is None else message_key(*found)


def _from_block_of(after: EntryKey, order: list[tuple[EntryKey, EntryKey]]) -> Iterator[tuple[EntryKey, EntryKey]]:
    """Yields the blocks of a sorted list, beginning with the last one whose prefix is not above a message's key."""
    for at in range(max(0, bisect_left(order, (after, after)) - 1), len(order)):
        yield order[at]
