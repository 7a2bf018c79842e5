"""Counters, compare-and-set and locks on three nodes, beside Redis and etcd with several of their Python clients.

With Python clients, a rate depends as much on the client as on the server. So each peer is called through its usual
client, and through one with a native core. The peers' clients connect directly to the primary or the leader.

`batch_increments` compares a pipeline with `update_together`, which is also atomic.

`workloads` has the work and its checks, which are the same for all sides. Each of the other modules is the client
process of one library.
"""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Iterator
from typing import Final, NamedTuple

from benchmarks import peers
from benchmarks.harness import Options, Side, compare_sides
from benchmarks.measures import Line
from benchmarks.processes import Children
from benchmarks.systems.base import NODES, kill

REDIS_PY: Final = "Redis, redis-py"
GLIDE: Final = "Redis, valkey-glide"
PIPELINED: Final = "Redis, redis-py pipelines"
AETCD: Final = "etcd, aetcd"
ETCD_CLIENT: Final = "etcd, etcd-client-py"

IN_FLIGHT: Final = 64

_MODULES: Final = {
    REDIS_PY: "redis_py",
    GLIDE: "glide",
    PIPELINED: "redis_pipelines",
    AETCD: "aetcd",
    ETCD_CLIENT: "etcd_client",
}


class Case(NamedTuple):
    """A comparison: what must be installed, the peer's clients, the load, and the actors that our nodes host."""

    needs: tuple[peers.Peer, ...]
    clients: tuple[str, ...]
    in_flight: int = IN_FLIGHT
    actors: str | None = None


COMPARISONS: Final = {
    "increments": Case(peers.REDIS, (REDIS_PY, GLIDE, PIPELINED)),
    "batch_increments": Case(peers.REDIS, (PIPELINED,)),
    "reads": Case(peers.REDIS, (REDIS_PY, GLIDE, PIPELINED)),
    "single_increment": Case(peers.REDIS, (REDIS_PY,), in_flight=1),
    "blocking_read": Case(peers.REDIS, (REDIS_PY,), in_flight=1),
    "majority_increments": Case(peers.REDIS, (REDIS_PY,), actors="benchmarks.actors:system"),
    "compare_and_set": Case(peers.ETCD, (AETCD, ETCD_CLIENT)),
    "locks": Case(peers.ETCD, (AETCD, ETCD_CLIENT), in_flight=3),
}
CASES: Final = tuple(COMPARISONS)


def run(_children: Children, options: Options) -> Iterator[Line]:
    """Runs each case whose peer is installed on servers of its own, and yields a line for each client of the peer."""
    for name, case in COMPARISONS.items():
        if options.wants(name) and peers.are_installed(case.needs, name):
            with Children(options.scratch_parent) as children:
                yield from _compare(children, options, name, case)


def _compare(children: Children, options: Options, name: str, case: Case) -> Iterator[Line]:
    # Imported here, because each client process imports this package, and should start quickly.
    from benchmarks.nodes import start_cluster
    from benchmarks.systems.etcd_servers import start_etcd
    from benchmarks.systems.redis_servers import start_redis

    start_peer = start_etcd if case.needs is peers.ETCD else start_redis
    servers = start_peer(children, NODES)
    nodes = start_cluster(children, NODES, actors=case.actors)
    side = functools.partial(
        Side, case=name, with_fixed_rate=case.in_flight == IN_FLIGHT and case.clients != (PIPELINED,)
    )
    bases = {client: side(command=(f"{__name__}.{_MODULES[client]}",), servers=servers) for client in case.clients}
    if PIPELINED in bases:  # at a fixed rate, it would send whole batches
        bases[PIPELINED] = dataclasses.replace(bases[PIPELINED], with_fixed_rate=False)
    if ETCD_CLIENT in bases:
        bases[ETCD_CLIENT] = dataclasses.replace(bases[ETCD_CLIENT], python=peers.PYTHON_314)
    ours = side(command=(f"{__name__}.crdtmesh",), servers=nodes, address=str(nodes[0].ready["grpc"]))
    yield from compare_sides(
        children,
        options,
        bench="key_value",
        case=name,
        bases=bases,
        subject=("crdtmesh", ours),
        concurrency=case.in_flight,
    )
    for server in (*servers, *nodes):
        kill(server)  # an orderly shutdown of a whole cluster takes several seconds
