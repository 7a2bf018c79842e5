"""Exactly the events that the code can log as warnings have an explanation."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path
from typing import get_args

import pytest

from crdtmesh.node.warnings.catalog import Condition
from crdtmesh.observability.meanings import meanings
from crdtmesh.replication.outputs import AlarmKind
from crdtmesh.runtime.hazards import Hazard

ROOT = Path(__file__).parents[2]
LEVELS = {"WARNING", "ERROR", "CRITICAL"}
EVENT = re.compile(r"([a-z]+\.[a-z_]+)(?: |$)")

# Events whose names are built at run time, or that are logged through a wrapper.
MADE_UP = {
    "discovery.mute",
    "link.closed",
    "member.died",
    "packet.rejected",
    *(hazard.value for hazard in Hazard if hazard.is_warning),
    *(row.event for row in Condition if row.event),
    *(f"replication.{kind}" for kind in get_args(AlarmKind)),
}


def logged(source: str) -> Iterator[str]:
    """Yields the event names of all log calls at level warning or higher."""
    for node in ast.walk(ast.parse(source)):
        if not isinstance(node, ast.Call):
            continue
        within = [part for argument in node.args for part in ast.walk(argument)]
        is_loud = any(isinstance(part, ast.Attribute) and part.attr in LEVELS for part in within)
        if is_loud or (isinstance(node.func, ast.Attribute) and node.func.attr in {"warning", "error"}):
            texts = [part.value for part in node.args if isinstance(part, ast.Constant) and isinstance(part.value, str)]
            yield from (found[1] for text in texts if (found := EVENT.match(text)))


@pytest.mark.slow
def test_each_warning_has_a_meaning() -> None:
    modules = [path for room in ("crdtmesh", "gossip") for path in (ROOT / room).rglob("*.py")]
    events = {event for path in modules if "examples" not in path.parts for event in logged(path.read_text())}

    assert sorted(events | MADE_UP) == sorted(event for each in meanings() for event in each.events)
