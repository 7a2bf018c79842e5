"""Expiry: entries are hidden when their time is over, and then removed by one node, unless an update prolongs them.

The time stands in a cell beside the entry, in its shard: a register of milliseconds since 1970, written in one event
with the update that set or raised it. A node shows the entry until then by its own clock. The clock only hides the
entry; an ordinary event *removes* it, an observed remove of entry and cell together. So clocks that differ, and nodes
that were away, never bring an entry back that others have removed. An update that the remover had not seen survives
with the expiry that came with it.

One node writes the removal (`quorum.expiry_removal`), once all voters were asked for their applied events, since one of
them may have prolonged the entry's life.

A cell is written anew with each update that names a ttl, also when the time stays the same. So an update that is
concurrent with the removal leaves the entry and its cell, or neither. One case needs more. Writing a cell supersedes
its content, so a node may have the cell of a later update before it has an earlier update:

    a: adds milk, until 10:00; then bread, until 10:00      b: has the bread and its cell alone
    b removes the bread and the only cell; the milk arrives later, and never expires

So a node removes an entry only when it has applied all events that its cell has superseded. If such an event was lost
with a disk, the entry stays hidden, and is not removed until it is written to again.

Operation ids (`operation_ids`) are removed in the same way when an entry got no new one for as long as one is kept. The
time counts from when this node heard of the last one, and not by the wall clock: a wrong one makes no retry unsafe.
"""

from collections.abc import Callable
from heapq import heappop, heappush
from typing import Final

from crdtmesh.crdts.core.base import WHOLE
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.removals import removal_of
from crdtmesh.replication.agreement.registers import GONE_MS, REGISTER_TYPE, until_in
from crdtmesh.replication.errors import LimitExceeded, TtlInvalid
from crdtmesh.replication.options import TTL_MS_MAX, ReplicationOptions
from crdtmesh.replication.outputs import Changed, EntryKey
from crdtmesh.replication.state.entry import Entry, EntryView
from crdtmesh.replication.state.key_rules import KeyRules
from crdtmesh.replication.state.operation_ids import CELL_MARK, IDS_MARK, IDS_TYPE, OPERATION_ID_MS, SEPARATOR
from crdtmesh.replication.state.systems import Systems

CELL_TYPE: Final = "MVRegister"
"""Its concurrent values are all kept, and the greatest counts."""

NO_EXPIRY_MS: Final = 0
"""As a ttl: the entry does not expire any more."""

INSIDE_MS: Final = -1
"""As a ttl, and in a cell: the value itself holds its expiry (`agreement.registers`)."""

GRACE_MS: Final = 2_000
"""An entry is removed so long after it expired: updates and touches that came in time, at nodes whose clocks are behind
by less, have arrived by then."""

TAKEOVER_MS: Final = 10_000
"""Each further node waits so long for those before it: longer than a link takes to come back after a restart."""

NEVER_DUE_MS: Final = 1 << 62
"""In place of a time by the wall clock."""


def cell_of(key: EntryKey) -> EntryKey:
    """The cell that keeps the expiry of an entry."""
    return EntryKey(key.system, f"{key.key}{CELL_MARK}{key.type_name}", CELL_TYPE)


def checked_ttl(key: EntryKey, ttl_ms: int) -> int:
    """A ttl that a caller named for an entry.

    Raises:
        LimitExceeded: the ttl is out of bounds.
        TtlInvalid: entries of this type can't be removed.
    """
    if not 0 <= ttl_ms <= TTL_MS_MAX:
        raise LimitExceeded(f"a ttl of 1 to {TTL_MS_MAX} ms expected, or 0 for none, {ttl_ms} found")
    if ttl_ms != NO_EXPIRY_MS and removal_of(key.type_name) is None:
        raise TtlInvalid(f"a {key.type_name} can't be removed, so it can't expire; leave the ttl out")
    return ttl_ms


