"""Fuzz targets for what other nodes send: gossip, links, replication and forwarded calls."""

from __future__ import annotations

import zlib
from contextlib import suppress
from dataclasses import replace
from random import Random
from typing import Final

from zeroconf.asyncio import AsyncServiceInfo

from crdtmesh.crdts.core.scalars import pack_flat, pack_header, unpack_message
from crdtmesh.crdts.errors import CodecError
from crdtmesh.links.errors import CloseReason
from crdtmesh.links.frames import Channel, FrameEncoder
from crdtmesh.links.options import LinkIdentity, LinkOptions
from crdtmesh.links.session import LinkSession
from crdtmesh.links.states import HelloReceived
from crdtmesh.node.mesh_tag import MeshTag
from crdtmesh.node.mesh_tag import decode as decode_tag
from crdtmesh.replication.ended_runs import admission
from crdtmesh.replication.ended_runs.ledger import FoldRecord, Seal
from crdtmesh.replication.messages import Kind, open_message
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey, SendTo
from crdtmesh.replication.update import Update
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.durable.listing.call_list import Selection
from crdtmesh.runtime.durable.listing.positions import START, parse_token
from crdtmesh.runtime.durable.listing.queries import encode_query, parse_query
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.liveness.failure_detector import decode_silences, encode_silences
from crdtmesh.runtime.messages import CallFailure, ReplyColumns
from crdtmesh.runtime.rights.exchange import RightsRequest, parse_request
from crdtmesh.runtime.routing.peer_codec import Malformed, encode_calls, encode_replies
from crdtmesh.runtime.routing.peer_codec import decode as decode_peer
from crdtmesh.runtime.state.counter_shares import Demand
from gossip.codec import encode
from gossip.config import LAN
from gossip.discovery.base import Announcement
from gossip.discovery.mdns import SERVICE_TYPE, MdnsDiscovery
from gossip.identity import Endpoint, NodeName, address_of
from gossip.messages import Ack, Alive, Dead, IndirectPing, Nack, Ping, Suspect, User
from gossip.packets import compound, wrap_compressed
from gossip.serf.config import SerfConfig
from gossip.serf.layer import Serf
from gossip.serf.messages import EventMessage, Intent
from gossip.serf.messages import encode as encode_serf
from gossip.streams import encode_for_stream
from gossip.swim import Swim
from tests.fuzz.engine import Target
from tests.unit.crdtmesh.replication.ended_runs.aged import aged, compact
from tests.unit.crdtmesh.replication.mesh import LIST, Mesh, add, kind_of, remove

HOME: Final = Endpoint("10.0.0.1", 7946)
AWAY: Final = Endpoint("10.0.0.9", 7946)
VERSIONS: Final = bytes([1, 5, 2, 2, 5, 4])
LINKS: Final = LinkOptions()
ACTOR: Final = ActorAddress("shop", "list")


def _swim() -> Swim:
    config = replace(LAN, members_max=32, broadcasts_max=32, push_pull_interval_s=0)
    return Swim(config, name="self", endpoint=HOME, rng=Random(1), now_ns=0)


def _gossip_packet(data: bytes) -> None:
    swim = _swim()
    serf = Serf(swim, SerfConfig(), swim_config=LAN, rng=Random(1))
    serf.receive(data, AWAY, now_ns=0)
    serf.tick(now_ns=1_000_000_000)
    serf.take_events()
    serf.take_outgoing()


def _gossip_packets() -> list[bytes]:
    node, ip = NodeName("peer"), address_of(AWAY.host)
    messages = [
        encode(Alive(incarnation=1, node=node, address=ip, port=7946, meta=b"\xff\x80", versions=VERSIONS)),
        encode(Suspect(1, node, NodeName("x"))),
        encode(Dead(1, node, NodeName("x"))),
        encode(Ping(7, NodeName("self"), ip, 7946, node)),
        encode(IndirectPing(sequence=8, node=node, target=ip, port=7946, nack=True)),
        encode(Ack(7)),
        encode(Nack(8)),
        encode(User(encode_serf(Intent(True, 3, node)))),
        encode(User(encode_serf(EventMessage(5, "e", b"payload")))),
    ]
    return [*messages, compound(messages), wrap_compressed(compound(messages))]


def _gossip_stream(data: bytes) -> None:
    swim = _swim()
    stream = swim.accept_stream(AWAY, now_ns=0)
    assert stream is not None
    half = len(data) // 2
    for part in (data[:half], data[half:]):
        swim.receive_stream(stream, part, now_ns=0)
    swim.close_stream(stream, now_ns=0)
    swim.take_events()
    swim.take_outgoing()


