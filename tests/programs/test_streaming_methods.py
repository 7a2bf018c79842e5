"""An ordinary service that meets overlapping steps, keepalives and the end of streams at a shutdown."""

import asyncio

import aiohttp
import grpc
from google.protobuf.wrappers_pb2 import Int32Value

from tests.e2e.cli import eventually
from tests.e2e.conftest import hosted, nodes

__all__ = ["nodes"]

CONTRACT = """
syntax = "proto3";
import "google/api/annotations.proto";
import "google/protobuf/wrappers.proto";
service Desk {
  rpc Echo(stream google.protobuf.Int32Value) returns (stream google.protobuf.Int32Value);
  rpc Upload(stream google.protobuf.Int32Value) returns (google.protobuf.Int32Value);
  rpc Follow(google.protobuf.Int32Value) returns (stream google.protobuf.Int32Value) {
    option (google.api.http).get = "/follow";
  }
}
"""
ACTORS = """
import asyncio
from pathlib import Path
from google.protobuf.wrappers_pb2 import Int32Value
from crdtmesh.sdk import Context, System, action

system = System("shop")

@system.actor("Desk")
class Desk:
    running = 0

    @action
    async def Echo(self, ctx: Context, number: Int32Value) -> int:
        self.running += 1
        await asyncio.sleep(0.005)
        self.running -= 1
        return -1 if self.running else number.value

    @action
    async def Upload(self, ctx: Context, number: Int32Value) -> int:
        Path(__file__).with_name("began").touch()
        await asyncio.sleep(2)
        return number.value

    @action
    async def Follow(self, ctx: Context, number: Int32Value):
        yield 1 // number.value
"""


async def test_requests_stay_serial_an_early_failure_has_a_status_and_an_upload_outlasts_sigterm(
    nodes, tmp_path, monkeypatch
):
    (tmp_path / "protos").mkdir()
    (tmp_path / "protos/desk.proto").write_text(CONTRACT)
    (tmp_path / "desk.py").write_text(ACTORS)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=":")
    node = await nodes.start("a", "--protos", str(tmp_path / "protos"), "--system", "shop", "--actors", "desk:system")
    assert await eventually(lambda: hosted([node]))
    async with aiohttp.request("GET", f"http://{node.http}/follow", headers={"Accept": "text/event-stream"}) as reply:
        assert 500 == reply.status

    codec = Int32Value.SerializeToString, Int32Value.FromString
    numbers = [Int32Value(value=number) for number in range(1, 20)]
    async with grpc.aio.insecure_channel(node.grpc) as channel:
        for call in [channel.stream_stream("/Desk/Echo", *codec)(iter(numbers)) for _ in range(3)]:
            assert numbers == [number async for number in call]
        upload = channel.stream_unary("/Desk/Upload", *codec)(iter(numbers[:1]))
        assert await eventually(lambda: asyncio.to_thread((tmp_path / "began").exists))
        assert [numbers[0], 0] == await asyncio.gather(upload, node.stop())
