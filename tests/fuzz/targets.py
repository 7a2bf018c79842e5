"""Fuzz targets for every parser of external bytes.

Each target catches the errors that its parser declares. Any other exception is a failure.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cache
from random import Random
from typing import Any, Final

from google.protobuf.message import DecodeError as ProtobufError
from pycrdt import Doc, Map, Text, XmlElement, XmlFragment, XmlText

from crdtmesh.common.cron_times import CronInvalid, parse_cron
from crdtmesh.common.database_urls import DatabaseUrl
from crdtmesh.common.retry_policy import parse_policies
from crdtmesh.controller import render
from crdtmesh.controller.fields import Rejected
from crdtmesh.crdts import registry
from crdtmesh.crdts.core import deltas
from crdtmesh.crdts.core.dots import ReplicaTable
from crdtmesh.crdts.core.operations import Operation
from crdtmesh.crdts.errors import CodecError, CrdtError, InvalidOperation
from crdtmesh.crdts.state import State
from crdtmesh.crdts.yjs.library.sequence import Sequence
from crdtmesh.crdts.yjs.y_document import Y_DOCUMENT
from crdtmesh.crdts.yjs.yjs_merging import merged
from crdtmesh.crdts.yjs.yjs_updates import pack, parse
from crdtmesh.crdts.yjs.yjs_waiting import Waiting
from crdtmesh.edge.adapters import registration
from crdtmesh.edge.adapters.turn_messages import BadAnswer, decode_answer
from crdtmesh.edge.documents import messages
from crdtmesh.edge.documents.awareness import ClientState, pack_states, read_states
from crdtmesh.edge.documents.encoding import Malformed as MalformedMessage
from crdtmesh.edge.documents.encoding import pack_text
from crdtmesh.edge.documents.frames import BadFrame, FrameReader, frame_of
from crdtmesh.edge.http_api.request import read_head
from crdtmesh.edge.policies import Policy
from crdtmesh.edge.user_functions.response import AnswerReader, MalformedAnswer
from crdtmesh.errors import ConfigError
from crdtmesh.identity.errors import IdentityError
from crdtmesh.identity.invitations import Token
from crdtmesh.identity.keys import encode_keys, parse_keys
from crdtmesh.identity.names import parse as parse_name
from crdtmesh.links.errors import CloseReason
from crdtmesh.links.frames import Channel, FrameEncoder
from crdtmesh.links.options import LinkIdentity, LinkOptions
from crdtmesh.links.session import LinkSession
from crdtmesh.links.states import HelloReceived
from crdtmesh.node.mesh_tag import MeshTag
from crdtmesh.node.mesh_tag import decode as decode_tag
from crdtmesh.replication.errors import TokenInvalid
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.errors import ErrorCode, Outcome, RegistrationRefused
from crdtmesh.runtime.messages import CallFailure, ReplyColumns, StateUpdate
from crdtmesh.runtime.routing.peer_codec import Malformed, encode_calls, encode_replies
from crdtmesh.runtime.routing.peer_codec import decode as decode_peer
from crdtmesh.wire import values
from crdtmesh.wire.gen.crdtmesh.v1 import values_pb2
from crdtmesh.wire.gen.spawn.actors import protocol_pb2
from gossip.codec import encode
from gossip.config import LAN
from gossip.identity import Endpoint, NodeName, address_of
from gossip.messages import Ack, Alive, Dead, IndirectPing, Nack, Ping, Suspect, User
from gossip.packets import compound, wrap_compressed
from gossip.serf.config import SerfConfig
from gossip.serf.layer import Serf
from gossip.serf.messages import EventMessage, Intent
from gossip.serf.messages import encode as encode_serf
from gossip.streams import encode_for_stream
from gossip.swim import Swim
from tests.unit.crdtmesh.replication.mesh import LIST, Mesh, add, remove

__all__ = ["TARGETS", "Target"]

HOME: Final = Endpoint("10.0.0.1", 7946)
AWAY: Final = Endpoint("10.0.0.9", 7946)
VERSIONS: Final = bytes([1, 5, 2, 2, 5, 4])
LINKS: Final = LinkOptions()
ACTOR: Final = ActorAddress("shop", "list")
# Each CRDT type supports some of these operations.
_OPERATIONS: Final = (
    Operation("add", ("milk",)),
    Operation("increment", (3,)),
    Operation("set", ("x",)),
    Operation("set", (5,)),
    Operation("put", ("k", "v")),
    Operation("put", ("k", ("v",))),
    Operation("enable", ()),
    Operation("insert", (0, "ab")),
    Operation("vote", ("yes",)),
)


@dataclass(frozen=True, slots=True)
class Target:
    """One parser to fuzz.

    Attributes:
        name: names the target and its corpus.
        modules: the modules whose line coverage guides the fuzzer.
        seeds: valid inputs.
        run: parses one input.
    """

    name: str
    modules: tuple[str, ...]
    seeds: Callable[[], list[bytes]]
    run: Callable[[bytes], object]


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
    return payloads


def _delta(data: bytes) -> None:
    names = list(registry.names())
    if not data:
        return
    data_type, table = registry.get(names[data[0] % len(names)]), ReplicaTable(capacity=8)
    try:
        delta = deltas.decode_delta(data_type, data[1:], table)
    except CodecError:
        return
    assert all(dot in delta.context for dot in data_type.dots(delta.store))
    data_type.value(delta.store)
    again = deltas.encode_delta(data_type, delta)
    assert delta == deltas.decode_delta(data_type, again, table)


def _deltas() -> list[bytes]:
    """Returns a small encoded state of each type, prefixed with its type byte."""
    made = []
    for number, name in enumerate(registry.names()):
        data_type, table = registry.get(name), ReplicaTable()
        state = State(data_type, table, replica_id=b"a" * 16)
        for operation in _OPERATIONS:
            with suppress(CrdtError, TypeError, ValueError):
                state.apply(operation, now_ms=1)
        made.append(bytes((number,)) + state.encode())
    return made


def _text(data: bytes) -> None:
    sequence = Sequence(1)
    sequence.insert(0, "abc")
    half = len(data) // 2
    for part in (data, data[:half], data[half:]):
        with suppress(CodecError):
            sequence.apply(part)
            Sequence.begins(part)
    str(sequence)


def _texts() -> list[bytes]:
    sequence = Sequence(7)
    return [sequence.insert(0, "hello"), sequence.insert(2, "ä€𝄞"), sequence.delete(1, 3)]


def _document(data: bytes) -> None:
    """Input that our parser accepts must be safe for the library, both alone and merged with its document."""
    [whole] = _documents()
    with suppress(CodecError):
        document: Doc[Any] = Doc(client_id=1)
        waiting = Waiting()
        document.apply_update(pack(merged([parse(data), parse(whole)])))
        document = Doc(client_id=1)
        for update in (data, whole):
            ready = waiting.take(update)
            if ready is not None:
                document.apply_update(ready)
    _rewritten(data, whole)


def _rewritten(*updates: bytes) -> None:
    """Rewriting a document must preserve its content, for any input."""
    table = ReplicaTable()
    states: list[State[Any]] = [State(Y_DOCUMENT, table, replica_id=bytes([name]) * 16) for name in b"abc"]
    for state, update in zip(states, updates, strict=False):
        with suppress(InvalidOperation):
            state.apply(Operation("merge", (update,)))
        states[-1].join(state)
    before = states[-1].value
    states[-1].apply(Operation("rewrite"))
    assert before == states[-1].value


@cache
def _documents() -> list[bytes]:
    document: Any = Doc({"t": Text("hé😀"), "m": Map({"k": [1.5, b"b", None]}), "x": XmlFragment()}, client_id=7)
    document["x"].children.append(XmlElement("p", {"class": "c"}, [XmlText("word")]))
    document["t"].format(0, 1, {"bold": True})
    document["t"].insert_embed(0, {"image": "i"})
    del document["t"][0:1]
    document["m"]["inner"] = Doc(guid="g")
    return [document.get_update()]


def _session_token(data: bytes) -> None:
    mesh = Mesh("a")
    mesh.update("a", LIST, add("milk"))
    with suppress(TokenInvalid):
        mesh["a"].replica.await_token(data, ticket="t", timeout_ns=1, now_ns=0)


def _session_tokens() -> list[bytes]:
    mesh = Mesh("a")
    mesh.update("a", LIST, add("milk"))
    return [mesh["a"].replica.token(LIST)]


def _peer_calls(data: bytes) -> None:
    with suppress(Malformed):
        decode_peer(data)


def _peer_call_seeds() -> list[bytes]:
    columns = ReplyColumns()
    columns.ids, columns.type_urls, columns.payloads = [1], ["t"], [b"p"]
    columns.failures = [CallFailure(2, ErrorCode.TIMEOUT, Outcome.UNKNOWN, "late")]
    return [encode_calls([(1, ACTOR, "add", "t", b"p", 5, None)], [3]), encode_replies(columns)]


def _mutations(data: bytes) -> None:
    with suppress(CodecError, CrdtError):
        values.mutations_from_bytes(data)


def _registration(data: bytes) -> None:
    with suppress(ProtobufError, RegistrationRefused):
        registration.definitions_from(protocol_pb2.RegistrationRequest.FromString(data))


def _registrations() -> list[bytes]:
    request = protocol_pb2.RegistrationRequest()
    request.actor_system.name = "shop"
    actor = request.actor_system.registry.actors["list"]
    actor.id.name, actor.id.system = "list", "shop"
    actor.actions.add(name="add")
    actor.settings.stateful = True
    actor.metadata.tags["crdtmesh.type"] = "ORSet"
    return [request.SerializeToString()]


def _turn_answer(data: bytes) -> None:
    with suppress(BadAnswer):
        decode_answer(data, actor=ACTOR, state=StateUpdate(ACTOR, "PNCounter", True, 0), wall_ms=0)


def _turn_answers() -> list[bytes]:
    answer = protocol_pb2.ActorInvocationResponse(actor_name="list", actor_system="shop")
    answer.updated_context.state.type_url = "type.googleapis.com/crdtmesh.v1.Mutations"
    answer.updated_context.state.value = values_pb2.Mutations().SerializeToString()
    answer.workflow.effects.add().request.action_name = "other"
    return [answer.SerializeToString()]


def _http_answer(data: bytes) -> None:
    with suppress(MalformedAnswer):
        reader = AnswerReader(body_size_bytes_max=1_024)
        if reader.receive(data) is None:
            reader.receive_eof()


def _editor(data: bytes) -> None:
    whole, pieces = ([*_frames(data, size)] for size in (len(data) or 1, 3))
    assert whole == pieces, "what a client says depends on how it comes"
    for message in whole:
        with suppress(MalformedMessage, CodecError):
            for each in messages.read_all(message):
                if isinstance(each, messages.Presence):
                    read_states(each.update)
        with suppress(MalformedMessage, CodecError):
            messages.read_keyed(message)


def _frames(data: bytes, size: int) -> Iterator[bytes]:
    """Parses an editor's byte stream in chunks of this size."""
    reader = FrameReader(1_024)
    with suppress(BadFrame):
        for at in range(0, len(data), size):
            for _, content in reader.read(data[at : at + size]):
                yield content


