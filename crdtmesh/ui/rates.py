"""Rates of actions, computed from two samples of a node's counters."""

import asyncio
import time
from collections.abc import Iterable
from typing import Any, Final

from crdtmesh.sdk.client.cluster import ActionTimes, ActorInfo, actors_of
from crdtmesh.sdk.transport.unary import Unary

_NOTHING: Final = (0, 0, 0.0)


async def rates(unary: Unary, seconds: float) -> list[dict[str, Any]]:
    """Measures for `seconds`, and returns the actions that ran at the node's hosts, busiest first."""
    before = _times(await actors_of(unary, "", None))
    began_s = time.monotonic()
    await asyncio.sleep(seconds)
    after = _times(await actors_of(unary, "", None))
    passed_s = time.monotonic() - began_s
    found = []
    for (system, actor, action), (calls, failed, spent_s) in after.items():
        calls_before, failed_before, spent_before_s = before.get((system, actor, action), _NOTHING)
        if count := calls - calls_before:
            told = {"system": system, "actor": actor, "action": action}
            rate = {"per_second": count / passed_s, "failed_per_second": (failed - failed_before) / passed_s}
            found.append({**told, **rate, "ms": (spent_s - spent_before_s) * 1000 / count})
    return sorted(found, key=lambda each: -each["per_second"])


def _times(actors: Iterable[ActorInfo]) -> dict[tuple[str, str, str], tuple[int, int, float]]:
    def numbers(each: ActionTimes) -> tuple[int, int, float]:
        return each.calls, each.failed, each.seconds

    return {(actor.system, actor.name, each.action): numbers(each) for actor in actors for each in actor.times}
