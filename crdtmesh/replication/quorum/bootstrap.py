"""Founding: a new node makes a mesh of its own, and gives that up again when it meets another one (`standing`).

How long it has run alone stands in the replicated state beside the voter list, so those that are joining it know it as
well. To *give way* is one step in memory, and one commit:

1. Values that it agreed on alone are written again without a ballot. So they stand where the others have nothing, and
   lose against any agreed value; an actor's next turn is shown the state that lost (`resolve`).
2. All names go off the voter lists that it has. It goes on as on an empty disk, and counts once it has caught up.
3. Writes under way under a ballot end. Their callers are told `unknown`: voters of the mesh could confirm a write that
   began before they were met.

No message tells of it before it is on disk, so after a crash it begins again. `node.voting.bootstrapper` decides when.
`tests/property/founding_model.py` shows the failure without each rule.
"""

from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.core.values import PlainValue
from crdtmesh.replication.agreement.registers import GONE_MS, REGISTER_TYPE, STAMPS_TAG, UNTIL_TAG, current
from crdtmesh.replication.kernel import Kernel
from crdtmesh.replication.levels import FOUNDED_KEY, MESH_SYSTEM
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.quorum.bootstrap_status import (
    LONG_STEP,
    NEW,
    SEAL_CHARS,
    SEVERAL,
    BootstrapStatus,
    founded_by,
)
from crdtmesh.replication.quorum.coordinator import Coordinator
from crdtmesh.replication.quorum.recovery import Recovery
from crdtmesh.replication.quorum.voter_lists import VoterLists
from crdtmesh.replication.quorum.voter_registrations import take_seat
from crdtmesh.replication.state.entry import Entry
from crdtmesh.replication.task_kinds import Timer
from crdtmesh.replication.update import Update
from crdtmesh.replication.updates import Updates

_SECOND_NS: Final = 1_000_000_000

_STAMPS: Final = STAMPS_TAG.encode()


class _Note(NamedTuple):
    """The founder of the mesh, for how long it was alone, and a mark of its disk; empty, if that is not known."""

    founder: str = ""
    step: int = 0
    seal: str = ""


