"""Polls before the removal of expired entries: every member sends the events that it has after the entries' end.

A client may have prolonged an entry's life at a node that is cut off. A node that removed the entry by its own cell
alone would remove the content of a living entry:

    a, b: milk, until 10:00      cut      a: touched until 11:00
                                          b: removes milk at 10:00
    after the cut, everywhere: an expiry at 11:00, and no milk

So expired entries are held, hidden from readers, until a poll of their shard that began after their end has reached all
members: the voters of the system, and peers that are about to be. A poll is a read at all voters, which brings every
touch that one of them has applied. A voter by whose clock an entry still lives says no, so one clock that is ahead
removes nothing. A voter that can't be asked, or says no, holds the removal back for `expiry_wait_ms_max`, or until
memory is short; then the clocks of most voters decide. By these a node also shows an entry again that it has hidden too
early: else a write there would take it for gone. Driven by `ExpiryRemoval`.
"""

from typing import Final, NamedTuple

from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.levels import Level, LevelKind
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.quorum.quorum import Quorum
from crdtmesh.replication.state.expiry import GRACE_MS, NEVER_DUE_MS, TAKEOVER_MS, Expiry

POLL_INTERVAL_MS: Final = 2_000
"""Between two polls of a shard: a poll takes some 20 bytes for each start of a node that ever wrote there."""

POLL_AGAIN_MS: Final = 10_000
"""After a poll that did not reach all: time for anti-entropy to bring most events that members lack of each other."""

FIRST_POLL_MS: Final = 10_000
"""After a start: a node that lost its disk, or was away, hears meanwhile of members that are on no voter list here."""

HURRY_MS: Final = 15_000
"""For so long no member is waited for when memory is short."""

_MS_NS: Final = 1_000_000

_TIMEOUT_NS: Final = 5_000_000_000
"""Of a poll; a poll that fails is repeated."""

ShardName = tuple[str, int]


class Poll(NamedTuple):
    """The ticket of a poll.

    Attributes:
        system, shard: that are polled.
        began_ms: by the wall clock.
        voters: at that time.
    """

    system: str
    shard: int
    began_ms: int
    voters: frozenset[str]


class _Held:
    """The expired entries of one shard that wait."""

    __slots__ = ("entries", "is_polled", "next_ms", "told_ms", "waits_ns")

    def __init__(self) -> None:
        # By entry when its members may be asked; in the order in which they came.
        self.entries: dict[EntryKey, int] = {}
        # Up to when all members have agreed, by the clock of this node, and when the next poll may begin.
        self.told_ms = self.next_ms = 0
        self.is_polled = False
        # Since when a member holds an entry back; None while none does.
        self.waits_ns: int | None = None


