"""What a node needs: memory for its data and clients, idle cost and disk writes, and the cost of large states.

`memory` has the cases about one node's memory and start, `large_states` the calls beside a large state, and `resources`
the comparison with etcd, Redis and NATS. It needs Linux.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

from benchmarks.footprint import large_states, memory, resources
from benchmarks.harness import Options
from benchmarks.measures import Line
from benchmarks.processes import Children

_MEASURES: Final[dict[str, Callable[[Children, Options], Iterator[Line]]]] = {
    "departed_clients": memory.departed_clients,
    "written_keys": memory.written_keys,
    "hot_keys": memory.hot_keys,
    "finished_jobs": memory.finished_jobs,
    "long_list": large_states.long_list,
    "single_writer_state": large_states.single_writer_state,
    "crdtmesh": resources.of_crdtmesh,
    "durable_work": resources.of_durable_work,
    "etcd": resources.of_etcd,
    "redis": resources.of_redis,
    "nats": resources.of_nats,
}
CASES: Final = tuple(_MEASURES)


def run(_children: Children, options: Options) -> Iterator[Line]:
    """Runs each case on servers of its own."""
    for case in filter(options.wants, CASES):
        with Children(options.scratch_parent) as children:
            yield from _MEASURES[case](children, options)
