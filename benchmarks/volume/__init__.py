"""Years of data: memory, disk, start, join and backup with one instance for each order, beside Redis and etcd.

`--keys` is the number of orders. Times are CPU times of the server, so other work on the machine distorts them little.
`replacement` grows the cluster to three nodes, kills one, and adds another.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from benchmarks import peers
from benchmarks.footprint.readings import figure
from benchmarks.harness import Options
from benchmarks.load import run_loop
from benchmarks.measures import Line
from benchmarks.processes import Children
from benchmarks.volume import mesh, other_servers
from benchmarks.volume.orders import Reading

CASES: Final = ("orders", "replacement", "redis_orders", "etcd_orders")


def run(children: Children, options: Options) -> Iterator[Line]:
    """Yields the readings of each case."""
    count = options.keys
    if options.wants("orders"):
        yield from _lines("orders", run_loop(mesh.measure_sizes(children.folder("orders"), count)))
    if options.wants("replacement"):
        yield from _lines("replacement", run_loop(mesh.measure_replacement(children.folder("replacement"), count)))
    if options.wants("redis_orders") and peers.are_installed(peers.REDIS, "Redis"):
        yield from _lines("redis_orders", other_servers.measure(other_servers.Redis(children.folder("redis")), count))
    if options.wants("etcd_orders") and peers.are_installed(peers.ETCD, "etcd"):
        yield from _lines("etcd_orders", other_servers.measure(other_servers.Etcd(children.folder("etcd")), count))


def _lines(case: str, readings: list[Reading]) -> Iterator[Line]:
    for each in readings:
        yield replace(figure(case, each.value, each.unit), bench="volume", subject=each.name)
