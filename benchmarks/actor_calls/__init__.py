"""Actor calls on one node and on three, beside Ray and Restate.

An echo returns its argument. An increment changes one of 256 counters, each of which has a single writer. The systems
differ in what they store before they reply:

| System | Echo | Increment |
|---|---|---|
| crdtmesh | nothing | the actor's state, synced to disk |
| Restate | the invocation, synced to disk | the invocation and the state, synced to disk |
| Ray | nothing | nothing: the counters are in the memory of one actor |

In the `shared` cases, crdtmesh has three nodes that all write and store the same CRDT states: 256 counters, or one map
of 10,000 products. Ray and Restate keep their single node, so they do not pay for replication.

In the `own_node` cases, the client stays at one node, and the other two run on another core, as if on other machines.
Both sides sync each call, or neither does. Ray's sync is one `fdatasync` in the actor.

`workloads` has the work and its checks. Each of the other modules has `start`, which returns the servers of its system
and the address to call, and is also that system's client.
"""

from __future__ import annotations

import functools
import importlib
import shlex
from collections.abc import Iterator
from dataclasses import replace
from typing import Final, NamedTuple

from benchmarks import offline, peers
from benchmarks.harness import Options, Side, compare_sides, progress
from benchmarks.measures import Line
from benchmarks.processes import Children

OURS: Final = "crdtmesh"
OWN_NODE: Final = "own_node"
SYNCED_RAY: Final = "ray_synced"
PEERS: Final = {"ray": peers.RAY, "restate": peers.RESTATE}


class Case(NamedTuple):
    """A comparison: the work, the load, whether the latency at a fixed rate is measured too, our side's module.

    `peers` are the systems that can do the work.
    """

    work: str
    in_flight: int
    with_fixed_rate: bool = False
    module: str = OURS
    peers: tuple[str, ...] = tuple(PEERS)


COMPARISONS: Final = {
    "actor_increments": Case("increment", 64, with_fixed_rate=True),
    "actor_echoes": Case("echo", 64),
    "single_actor_increment": Case("increment", 1),
    "single_actor_echo": Case("echo", 1),
    "shared_map_calls": Case("put", 64, module="three_nodes"),
    "shared_counter_calls": Case("increment", 64, module="three_nodes"),
    "single_shared_map_call": Case("put", 1, module="three_nodes"),
    "own_node_synced_call": Case("synced_put", 1, module=OWN_NODE),
    "own_node_unsynced_call": Case("put", 1, module=OWN_NODE, peers=("ray",)),
}
CASES: Final = tuple(COMPARISONS)


def run(children: Children, options: Options) -> Iterator[Line]:
    """Starts each installed system once, and yields a line for each wanted case and peer."""
    cases = {name: case for name, case in COMPARISONS.items() if options.wants(name)}
    installed = [name for name, needs in PEERS.items() if cases and peers.are_installed(needs, name)]
    if "restate" in installed and not offline.is_offline():
        # No setting turns off its check for a newer release.
        progress(f"restate is left out, because it would contact GitHub; start with: {shlex.join(offline.PREFIX)}")
        installed.remove("restate")
    if not installed:
        return
    modules = dict.fromkeys([*installed, *(case.module for case in cases.values())])
    started = {name: importlib.import_module(f"{__name__}.{name}").start(children) for name in modules}
    for name, case in cases.items():
        side = functools.partial(Side, case=case.work, with_fixed_rate=case.with_fixed_rate)
        sides = {
            system: side(command=(f"{__name__}.{system}",), servers=servers, address=address)
            for system, (servers, address) in started.items()
        }
        if "ray" in sides:
            sides["ray"] = replace(sides["ray"], python=peers.PYTHON_314)
        ours = sides[case.module]
        bases = {peer: sides[peer] for peer in installed if peer in case.peers}
        if case.work == "synced_put":
            bases = {SYNCED_RAY if peer == "ray" else peer: base for peer, base in bases.items()}
        yield from compare_sides(
            children,
            options,
            bench="actor_calls",
            case=name,
            bases=bases,
            subject=(OURS, replace(ours, distant=ours.servers[1:]) if case.module == OWN_NODE else ours),
            concurrency=case.in_flight,
        )
