"""Lag of projections: the stored events that they have not applied yet, added up over their sources.

Any node can compute the lag from its replica, so it is reported even while no host runs the projection. The meter keeps
a count for each source (a followed actor) that is behind. A change of a source or of its offset only marks the source,
and `step` counts the marked sources again, a few at a time. While any is marked, the total is a lower bound.
"""

from collections import OrderedDict
from contextlib import suppress
from typing import Final

from crdtmesh.replication.hidden.kind import SEPARATOR
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.state.entries.named_entries import PackedBatch
from crdtmesh.runtime.address import ActorAddress, address_of
from crdtmesh.runtime.definition import OPAQUE_TYPE, Follow
from crdtmesh.runtime.durable.projections.lag import Unapplied, position_of
from crdtmesh.runtime.durable.projections.tracks import ProjectionSource, Tracks, owner_of
from crdtmesh.runtime.state import opaque_state as opaque
from crdtmesh.runtime.state.history.blocks import BLOCK, EVENTS_MARK
from crdtmesh.runtime.state.history.offsets import PLACES_MARK, embedded_offsets, generation_of, moved_offset_id
from crdtmesh.runtime.state.history.reading import events_after
from crdtmesh.runtime.state.history.tail import Tail
from crdtmesh.runtime.state.linearizable_registers import is_nothing, live_lineage
from crdtmesh.runtime.work_counts import Lag

STEP_COST_MAX: Final = 128
"""The work of one `step` for each handler. A source costs 1, which is about 50 µs."""

# The cost of reading and filtering a block of events.
_BLOCK_COST: Final = 16


class _Backlog:
    """The events that one handler of a projection has not applied, by source.

    Attributes:
        generation: that of the projection's offsets. It changes if the projection is rebuilt.
        since_ms: the time from which the handler gets events, if this node knows it.
        marked: the sources that must be counted again, in order.
        behind: the sources with unapplied events, by the name under which their offset is stored.
        unrecorded: the sources that have a state but no history.
        is_scanned: every source has been marked once.
    """

    def __init__(self, replica: Replica, following: ProjectionSource) -> None:
        self._replica = replica
        self._following = following
        self.generation = 0
        self.since_ms = following.since_ms(replica)
        self.marked: OrderedDict[EntryKey, None] = OrderedDict()
        self.behind: dict[bytes, tuple[EntryKey, Unapplied]] = {}
        self.unrecorded: set[EntryKey] = set()
        self._unseen = iter(following.sources(replica))
        self.is_scanned = False
        self._embedded: dict[tuple[bytes, int], int] = {}
        # If the handler wants only the events of some actions: their counts in the whole blocks of each source, by the
        # history's generation and the sequence number before the block. Such a block never changes.
        self._blocks: dict[EntryKey, dict[tuple[int, int], Unapplied]] = {}
        self._budget = 0

    @property
    def is_complete(self) -> bool:
        """Whether every source has been counted since it last changed."""
        return self.is_scanned and not self.marked

    def advance(self, name: bytes, offset: int) -> None:
        """Subtracts the events that a source's new offset may cover, so that the total stays a lower bound."""
        if name in self.behind:
            key, before = self.behind[name]
            if offset >= before.first:
                left = max(0, before.events - (offset + 1 - before.first))
                self.behind[name] = key, Unapplied(left, offset + 1, before.oldest_ms if left else 0)
                self.marked[key] = None

    def step(self, places: bytes) -> None:
        """Counts some of the sources that are marked or were never counted. `places` has the embedded offsets."""
        before, self._embedded = self._embedded, embedded_offsets(places)
        for (name, life), offset in self._embedded.items():
            if offset != before.get((name, life)):
                self.advance(name, offset)
        while not self.is_scanned and len(self.marked) < STEP_COST_MAX:
            key = next(self._unseen, None)
            if key is None:
                self.is_scanned = True
            else:
                self.marked[key] = None
        self._budget = STEP_COST_MAX
        while self.marked and self._budget > 0:
            self._budget -= 1
            key, _ = self.marked.popitem(last=False)
            self._count(key, places)

    def _count(self, key: EntryKey, places: bytes) -> None:
        replica, following = self._replica, self._following
        entry = replica.peek(key)
        value = None if entry is None else opaque.current(entry.store)
        tail = opaque.lineage_of(value).events
        if tail.last or is_nothing(value):
            self.unrecorded.discard(key)
        else:
            self.unrecorded.add(key)
        after = position_of(replica, following, key, tail, places)
        if following.follow.routes:
            found = self._count_wanted(key, tail, after)
        else:
            oldest = events_after(replica, key, after, most=1).events if after < tail.last else []
            found = Unapplied(max(0, tail.last - after), after + 1, oldest[0][1].at_ms if oldest else 0)
        name = following.name_of(address_of(key.system, key.key))
        if found.events:
            self.behind[name] = key, found
        else:
            self.behind.pop(name, None)

    def _count_wanted(self, key: EntryKey, tail: Tail, after: int) -> Unapplied:
        """Counts the events of the actions that the handler wants. Marks the source again if the budget ends first."""
        known = self._blocks.pop(key, {})
        blocks: dict[tuple[int, int], Unapplied] = {}
        total = Unapplied()
        while after < tail.last:
            end = min(tail.last, after - after % BLOCK + BLOCK)
            is_whole = end - after == BLOCK and end < tail.first
            part = known.get((tail.life, after))
            if part is None and is_whole and self._budget <= 0:
                self.marked[key] = None
                part, is_whole = Unapplied(), False
            elif part is None:
                self._budget -= _BLOCK_COST * (end - after) // BLOCK
                events = events_after(self._replica, key, after, most=end - after).events[: end - after]
                wanted = [(place, event) for place, event in events if self._following.follow.action_for(event.action)]
                part = Unapplied(len(wanted), wanted[0][0], wanted[0][1].at_ms) if wanted else Unapplied()
                is_whole = is_whole and len(events) == BLOCK
            if is_whole:
                blocks[tail.life, after] = part
            total = total._replace(events=total.events + part.events) if total.events else part
            after = end
        if blocks:
            self._blocks[key] = blocks
        return total


