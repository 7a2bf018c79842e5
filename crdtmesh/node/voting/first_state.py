"""Delays the duties of a node that started empty, or whose mesh has yielded, until it has its linked peers' data.

`replication.quorum.first_fetch` says whether the node is fetching. Meanwhile, like a learner in etcd:

- It does not register as a voter, because it would raise the majority long before it counts toward quorum.
- It leaves each actor to the nodes that have caught up, if one of them hosts it (`runtime.announcements`).
- It is not ready.

Its CRDT actors wait while the node's start does (`runtime.routing.state_wait`). After that, those with an init action
go on waiting if the node knows that it belongs to an existing cluster. A file records the unfinished transfer, because
the store is no longer empty after a restart. The stores of founders and of earlier releases have no such file.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterator
from typing import Final, Protocol

from crdtmesh.engine.engine import Engine
from crdtmesh.engine.ports import CommitLost
from crdtmesh.node.voting.bootstrapper import Bootstrapper
from crdtmesh.node.warnings.table import Condition
from crdtmesh.persistence.node_files import AWAITS_STATE, NodeFiles
from crdtmesh.replication.levels import MESH_SYSTEM
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.quorum.voter_registrations import LIST_KEY
from crdtmesh.runtime.announcements import Announcements
from crdtmesh.runtime.routing.state_wait import StateWait

_POLL_S: Final = 0.1


class Announcer(Protocol):
    """Publishes this node's actors, and reads those of its peers."""

    announcements: Announcements

    def set_fetching(self, *, is_fetching: bool) -> None:
        """Sets whether this node cedes its actors to the nodes that have caught up."""


def is_unfinished(files: NodeFiles) -> bool:
    """Returns whether an earlier run of this node ended before it had its cluster's state."""
    with contextlib.suppress(OSError):
        return files.read(AWAITS_STATE) is not None
    return False


class FirstState:
    """Holds back a new node's vote, actors and readiness.

    Args:
        add_voter: registers this node as a voter of a system, if its settings allow that.

    Attributes:
        is_fetching: whether the node was fetching at the last `update`.
    """

    def __init__(
        self,
        engine: Engine,
        bootstrapper: Bootstrapper,
        announcer: Announcer,
        files: NodeFiles,
        *,
        add_voter: Callable[[str], None],
    ) -> None:
        self.is_fetching = False
        self._engine = engine
        self._fetch = engine.replica.first_fetch
        self._bootstrapper = bootstrapper
        self._announcer = announcer
        self._files = files
        self._add_voter = add_voter
        self._held_systems: set[str] = set()
        self._begun = asyncio.Event()
        self._is_recorded = is_unfinished(files)
        self._wait = StateWait.ALL if bootstrapper.awaits_state else StateWait.NONE
        engine.runtime.await_state(self._wait)
        if bootstrapper.awaits_state or bootstrapper.status.is_new:
            self._begin()
        self._record_if_joining()

    async def run(self) -> None:
        """Polls for as long as anything is held back, because no event signals arriving state."""
        while await self._begun.wait():
            self._begun.clear()
            while self._fetch.is_active:
                await asyncio.sleep(_POLL_S)
                self.update()
            if self._is_recorded:
                with contextlib.suppress(OSError, CommitLost):  # the next start decides again
                    await self._engine.committed()
                    self._files.write(AWAITS_STATE, None, wait=False)
                    self._is_recorded = False

    def update(self) -> None:
        """Takes up the duties that need not wait any longer."""
        if not self._fetch.is_active:
            return
        self.is_fetching = bool(self._fetch.sources())
        wait = self._needed_wait()
        if self._wait not in (StateWait.NONE, wait):
            self._wait = wait
            self._engine.woken().await_state(wait)
        if self.may_vote():
            self._release_registrations()
            if wait is StateWait.NONE and not self._bootstrapper.status.is_new:
                self._fetch.end()
                self._announcer.set_fetching(is_fetching=False)
        self._record_if_joining()

    def entry_changed(self, key: EntryKey) -> None:
        """Starts again if this node's mesh was dissolved, because the node lacks the data of its next mesh."""
        if key == LIST_KEY and not self._engine.replica.voters(MESH_SYSTEM):
            self._begin()

    def warnings(self) -> Iterator[str]:
        """Yields the progress of this node's transfer, and whether a majority is one disk during any transfer."""
        names = self._announcer.announcements.fetching_peers()
        if sources := self._fetch.sources():
            names.append(self._engine.runtime.node_name)
            lacking, listed = self._fetch.progress()
            percent = 100 * (listed - lacking) // max(listed, 1)
            yield Condition.FETCHING.says(names=", ".join(map(repr, sorted(sources))), percent=percent)
        mesh = self._engine.replica.voter_list()
        joining = sorted(set(names).difference(mesh.voters))
        if joining and mesh.voters and mesh.majority == 1:
            yield Condition.MAJORITY_IS_ONE_DISK.says(voter=mesh.voters[0], names=", ".join(map(repr, joining)))

    # --- the vote

    def may_vote(self) -> bool:
        """Returns whether this node may become a voter, as far as its data is concerned."""
        if not self._fetch.is_active:
            return True
        return not (self._fetch.sources() or self._bootstrapper.expects_link or self._bootstrapper.has_lost_source)

    def caught_up(self, system: str) -> None:
        """Registers this node as a voter of a system, now or as soon as it may vote."""
        self._bootstrapper.register(self._add_or_hold, system)

    def _add_or_hold(self, system: str) -> None:
        if self.may_vote():
            self._add_voter(system)
        elif self._can_register():
            self._held_systems.add(system)

    def _can_register(self) -> bool:
        mesh = self._engine.replica.voter_list()
        return bool(mesh.voters) or mesh.majority > 1

    def _release_registrations(self) -> None:
        if self._held_systems and self._can_register():
            held, self._held_systems = self._held_systems, set()
            for system in sorted(held):
                self.caught_up(system)
            self._engine.wake()

    # --- inside

    def _begin(self) -> None:
        self._fetch.begin()
        self._announcer.set_fetching(is_fetching=True)
        self._begun.set()

    def _needed_wait(self) -> StateWait:
        if self._bootstrapper.awaits_state:
            return StateWait.ALL
        if self._bootstrapper.is_searching or self._bootstrapper.is_joining or self.is_fetching:
            return StateWait.WITH_INIT
        return StateWait.NONE

    def _record_if_joining(self) -> None:
        if self._fetch.is_active and not self._is_recorded:
            has_mesh = not self._bootstrapper.status.is_new
            if self._bootstrapper.is_joining or (has_mesh and self.is_fetching):
                with contextlib.suppress(OSError):  # the next poll tries again
                    self._files.write(AWAITS_STATE, b"1", wait=False)
                    self._is_recorded = True
