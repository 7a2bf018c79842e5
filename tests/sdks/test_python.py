"""Runs the suite in `sdks/conformance` against the Python SDK."""

from __future__ import annotations

import json
import sys
from pathlib import Path

from google.protobuf import json_format

from crdtmesh.sdk import JsonDocument
from crdtmesh.sdk.host.copies.state_changes import decode_change
from crdtmesh.wire.gen.crdtmesh.v1.actors_pb2 import StateUpdate
from tests.sdks import document_vectors, likeness_vectors, nested_vectors, vectors
from tests.sdks.driver import passes


def test_the_vectors_are_what_the_library_computes() -> None:
    assert vectors.text() == vectors.FILE.read_text(), "run python -m tests.sdks.vectors"


def test_the_document_vectors_are_what_a_node_sends() -> None:
    assert document_vectors.text() == document_vectors.FILE.read_text(), "run python -m tests.sdks.document_vectors"


def test_the_python_sdk_applies_the_document_vectors() -> None:
    for vector in json.loads(document_vectors.FILE.read_text()):
        state = JsonDocument()
        for step in vector["steps"]:
            decode_change(json_format.ParseDict(step["update"], StateUpdate())).apply_to(state)
            assert step["reads"] == json.loads(json.dumps(state.value))


def test_ids_of_nested_calls_have_not_changed() -> None:
    assert nested_vectors.FILE.read_text() == nested_vectors.text()
    assert likeness_vectors.FILE.read_text() == likeness_vectors.text()


async def test_the_python_sdk_passes_every_case(tmp_path: Path) -> None:
    assert [] == await passes([sys.executable, "-m", "tests.sdks.python_program"], tmp_path)
