"""A client whose calls are coroutines in the loop of the node that it calls."""

from collections.abc import Awaitable, Callable

from crdtmesh.edge.unary_calls import PendingCalls
from simulations.clients.thinking import ThinkingClient
from simulations.messages.conditions import Conditions
from simulations.world.node import SimulatedNode

Call = Callable[[SimulatedNode, PendingCalls], Awaitable[None]]


class NodeClient(ThinkingClient):
    """Makes one call after the other. A call ends without a result if its node crashes.

    Args:
        name: selects the client's random stream.
    """

    def __init__(self, conditions: Conditions, name: tuple[str, int], call: Call) -> None:
        rng = conditions.streams.stream("messages", *name)
        super().__init__(conditions.plan, conditions.mesh, rng=rng, scheduler=conditions.scheduler)
        self._cluster = conditions.mesh
        self._make = call
        self._busy_at: SimulatedNode | None = None
        self._pending: dict[str, PendingCalls] = {}

    def lost(self, node: SimulatedNode) -> None:
        """Continues with the next call if the current call was at this node, whose process has ended."""
        self._pending.pop(node.name, None)
        if self._busy_at is node:
            self._done()

    def _call(self) -> None:
        node = self._cluster.nodes.get(self._node)
        if node is None or not node.is_ready:
            self._think()
            return
        self._busy_at = node
        node.loop.call_soon(lambda: node.loop.create_task(self._run(node)))

    async def _run(self, node: SimulatedNode) -> None:
        if node.name not in self._pending:
            self._pending[node.name] = PendingCalls(node.engine)
        await self._make(node, self._pending[node.name])
        self._done()

    def _done(self) -> None:
        self._busy_at = None
        self._think()
