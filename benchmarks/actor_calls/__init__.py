"""Actor calls on one node, beside Ray and Restate.

An echo returns its argument. An increment changes one of 256 counters, each of which has a single writer. The systems
differ in what they store before they reply:

| System | Echo | Increment |
|---|---|---|
| crdtmesh | nothing | the actor's state, synced to disk |
| Restate | the invocation, synced to disk | the invocation and the state, synced to disk |
| Ray | nothing | nothing: the counters are in the memory of one actor |

`workloads` has the work and its checks. Each of the other modules has `start`, which returns the servers of its system
and the address to call, and is also that system's client.
"""

from __future__ import annotations

import functools
import importlib
import shlex
from collections.abc import Iterator
from typing import Final, NamedTuple

from benchmarks import offline, peers
from benchmarks.harness import Options, Side, compare_sides, progress
from benchmarks.measures import Line
from benchmarks.processes import Children

OURS: Final = "crdtmesh"
PEERS: Final = {"ray": peers.RAY, "restate": peers.RESTATE}


class Case(NamedTuple):
    """A comparison: the kind of work, the load, and whether the latency at a fixed rate is measured too."""

    work: str
    in_flight: int
    with_fixed_rate: bool = False


COMPARISONS: Final = {
    "actor_increments": Case("increment", 64, with_fixed_rate=True),
    "actor_echoes": Case("echo", 64),
    "single_actor_increment": Case("increment", 1),
    "single_actor_echo": Case("echo", 1),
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
    started = {name: importlib.import_module(f"{__name__}.{name}").start(children) for name in (*installed, OURS)}
    for name, case in cases.items():
        side = functools.partial(Side, case=case.work, with_fixed_rate=case.with_fixed_rate)
        sides = {
            system: side(command=(f"{__name__}.{system}",), servers=servers, address=address)
            for system, (servers, address) in started.items()
        }
        ours = sides.pop(OURS)
        yield from compare_sides(
            children,
            options,
            bench="actor_calls",
            case=name,
            bases=sides,
            subject=(OURS, ours),
            concurrency=case.in_flight,
        )
