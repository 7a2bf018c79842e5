"""What a host session sends, and when."""

from __future__ import annotations

import asyncio
from typing import Any

from crdtmesh.sdk import System
from crdtmesh.sdk.host.calls import HostCalls
from crdtmesh.sdk.host.host_session import HostSession
from crdtmesh.sdk.transport.shortcut import ShortCall
from crdtmesh.wire.framed import FramedConnection
from crdtmesh.wire.gen.crdtmesh.v1 import actors_pb2 as pb


class Wire(asyncio.Transport):
    """A fake transport that records its writes."""

    def __init__(self) -> None:
        super().__init__()
        self.messages: list[bytes] = []

    def write(self, data: Any) -> None:
        self.messages.append(bytes(data)[4:])

    def is_closing(self) -> bool:
        return False


async def test_results_queued_for_a_slow_node_precede_newer_results() -> None:
    wire, connection = Wire(), FramedConnection()
    connection.connection_made(wire)
    connection.pause_writing()
    session = HostSession(None, System("shop"), {}, calls=HostCalls("127.0.0.1:1"))
    session._call = ShortCall(None, connection, pb.TurnBatch.FromString)
    answers = session._turns.answers
    writing = asyncio.create_task(session._write())

    for turn in (1, 2):  # more than fits into one message
        answers.add(turn, "", bytes(700_000), b"")
    session._answer()
    await asyncio.sleep(0)
    answers.add(3, "", b"new", b"")
    connection.resume_writing()
    session._answer()
    for _ in range(3):
        await asyncio.sleep(0)

    assert [1, 2, 3] == [turn for message in wire.messages for turn in pb.HostBatch.FromString(message).turn]
    writing.cancel()