class Polls:
    """Holds expired entries until all members have answered a poll.

    Args:
        quorum: knows the members, and asks them.
        expiry: has an entry come up again that may be removed.

    Attributes:
        due_ms: `tick` is not wanted before, by the wall clock; NEVER_DUE_MS while no member is to be asked.
    """

    def __init__(self, kernel: Kernel, quorum: Quorum, expiry: Expiry) -> None:
        self._kernel = kernel
        self._quorum = quorum
        self._expiry = expiry
        self._held: dict[ShardName, _Held] = {}
        self._hurried_ms = 0
        self._started_ns = kernel.now_ns
        self.due_ms = NEVER_DUE_MS

    def __len__(self) -> int:
        """Number of entries that are held."""
        return sum(len(held.entries) for held in self._held.values())

    def allow(self, key: EntryKey, shard: int, since_ms: int, *, wall_ms: int) -> bool:
        """Whether an entry may be removed now; if not, it is held, and released later.

        Args:
            since_ms: members have to be asked after this time.
        """
        if wall_ms < self._hurried_ms or self._is_alone(key.system):
            return True
        held = self._held.get((key.system, shard))
        if held is None:
            held = self._held[key.system, shard] = _Held()
            held.next_ms = wall_ms + max(0, FIRST_POLL_MS - (self._kernel.now_ns - self._started_ns) // _MS_NS)
        if since_ms <= held.told_ms <= wall_ms or since_ms <= self._overdue_ms(key.system, held, wall_ms):
            return True
        if held.next_ms > wall_ms + POLL_AGAIN_MS:  # the clock was set back
            held.next_ms = wall_ms
        held.entries[key] = since_ms
        self._want_tick(held)
        self.tick(wall_ms)
        return False

    def tick(self, wall_ms: int) -> None:
        """Polls the shards that hold entries. Complexity: O(1) while none is due."""
        if wall_ms < self.due_ms:
            return
        self.due_ms = NEVER_DUE_MS
        for name, held in list(self._held.items()):
            self._drop_overdue(name[0], held, wall_ms)
            if held.entries and not held.is_polled and held.next_ms <= wall_ms:
                self._begin(name, held, wall_ms)
        for held in self._held.values():
            self._want_tick(held)

    def on_told(self, poll: Poll, error: str | None) -> None:
        """All members have answered a poll; or, with an error, not all of them."""
        held = self._held[poll.system, poll.shard]
        held.is_polled = False
        # The read counts answers: a voter that came meanwhile may have answered in place of one that is away.
        is_whole = error is None and self._quorum.voters.of(poll.system) <= poll.voters
        if is_whole:
            held.told_ms = self._agreed_ms(poll.system, poll.began_ms, by_all=True)
            self._let_go(held, [key for key, since_ms in held.entries.items() if since_ms <= held.told_ms])
            if not held.entries:
                held.waits_ns = None
            most_ms = self._agreed_ms(poll.system, poll.began_ms)
            for key, since_ms in held.entries.items():
                if most_ms < since_ms <= poll.began_ms:
                    self._expiry.live_on(key)
        if not is_whole or any(since_ms <= poll.began_ms for since_ms in held.entries.values()):
            self._wait(held, poll.began_ms)
        self._want_tick(held)

    def hurry(self) -> None:
        """Memory is short: has expired entries removed without waiting for members that are away."""
        self._hurried_ms = self._expiry.wall_ms + HURRY_MS
        for held in self._held.values():
            held.waits_ns = None
            self._let_go(held, list(held.entries))

    # --- inside

    def _others(self, system: str) -> frozenset[str]:
        """The members of a system beside this node."""
        return (self._quorum.voters.of(system) | self._quorum.recovery.unlisted) - {self._kernel.node}

    def _is_alone(self, system: str) -> bool:
        """Whether this node is the only member. One without voters, not even itself, may be about to join some."""
        return self._quorum.voters.of(system) == {self._kernel.node} and not self._others(system)

    def _want_tick(self, held: _Held) -> None:
        if held.entries and not held.is_polled:
            self.due_ms = min(self.due_ms, held.next_ms)

    def _begin(self, name: ShardName, held: _Held, wall_ms: int) -> None:
        reached = frozenset(self._kernel.outbox.peers) - self._quorum.recovery.unlisted
        voters = self._quorum.voters.of(name[0])
        if not voters or not self._others(name[0]) <= reached:
            self._wait(held, wall_ms)
            return
        held.next_ms = wall_ms + POLL_INTERVAL_MS
        held.is_polled = True
        # Brings everything here that any voter has applied of the shard.
        everyone = Level(LevelKind.TO, count=len(voters))
        self._quorum.read_range(
            Poll(*name, wall_ms, voters),
            EntryKey(name[0], "", ""),
            name[1],
            level=everyone,
            timeout_ns=_TIMEOUT_NS,
            now_ns=self._kernel.now_ns,
        )

    def _wait(self, held: _Held, wall_ms: int) -> None:
        """Polls again later: a member can't be asked, or has said no."""
        held.waits_ns = self._kernel.now_ns if held.waits_ns is None else held.waits_ns
        held.next_ms = wall_ms + min(POLL_AGAIN_MS, self._kernel.options.expiry_wait_ms_max)

    def _agreed_ms(self, system: str, wall_ms: int, *, by_all: bool = False) -> int:
        """A time by this node's clock that has passed by the clocks of most voters, or of all, within the grace."""
        distances = sorted([0, *self._quorum.clocks_behind(system)])
        return wall_ms - max(0, distances[-1 if by_all else len(distances) // 2] - GRACE_MS)

    def _overdue_ms(self, system: str, held: _Held, wall_ms: int) -> int:
        """Entries held since before this time have waited long enough, by the clocks of most voters; -1 for none."""
        wait_ms = self._kernel.options.expiry_wait_ms_max
        if held.waits_ns is None or self._kernel.now_ns < held.waits_ns + wait_ms * _MS_NS:
            return -1
        return self._agreed_ms(system, wall_ms) - wait_ms

    def _drop_overdue(self, system: str, held: _Held, wall_ms: int) -> None:
        overdue_ms = self._overdue_ms(system, held, wall_ms)
        self._let_go(held, [key for key, since_ms in held.entries.items() if since_ms <= overdue_ms])

    def _let_go(self, held: _Held, keys: list[EntryKey]) -> None:
        """Has entries come up for removal; if a member was waited for, all nodes try it, one after the other."""
        expiry, voters = self._expiry, self._quorum.voters
        for key in keys:
            del held.entries[key]
            expiry.enqueue(key, expiry.wall_ms + (0 if held.waits_ns is None else voters.rank(key) * TAKEOVER_MS))