def _gossip_streams() -> list[bytes]:
    return [
        encode_for_stream(Ping(7, NodeName("self"), address_of(AWAY.host), 7946, NodeName("peer"))),
        encode_for_stream(User(b"payload")),
    ]


def _session(data: bytes) -> None:
    session = LinkSession(LINKS, LinkIdentity(cluster="c", node="b", start_id=b"B" * 16), dials=False, now_ns=0)
    session.receive(data, now_ns=0)
    for event in session.take_events():
        if isinstance(event, HelloReceived):
            session.admit(now_ns=0)
            session.receive(data, now_ns=0)
    session.take_outgoing()
    session.tick(now_ns=1 << 62)


def _sessions() -> list[bytes]:
    encoder = FrameEncoder()
    identity = LinkIdentity(cluster="c", node="a", start_id=b"A" * 16, capabilities=("x",))
    hello = LinkSession(LINKS, identity, dials=True, now_ns=0).take_outgoing()
    frames = [
        encoder.ping(1),
        encoder.pong(1),
        encoder.credit(Channel.INVOKE, 1000),
        encoder.goodbye(CloseReason.GOODBYE, "bye"),
        b"".join(encoder.batch(Channel.REPLICATION, [b"x" * 20] * 3)),
        b"".join(encoder.large(Channel.REPAIR, b"y" * 200)),
    ]
    return [hello, *(hello + frame for frame in frames), hello + b"".join(frames)]


def _replication(data: bytes) -> None:
    mesh = Mesh("ab")
    mesh.connect_all()
    mesh.update("a", LIST, add("milk"))
    mesh.drain()
    mesh["b"].replica.receive(data, "a", now_ns=0, wall_ms=mesh.wall_ms)
    mesh["b"].sync()


def _bases(data: bytes) -> None:
    mesh = compact(aged())
    mesh.connect_all()
    mesh["a"].replica.receive(data, "b", now_ns=mesh.now_ns, wall_ms=mesh.wall_ms)
    mesh.drain()


def _base_messages() -> list[bytes]:
    mesh = compact(aged())
    mesh.connect_all()
    return [message.payload for _, message in mesh.drain()]


def _replications() -> list[bytes]:
    mesh = Mesh("ab")
    mesh.connect_all()
    mesh.update("a", LIST, add("milk"), add("eggs"), remove("milk"))
    mesh.update("b", LIST, add("bread"))
    payloads: list[bytes] = []
    for _ in range(3):
        for name in "ab":
            mesh[name].sync()
            for message in mesh.take_sent(name):
                payloads.append(message.payload)
                mesh.deliver(name, message)
        mesh.advance(2)
    return [*payloads, _awaiting_rows()[1].payload]


def _awaiting_rows() -> tuple[Mesh, SendTo]:
    """Returns a mesh, and an undelivered block of rows from "a" to "b"."""
    mesh = Mesh("ab", options=ReplicationOptions(repair_rows_min=1))
    mesh.connect_all()
    mesh.update("a", LIST, add("milk"))
    mesh.drain()
    mesh.disconnect("a", "b")
    mesh["a"].replica.apply(Update(LIST, [add("eggs")], ttl_ms=1_000, operation_id="id"), wall_ms=mesh.wall_ms)
    mesh.update("b", LIST, add("bread"))
    mesh.connect("a", "b")
    while True:
        for name in "ab":
            mesh[name].sync()
            for message in mesh.take_sent(name):
                if kind_of(message) is Kind.REPAIR:
                    return mesh, message
                mesh.deliver(name, message)


def _row_block(data: bytes) -> None:
    """Takes the uncompressed part of a block, because a mutated compressed part would only fail its checksum."""
    mesh, message = _awaiting_rows()
    body = open_message(message.payload[1:]).body
    items = [*unpack_message(body)[:-1], zlib.compress(data)]
    mesh.deliver("a", SendTo("b", message.payload[: -len(body)] + pack_header(len(items)) + pack_flat(items)))
    mesh["b"].sync()
    mesh.advance()
    mesh.restart("b")
    mesh.digests("b")


def _row_blocks() -> list[bytes]:
    return [zlib.decompress(unpack_message(open_message(_awaiting_rows()[1].payload[1:]).body)[-1])]