class Bootstrap:
    """Founds a mesh, and gives it up.

    Args:
        updates: write the founder's note.
        recovery: knows whether this node counts.
        coordinator: has the writes that are under way.
    """

    def __init__(
        self, kernel: Kernel, updates: Updates, voters: VoterLists, recovery: Recovery, coordinator: Coordinator
    ) -> None:
        self._kernel = kernel
        self._updates = updates
        self._voters = voters
        self._recovery = recovery
        self._coordinator = coordinator

    def standing(self) -> BootstrapStatus:
        """Which mesh this node is of. Complexity: O(1) while the voter list is the same."""
        voters = self._voters.of(MESH_SYSTEM)
        if not voters or self._recovery.is_no_majority:
            return NEW
        noted = self._noted()
        # Without a note one name may be what has come until now of a longer list.
        is_single = voters == {noted.founder} and noted.step < SEVERAL
        return founded_by(*noted) if is_single else BootstrapStatus()

    @property
    def is_founder(self) -> bool:
        """Whether this node is the only voter: it decides whether its mesh gives way."""
        return self._voters.of(MESH_SYSTEM) == {self._kernel.node}

    @property
    def has_first_state(self) -> bool:
        """Whether this node has all events that another one had when they met, or has counted."""
        return self._recovery.has_first_state

    def found(self, *, wall_ms: int) -> None:
        """Makes this node, which knows of no voters, the first one of a mesh.

        Raises:
            ReplicationError: nothing was changed.
        """
        self._kernel.wall_ms = wall_ms
        self._note(0)
        take_seat(self._updates, self._kernel.node, wall_ms=self._kernel.wall_ms)
        self.loaded()

    def loaded(self) -> None:
        """Goes on to count how long this node is alone."""
        noted = self._noted()
        if noted.founder and noted.step < LONG_STEP and self.is_founder:
            self._kernel.timers.arm((Timer.AGE, None), self._kernel.now_ns + (_SECOND_NS << noted.step))

    def grow_older(self) -> None:
        """Notes that this node has run alone for twice as long; not on a disk that has failed."""
        noted = self._noted()
        if self._kernel.read_only_reason is None and self.is_founder and noted.step < LONG_STEP:
            self._note(noted.step + 1, noted.seal)
            self.loaded()

    def follow(self) -> None:
        """Notes that there are several voters, so that the last one of them gives way no more.

        Of a mesh that an older release has founded nothing is noted: a voter that counts makes up for it.
        """
        if self._kernel.read_only_reason is not None:
            return
        voters, noted = self._voters.of(MESH_SYSTEM), self._noted()
        if len(voters) > 1:
            is_mine = noted.founder == self._kernel.node or (not noted.founder and self._kernel.node == min(voters))
            if is_mine and noted.step < SEVERAL and self._recovery.is_reconciled:
                self._note(SEVERAL, noted.seal)
        elif not noted.founder and self.is_founder and not self._recovery.is_no_majority:
            self._note(LONG_STEP)

    # --- giving way

    def give_way(self, *, wall_ms: int) -> int:
        """Has this node leave the mesh that it has founded, to join another one like a new node.

        To be called before there is a link to the other mesh. Calls that wait under a ballot end by `LevelTimeout`.

        Returns:
            How many values it had agreed on; they stand where the others have nothing.

        Raises:
            ReplicationError: the disk refuses writes.

        Complexity: O(registers).
        """
        self._kernel.wall_ms = wall_ms
        self._kernel.require_writable()
        count = sum(self._lower(key, entry) for key, entry in list(self._agreed()))
        self._empty_lists()
        self._coordinator.end_claims()
        self._recovery.begin_anew()
        return count

    def _empty_lists(self) -> None:
        for shard in self._kernel.systems.get(MESH_SYSTEM) or ():
            for view in list(shard.entries.voter_lists()):
                names = view.value()
                assert isinstance(names, list | tuple)
                self._write(Update(view.key, [Operation("remove", (name,)) for name in names]))
        if self._kernel.systems.entry(FOUNDED_KEY) is not None:
            self._write(Update(FOUNDED_KEY, [Operation("clear")]))

    def _agreed(self) -> Iterator[tuple[EntryKey, Entry]]:
        """Registers that hold a value with a ballot, or that a turn has open, which may write one."""
        for name in self._kernel.systems.names:
            for shard in self._kernel.systems.get(name) or ():
                entries = shard.entries
                for data, number in entries.keys_of(REGISTER_TYPE).items():
                    row = entries.packed(number)
                    if row is not None and _STAMPS not in row:
                        continue
                    entry = entries.numbered(number)
                    if entry is None:
                        continue
                    # To look for the words takes a tenth of reading the value.
                    if entry.open_snapshot is not None or any(_STAMPS in cell[2] for cell in entry.store.values()):
                        yield EntryKey(name, data.decode(), REGISTER_TYPE), entry

    def _lower(self, key: EntryKey, entry: Entry) -> bool:
        """Writes an agreed value again as a plain one; whether it was agreed on, and is still there."""
        entry.detach()  # a turn that saw it can't go on from it
        match current(entry.store):
            case [str(url), bytes(data), Mapping() as tags] if STAMPS_TAG in tags:
                until_ms = tags.get(UNTIL_TAG, 0)
                left: dict[str, PlainValue] = {name: tag for name, tag in tags.items() if name != STAMPS_TAG}
                is_there = until_ms != GONE_MS and not entry.is_hidden
                write = Operation("set", ([url, data, left],)) if is_there else Operation("clear")
                inside = (key,) if until_ms and is_there else ()
                self._write(Update(key, [write], is_agreed=True, inside=inside), entry)
                return is_there
        return False

    def _write(self, update: Update, entry: Entry | None = None) -> None:
        """Applies an update as if a peer had made it: turns that have the entry open don't hinder it."""
        snapshot = None if entry is None else entry.open_snapshot
        if entry is not None:
            entry.open_snapshot = None
        try:
            self._updates.apply(update, ticket=None, wall_ms=self._kernel.wall_ms)
        finally:
            if entry is not None:
                entry.open_snapshot = snapshot

    # --- what is noted

    def _noted(self) -> _Note:
        entry = self._kernel.systems.entry(FOUNDED_KEY)
        match None if entry is None else entry.value():
            case [str(founder), int(step), str(seal)]:
                return _Note(founder, step, seal)
        return _Note()

    def _note(self, step: int, seal: str = "") -> None:
        seal = seal or self._kernel.systems.clock.replica_id.hex()[:SEAL_CHARS]
        note: PlainValue = [self._kernel.node, step, seal]
        self._write(Update(FOUNDED_KEY, [Operation("set", (note,))]))
