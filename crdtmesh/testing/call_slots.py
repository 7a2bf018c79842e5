"""The rules by which a node starts the calls of concurrent actors, for the kit that has no node."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Iterable

from crdtmesh.sdk.actors.system import ActorSpec
from crdtmesh.sdk.transport.refs import ActorRef


class CallSlots:
    """Lets each call of a concurrent actor wait for the actor's init action, and then for a free slot."""

    def __init__(self, actors: Iterable[ActorSpec]) -> None:
        self._slots = {spec.name: asyncio.Semaphore(spec.concurrency) for spec in actors if spec.concurrency}
        self._inits: dict[ActorRef, asyncio.Event] = {}

    @contextlib.asynccontextmanager
    async def initializing(self, actor: ActorRef) -> AsyncIterator[None]:
        """Holds back an actor's calls while the block runs its init action."""
        ended = self._inits[actor] = asyncio.Event()
        try:
            yield
        finally:
            del self._inits[actor]
            ended.set()

    @contextlib.asynccontextmanager
    async def slot(self, actor: ActorRef, waiting: Iterable[ActorRef]) -> AsyncIterator[None]:
        """Runs the block in a slot. `waiting` has the actors that wait for the call, which may lend it theirs."""
        if actor in self._inits:
            await self._inits[actor].wait()
        declared = actor.parent or actor.name
        if any(declared == (each.parent or each.name) for each in waiting):
            yield
        else:
            async with self._slots[declared]:
                yield