def _peer_calls(data: bytes) -> None:
    with suppress(Malformed):
        decode_peer(data)


def _mdns_aliases(data: bytes) -> None:
    discovery = MdnsDiscovery(uses_aliases=True)
    discovery._announcement = Announcement(cluster="c", node="a", endpoint=Endpoint("10.0.0.1", 7946))
    properties = {"cluster": "c", "aliases": data[:240]}
    with suppress(ValueError):
        discovery._aliases_in(AsyncServiceInfo(SERVICE_TYPE, f"b.{SERVICE_TYPE}", port=1, properties=properties))


def _silences(data: bytes) -> None:
    silent_ms = decode_silences(data)
    assert silent_ms == decode_silences(encode_silences(silent_ms))


def _rights_request(data: bytes) -> None:
    with suppress(CodecError):
        assert 0 <= parse_request(data).demand.granted(10, placed=0) <= 10


def _rights_request_seeds() -> list[bytes]:
    return [RightsRequest(EntryKey("shop", "tea", "BoundedCounter"), bytes(16), Demand(1, 50, 4)).encode()]


def _peer_call_seeds() -> list[bytes]:
    columns = ReplyColumns()
    columns.ids, columns.type_urls, columns.payloads = [1], ["t"], [b"p"]
    columns.failures = [CallFailure(2, ErrorCode.TIMEOUT, Outcome.UNKNOWN, "late")]
    return [encode_calls([(1, ACTOR, "add", "t", b"p", 5, None)], [3]), encode_replies(columns)]


def _admission_seeds() -> list[bytes]:
    run = bytes(16)
    messages = (
        admission.Checksums((("page", bytes(8)),)),
        admission.LedgerPages((Seal(run, 2),), (FoldRecord(run, "a", 1, 2, 3),)),
        admission.Verdict(has_conflict=True, is_cause=False, has_mesh=True),
        admission.Query((run,)),
        admission.Progress((("shop", 1, run, 5),), may_be_behind=True),
        admission.Summary(has_overrun=True, members=("a", "b"), greatest=(("shop", 1, run, 5),)),
    )
    return [admission.encode_message(message) for message in messages]


def _admission(data: bytes) -> None:
    with suppress(CodecError):
        message = admission.decode_message(data)
        assert message == admission.decode_message(admission.encode_message(message))


TARGETS: Final = (
    Target("gossip_packet", ("gossip.",), _gossip_packets, _gossip_packet),
    Target("gossip_stream", ("gossip.",), _gossip_streams, _gossip_stream),
    Target("link_session", ("crdtmesh.links.",), _sessions, _session),
    Target("bases", ("crdtmesh.replication.", "crdtmesh.crdts.core."), _base_messages, _bases),
    Target("admission", ("crdtmesh.replication.ended_runs.",), _admission_seeds, _admission),
    Target("replication", ("crdtmesh.replication.", "crdtmesh.crdts."), _replications, _replication),
    Target(
        "rights_request",
        ("crdtmesh.runtime.rights.exchange", "crdtmesh.crdts.core.scalars"),
        _rights_request_seeds,
        _rights_request,
    ),
    Target(
        "silences",
        ("crdtmesh.runtime.liveness.failure_detector",),
        lambda: [encode_silences({"n1": 2_250, "n2": 0})],
        _silences,
    ),
    Target(
        "call_query",
        ("crdtmesh.runtime.durable.listing.",),
        lambda: [encode_query(Selection(after=START), 9)],
        parse_query,
    ),
    Target(
        "page_token",
        ("crdtmesh.runtime.durable.listing.",),
        lambda: [START.token().encode()],
        lambda data: parse_token(data.decode("utf-8", "replace")),
    ),
    Target(
        "row_block",
        ("crdtmesh.replication.state.entries.pack", "crdtmesh.replication.state.shards.packed_joins"),
        _row_blocks,
        _row_block,
    ),
    Target("mdns_aliases", ("gossip.discovery.mdns",), lambda: [b"10.0.0.2,fd00::2"], _mdns_aliases),
    Target("peer_calls", ("crdtmesh.runtime.routing.peer_codec",), _peer_call_seeds, _peer_calls),
    Target(
        "mesh_tag",
        ("crdtmesh.node.mesh_tag",),
        lambda: [MeshTag(cluster="c", start_id=bytes(16), link_port=1, grpc_port=2).encode().encode()],
        lambda data: decode_tag(data.decode("utf-8", "replace")),
    ),
)
