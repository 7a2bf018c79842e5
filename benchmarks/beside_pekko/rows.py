"""The work of each row. A function runs one round on a cluster, checks its results, and returns its figures."""

from __future__ import annotations

import asyncio
import random
import statistics
import time
from bisect import bisect_left
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Final, NamedTuple, TypeAlias

from benchmarks import lan
from benchmarks.beside_pekko import meters
from benchmarks.beside_pekko.cluster import POLL_S, Cluster, has_members
from benchmarks.beside_pekko.node import DURABLE, Call, Load, Sighting
from benchmarks.harness import progress
from benchmarks.load import ACTORS, verify
from benchmarks.measures import HEADLINE_ROUNDS, percentile

Figures: TypeAlias = dict[str, float]

_VOLATILE: Final = "volatile-"
_MERGED: Final = "merged-"
_SET: Final = "set"

# Each round trip of Pekko's writes waits behind its gossip, which takes long with many keys.
_FILL_IN_FLIGHT: Final = 1_000

# A JVM's rate is level once the median of this many samples exceeds that of the samples before them by little.
_LEVEL_SAMPLES: Final = 5
_LEVEL_GROWTH_MAX: Final = 1.03


class Sizes(NamedTuple):
    """How much work a round does.

    Attributes:
        partition_s: the shortest partition. It is long enough for both systems to detect it, and for links to close.
    """

    few_keys: int = 10_000
    many_keys: int = 100_000
    set_size: int = 10_000
    sample_ms: int = 1_500
    watched_writes: int = 100
    additions: int = 30
    partition_s: float = 12.0
    idle_s: float = 4.0


QUICK: Final = Sizes(300, 600, set_size=100, sample_ms=100, watched_writes=5, additions=3, partition_s=1, idle_s=0.5)
"""Only shows that a row works."""


class Row(NamedTuple):
    """One kind of work.

    Attributes:
        rounds: the counted rounds.
        warm_up_rounds: the uncounted rounds in which a JVM compiles the code of this work.
        is_durable: False if crdtmesh needs a cluster that does not sync.
    """

    measure: Callable[[Cluster, Sizes], Awaitable[Figures]]
    rounds: int = 3
    warm_up_rounds: int = 0
    is_durable: bool = True


def is_level(rates: Sequence[float]) -> bool:
    """Returns True if the rates of consecutive samples have stopped rising."""
    if len(rates) < 2 * _LEVEL_SAMPLES:
        return False
    earlier = statistics.median(rates[-2 * _LEVEL_SAMPLES : -_LEVEL_SAMPLES])
    return statistics.median(rates[-_LEVEL_SAMPLES:]) <= _LEVEL_GROWTH_MAX * earlier


def delays_ms(writes: Sequence[Call], watches: Sequence[Sequence[Sighting]]) -> list[float]:
    """Returns the sorted times from the start of each increment until all watches had shown it, or a later value."""
    delays = []
    for value, write in enumerate(writes, 1):
        first_sightings = [each[bisect_left(each, value, key=lambda sighting: sighting.value)] for each in watches]
        delays.append((max(sighting.at_ns for sighting in first_sightings) - write.start_ns) / 1e6)
    return sorted(delays)


async def _increments(cluster: Cluster, sizes: Sizes, *, prefix: str, in_flight: int) -> Figures:
    load = Load(prefix, ACTORS, in_flight=in_flight, duration_ms=sizes.sample_ms)
    await _warm(cluster, load)
    outcome = await cluster.apply(cluster.nodes[0], load)
    await cluster.converged(prefix, cluster.nodes)
    return {"per_s": 1e9 * outcome.increments / outcome.elapsed_ns, "median_ms": outcome.median_ns / 1e6}


async def _warm(cluster: Cluster, load: Load) -> None:
    """Applies a load once for each cluster. A JVM repeats it until its rate is level."""
    name = f"{load.prefix}{load.in_flight}"
    if name in cluster.warmed:
        return
    rates: list[float] = []
    while not rates or (cluster.setting.is_pekko and not is_level(rates)):
        outcome = await cluster.apply(cluster.nodes[0], load)
        rates.append(1e9 * outcome.increments / outcome.elapsed_ns)
    progress(f"warmed at these rates: {', '.join(f'{rate:.0f}' for rate in rates)}")
    await cluster.converged(load.prefix, cluster.nodes)
    await cluster.settled()
    cluster.warmed.add(name)


async def _visible(cluster: Cluster, sizes: Sizes) -> Figures:
    writer, *watchers = cluster.nodes
    key = f"watched-{time.monotonic_ns()}"
    for node in watchers:
        await node.watch(key)
    await asyncio.sleep(0.5)
    writes = []
    for _ in range(sizes.watched_writes):
        writes.append(await writer.increment(key, cluster.setting.visible_level))
        await asyncio.sleep(random.uniform(0.01, 0.04))
    watches = []
    for node in watchers:
        while not (sightings := await node.sightings()) or sightings[-1].value < len(writes):  # noqa: ASYNC110
            await asyncio.sleep(POLL_S)
        verify(len(writes), sightings[-1].value)
        watches.append(sightings)
    delays = delays_ms(writes, watches)
    return {"median_ms": percentile(delays, 0.5), "p95_ms": percentile(delays, 0.95)}


