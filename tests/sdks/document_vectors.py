"""Test vectors for the edits of documents. `python -m tests.sdks.document_vectors` writes `conformance/documents.json`.

Another node makes each change. The vectors are the updates that a node then sends its host, and that node's value.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final

from google.protobuf import json_format

from tests.property.host_copies import Site
from tests.unit.crdtmesh.runtime import mesh

FILE: Final = Path(__file__).parents[2] / "sdks" / "conformance" / "documents.json"

# Lists must be this long, or the node sends them whole.
_NUMBERS: Final = list(range(40))

CHANGES: Final[dict[str, list[Callable[[Any], object]]]] = {
    "splices a list": [
        lambda state: state.update({"order": {"lines": _NUMBERS}}),
        lambda state: state["order"]["lines"].append("last"),
        lambda state: [state["order"]["lines"].insert(index, {"at": [index]}) for index in (30, 1)],
        lambda state: [state["order"]["lines"].pop(index) for index in (5, 5, -1)],
        lambda state: state["order"]["lines"].move(2, 20),
        lambda state: [state["order"]["lines"].pop(0), state["order"]["lines"][0].update({"at": None})],
        lambda state: state["order"].pop("lines"),
    ],
    "changes lists and objects within elements": [
        lambda state: state.update({"boards": [{"cards": _NUMBERS, "name": "todo"}]}),
        lambda state: state["boards"][0]["cards"].append("a"),
        lambda state: state["boards"][0]["cards"].append("b"),
        lambda state: [state["boards"].insert(0, 2.5), state["boards"][1]["cards"].pop(3)],
        lambda state: [state["boards"][1].pop("name"), state["boards"][1].update({"owner": {"id": 7}})],
    ],
}


def text() -> str:
    """Renders the file, with one step per line."""
    found = []
    for name, changes in CHANGES.items():
        steps = ",\n  ".join(json.dumps(step, sort_keys=True) for step in _steps(changes))
        found.append(f'{{"name": "{name}", "steps": [\n  {steps}]}}')
    return "[" + ",\n".join(found) + "]\n"


def _steps(changes: list[Callable[[Any], object]]) -> Iterator[dict[str, Any]]:
    reader, writer = Site("a", "JsonDocument"), Site("b", "JsonDocument")
    mesh.link_voters(reader.node, writer.node)
    writer.run(lambda state: state.update(dict.fromkeys("xyz", 0)))  # so that a change is smaller than the state
    for change in changes:
        writer.run(change)
        mesh.deliver(reader.node, writer.node)
        reader.run(lambda _: None)
        yield {"update": json_format.MessageToDict(reader.received[-1]), "reads": reader.node.value(reader.key)}


if __name__ == "__main__":
    FILE.write_text(text())
