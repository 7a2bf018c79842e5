"""Says which chains of tasks (`state.ancestry`) another member may have copies of.

Two nodes run one task only if they have parted since its chain began. So each node stores a *parting* when it loses a
link, one for each member when it starts, and one for a linked member whose writes are a minute late. Partings
replicate, so it does not matter who saw one, who carried the tasks, or whether the member was removed since.
A parting ends only on proof from both sides:

1. The member that it names removes it, `RETURN_NS` after it has fetched a majority's writes. It makes no more copies.
2. Each other node then fetches that member's writes, and so has the copies that exist.

A member that leaves in order removes its parting at once, because it has handed over its copies.

    key      partings        in `_mesh`
    ORSet    "TIME member", ...
"""

from contextlib import suppress
from typing import Any, Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.hidden import mesh_kinds
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.kernel.kernel import Kernel
from crdtmesh.runtime.model.phases import TimedTask

AGE_MS_MAX: Final = 30 * 24 * 3_600_000
"""How long a parting keeps a record at most."""

MARGIN_MS: Final = 60_000
"""More than the clocks of two members differ."""

RETURN_NS: Final = 600_000_000_000
"""How long the attempts that a member began before its return may last."""

# How far ahead a peer's wrong clock may date a parting.
_AHEAD_MS_MAX: Final = 24 * 3_600_000

PARTINGS_KEY: Final[EntryKey] = mesh_kinds.PARTINGS.key()


