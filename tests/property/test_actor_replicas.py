"""`Replicas` behaves like nodes: the same history gives the same replies and states on the production cores."""

import asyncio
import contextlib
import itertools
import random
from collections import deque

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from crdtmesh.edge.grpc_api.hosts.host_stream import HostStream
from crdtmesh.edge.unary_calls import PendingCalls
from crdtmesh.engine.engine import Engine
from crdtmesh.node.cores import encode_state
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey
from crdtmesh.replication.replica import Replica
from crdtmesh.runtime.address import ActorAddress, state_key
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.runtime.options import RuntimeOptions
from crdtmesh.runtime.placement.placement import Placement
from crdtmesh.runtime.refusals import for_caller
from crdtmesh.runtime.runtime import Runtime
from crdtmesh.sdk import CallError, Context, JsonDocument, ORSet, RightsUnreachable, System, Text, action
from crdtmesh.sdk.actors.calls.called_action import action_of
from crdtmesh.sdk.errors import error_for
from crdtmesh.sdk.host.calls import HostCalls
from crdtmesh.testing import Replicas
from crdtmesh.testing.partitions.replica import CALL_MS
from crdtmesh.testing.partitions.replicas import START, find_spec, replica_id_of, replica_names
from crdtmesh.testing.partitions.steps import Exchange, actions_of, plans
from crdtmesh.testing.system.channel import Channel
from crdtmesh.testing.system.kit import _hosting
from crdtmesh.testing.system.node import Clock, _Hosts
from crdtmesh.wire import payloads
from tests.unit.crdtmesh.replication.mesh import after_load
from tests.unit.crdtmesh.testing.partitions import mistakes

NAMES = replica_names(3)

editors = System("shop")


@editors.actor("queue", state=JsonDocument)
class Queue:
    @action
    def push(self, ctx: Context[JsonDocument], item: int) -> None:
        ctx.state.setdefault("items", []).insert(0, item)

    @action
    def pop(self, ctx: Context[JsonDocument]) -> int:
        return ctx.state["items"].pop()


