"""Decides how long a new node's CRDT actors wait for its first state (`runtime.routing.state_wait`).

All of them wait while the node's start does. After that, those with an init action go on waiting if the node knows that
it belongs to an existing cluster. A file records that wait, because the store is no longer empty after a restart. The
stores of founders and of earlier releases have no such file.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final

from crdtmesh.engine.engine import Engine
from crdtmesh.engine.ports import CommitLost
from crdtmesh.node.voting.bootstrapper import Bootstrapper
from crdtmesh.persistence.node_files import AWAITS_STATE, NodeFiles
from crdtmesh.runtime.routing.state_wait import StateWait

_POLL_S: Final = 0.1


class FirstState:
    """Holds back a new node's actors from its creation until `run` ends.

    Args:
        is_empty: whether this node started without state.
    """

    def __init__(self, engine: Engine, bootstrapper: Bootstrapper, files: NodeFiles, *, is_empty: bool) -> None:
        self._engine = engine
        self._bootstrapper = bootstrapper
        self._files = files
        self._is_recorded = False
        with contextlib.suppress(OSError):
            self._is_recorded = files.read(AWAITS_STATE) is not None
        self._wait = StateWait.ALL if is_empty or self._is_recorded else StateWait.NONE
        engine.runtime.await_state(self._wait)
        self._record_if_joining()

    async def run(self) -> None:
        """Polls until no actor has to wait, because no event signals arriving state."""
        while self._wait is not StateWait.NONE:
            await asyncio.sleep(_POLL_S)
            self.update()
        if self._is_recorded:
            with contextlib.suppress(OSError, CommitLost):  # the next start decides again
                await self._engine.committed()
                self._files.write(AWAITS_STATE, None, wait=False)

    def update(self) -> None:
        """Activates the actors that need not wait any longer."""
        if self._wait is not StateWait.NONE and (wait := self._needed_wait()) is not self._wait:
            self._wait = wait
            self._engine.woken().await_state(wait)
        self._record_if_joining()

    def _needed_wait(self) -> StateWait:
        if self._bootstrapper.awaits_state:
            return StateWait.ALL
        if self._bootstrapper.is_searching or self._bootstrapper.is_joining:
            return StateWait.WITH_INIT
        return StateWait.NONE

    def _record_if_joining(self) -> None:
        if self._wait is not StateWait.NONE and not self._is_recorded and self._bootstrapper.is_joining:
            with contextlib.suppress(OSError):  # the next poll tries again
                self._files.write(AWAITS_STATE, b"1", wait=False)
                self._is_recorded = True