class Absences:
    """The partings of all nodes."""

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        self._unwritten: set[str] = set()
        # The time of each member's latest parting that has not ended here, and the catch-up round that will end it.
        self._parted_ms: dict[str, int] = {}
        self._rounds: dict[str, int] = {}
        # Partings are numbered as they open here. A further parting of a member keeps the number of its open one.
        self.opened = 0
        self._numbers: dict[str, int] = {}
        # When this node may remove its own parting; None until it has fetched a majority's writes.
        self._clear_ns: int | None = None
        # The members that were linked when the round for `_note_late` began.
        self._probe: tuple[int, frozenset[str]] = 0, frozenset()
        # The catch-up round for `has_caught_up`; 0 if none has begun since the latest link came up.
        self._round = 0
        self._note(self.other_members())

    def peer_up(self) -> None:
        """Records that a link is up."""
        self._round = 0

    def peer_down(self, peer: str) -> None:
        """Records that the link to a peer is down. A stopping node leaves that to its next start."""
        if self._kernel.takes_tasks:
            self._note(self.other_members() & {peer})

    def _note(self, members: frozenset[str]) -> None:
        if members:
            self._unwritten |= members
            self._kernel.timers.arm_by(TimedTask.FINISHED, self._kernel.now_ns)

    def _hold(self, member: str, at_ms: int) -> None:
        if at_ms > self._parted_ms.get(member, 0):
            if member not in self._parted_ms:
                self.opened = self._numbers[member] = self.opened + 1
            self._parted_ms[member] = at_ms
            self._rounds.pop(member, None)

    def begin_catch_up(self) -> None:
        """Asks the linked members for their writes. Their responses also show that the links still work."""
        self._round = self._kernel.lease.begin_catch_up()

    def has_caught_up(self) -> bool:
        """Whether this node has what each linked member had after the latest new link and `begin_catch_up`."""
        if not self._round:
            self.begin_catch_up()
        return self._kernel.lease.has_caught_up_with(self._round, self._linked())

    def _linked(self) -> frozenset[str]:
        return self.other_members().intersection(self._kernel.replica.lease.linked_peers())

    def linked_writers(self) -> frozenset[str]:
        """Returns the linked members whose disk works. The others receive nothing, and start no work."""
        return self._linked().difference(self._kernel.remote_offers.read_only)

    def parted(self) -> list[str]:
        """Returns the members whose parting has not ended here, which may include this node."""
        return sorted(self._parted_ms)

    def leave(self) -> None:
        """Removes this node's parting. Call it once a peer has all its writes, and it starts no more work."""
        with suppress(ReplicationError):
            self._write({self._kernel.placement.node}, [])

    def other_members(self) -> frozenset[str]:
        """Returns all members but this node, present or not."""
        return self._kernel.replica.succession.members() - {self._kernel.placement.node}

    def parted_ms(self, opened: int) -> int:
        """Returns the latest time at which a chain with unseen copies may have begun; 0 if there is none.

        Args:
            opened: the value of `opened` when the work had ended here. A member that parted later has its record.
        """
        times = [at_ms for member, at_ms in self._parted_ms.items() if self._numbers[member] <= opened]
        return max(times) + MARGIN_MS if times else 0

    def left_ms(self) -> int:
        """Like `parted_ms`, but only for the members that are not linked; 0 if all are."""
        absent = self.other_members() - self._linked()
        return max([self._parted_ms.get(member, self._kernel.agreed_ms) + MARGIN_MS for member in absent], default=0)

    def exchange(self) -> set[str]:
        """Reads the stored partings and writes the new ones. Returns the members that have one."""
        stored = self._stored()
        for at_ms, member in stored.values():
            self._hold(member, at_ms)
        if members := self._unwritten:
            # A peer with a fast clock may have begun chains that seem to lie ahead.
            now_ms = self._kernel.agreed_ms
            now_ms = max(now_ms, min(self._kernel.replica.furthest_ms, now_ms + _AHEAD_MS_MAX))
            for member in members:
                self._hold(member, max(now_ms, self._parted_ms.get(member, 0) + 1))
            with suppress(ReplicationError):  # the node is read-only, and drops no record either
                self._write(members, [f"{self._parted_ms[member]:x} {member}" for member in sorted(members)])
                self._unwritten = set()
        return {member for _, member in stored.values()} | members

    def advance(self) -> None:
        """Takes the next step of each proof. Each sweep begins with it."""
        self._note_late()
        stored, members = self.exchange(), self.other_members()
        for member, at_ms in list(self._parted_ms.items()):
            if member == self._kernel.placement.node:
                self._prove_return(member)
            elif member in members:
                self._fetch_copies(member, has_returned=member not in stored)
            elif member not in stored or at_ms + AGE_MS_MAX <= self._kernel.removal_ms:
                self._end(member)  # it has left in order, or was removed long ago

    def _note_late(self) -> None:
        """Records a parting for each linked member that has not delivered what it had at the previous sweep."""
        lease, linked = self._kernel.lease, self.linked_writers()
        asked_round, asked = self._probe
        late = frozenset([member for member in asked & linked if not lease.has_caught_up_with(asked_round, [member])])
        self._unwritten |= late
        self._probe = lease.begin_catch_up() if linked else 0, linked

    def _prove_return(self, here: str) -> None:
        lease, now_ns = self._kernel.lease, self._kernel.now_ns
        if here not in self._rounds:
            self._rounds[here], self._clear_ns = lease.begin_catch_up(), None
        elif lease.has_caught_up(self._rounds[here]):
            self._clear_ns = self._clear_ns or now_ns + RETURN_NS
            if self._clear_ns <= now_ns:
                self._end(here)

    def _fetch_copies(self, member: str, *, has_returned: bool) -> None:
        lease = self._kernel.lease
        if not has_returned:
            self._rounds.pop(member, None)
        elif member not in self._rounds:
            self._rounds[member] = lease.begin_catch_up()
        elif lease.has_caught_up_with(self._rounds[member], [member]):
            self._end(member)

    def _end(self, member: str) -> None:
        with suppress(ReplicationError):
            self._write({member}, [])
            del self._parted_ms[member], self._numbers[member]
            self._rounds.pop(member, None)

    def _stored(self) -> dict[str, tuple[int, str]]:
        view = self._kernel.replica.read(PARTINGS_KEY)
        elements: Any = () if view is None else view.value()
        found = {}
        for element in elements:
            with suppress(AttributeError, TypeError, ValueError):  # a peer may send any value
                time, member = element.split(" ", 1)
                found[element] = int(time, 16), member
        return found

    def _write(self, replaced: set[str], added: list[str]) -> None:
        changes = [Operation("remove", (each,)) for each, (_, member) in self._stored().items() if member in replaced]
        if changes := changes + [Operation("add", (each,)) for each in added]:
            with self._kernel.replica.ahead():
                self._kernel.replica.update(PARTINGS_KEY, changes, ticket=None, wall_ms=self._kernel.wall_ms)