def writing(cell: Entry | None, ttl_ms: int, *, wall_ms: int) -> Operation:
    """The operation on a cell that lets its entry live for `ttl_ms` from now, or longer if it does; 0: for ever."""
    if ttl_ms == NO_EXPIRY_MS:
        return Operation("clear")
    if ttl_ms == INSIDE_MS:
        return Operation("set", (INSIDE_MS,))
    return Operation("set", (max(wall_ms + ttl_ms, expires_ms(cell) or 0),))


class Expiry:
    """The times at which entries expire, and the queue of those that are due.

    Args:
        options: rules for keys.
        systems: all that the replica holds.
        changed: told of an entry that became hidden, or visible again.

    Attributes:
        wall_ms, now_ns: wall clock and monotonic time, as of the last tick.
        due_ms: no entry comes up before, by the wall clock; NEVER_DUE_MS while none expires.
    """

    def __init__(
        self,
        options: ReplicationOptions,
        systems: Systems,
        *,
        wall_ms: int,
        now_ns: int,
        changed: Callable[[Changed], None],
    ) -> None:
        self._rules = KeyRules(options.ttl_rules)
        self._systems = systems
        self._changed = changed
        # By entry: when it expires. At most two places in the queue belong to each.
        self._due: dict[EntryKey, int] = {}
        self._queue: list[tuple[int, EntryKey]] = []
        self._queued: dict[EntryKey, int] = {}
        # By entry of operation ids: when it changed last, by monotonic time.
        self._ids: dict[EntryKey, int] = {}
        self.wall_ms, self.now_ns = wall_ms, now_ns
        self.due_ms = NEVER_DUE_MS

    def __len__(self) -> int:
        """Number of entries that expire."""
        return len(self._due)

    def rule_ms(self, key: EntryKey) -> int | None:
        """The ttl that each update of a key renews by the options."""
        if self._rules.is_empty or SEPARATOR in key.key:
            return None
        ttl_ms = self._rules.of(key)
        return None if ttl_ms is None or removal_of(key.type_name) is None else ttl_ms

    def of(self, key: EntryKey) -> int | None:
        """When an entry expires, in milliseconds since 1970; None for never."""
        return self._due.get(key)

    # --- changes of entries

    def loaded(self) -> None:
        """All entries are back from the disk."""
        for shard in self._systems:
            cells = [number for key, number in shard.entries.keys_of(CELL_TYPE).items() if CELL_MARK.encode() in key]
            ids = [number for key, number in shard.entries.keys_of(IDS_TYPE).items() if key.endswith(IDS_MARK.encode())]
            for number in cells + ids:
                cell = shard.entries.numbered(number)
                if cell is not None:
                    self.noted(cell)

    def noted(self, cell: Entry) -> None:
        """A cell beside an entry has changed, its expiry or its operation ids; or a hidden entry has."""
        if SEPARATOR not in cell.name.key and not cell.is_hidden:
            return
        name, mark, type_name = cell.name.key.partition(CELL_MARK)
        if not mark:
            if name.endswith(IDS_MARK):
                self._note_ids(cell)
            elif cell.is_hidden:
                self._note(cell.key)
            return
        self._note(EntryKey(cell.key.system, name, type_name))

    def _note(self, key: EntryKey) -> None:
        """Notes when an entry expires, and shows it again if that is another time than before."""
        before_ms, expires_ms = self._due.pop(key, None), self._stated_ms(key)
        is_gone = expires_ms == GONE_MS
        if is_gone:
            expires_ms = self.wall_ms  # the voters are asked from now on
        if expires_ms is not None:
            self._due[key] = expires_ms
            self.enqueue(key, expires_ms)
        if is_gone:
            self.hide(key, is_expired=False)
        elif expires_ms != before_ms:
            self._show(key)

    def _stated_ms(self, key: EntryKey) -> int | None:
        """When an entry expires, as its value says or else the cell beside it; None for never."""
        shard = self._systems.find_for(key)
        if shard is None:
            return None
        entry = shard.entries.find(key[1:]) if key.type_name == REGISTER_TYPE else None
        until_ms = None if entry is None else until_in(entry.store)
        return expires_ms(shard.entries.find(cell_of(key)[1:])) if until_ms is None else until_ms

    def _note_ids(self, entry: Entry) -> None:
        if entry.is_bottom:
            self._ids.pop(entry.key, None)
            return
        if entry.key not in self._ids:
            self.enqueue(entry.key, self.wall_ms + OPERATION_ID_MS)
        self._ids[entry.key] = self.now_ns

    # --- entries that are due

    def advance(self, wall_ms: int, now_ns: int) -> None:
        """Time has passed. Entries that a wall clock has hidden which was ahead, and is right now, are shown again."""
        was_ahead = wall_ms < self.wall_ms - GRACE_MS
        self.wall_ms, self.now_ns = wall_ms, now_ns
        if was_ahead:
            for key, expires_ms in list(self._due.items()):
                if expires_ms > wall_ms:
                    self.live_on(key)
                    self.enqueue(key, expires_ms)

    def enqueue(self, key: EntryKey, due_ms: int) -> None:
        """Has an entry come up at a time, unless it does before."""
        queued_ms = self._queued.get(key)
        if queued_ms is None or due_ms < queued_ms:
            self._queued[key] = due_ms
            heappush(self._queue, (due_ms, key))
            self.due_ms = min(self.due_ms, due_ms)

    def pop_due(self, wall_ms: int) -> EntryKey | None:
        """The next entry whose time has come; it does not come up again."""
        queue, found = self._queue, None
        while found is None and queue and queue[0][0] <= wall_ms:
            due_ms, key = heappop(queue)
            if self._queued.get(key) == due_ms:
                del self._queued[key]
                found = key
        self.due_ms = queue[0][0] if queue else NEVER_DUE_MS
        return found

    def expiring_ms(self, key: EntryKey) -> int | None:
        """When an entry that came up expires; None if it does not any more, or if it holds operation ids."""
        expires_ms = self._due.get(key)
        if expires_ms is not None and key.type_name == REGISTER_TYPE and self._stated_ms(key) is None:
            del self._due[key]  # it has another value since, which does not expire
            return None
        return expires_ms

    def ids_rest_ms(self, key: EntryKey) -> int | None:
        """For how long an entry of operation ids is still kept if it gets no new one; None for any other entry."""
        since_ns = self._ids.get(key)
        return None if since_ns is None else OPERATION_ID_MS - (self.now_ns - since_ns) // 1_000_000

    def forget_ids(self, key: EntryKey) -> None:
        """An entry of operation ids was removed."""
        self._ids.pop(key, None)

    def is_whole(self, key: EntryKey) -> bool:
        """Whether all events are applied that have written the entry's cell, as far as this node knows of them."""
        shard = self._systems.find_for(key)
        cell = None if shard is None else shard.entries.find(cell_of(key)[1:])
        if shard is None or cell is None:
            return True
        missing = shard.known.difference(shard.applied).intervals()
        return all(number != cell.number for run in missing for _, _, number in shard.owners_within(*run))

    # --- hidden entries

    def hide(self, key: EntryKey, *, is_expired: bool = True) -> None:
        """Has readers see no entry any more."""
        entry = self._systems.entry(key)
        if entry is not None and not entry.is_hidden and not entry.is_bottom:
            entry.is_hidden = True
            entry.version += 1
            self._changed(Changed(key, WHOLE, False, entry.version, is_expired=is_expired))

    def live_on(self, key: EntryKey) -> None:
        """Has readers see an entry again that has expired by the clock of this node alone."""
        if self._stated_ms(key) != GONE_MS:
            self._show(key)

    def _show(self, key: EntryKey) -> None:
        """Has readers see an entry again whose expiry has changed; if that is over, it is hidden when it comes up."""
        entry = self._systems.entry(key)
        if entry is not None and entry.is_hidden:
            entry.is_hidden = False
            entry.version += 1
            self._changed(Changed(key, WHOLE, False, entry.version))


def expires_ms(cell: EntryView | None) -> int | None:
    """The time in a cell; None when there is none."""
    value = () if cell is None else cell.value()
    times = value if isinstance(value, list | tuple) else (value,)
    return max((time for time in times if isinstance(time, int) and time != INSIDE_MS), default=None)
