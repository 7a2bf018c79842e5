"""What applications call most, on three nodes: writes with ids, durable calls, jobs, rows and queries.

No peer offers most of these in the same form, so each is compared with the simplest operation of crdtmesh that does
similar work. The query is also compared with PostgreSQL's. Each case has a new cluster with a host at each node.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from functools import partial
from typing import Final, NamedTuple

from benchmarks.harness import Options, Side, compare_sides
from benchmarks.measures import Line
from benchmarks.nodes import start_cluster
from benchmarks.processes import Children
lazy from benchmarks.everyday import postgresql

POSTGRESQL: Final = "PostgreSQL"
SQL_QUERIES: Final = "sql_queries"


class Case(NamedTuple):
    """A comparison of a function of `work` with another one, or with `POSTGRESQL`."""

    work: str
    base: str
    in_flight: int = 64


COMPARISONS: Final = {
    "named_calls": Case("named_call", "plain_call"),
    "named_shared_calls": Case("named_shared_call", "plain_shared_call"),
    "durable_calls": Case("durable_call", "plain_call"),
    "cluster_jobs": Case("job", "stateless_call"),
    "row_insertions": Case("row_insertion", "register_write"),
    "row_edits": Case("row_edit", "register_write"),
    "queries": Case("query", "row_read", in_flight=1),
    SQL_QUERIES: Case("query", POSTGRESQL, in_flight=1),
}
CASES: Final = tuple(COMPARISONS)


def run(_children: Children, options: Options) -> Iterator[Line]:
    """Yields a line for each wanted case."""
    for name in filter(options.wants, CASES):
        case = COMPARISONS[name]
        with Children(options.scratch_parent) as children, contextlib.ExitStack() as peers:
            servers = start_cluster(children, 3, actors=f"{__name__}.actors:system")
            side = partial(Side, command=(f"{__name__}.work",), servers=servers, address=str(servers[0].ready["grpc"]))
            base = side(case=case.base)
            if case.base == POSTGRESQL:
                server = peers.enter_context(postgresql.running(options.scratch_parent))
                base = Side(command=(postgresql.__name__,), servers=(server,))
            yield from compare_sides(
                children,
                options,
                bench="everyday",
                case=name,
                bases={case.base: base},
                subject=("crdtmesh", side(case=case.work)),
                concurrency=case.in_flight,
            )
