"""Generates the simulator record, attacks and anomalies from the tables that the tests use."""

from __future__ import annotations

from collections.abc import Iterator

from reference.markdown import ROOT, code, table
from simulations.runs.record import as_markdown, read_record
from tests.anomalies import ROWS
from tests.attacks.__main__ import markdown


def evidence() -> str:
    """Returns the page with the simulator record, the attacks and the anomalies."""
    record = as_markdown(read_record(ROOT))
    anomalies = table(("anomaly", "usual cause", "in crdtmesh", "tests"), _anomalies())
    return "\n".join((record, markdown(), f"## Anomalies\n\n{anomalies}"))


def _anomalies() -> Iterator[tuple[str, ...]]:
    for row in ROWS:
        yield row.anomaly, row.cause, row.here, code((*row.types, *row.replication))
