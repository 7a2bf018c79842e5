"""Announcements of the nodes' actors: reads those of others from `_mesh`, and writes this node's own."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Mapping
from types import MappingProxyType
from typing import Final

from crdtmesh.engine.engine import Engine
from crdtmesh.observability import logs
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.levels import ABSTAINING_KEY, VOTERS_PREFIX
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.abilities import Ability
from crdtmesh.runtime.announcements import Announcements, announcement, entry_key, is_entry_key
from crdtmesh.runtime.definition import MESH_SYSTEM

_LOG: Final = logging.getLogger(__name__)

# How often a run replaces an announcement that another run of its name made. Once is enough for one that arrives late,
# and few do; two running nodes of one name would replace each other's for ever.
CONTRADICTIONS_MAX: Final = 64


class Announcer:
    """Carries changes between the replicated entries, the announcements and the runtime.

    Args:
        start_id: of this run, which stamps its entry.
        engine: of the node; its replica is loaded.
        refused: called with the reason when an announcement can't be written.

    Attributes:
        announcements: the offers of the live nodes, read from the entries that the replica has.
        awaits: voters that don't compare ballots yet; until all do, opaque states are written in a form that they read.
        forgetful: nodes that may drop calls which are kept in states; until there are none, calls are kept elsewhere.
        idle: nodes that don't know other work for later; until there are none, such work is refused or waits.
        unfenced: nodes that ignore recorded owners; until there are none, owners are computed from the members.
    """

    def __init__(
        self,
        node: str,
        start_id: bytes,
        engine: Engine,
        *,
        wall_ms: Callable[[], int],
        refused: Callable[[str], None],
    ) -> None:
        self.announcements = Announcements(node)
        engine.runtime.instances.remote_offers.ever_offered = self.announcements.ever_offered
        self._node = node
        self._start_id = start_id
        self._engine = engine
        self._wall_ms = wall_ms
        self._refused = refused
        self._has_announced = False
        self._contradictions = 0
        self.awaits: list[str] = []
        self.forgetful: list[str] = []
        self.idle: list[str] = []
        self.unfenced: list[str] = []
        for key in sorted(filter(is_entry_key, engine.replica.keys(MESH_SYSTEM))):
            self._read(key)
        self._update_features()

    def members_changed(
        self,
        starts: Mapping[str, str],
        abilities: Mapping[str, Collection[Ability]] = MappingProxyType({}),
        read_only: Collection[str] = (),
        lost: Collection[str] = (),
    ) -> None:
        """Takes the live members; see `Announcements.set_live`."""
        self.announcements.set_live(starts, abilities, read_only, lost)
        self._refresh()
        self._update_features()
        has_said = self._has_announced or self.announcements.has_said(self._node)
        if not has_said and (len(starts) > 1 or self.announcements.start_of(self._node) is not None):
            self.announce()  # else the others would take this node for an older one whenever it is away

    def entry_changed(self, key: EntryKey) -> None:
        """An entry of the replica has changed; announcements and voter lists matter here."""
        if key.system == MESH_SYSTEM and key.key.startswith(VOTERS_PREFIX):
            self._update_features()
        if is_entry_key(key):
            self._read(key)
            self._refresh()
            self._update_features()
            if key.key == self._node and self._has_announced:
                self._contradict()

    def announce(self) -> None:
        """Writes this node's present offers, and the topics that its clients listen to."""
        self._has_announced = True
        runtime = self._engine.runtime
        said = announcement(self._start_id, runtime.offers(), runtime.topics())
        try:
            self._engine.replica.update(entry_key(self._node), [said], ticket=None, wall_ms=self._wall_ms())
        except ReplicationError as error:
            self._refused(str(error))
        self._engine.wake()

    def _update_features(self) -> None:
        """Turns each feature that needs an ability on while all nodes that it concerns are known to have that."""
        replica = self._engine.replica
        lists = [key.key.removeprefix(VOTERS_PREFIX) for key in replica.keys(MESH_SYSTEM, VOTERS_PREFIX)]
        voters = {name for system in lists for name in replica.voters(system)}
        self.awaits = self.announcements.without_ballots(voters - {self._node})
        self._engine.runtime.use_ballots(has_ballots=not self.awaits)
        view = replica.read(ABSTAINING_KEY)
        non_voters = [] if view is None else [str(name) for name in view.value()]  # type: ignore[union-attr]
        self.forgetful = self.announcements.without(Ability.CALLS, voters, non_voters)
        self.idle = self.announcements.without(Ability.WORK, voters, non_voters)
        is_known = self.announcements.are_known
        self._engine.runtime.keep_calls(
            are_kept=is_known and not self.forgetful, is_work_kept=is_known and not self.idle
        )
        self.unfenced = self.announcements.without(Ability.OWNERSHIP, voters, non_voters)
        self._engine.runtime.record_owners(is_enabled=is_known and not self.unfenced)

    def _contradict(self) -> None:
        """Announces again if an entry of an earlier run has won: its clock was ahead, and its disk is lost."""
        is_own = self.announcements.start_of(self._node) in (None, self._start_id.hex())
        if not is_own and self._contradictions < CONTRADICTIONS_MAX:
            self._contradictions += 1
            self.announce()

    def _read(self, key: EntryKey) -> None:
        view = self._engine.replica.read(key)
        self.announcements.set_entry(key.key, view.value() if view is not None else None)

    def _refresh(self) -> None:
        said = self.announcements
        self._engine.runtime.remote_offers_changed(said.offers(), said.topics(), said.read_only)
        self._engine.wake()


def log_refusal(reason: str) -> None:
    """Logs that the others don't learn this node's offers."""
    logs.event(_LOG, logging.ERROR, "directory.not_announced", reason=reason)
