"""Failover of the connection to a remote system."""

import asyncio
from pathlib import Path
from unittest.mock import Mock

import grpc.aio
import pytest

from crdtmesh.node.background import end_task
from crdtmesh.node.remote import call_stream, connection
from crdtmesh.node.remote.batches import Origin
from crdtmesh.node.remote.credentials import CredentialFiles
from crdtmesh.sdk.errors import NotTrusted
from crdtmesh.version import __version__
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2, actors_pb2_grpc
from crdtmesh.wire.slow_lines import ACCEPTS_PARTS, PART_BYTES, in_parts


class HungNode(actors_pb2_grpc.ActorsServicer):
    """Hangs once a stream is open."""

    is_hung = False

    async def InvokeStream(self, request: object, context: object) -> None:  # noqa: N802
        self.is_hung = True
        await asyncio.Event().wait()

    async def Probe(self, request: object, context: object) -> actors_pb2.ProbeResponse:  # noqa: N802
        if self.is_hung:
            await asyncio.Event().wait()
        return actors_pb2.ProbeResponse(version=__version__)


class CongestedNode(HungNode):
    """Responds to no probe, but sends a reply that takes longer than a probe may."""

    async def InvokeStream(self, request: object, context: grpc.aio.ServicerContext) -> None:  # noqa: N802
        assert ACCEPTS_PARTS in context.invocation_metadata()
        self.is_hung = True
        for part in in_parts(actors_pb2.ReplyBatch(id=[1], payload=[bytes(30 * PART_BYTES)])):
            await context.write(part)
            await asyncio.sleep(0.05)
        await asyncio.Event().wait()


@pytest.mark.parametrize(
    ("kind", "timeout_s", "replies"), [(HungNode, 0.05, 0), pytest.param(CongestedNode, 1.0, 1, marks=pytest.mark.slow)]
)
async def test_stream_to_a_hung_node_is_given_up_once_nothing_arrives(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kind: type[HungNode], timeout_s: float, replies: int
) -> None:
    monkeypatch.setattr(call_stream, "CHECK_PERIOD_S", 0.01)
    monkeypatch.setattr(call_stream, "PROBE_TIMEOUT_S", timeout_s)
    node = kind()
    server = grpc.aio.server()
    actors_pb2_grpc.add_ActorsServicer_to_server(node, server)
    address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    await server.start()
    reasons: asyncio.Queue[str] = asyncio.Queue()
    engine = Mock()
    engine.runtime.remote_calls.has_work.return_value = False
    engine.woken().remote_calls.stream_lost = lambda system, reason: reasons.put_nowait(reason)
    files = CredentialFiles(tmp_path, "office")

    task = asyncio.create_task(connection.Connection("office", [address], files, Origin("c/n", bytes), engine).run())
    try:
        assert f"{address}: the node stopped answering" == await asyncio.wait_for(reasons.get(), 30)
        assert replies == engine.woken().remote_calls.answered.call_count
    finally:
        await end_task(task)
        await server.stop(None)


def test_empty_token_file_is_named(tmp_path: Path) -> None:
    # A failed `crdtmesh tokens issue > office.token` leaves such a file.
    (tmp_path / "office.token").touch()

    with pytest.raises(NotTrusted, match=r"office\.token is empty"):
        CredentialFiles(tmp_path, "office").read()


class ProbedNode(HungNode):
    """Reports a problem if it has one, and counts its streams."""

    def __init__(self, problem: str = "") -> None:
        self.problem = problem
        self.streams = 0
        self.has_stream = asyncio.Event()

    async def InvokeStream(self, request: object, context: object) -> None:  # noqa: N802
        self.streams += 1
        self.has_stream.set()
        await asyncio.Event().wait()

    async def Probe(self, request: object, context: object) -> actors_pb2.ProbeResponse:  # noqa: N802
        return actors_pb2.ProbeResponse(problem=self.problem, version=__version__)


async def test_node_without_a_majority_is_left_only_for_a_node_that_has_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(call_stream, "CHECK_PERIOD_S", 0.01)
    nodes = [ProbedNode("it has no majority") for _ in range(3)]
    servers, addresses = [grpc.aio.server() for _ in nodes], []
    for node, server in zip(nodes, servers, strict=True):
        actors_pb2_grpc.add_ActorsServicer_to_server(node, server)
        addresses.append(f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}")
        await server.start()
    engine = Mock()
    engine.runtime.remote_calls.has_work.return_value = False
    engine.runtime.remote_calls.awaits_replies.return_value = False
    files = CredentialFiles(tmp_path, "office")

    task = asyncio.create_task(connection.Connection("office", addresses, files, Origin("c/n", bytes), engine).run())
    try:
        await asyncio.wait_for(nodes[0].has_stream.wait(), 30)
        nodes[2].problem = ""
        await asyncio.wait_for(nodes[2].has_stream.wait(), 30)
    finally:
        await end_task(task)
        await asyncio.gather(*(server.stop(None) for server in servers))

    assert [1, 0, 1] == [node.streams for node in nodes]