def _editors() -> list[bytes]:
    """Seed frames with an all-zero mask, so that mutating a frame mutates the message in the same way."""
    presence = messages.presence(pack_states([ClientState(1, 2, '{"name":"Ann"}')]))
    said = [messages.ask(b"\0"), messages.change(b"\0\0"), presence, pack_text("shop/list") + messages.ask(b"\0")]
    frames = [frame_of(each) for each in said]
    return [bytes((each[0], each[1] | 0x80)) + bytes(4) + each[2:] for each in frames]


def _token(data: bytes) -> None:
    with suppress(IdentityError):
        Token.decode(data.decode("latin-1"))


def _token_seeds() -> list[bytes]:
    token = Token(
        address="10.0.0.1:7948", fingerprint="ab" * 32, cluster="c", id="00" * 8, secret="11" * 16, expires_s=9
    )
    return [token.encode().encode()]


def _keys(data: bytes) -> None:
    with suppress(IdentityError):
        parse_keys(data)


def _policy(data: bytes) -> None:
    with suppress(ConfigError):
        Policy.parse("p", data.decode("utf-8", "replace"))


_RESOURCES: Final = b"""apiVersion: spawn-eigr.io/v1
kind: ActorHost
metadata: {name: shop, annotations: {spawn-eigr.io/app-port: "8091"}}
spec: {host: {image: shop, ports: [{containerPort: 80}]}, replicas: 3, autoscaler: {max: 5}}
"""