async def _set_addition(cluster: Cluster, sizes: Sizes) -> Figures:
    writer = cluster.nodes[0]
    if _SET not in cluster.sets:
        await writer.fill_set(_SET, sizes.set_size)
        cluster.sets[_SET] = {f"element-{number}" for number in range(sizes.set_size)}
        await cluster.sets_converged()
    elements = cluster.sets[_SET]
    latencies_ms = []
    for _ in range(sizes.additions):
        element = f"element-{len(elements)}"
        elements.add(element)
        call = await writer.add(_SET, element)
        latencies_ms.append((call.end_ns - call.start_ns) / 1e6)
        await asyncio.sleep(POLL_S)
    await cluster.sets_converged()
    return {"median_ms": statistics.median(latencies_ms)}


async def _fill(cluster: Cluster, keys: int) -> None:
    """Creates the counters, unless an earlier round has done so."""
    if len(cluster.ledger.values(_MERGED)) < keys:
        load = Load(_MERGED, keys, in_flight=_FILL_IN_FLIGHT, count_max=keys, level=cluster.setting.fill_level)
        await cluster.apply(cluster.nodes[0], load)
        await cluster.converged(_MERGED, cluster.nodes)
        await cluster.settled()


async def _merge(cluster: Cluster, sizes: Sizes, keys: int) -> Figures:
    """Partitions the first node, increments every counter on both sides, and measures from the heal."""
    await _fill(cluster, keys)
    alone, *majority = cluster.nodes
    before = cluster.ledger.values(_MERGED)
    small, large = (Load(_MERGED, keys, amount, count_max=keys) for amount in (1, 100))
    lan.disconnect(cluster.machines[0])
    # The length varies, so that the heal is not in step with the timers that reconnect.
    heal_s = time.monotonic() + sizes.partition_s * random.uniform(1, 1.25)
    await asyncio.gather(cluster.apply(alone, small), cluster.apply(majority[0], large))
    await cluster.converged(_MERGED, majority[1:], [before[each] + large.amount_for(each) for each in range(keys)])
    await asyncio.sleep(max(1, heal_s - time.monotonic()))
    verify([before[0] + small.amount_for(0)], await alone.read([f"{_MERGED}0"]))  # nothing has crossed the partition
    start = cluster.read_meters()
    lan.reconnect(cluster.machines[0])
    used = (await cluster.converged(_MERGED, cluster.nodes)).since(start)
    return {"time_s": used.time_s, "cpu_s": used.cpu_s, "sent_mb": used.sent_bytes / 1e6}


async def _idle(cluster: Cluster, sizes: Sizes) -> Figures:
    await _fill(cluster, sizes.many_keys)
    if "idle" not in cluster.warmed:
        for node in cluster.nodes:
            await node.collect_garbage()
        await asyncio.sleep(2 * sizes.idle_s)  # for the work that follows writes, such as checkpoints
        cluster.warmed.add("idle")
    start = cluster.read_meters()
    await asyncio.sleep(sizes.idle_s)
    used = cluster.read_meters().since(start)
    node_s = used.time_s * len(cluster.nodes)
    return {
        "resident_mb": statistics.mean(meters.resident_bytes(node.pid) for node in cluster.nodes) / 1e6,
        "cpu_percent": 100 * used.cpu_s / node_s,
        "sent_kb_per_s": used.sent_bytes / 1e3 / node_s,
    }


async def _restart(cluster: Cluster, sizes: Sizes) -> Figures:
    await _fill(cluster, sizes.many_keys)
    await cluster.nodes[-1].kill()
    return await _start_last_node(cluster)


async def _join(cluster: Cluster, sizes: Sizes) -> Figures:
    await _fill(cluster, sizes.many_keys)
    await cluster.nodes[-1].discard()
    await has_members(cluster.nodes[0], len(cluster.nodes) - 1)
    return await _start_last_node(cluster)


async def _start_last_node(cluster: Cluster) -> Figures:
    """Measures from the start of the process until the node shows all counters."""
    node = cluster.nodes[-1]
    start_s = time.monotonic()
    await node.start(cluster.nodes[0])
    end = await cluster.converged(_MERGED, [node])
    return {"time_s": end.time_s - start_s}


# Rows share a cluster, in this order. The keys only grow, and the rows that replace a warm JVM come last.
ROWS: Final = {
    "volatile_64": Row(partial(_increments, prefix=_VOLATILE, in_flight=64), is_durable=False),
    "volatile_1": Row(partial(_increments, prefix=_VOLATILE, in_flight=1), is_durable=False),
    "durable_64": Row(partial(_increments, prefix=DURABLE, in_flight=64), HEADLINE_ROUNDS),
    "durable_1": Row(partial(_increments, prefix=DURABLE, in_flight=1)),
    "visible": Row(_visible, warm_up_rounds=1),
    "set_addition": Row(_set_addition, warm_up_rounds=2),
    "merge_few": Row(lambda cluster, sizes: _merge(cluster, sizes, sizes.few_keys), HEADLINE_ROUNDS, warm_up_rounds=3),
    "idle": Row(_idle),
    "merge_many": Row(lambda cluster, sizes: _merge(cluster, sizes, sizes.many_keys)),
    "restart": Row(_restart),
    "join": Row(_join),
}
