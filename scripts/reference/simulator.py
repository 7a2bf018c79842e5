"""Generates the reference of the simulator's faults and guarantees, and of the faults on real hosts."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from reference.markdown import callables, table
from simulations.runs.fault_kinds import FAULTS
from tests.hosts.matrix import NETWORKS, PROCESSES

CHECKERS: Final = {
    "all updates and reads": "simulations/checks/history.py",
    "the service `State`": "simulations/checks/state.py",
    "actors that are stopped and deleted": "simulations/checks/stops.py",
    "membership": "simulations/checks/membership.py",
    "actors with one activation": "simulations/actors/checks.py",
    "workflows and channels": "simulations/flows/checks.py",
    "black-box clients": "simulations/blackbox/checks.py",
    "linearizable registers and locks": "simulations/blackbox/agreed_checks.py",
}

# Public functions of those modules that are not checkers.
_HELPERS: Final = {"amount_of", "promised"}


def simulator() -> str:
    """Returns the page of all faults and guarantees."""
    return "\n".join(
        (
            "\n## Faults\n",
            "Each run draws some of these faults, as `simulations/runs/drawing.py` specifies.\n",
            table(("counted as", "what happens"), ((f"`{kind}`", text) for kind, text in FAULTS.items())),
            "## Promises\n",
            "The docstring of each checker states the cases that it excuses.\n",
            table(("subject", "checker", "guarantee"), _promises()),
            "## Faults of real hosts\n",
            "A cell of [the matrix](../../tests/hosts/README.md) is called `SIZE-NETWORK-PROCESS`.\n",
            table(("network", "fault"), ((f"`{name}`", each.does) for name, each in NETWORKS.items())),
            table(("process", "fault"), ((f"`{name}`", each.does) for name, each in PROCESSES.items())),
        )
    )


def _promises() -> Iterator[tuple[str, ...]]:
    for group, path in CHECKERS.items():
        of = f"[{group}](../../{path})"
        for each in callables(path):
            if not each.name.startswith("check") and each.name not in _HELPERS:
                yield of, f"`{each.name}`", each.summary
                of = ""
