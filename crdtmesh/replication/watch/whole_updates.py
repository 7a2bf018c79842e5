"""Decides where the batches of a watch end, so that its reader can show only whole atomic updates.

The entries of an atomic update are in one shard. A reader's copy of a shard is therefore whole at each moment at which
none of the shard's keys is dirty. So the watch drains one shard after another, and a batch that ends within a shard is
marked `continues`. Waiting until no key at all is dirty would starve the reader of a busy system.

A large backlog of one shard is read in batches of about the usual size, because one step would stall the node. Keys
that change meanwhile need a further pass, as in the live migration of a virtual machine. Each pass may take larger
batches, so the watch overtakes any writer.
"""

from collections import OrderedDict
from collections.abc import Callable
from typing import Final

from crdtmesh.replication.outputs import EntryKey

# Factors of a batch's limits: in a shard's first pass, so that a small shard is not split, and for each further pass.
_FIRST_SCALE: Final = 2
_SCALE_GROWTH: Final = 4


class WholeUpdates:
    """The dirty keys of one watch by shard, oldest shard first.

    Attributes:
        drained: how many times a shard has been left without dirty keys.
        scale: the current factor of the limits of a batch; 0 ends the batch.
    """

    def __init__(self, shard_of: Callable[[EntryKey], int]) -> None:
        self._shard_of = shard_of
        # Each key has its rank in the order of the changes.
        self._shards: OrderedDict[int, OrderedDict[EntryKey, int]] = OrderedDict()
        self._ranks = 0
        self._batch_ranks: dict[EntryKey, int] = {}
        self.drained = 0
        self.scale = 1
        self._pass_left = 0  # keys left in the pass over the first shard; 0 between shards
        self._is_split = False  # the last batch ended within the first shard
        self._has_unknown = True  # entries may have changed that are not dirty yet
        self._whole_at = 0  # the value of `drained` at which the reader has all of those entries

    @property
    def continues(self) -> bool:
        """Whether the batches so far may hold only a part of an atomic update."""
        return self._is_split or self._has_unknown or self.drained < self._whole_at

    @property
    def shards(self) -> int:
        """The number of shards with dirty keys."""
        return len(self._shards)

    def add(self, key: EntryKey) -> None:
        """Records a key that has become dirty."""
        shard = self._shard_of(key)
        if shard not in self._shards:
            self._shards[shard] = OrderedDict()
        self._ranks += 1
        self._shards[shard][key] = self._ranks

    def pop(self) -> EntryKey:
        """Removes and returns the next key to read."""
        keys = next(iter(self._shards.values()))
        if not self._pass_left:
            self._pass_left = len(keys)
            self.scale = _FIRST_SCALE
        key, rank = keys.popitem(last=False)
        self._batch_ranks[key] = rank
        self._pass_left -= 1
        if not keys:
            self._shards.popitem(last=False)
            self.drained += 1
            self.scale = 0 if self._is_split else 1  # otherwise every batch might end within some shard
        elif not self._pass_left:
            self._pass_left = len(keys)
            self.scale *= _SCALE_GROWTH
        return key

    def rank(self, key: EntryKey) -> int:
        """Returns the sort key that puts this batch into the order of its changes. It keeps a snapshot's order."""
        return self._batch_ranks.get(key, 0)

    def end_batch(self, *, has_unknown: bool) -> None:
        """Updates `continues`. `has_unknown` is True during the snapshot, and while a transfer is being announced."""
        if self._has_unknown:
            self._whole_at = self.drained + len(self._shards)
        self._has_unknown = has_unknown
        self._is_split = self._pass_left > 0
        self.scale = max(self.scale, 1)
        self._batch_ranks.clear()