class LagMeter:
    """Measures the lag of all projections. It tracks nothing until `step` is first called."""

    def __init__(self, replica: Replica, tracks: Tracks) -> None:
        self._replica = replica
        self._tracks = tracks
        self._backlogs: dict[ProjectionSource, _Backlog] = {}

    def changed(self, key: EntryKey) -> None:
        """Marks a source if the changed entry is its state, holds its events, or holds an offset in its history."""
        if not self._backlogs:
            return
        if PLACES_MARK in key.key:
            with suppress(ValueError):  # a malformed key from a peer
                self._offset_moved(key)
        elif SEPARATOR not in key.key or EVENTS_MARK in key.key:
            source = EntryKey(key.system, key.key.partition(SEPARATOR)[0], OPAQUE_TYPE)
            for following in self._tracks.following(source):
                if (backlog := self._backlogs.get(following)) is not None:
                    backlog.marked[source] = None

    def wanted_rows(self, batch: PackedBatch) -> list[bytes]:
        """Returns the transferred rows for `changed`: all states, while a projection is measured."""
        return batch.all_if(batch.type_name == OPAQUE_TYPE and bool(self._backlogs))

    def _offset_moved(self, key: EntryKey) -> None:
        entry = self._replica.peek(key)
        offset = None if entry is None else entry.value()
        if isinstance(offset, int):
            name, _ = moved_offset_id(key)
            for following in self._tracks.active(owner_of(key)):
                if (backlog := self._backlogs.get(following)) is not None:
                    backlog.advance(name, offset)

    def step(self) -> bool:
        """Counts the events of some sources that have changed. Returns True if further sources wait for that."""
        before, self._backlogs = self._backlogs, {}
        for followings in self._tracks.by_source.values():
            for following in followings:
                places = live_lineage(self._replica.written(following.state)).places
                backlog = before.get(following)
                if (
                    backlog is None
                    or backlog.generation not in (0, generation_of(places))
                    or backlog.since_ms != following.since_ms(self._replica)
                ):
                    backlog = _Backlog(self._replica, following)
                backlog.generation = generation_of(places)
                backlog.step(places)
                self._backlogs[following] = backlog
        return not all(backlog.is_complete for backlog in self._backlogs.values())

    def lags(self) -> list[Lag]:
        """Takes a step, and returns the lag by projection and followed actor or template.

        Complexity: O(sources that are behind).
        """
        self.step()
        groups: dict[tuple[ActorAddress, str], list[_Backlog]] = {}
        for following, backlog in self._backlogs.items():
            groups.setdefault((following.actor, following.follow.source), []).append(backlog)
        lags: list[Lag] = []
        for (actor, source), backlogs in groups.items():
            counts = [count for backlog in backlogs for _, count in backlog.behind.values()]
            pending = sum([count.events for count in counts])
            oldest_ms = min([count.oldest_ms for count in counts if count.oldest_ms], default=0)
            is_complete = all(backlog.is_complete for backlog in backlogs)
            lags.append(Lag(actor, source, pending, oldest_ms, is_lower_bound=not is_complete))
        return lags

    def has_counted(self, following: ProjectionSource) -> bool:
        """Whether `behind` has considered all sources of a handler."""
        backlog = self._backlogs.get(following)
        return backlog is not None and backlog.is_scanned

    def behind(self, following: ProjectionSource) -> dict[EntryKey, None]:
        """Returns the sources that have unapplied events or wait to be counted, as an ordered set."""
        backlog = self._backlogs.get(following)
        if backlog is None:
            return {}
        return dict.fromkeys([*[key for key, _ in backlog.behind.values()], *backlog.marked])

    def unrecorded(self, actor: ActorAddress) -> dict[Follow, int]:
        """Returns how many actors have a state but no history, for each source of a projection that has such actors."""
        return {
            following.follow: len(backlog.unrecorded)
            for following, backlog in self._backlogs.items()
            if following.actor == actor and backlog.unrecorded
        }
