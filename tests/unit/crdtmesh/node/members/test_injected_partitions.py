"""Injected partitions of a trial node: the table decides what is sent, and only a supervisor sends a table."""

import asyncio
import contextlib
import dataclasses
import json
import random
import socket
from collections.abc import Iterator

import pytest

import gossip
from crdtmesh.config.settings import NodeConfig
from crdtmesh.links.frames import Channel
from crdtmesh.links.manager import LinkManager
from crdtmesh.links.options import LinkIdentity, LinkOptions, PeerAddress
from crdtmesh.node.members.injected_partitions import InjectedPartitions


@pytest.fixture
def control() -> Iterator[tuple[socket.socket, InjectedPartitions]]:
    """The supervisor's socket, and the node's partition table at the other end."""
    ours, theirs = socket.socketpair()
    ours.send(b"{}\n")
    with ours, theirs:
        yield ours, InjectedPartitions(theirs)


def tell(ours: socket.socket, **table: str) -> None:
    ours.send(json.dumps(table).encode() + b"\n")


async def test_latest_whole_table_wins_however_the_stream_is_split(control):
    ours, partitions = control
    async with contextlib.AsyncExitStack() as closing:
        partitions.links(closing, lambda: None)
        for data, expected in ((b'{"a": "10.0.0.1:1"}\n{"b": "10.0.0.2:1"}\n{"c": ', "b"), (b'"10.0.0.3:1"}\n', "c")):
            ours.send(data)
            for _ in range(3):
                await asyncio.sleep(0)
            assert {expected} == partitions.names


class End:
    """One end of a link, and the messages that it received."""

    def __init__(self, name: str, cuts: InjectedPartitions | None = None) -> None:
        self.identity = LinkIdentity(cluster="c", node=name, start_id=name.encode())
        self.got: asyncio.Queue[bytes] = asyncio.Queue()
        self.is_up = asyncio.Event()
        self.closing = contextlib.AsyncExitStack()
        self.is_orphaned = asyncio.Event()
        make = LinkManager if cuts is None else cuts.links(self.closing, self.is_orphaned.set)
        self.manager = make(
            LinkOptions(),
            self.identity,
            rng=random.Random(1),
            on_up=lambda *_: self.is_up.set(),
            on_down=lambda *_: None,
            on_message=lambda _, __, payload: self.got.put_nowait(payload),
        )


async def test_partition_blocks_all_messages_until_it_heals(
    control: tuple[socket.socket, InjectedPartitions],
) -> None:
    ours, cuts = control
    here, there = End("a", cuts), End("b")
    places = {end.identity.node: (await end.manager.start("127.0.0.1", 0))[1] for end in (here, there)}
    peers = {name: PeerAddress("127.0.0.1", port, name.encode()) for name, port in places.items()}
    for end in (here, there):
        end.manager.set_peers(peers)
    await asyncio.gather(here.is_up.wait(), there.is_up.wait())

    tell(ours, b="127.0.0.1:1")
    while cuts.names != {"b"}:  # noqa: ASYNC110
        await asyncio.sleep(0)
    assert here.manager.send("b", Channel.CONTROL, b"one")
    assert there.manager.send("a", Channel.CONTROL, b"two")
    await asyncio.sleep(0.05)  # give the message, which must not arrive, time to arrive
    assert here.got.empty()
    assert there.got.empty()

    tell(ours)
    assert (b"one", b"two") == (await there.got.get(), await here.got.get())
    await asyncio.gather(here.manager.aclose(), there.manager.aclose())
    await here.closing.aclose()


async def test_node_detects_that_its_supervisor_has_gone(control: tuple[socket.socket, InjectedPartitions]) -> None:
    ours, cuts = control
    end = End("a", cuts)
    ours.close()

    await end.is_orphaned.wait()
    await end.closing.aclose()


def test_gossip_sends_nothing_to_partitioned_peers(control: tuple[socket.socket, InjectedPartitions]) -> None:
    ours, cuts = control
    tell(ours, b="127.0.0.1:7946")
    cuts._receive(lambda: None)

    assert {gossip.Endpoint("127.0.0.1", 7946)} == cuts.addresses
    assert "_PartitionedTransport" == type(cuts.transport(gossip.Endpoint("127.0.0.1", 0))).__name__


def test_no_setting_can_inject_a_partition() -> None:
    assert not [field.name for field in dataclasses.fields(NodeConfig) if "cut" in field.name]