def _resources(data: bytes) -> None:
    with suppress(Rejected):
        render.as_yaml(render.render(render.read_documents(data), node_image="crdtmesh").objects)


def _cron(data):
    with suppress(CronInvalid):
        parse_cron(data.decode("utf-8", "replace")).after(1_774_746_000_000)  # the night of a clock change


def _retry_policies(data):
    with suppress(ValueError):
        parse_policies(data.decode("utf-8", "replace"))


def _database_url(data):
    with suppress(ValueError):
        DatabaseUrl.parse(data.decode("utf-8", "replace")).text()


TARGETS: Final = (
    Target(
        "database_url",
        ("crdtmesh.common.database_urls",),
        lambda: [b"postgresql://mesh:p%40ss@[::1]:5432/mesh?sslmode=require", b"mariadb://db/mesh?connect_timeout=5"],
        _database_url,
    ),
    Target(
        "cron",
        ("crdtmesh.common.cron_",),
        lambda: [b"CRON_TZ=Europe/Berlin 0 30 2 ? * SAT-SUN", b"*/5 22-2 1,L * 5#2", b"@every 1h30m", b"@daily"],
        _cron,
    ),
    Target("retry_policies", ("crdtmesh.common.retry_policy",), lambda: [b'{"a":[5,1000,9000]}'], _retry_policies),
    Target("kubernetes_resources", ("crdtmesh.controller.",), lambda: [_RESOURCES], _resources),
    Target("gossip_packet", ("gossip.",), _gossip_packets, _gossip_packet),
    Target("gossip_stream", ("gossip.",), _gossip_streams, _gossip_stream),
    Target("link_session", ("crdtmesh.links.",), _sessions, _session),
    Target("replication", ("crdtmesh.replication.", "crdtmesh.crdts."), _replications, _replication),
    Target("delta", ("crdtmesh.crdts.",), _deltas, _delta),
    Target("document", ("crdtmesh.crdts.yjs_",), _documents, _document),
    Target("text", ("crdtmesh.crdts.yjs.library.", "crdtmesh.crdts.yjs.text_updates"), _texts, _text),
    Target(
        "session_token",
        ("crdtmesh.replication.quorum.session_tokens", "crdtmesh.crdts.core.reader"),
        _session_tokens,
        _session_token,
    ),
    Target("peer_calls", ("crdtmesh.runtime.routing.peer_codec",), _peer_call_seeds, _peer_calls),
    Target("mutations", ("crdtmesh.wire.values",), lambda: [b"\x0a\x05\x0a\x03add"], _mutations),
    Target("registration", ("crdtmesh.edge.adapters.registration",), _registrations, _registration),
    Target("turn_answer", ("crdtmesh.wire.",), _turn_answers, _turn_answer),
    Target(
        "http_answer",
        ("crdtmesh.edge.user_functions.response",),
        lambda: [
            b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi",
            b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\n\r\n",
        ],
        _http_answer,
    ),
    Target(
        "http_request",
        ("crdtmesh.edge.http_api.request",),
        lambda: [b"POST /api/v1/system HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 2\r\n\r\nhi"],
        lambda data: read_head(data, body_size_bytes_max=1_024),
    ),
    Target("editor", ("crdtmesh.edge.documents.",), _editors, _editor),
    Target("invitation", ("crdtmesh.identity.invitations",), _token_seeds, _token),
    Target("gossip_keys", ("crdtmesh.identity.keys",), lambda: [encode_keys([bytes(32)]), b'["AAAA"]'], _keys),
    Target("policy", ("crdtmesh.edge.policies",), lambda: [b"type: allow\nactors: a*, b\nactions: *\n# x\n"], _policy),
    Target(
        "mesh_tag",
        ("crdtmesh.node.mesh_tag",),
        lambda: [MeshTag(cluster="c", start_id=bytes(16), link_port=1, grpc_port=2).encode().encode()],
        lambda data: decode_tag(data.decode("utf-8", "replace")),
    ),
    Target(
        "certificate_name",
        ("crdtmesh.identity.names",),
        lambda: [b"spiffe://home/node/kitchen"],
        lambda data: parse_name(data.decode("utf-8", "replace")),
    ),
)
