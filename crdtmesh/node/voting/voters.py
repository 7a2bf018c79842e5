"""Voter lists: a node adds itself to them once it has caught up; `removals` takes it off when it leaves.

The first name is that of the node that founds the mesh (`bootstrapper`). A node that knows of no voters adds itself to
no list: the nodes that it has caught up with are as new as it is.

The list is replicated state (`crdtmesh.replication.levels.voters_key`). An operator may have a node taken off it that
will not come back; if it does, it counts again. The list never changes because a member is believed dead. A plain stop
is no leave: the node comes back with its data and still counts.

A node may be told to abstain, such as a laptop. It is on another list then, so that the others don't take it for one
that is about to count.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from typing import Final

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.observability import logs
from crdtmesh.replication.errors import ReplicationError
from crdtmesh.replication.levels import ABSTAINING_KEY, MESH_SYSTEM, VOTERS_PREFIX, voters_key
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica

_LOG: Final = logging.getLogger(__name__)


class Voters:
    """This node's part in the voter lists.

    Args:
        replica: where the lists are kept.
        wall_ms: wall-clock time, for the hybrid clock.
        votes: this node is to count in majorities. One that is not stays on the lists while it is the only voter.

    Attributes:
        withdraw: takes this node off the lists; called when it is to abstain, and others vote.
    """

    def __init__(
        self,
        node: str,
        replica: Replica,
        *,
        wall_ms: Callable[[], int],
        votes: bool = True,
    ) -> None:
        self._votes = votes
        self.withdraw: Callable[[], object] = lambda: self.remove(self.node)
        self.node = node
        self._replica = replica
        self._wall_ms = wall_ms
        self._seen: set[str] = set()
        # The versions of the mesh's own list and of the abstaining nodes at the last look, and whether this node was on
        # the list.
        self._versions = (0, 0)
        self._is_listed = False
        self._has_left = False

    def of(self, system: str) -> list[str]:
        """The voters of a system, sorted."""
        view = self._replica.read(voters_key(system))
        value = view.value() if view is not None else ()
        return sorted(str(name) for name in value) if isinstance(value, list | tuple) else []

    def unheard(self, peers: Iterable[str]) -> set[str]:
        """The peers that have not told this node yet whether they vote."""
        return {*peers} - {*self.of(MESH_SYSTEM)} - self._abstaining()

    def _abstaining(self) -> set[str]:
        view = self._replica.read(ABSTAINING_KEY)
        return set() if view is None else {*view.value()}  # type: ignore[misc]

    def _abstain(self) -> None:
        """Says whether this node is ever to vote, and takes it off the lists if it is not and others vote."""
        is_told = self.node in self._abstaining()
        if is_told == self._votes:
            self._update(ABSTAINING_KEY, "remove" if self._votes else "add", self.node)
        if not self._votes and set(self.of(MESH_SYSTEM)) > {self.node}:
            self.withdraw()

    def everyone(self) -> set[str]:
        """The nodes on any of the lists, and those that may be on a list which is not known here."""
        return {name for system in self._systems() for name in self.of(system)} | self._replica.voter_list().awaited

    def changed(self, system: str) -> None:
        """An entry of this system changed: a node that is alone counts from its first one.

        A node that was away and finds that it was taken off the list catches up first, as one that starts does.
        """
        if system not in self._seen and (voters := self.of(MESH_SYSTEM)):
            self._seen.add(system)
            if voters == [self.node]:
                self.caught_up(system)
        if system == MESH_SYSTEM:
            self._follow()

    def caught_up(self, system: str) -> None:
        """This node has the state of the others: from here on it counts."""
        mesh = self._replica.voter_list()
        if not mesh.voters and mesh.majority == 1:
            return
        self._seen.add(system)
        if system == MESH_SYSTEM:
            self._abstain()
        if self._votes and self.node not in self.of(system) and not self._has_left:
            self._update(voters_key(system), "add", self.node)
        if system == MESH_SYSTEM:
            self._follow()

    def leave(self) -> None:
        """This node departs for good: it does not put itself on a list any more."""
        self._has_left = True

    def without_disk(self) -> list[str]:
        """The voters for whose lost disks majorities wait, as far as this node knows."""
        return sorted(self._replica.voter_list().lost)

    def systems_of(self, node: str) -> list[str]:
        """The systems whose lists have a node; that of the mesh also for a node that this one waits for."""
        listed = [system for system in self._systems() if node in self.of(system)]
        return listed or [MESH_SYSTEM] * (node in self._replica.voter_list().awaited)

    def remove(self, node: str) -> list[str]:
        """Takes a node off all lists, for good or until it has caught up again; the systems whose lists it was on.

        The order of removals is kept by `removals`. The list of the mesh goes last: its nodes count everywhere. A node
        that is only waited for is noted as abstaining, which is true until it says otherwise.
        """
        listed = self.systems_of(node)
        if node in self._replica.voter_list().awaited:
            self._update(ABSTAINING_KEY, "add", node)
        for system in sorted(listed, key=lambda system: system == MESH_SYSTEM):
            self._update(voters_key(system), "remove", node)
        return listed

    def replace(self, node: str) -> list[str]:
        """Takes a node off on an operator's word alone; where it was the last this one counts, or nobody ever would."""
        for system in self.systems_of(node):
            if self.of(system) == [node]:
                self._update(voters_key(system), "add", self.node)
        return self.remove(node)

    def _systems(self) -> list[str]:
        return [view.key.key.removeprefix(VOTERS_PREFIX) for view in self._replica.entries(MESH_SYSTEM, VOTERS_PREFIX)]

    def _follow(self) -> None:
        versions = self._version_of(voters_key(MESH_SYSTEM)), self._version_of(ABSTAINING_KEY)
        if versions == self._versions:
            return
        was_listed, self._versions = self._is_listed, versions
        self._is_listed = self.node in self.of(MESH_SYSTEM)
        if self._is_listed and not was_listed:
            for system in self._replica.systems():  # they may have changed before there were voters
                self.changed(system)
        if self._is_listed or not self._votes:
            self._abstain()
        elif was_listed and not self._is_listed and not self._has_left:
            self._replica.reconcile()

    def _version_of(self, key: EntryKey) -> int:
        view = self._replica.read(key)
        return 0 if view is None else view.version

    def _update(self, key: EntryKey, operation: str, node: str) -> None:
        try:
            self._replica.update(key, [Operation(operation, (node,))], ticket=None, wall_ms=self._wall_ms())
        except ReplicationError as error:
            logs.event(_LOG, logging.ERROR, "voters.not_changed", list=key.key, reason=str(error))
