"""Many instances at once on three nodes: one message to all, their timers after a night off, and their expiry.

`--instances` is their number. Stalls, waits and costs are CPU times of the nodes, so other work on the machine distorts
them little. `visits` compares a client's visit to a topic beside half as many timers, and beside none.

The nodes run the `crdtmesh` that Python imports. To measure another release, install it with `pip --target`, put that
folder before this checkout in `PYTHONPATH`, set `PYTHONSAFEPATH=1`, and pass `--plain`.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

import crdtmesh
from benchmarks.bursts import cases
from benchmarks.footprint.readings import figure
from benchmarks.harness import Options, progress
from benchmarks.load import run_loop
from benchmarks.measures import Line
from benchmarks.processes import Children

_MEASURES: Final = {"message": cases.message, "timers": cases.timers, "expiry": cases.expiry, "visits": cases.visits}

CASES: Final = tuple(_MEASURES)


def run(children: Children, options: Options) -> Iterator[Line]:
    """Yields the readings of each case."""
    progress(f"bursts: {options.instances:,} instances on {crdtmesh.__path__[0]}")
    for case in filter(options.wants, CASES):
        for each in run_loop(_MEASURES[case](children.folder(case), options.instances)):
            yield replace(figure(case, each.value, each.unit), bench="bursts", subject=each.name)
