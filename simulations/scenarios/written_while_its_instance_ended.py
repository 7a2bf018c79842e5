"""An instance reaches its old deadline during its first write, after a release has removed its template's ttl.

The write had no expiry time, so nothing compared the state with the record again. The instance kept its state, and was
recorded at no node.
"""

import asyncio
from typing import Any

from crdtmesh.sdk import Context, System, action
from crdtmesh.testing.cluster.cluster import SimulatedCluster
from crdtmesh.testing.cluster.runs import play

_TTL_S = 10


class _Tab:
    @action
    def look(self, ctx: Context[Any]) -> None:
        """Creates the instance without a state."""

    @action
    async def add(self, ctx: Context[Any], item: str) -> None:
        await asyncio.sleep(2 * _TTL_S)
        ctx.state[item] = True


def _release(ttl_s: int | None) -> System:
    system = System("shop")
    system.actor("tab", unnamed=True, state=dict, ttl=ttl_s)(_Tab)
    return system


async def _story(cluster: SimulatedCluster) -> None:
    client = cluster.client()
    await client.invoke("shop", "ann", "look", parent="tab")
    for name in cluster.names:
        cluster.restart(f"{name}.host", _release(None))
    await cluster.recover()
    await client.invoke("shop", "ann", "add", "tea", parent="tab", timeout=3 * _TTL_S)
    await cluster.advance(30)
    listed = await client.instances("shop", parent="tab")
    assert len(listed) == 1, "the instance has a state, but no record"


def run() -> list[str]:
    """Runs the scenario and returns its violations."""
    error = play(_story, [_release(_TTL_S)], 1, count=3, faults=(), settings={}).error
    return [] if error is None else [str(error)]
