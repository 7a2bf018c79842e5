"""A running node reloads a contract when its files change, and keeps the old contract if the new files are invalid."""

from __future__ import annotations

from pathlib import Path

import grpc
from aiohttp import ClientSession
from google.protobuf.wrappers_pb2 import Int32Value

from crdtmesh.trial.local_node import LocalNode
from tests.e2e.cli import eventually
from tests.e2e.conftest import Nodes, hosted
from tests.e2e.watch import status

CONTRACT = """
syntax = "proto3";
package tour;
import "google/protobuf/wrappers.proto";
service Counter {{
  rpc {}(google.protobuf.Int32Value) returns (google.protobuf.Int32Value);
}}
"""


async def test_a_changed_contract_is_served_and_an_invalid_one_is_not(nodes: Nodes, tmp_path: Path) -> None:
    file = tmp_path / "protos" / "tour.proto"
    file.parent.mkdir()
    file.write_text(CONTRACT.format("Add"))
    flags = ("--protos", str(file.parent), "--system", "hello", "--actors", "tests.e2e.streamed:system")
    node = await nodes.start("a", *flags)
    assert await eventually(lambda: hosted([node]))
    assert {"Add": True, "Sleep": False} == await served(node)

    file.write_text(CONTRACT.format("Sleep"))
    assert await eventually(lambda: _are_served(node, {"Add": False, "Sleep": True}))

    file.write_text("service Counter {")
    assert await eventually(lambda: _warns(node, "tour.proto"))
    assert {"Add": False, "Sleep": True} == await served(node)

    file.write_text(CONTRACT.format("Add"))
    assert await eventually(lambda: _are_served(node, {"Add": True, "Sleep": False}))
    assert not await _warns(node, "tour.proto")


async def served(node: LocalNode) -> dict[str, bool]:
    """Returns the methods that are served, which must be the same over gRPC and HTTP."""
    found = {}
    async with grpc.aio.insecure_channel(node.grpc) as channel, ClientSession(f"http://{node.http}") as session:
        for name in ("Add", "Sleep"):
            path = f"/tour.Counter/{name}"
            call = channel.unary_unary(path)(Int32Value(value=1).SerializeToString())
            code = await call.code()
            assert code in (grpc.StatusCode.OK, grpc.StatusCode.UNIMPLEMENTED)
            found[name] = code is grpc.StatusCode.OK
            async with session.post(path, json=1) as answer:
                assert (200 if found[name] else 404) == answer.status
    return found


async def _are_served(node: LocalNode, methods: dict[str, bool]) -> bool:
    try:
        return await served(node) == methods
    except AssertionError:  # it changed between two calls
        return False


async def _warns(node: LocalNode, word: str) -> bool:
    return any(word in warning for warning in (await status(node)).warnings)
