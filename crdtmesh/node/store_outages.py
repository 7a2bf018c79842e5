"""The rule for a node whose store does not work: it says so, steps aside, and resumes when the store has caught up.

The rule is the same for a disk and a database. A silent store is given time, and a refused write counts at once:

    after OUTAGE_S           The node is not ready, and starts no durable work.
    after ANNOUNCE_AFTER_S   It announces the outage. Each peer tests its own store, and then takes over.
    after STEP_ASIDE_S       If a linked peer has no outage, the node refuses requests and dismisses its clients.

Without such a peer, requests wait for a silent store, because no other node could serve them. Nothing is ever rolled
back: the store repeats its commit, and all replies wait for it, so memory and store agree again when it succeeds.

If a shared database or storage system is down, all nodes announce an outage, and they recover a moment apart. The first
to recover would then take over the running jobs of the others, and the last would send its clients away. A node
therefore does neither for `RECOVERY_S`.
"""

import asyncio
import logging
import math
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple, Protocol

from crdtmesh.engine.engine import Engine
from crdtmesh.engine.ports import CommitLost
from crdtmesh.node.background import start_task
from crdtmesh.node.mesh_tag import MeshTag
from crdtmesh.observability import logs
from crdtmesh.persistence.sql.connection import CONNECT_TIMEOUT_S
from crdtmesh.persistence.threaded import OUTAGE_S

_LOG: Final = logging.getLogger(__name__)

CHECK_PERIOD_S: Final = 0.25

ANNOUNCE_AFTER_S: Final = 5.0
"""A shorter outage moves no work. Peers need about as long to declare a killed node dead."""

STEP_ASIDE_S: Final = ANNOUNCE_AFTER_S + 2.0
"""By this time, peers that share the outage have announced it too, and the others have taken over."""

RECOVERY_S: Final = 2.0 * CONNECT_TIMEOUT_S
"""The time that peers get to recover from a shared outage. Their last attempt to connect may have to time out first."""

IGNORE_PEERS_AFTER_S: Final = 30.0
"""After this time the node drops its peers' updates, which would fill its memory. Anti-entropy brings them later."""


class WatchedStore(Protocol):
    """What the rule needs to know of a store; see `ThreadedStore`."""

    @property
    def silent_s(self) -> float:
        """For how long the store has been overdue."""

    @property
    def refusal(self) -> str:
        """The error with which the store has refused its last write; empty if it has not."""


class Announcements(Protocol):
    """The gossip by which nodes learn of each other's outages; see `Membership`."""

    def peer_tags(self) -> Mapping[str, MeshTag]:
        """Returns what each other live node announces."""

    def set_store_outage(self, *, is_announced: bool, may_be_shared: bool) -> None:
        """Announces or withdraws this node's outage. While it may be shared, those of peers are ignored."""


class Fitness(NamedTuple):
    """How the node treats its callers.

    Attributes:
        is_out: the store does not work, so the node is not ready.
        refusal: the message with which requests are refused; empty if they are accepted.
        is_aside: a peer can serve instead, so clients are asked to move.
    """

    is_out: bool = False
    refusal: str = ""
    is_aside: bool = False


class Health:
    """Applies the rule to one node.

    Args:
        on_change: called before the runtime ends or refuses any call, so that clients are dismissed first.
    """

    def __init__(
        self,
        node: str,
        engine: Engine,
        store: WatchedStore,
        gossip: Announcements,
        on_change: Callable[[Fitness], None],
    ) -> None:
        self.fitness = Fitness()
        self._node = node
        self._engine = engine
        self._store = store
        self._gossip = gossip
        self._on_change = on_change
        self._worked_s = asyncio.get_running_loop().time()
        self._shared_until_s = self._alone_until_s = -math.inf
        self._test: asyncio.Task[None] | None = None
        self._has_passed_test = False

    async def run(self) -> None:
        """Runs until it is cancelled."""
        clock_s = asyncio.get_running_loop().time
        try:
            while True:
                self.check(clock_s())
                await asyncio.sleep(CHECK_PERIOD_S)
        finally:
            self._forget_test()

    def check(self, now_s: float) -> None:
        """Reads the state of the store and of the peers, and acts on it."""
        error, peers = self._store.refusal, self._gossip.peer_tags()
        silent_s = math.inf if error else self._store.silent_s
        is_out = silent_s >= OUTAGE_S
        if is_out:
            self._shared_until_s = now_s + RECOVERY_S
            linked = self._engine.replica.lease.linked_peers()
            if all(peers[name].is_read_only for name in linked if name in peers):
                self._alone_until_s = now_s + RECOVERY_S
        else:
            self._worked_s = now_s
        self._engine.ignores_replication = now_s >= self._worked_s + IGNORE_PEERS_AFTER_S

        if is_out or not any(tag.has_store_outage for tag in peers.values()):
            self._forget_test()
        elif self._test is None:
            self._test = start_task(self._test_store(), name="store test")
        may_be_shared = not self._has_passed_test or now_s < self._shared_until_s
        self._gossip.set_store_outage(is_announced=silent_s >= ANNOUNCE_AFTER_S, may_be_shared=may_be_shared)

        is_aside = silent_s >= STEP_ASIDE_S and now_s >= self._alone_until_s
        refusal = f"node {self._node} cannot write to its store: {error or 'it does not answer'}"
        self._change(Fitness(is_out, refusal if error or is_aside else "", is_aside))

    def _change(self, fitness: Fitness) -> None:
        before, self.fitness = self.fitness, fitness
        if fitness == before:
            return
        if fitness.is_aside != before.is_aside:
            logs.event(_LOG, logging.INFO, "node.stepped_aside" if fitness.is_aside else "node.stepped_back")
        self._on_change(fitness)
        self._engine.woken().store_changed(fitness.refusal, is_aside=fitness.is_aside)
        self._engine.replica.lease.suspend(is_suspended=fitness.is_out)
        if before.is_out and not fitness.is_out:
            self._engine.runtime.store_recovered()

    async def _test_store(self) -> None:
        """Makes a commit, because an idle node would not know that its disk hangs or is full too."""
        self._engine.woken()
        self._engine.replica.await_store()
        try:
            await self._engine.committed()
        except CommitLost:
            return
        self._has_passed_test = True

    def _forget_test(self) -> None:
        if self._test is not None:
            self._test.cancel()
        self._test, self._has_passed_test = None, False