@editors.actor("note", state=Text)
class Note:
    @action
    def write(self, ctx: Context[Text], word: str) -> str:
        ctx.state.insert(len(ctx.state.value) // 2, word)
        return ctx.state.value


@editors.actor("guests", state=ORSet)
class Guests:
    @action
    def toggle(self, ctx: Context[ORSet[str]], guest: str) -> list[str]:
        (ctx.state.remove if guest in ctx.state else ctx.state.add)(guest)
        return sorted(ctx.state)


ACTORS = [(mistakes.system, actor) for mistake in mistakes.MISTAKES.values() for actor in mistake[:2]]
ACTORS += [(editors, Queue), (editors, Note), (editors, Guests)]


class Node:
    """A production engine in memory, whose messages wait in `sent`."""

    def __init__(self, name, sent):
        self.name = name
        self.wall_ms = 0
        self.clock = Clock(0)
        replica_id = replica_id_of(name)
        options = {"node": name, "replica_id": replica_id, "rng": random.Random(0), "now_ns": 0, "wall_ms": 0}
        self.replica = after_load(Replica(ReplicationOptions(), **options))
        self.replica.load(())
        placement = Placement(name, replica_id)
        runtime = Runtime(
            RuntimeOptions(), placement=placement, replica=self.replica, encode_state=encode_state, now_ns=0
        )
        runtime.upgrade.latch()
        self.engine = Engine(
            self.replica,
            runtime,
            write=lambda seq, _: asyncio.get_running_loop().call_soon(self.engine.persisted, seq, None),
            send=lambda *message: sent.append((name, *message)) is None,
            clock_ns=self.clock.now_ns,
            wall_ms=lambda: self.wall_ms,
        )
        self.calls = PendingCalls(self.engine)

    async def call(self, address, action, type_url, payload):
        """Moves the monotonic clock meanwhile, because a sale may wait for the rights of unreachable peers."""
        call = self.calls.invoke(address, action, type_url=type_url, payload=payload, extra=None, timeout_ms=0)
        reply = asyncio.ensure_future(call)
        while not reply.done():
            self.clock.advance(100)
            await self.engine.flushed()
        return reply.result()

    def connect(self):
        return Channel({"crdtmesh.v1.ActorHost": _Hosts(self.engine, HostStream)})


async def exchange(nodes, sent):
    """Links nodes until anti-entropy has made them equal. Their wall clocks stand still meanwhile."""
    pairs = list(itertools.permutations(nodes.values(), 2))
    for node, peer in pairs:
        node.engine.peer_up(peer.name)
    while len({node.replica.digest("shop") for node in nodes.values()}) > 1:
        for node in nodes.values():
            node.clock.advance(50)
            await node.engine.flushed()
        while sent:
            source, target, channel, payload = sent.popleft()
            nodes[target].engine.peer_message(source, channel, payload)
    for node, peer in pairs:
        node.engine.peer_down(peer.name)
    sent.clear()


async def on_nodes(system, spec, plan):
    address = ActorAddress("shop", "instance", spec.name) if spec.is_template else ActorAddress("shop", spec.name)
    sent, replies = deque(), []
    nodes = {name: Node(name, sent) for name in NAMES}
    now_ms = round(START.timestamp() * 1_000)
    async with contextlib.AsyncExitStack() as stack:
        for node in nodes.values():
            stack.callback(node.engine.close)
            await stack.enter_async_context(_hosting(system, node, HostCalls("127.0.0.1:1")))
        for step in plan.steps:
            now_ms += 0 if isinstance(step, Exchange) else CALL_MS
            for name, node in nodes.items():
                node.wall_ms = now_ms + plan.skews_s[name] * 1_000
            if isinstance(step, Exchange):
                await exchange({name: nodes[name] for name in step.replicas}, sent)
                continue
            argument = action_of(spec.actor_class, step.action).argument((), dict(step.arguments))
            reply = await nodes[step.replica].call(address, step.action, *payloads.encode(argument))
            replies.append(describe(error_of(reply)) if isinstance(reply, CallFailure) else payloads.decode(*reply))
        key = EntryKey("shop", state_key(address), spec.state.type_name)
        return replies, [as_read(spec, node.replica.read(key)) for node in nodes.values()]


def error_of(reply):
    failure = for_caller(reply)
    return error_for(failure.code.name.lower(), failure.message, failure.outcome.name.lower(), failure.refusal)


def describe(error):
    """A node's message about unreachable rights names the nodes that have them, so it is not compared."""
    return type(error), error.outcome, "" if isinstance(error, RightsUnreachable) else str(error)


def as_read(spec, entry):
    state = spec.state()
    if entry is not None:
        state.load_value(entry.value())
    return state.value


async def on_replicas(system, actor, plan):
    replies = []
    async with Replicas(system, actor) as replicas:
        for name, skew_s in plan.skews_s.items():
            replicas.skew(name, skew_s)
        for step in plan.steps:
            if isinstance(step, Exchange):
                replicas.exchange(*step.replicas)
                continue
            try:
                replies.append(await getattr(replicas.at(step.replica), step.action)(**step.arguments))
            except CallError as error:
                replies.append(describe(error))
        return replies, [replicas.state(name).value for name in NAMES]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("system", "actor"), ACTORS, ids=[actor.__name__ for _, actor in ACTORS])
@settings(max_examples=10)
@given(data=st.data())
def test_history_has_the_same_replies_and_states_on_production_nodes(system, actor, data):
    spec = find_spec(system, actor, "")
    plan = data.draw(plans(actions_of(spec, None), {}, NAMES, is_thorough=False))
    assert asyncio.run(on_nodes(system, spec, plan)) == asyncio.run(on_replicas(system, actor, plan))
