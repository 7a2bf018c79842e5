"""Real browser client libraries call a contract: Connect's with both protocols, and gRPC-Web's own."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from crdtmesh.edge.contracts.proto_files import read_protos
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes, hosted
from tests.interop.npm import needs_node, node

pytestmark = [pytest.mark.interop, needs_node]

PROTO = """
syntax = "proto3";
package tour;
import "google/protobuf/wrappers.proto";
service Counter {
  rpc Count(google.protobuf.Int32Value) returns (stream google.protobuf.Int32Value);
  rpc Add(google.protobuf.Int32Value) returns (google.protobuf.Int32Value);
  rpc Sleep(google.protobuf.Int32Value) returns (google.protobuf.Int32Value);
}
service Nobody {
  rpc Add(google.protobuf.Int32Value) returns (google.protobuf.Int32Value);
}
"""
UNKNOWN, DEADLINE_EXCEEDED, NOT_FOUND = 2, 4, 5


@pytest.fixture
async def nodes(tmp_path: Path) -> AsyncIterator[Nodes]:
    """Nodes that end with the test."""
    made = Nodes(tmp_path)
    yield made
    await made.kill()


async def test_clients_of_web_pages_call_and_read_streams(nodes: Nodes, tmp_path: Path) -> None:
    protos, descriptors = tmp_path / "protos", tmp_path / "descriptors"
    protos.mkdir()
    (protos / "tour.proto").write_text(PROTO)
    descriptors.write_bytes(read_protos(protos).SerializeToString())
    flags = ("--protos", str(protos), "--system", "hello", "--actors", "tests.e2e.streamed:system")
    made = await nodes.start("a", *flags)
    assert await eventually(lambda: hosted([made]))

    seen: dict[str, Any] = json.loads(await asyncio.to_thread(node, "calls.mjs", f"http://{made.http}", descriptors))

    # Each client continued counting where the previous client stopped.
    for client in seen.values():
        assert [1, 2, 3] == client["grew"]
        assert [UNKNOWN, "ValueError: no more numbers", "unknown"] == client["broken"]
    by_connect = [client for name, client in seen.items() if name != "grpc_web"]
    assert 3 == len(by_connect)
    for client in by_connect:
        code, _, outcome = client["missing"]
        assert (NOT_FOUND, "not_applied") == (code, outcome)
        assert DEADLINE_EXCEEDED == client["late"]
