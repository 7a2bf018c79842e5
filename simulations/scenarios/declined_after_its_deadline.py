"""A node without a host sends a call to a peer, gets a host, and stalls beyond the call's deadline. The peer declines.

When the node resumed, it gave the call to its own host with a negative timeout. That could not be encoded, and ended
the host's stream.
"""

from typing import Final

from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.runtime.errors import Outcome
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.testing.cluster.world.scheduler import SECOND_NS
from crdtmesh.wire import payloads
from simulations.tasks.actors import PORTER, WORK, address_of
from simulations.tasks.stories import open_story
from simulations.world.node import SimulatedNode

# The peer responds after three seconds, and the node stalls during the fourth.
TIMEOUT_MS: Final = 3_500


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    with open_story(1, nodes=2) as story:
        cluster = story.cluster
        node, peer = cluster.nodes["n1"], cluster.nodes["n2"]
        cluster.crash_host("n1")
        story.wait_for(lambda: not node.engine.hosts, 1, step=0.01)
        cluster.pause("n2", 3 * SECOND_NS)
        peer.loop.call_soon(peer.engine.runtime.shutdown.drain)
        call = node.loop.create_task(_call(node))
        story.advance(3)
        if call.done() or not node.engine.hosts:
            return ["the call is not at the peer, or the host is not back"]
        cluster.pause("n1", SECOND_NS)
        story.advance(2)
        reply = call.result()
    is_refused = isinstance(reply, CallFailure) and reply.outcome is Outcome.NOT_APPLIED
    return cluster.breakages + ([] if is_refused else [f"the late call got {reply}"])


async def _call(node: SimulatedNode) -> object:
    type_url, payload = payloads.encode(0)
    return await PendingCalls(node.engine).invoke(
        address_of(PORTER), WORK, type_url=type_url, payload=payload, extra=None, timeout_ms=TIMEOUT_MS
    )
