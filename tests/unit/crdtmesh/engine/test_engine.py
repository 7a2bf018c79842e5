"""The engine with real cores, and a disk whose commits the test completes."""

from __future__ import annotations

import asyncio
import random
import threading
import time

import pytest

from crdtmesh.crdts.core.operations import Operation
from crdtmesh.edge.grpc_api.actors.subscription import Subscription
from crdtmesh.engine.ports import CommitLost
from crdtmesh.engine.watch_streams import WatchEnded, WatchStream
from crdtmesh.links.frames import Channel
from crdtmesh.replication.errors import TokenInvalid
from crdtmesh.replication.levels import voters_key
from crdtmesh.replication.offloaded_updates import OffloadedUpdate
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.outputs import EntryKey, SendTo
from crdtmesh.replication.replica import Replica
from crdtmesh.replication.update import Update
from crdtmesh.replication.watch.subscription import Selection
from crdtmesh.replication.watch.watches import WatchRefused
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import ActorDefinition
from crdtmesh.runtime.errors import ShuttingDown
from crdtmesh.runtime.messages import STATE_CHANGED, ChannelMessage, TurnColumns, TurnEffects
from crdtmesh.runtime.runtime import Runtime
from crdtmesh.runtime.topics.subscribers import Topic
from crdtmesh.runtime.workflow import Route, RouteKind, Workflow
from tests.unit.crdtmesh.engine.engine_helpers import KEY, Bench
from tests.unit.crdtmesh.replication.mesh import after_load
from tests.waits import HANG_S


@pytest.fixture
async def bench() -> Bench:
    return Bench()


def push_of(replica_id: bytes) -> bytes:
    peer = after_load(
        Replica(ReplicationOptions(), node="b", replica_id=replica_id, rng=random.Random(1), now_ns=0, wall_ms=1_000)
    )
    peer.peer_up("a", now_ns=0)
    peer.update(KEY, (Operation("increment", (1,)),), ticket=None, wall_ms=1_000)
    outputs = peer.take_outgoing()
    peer.persisted(1, now_ns=0)
    outputs += peer.take_outgoing()
    (push,) = [output.payload for output in outputs if isinstance(output, SendTo) and not output.is_repair]
    return push


async def take_push(bench: Bench) -> None:
    """Delivers a peer's update, which the node writes to disk without anybody waiting for the commit."""
    push = push_of(b"b" * 16)
    bench.engine.peer_up("b")
    await bench.engine.flushed()
    bench.engine.persisted(bench.written[-1], None)
    await bench.engine.flushed()
    bench.engine.peer_message("b", Channel.REPLICATION, push)
    bench.engine.replica.settle()
    await bench.engine.flushed()


async def test_duplicated_replica_id_is_renewed_before_earlier_events_cause_writes(bench: Bench) -> None:
    engine, replica = bench.engine, bench.engine.replica
    reactions = KEY._replace(key="reactions")

    def react(key: EntryKey) -> None:
        if key == KEY:
            replica.update(reactions, (Operation("increment", (1,)),), ticket=None, wall_ms=1_000)

    engine.hooks.changed = react
    engine.hooks.identity_needed = lambda: replica.renew_replica_id(b"n" * 16)
    for peer, replica_id in {"b": b"b" * 16, "copy": replica.replica_id}.items():
        replica.peer_up(peer, now_ns=0)
        engine.peer_message(peer, Channel.REPLICATION, push_of(replica_id))
    engine.woken()

    assert b"n" * 16 == replica.replica_id
    assert 2 == replica.peek(reactions).value()


async def test_a_reply_waits_for_the_disk(bench: Bench) -> None:
    bench.update(5)
    await bench.engine.flushed()

    assert [1] == bench.written
    assert [] == bench.replies

    bench.engine.persisted(1, None)
    await bench.engine.flushed()

    assert [(1, STATE_CHANGED, b"5")] == bench.replies


async def test_reply_to_an_update_omits_the_value_if_it_is_not_wanted(bench: Bench) -> None:
    update = Update(KEY, (Operation("increment", (5,)),), wants_value=False)
    bench.engine.woken().update(bench.engine.open_caller(bench), 1, update)
    await bench.engine.flushed()
    bench.engine.persisted(bench.written[-1], None)
    await bench.engine.flushed()

    assert [(1, STATE_CHANGED, b"")] == bench.replies


@pytest.mark.stand_in
async def test_runtime_receives_state_changes_before_its_next_command(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    told: list[EntryKey] = []
    monkeypatch.setattr(Runtime, "state_changed", lambda _, key, *rest: told.append(key))
    bench.engine.replica.update(KEY, (Operation("increment", (1,)),), ticket=None, wall_ms=1_000)
    bench.engine.woken()
    assert KEY in told


async def test_other_calls_are_served_while_a_large_update_is_offloaded(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    may_end, work = threading.Event(), OffloadedUpdate.work

    def wait_and_work(update: OffloadedUpdate) -> None:
        may_end.wait()
        work(update)

    monkeypatch.setattr(OffloadedUpdate, "work", wait_and_work)
    key, operations = EntryKey("shops", "letter", "JsonDocument"), (Operation("set", (["l"], tuple(range(99)))),)
    update = Update(key, operations)
    worked_out = asyncio.create_task(bench.engine.requests.precompute(update))
    await asyncio.sleep(0)
    try:
        bench.update(5)
        await bench.engine.flushed()
        bench.engine.persisted(bench.written[-1], None)
        await bench.engine.flushed()
    finally:
        may_end.set()  # otherwise the interpreter waits for the thread at exit

    assert [(1, STATE_CHANGED, b"5")] == bench.replies
    await worked_out
    assert isinstance(update.precomputed, OffloadedUpdate)
    bench.engine.close()


async def test_update_without_a_turn_takes_one_engine_pass(bench: Bench) -> None:
    bench.update(5)
    await bench.engine.flushed()
    bench.engine.commits.finished(1, None)
    for _ in range(3):
        await asyncio.sleep(0)

    assert [(1, STATE_CHANGED, b"5")] == bench.replies
    assert 1 == bench.engine.counters.turns
    assert 1 == bench.engine.counters.calls


async def test_push_of_an_update_without_a_turn_needs_no_further_pass(bench: Bench) -> None:
    bench.update(5)
    await bench.engine.flushed()
    bench.engine.replica._kernel.outbox.up("b")  # with `peer_up`, the node would first have to catch up with the peer
    turns = bench.engine.counters.turns
    bench.engine.commits.finished(bench.written[-1], None)
    await asyncio.sleep(0)

    assert [(1, STATE_CHANGED, b"5")] == bench.replies
    assert ("b", Channel.REPLICATION) in bench.sent
    assert turns == bench.engine.counters.turns


async def test_commit_of_an_update_without_a_turn_also_releases_its_push_and_other_waiters(bench: Bench) -> None:
    bench.engine.peer_up("b")
    bench.update(5)
    read = asyncio.create_task(bench.engine.committed())
    await bench.engine.flushed()
    await bench.engine.flushed()
    bench.engine.commits.finished(bench.written[-1], None)
    async with asyncio.timeout(HANG_S):
        await read

    assert [(1, STATE_CHANGED, b"5")] == bench.replies
    assert ("b", Channel.REPLICATION) in bench.sent


async def test_commit_without_waiters_causes_no_engine_pass(bench: Bench) -> None:
    bench.engine.replica.update(KEY, (Operation("increment", (1,)),), ticket=None, wall_ms=1_000)
    await bench.engine.flushed()
    turns = bench.engine.counters.turns
    bench.engine.persisted(bench.written[-1], None)
    await asyncio.sleep(0)
    await asyncio.sleep(0)

    assert turns == bench.engine.counters.turns


async def test_commit_without_waiters_does_not_wake_the_loop(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    woken: list[object] = []
    loop = asyncio.get_running_loop()
    monkeypatch.setattr(loop, "call_soon_threadsafe", lambda call, *arguments: woken.append(arguments))
    await take_push(bench)
    seq = bench.written[-1]
    bench.engine.commits.finished(seq, None)

    assert not bench.engine.replica.is_settled
    assert [] == woken

    bench.update(1)
    await bench.engine.flushed()
    bench.engine.commits.finished(seq + 1, None)

    assert [(seq + 1, None)] == woken


async def test_waiting_for_a_finished_but_unreported_commit_needs_no_engine_pass(bench: Bench) -> None:
    await take_push(bench)
    bench.engine.commits.finished(bench.written[-1], None)
    turns = bench.engine.counters.turns
    await bench.engine.committed()

    assert turns == bench.engine.counters.turns


@pytest.mark.stand_in
async def test_commit_that_finishes_during_the_pass_that_starts_waiting_is_reported(bench: Bench) -> None:
    await take_push(bench)
    is_awaited = type(bench.engine.replica).awaits_disk

    def finish_first(replica: Replica) -> bool:
        """Completes the commit just before the loop iteration reports that it is awaited."""
        bench.engine.commits.finished(bench.written[-1], None)
        return bool(is_awaited.__get__(replica))

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Replica, "awaits_disk", property(finish_first))
        async with asyncio.timeout(HANG_S):
            await bench.engine.committed()


async def test_committed_state_is_readable_without_an_engine_pass(bench: Bench) -> None:
    await bench.engine.flushed()
    turns = bench.engine.counters.turns
    await bench.engine.committed()

    assert turns == bench.engine.counters.turns


async def test_updates_of_one_loop_iteration_share_one_commit(bench: Bench) -> None:
    for number in range(10):
        bench.update(1, number)
    await bench.engine.flushed()

    assert [1] == bench.written


async def test_a_push_waits_for_the_disk_and_goes_to_every_peer(bench: Bench) -> None:
    for peer in ("b", "c"):
        bench.engine.peer_up(peer)
    await bench.engine.flushed()
    bench.sent.clear()
    bench.update(5)
    await bench.engine.flushed()

    assert [] == [peer for peer, channel in bench.sent if channel is Channel.REPLICATION]

    bench.engine.persisted(bench.written[-1], None)
    await bench.engine.flushed()

    assert {"b", "c"} == {peer for peer, channel in bench.sent if channel is Channel.REPLICATION}


async def test_a_peer_whose_link_refuses_a_push_is_repaired_later(bench: Bench) -> None:
    bench.engine.peer_up("b")
    await bench.engine.flushed()
    bench.takes = False
    bench.update(5)
    await bench.engine.flushed()
    bench.engine.persisted(1, None)
    await bench.engine.flushed()

    assert frozenset({"b"}) == bench.engine.replica.lagging


async def test_after_a_failed_commit_nothing_is_acknowledged(bench: Bench) -> None:
    told: list[str] = []
    bench.engine.hooks.read_only = told.append
    bench.update(5)
    await bench.engine.flushed()
    bench.engine.persisted(1, "disk full")
    await bench.engine.flushed()

    assert ["disk full"] == told
    assert ([], [1]) == (bench.replies, bench.failures)
    with pytest.raises(CommitLost):
        await bench.engine.committed()


class HandedOut:
    """A fake host that records the actors of its turns, and the last turn number."""

    def __init__(self) -> None:
        self.actors: list[str] = []
        self.turn = 0

    def deliver_turns(self, columns: TurnColumns) -> None:
        self.actors += [actor.name for actor in columns.actors]
        self.turn = columns.turns[-1]

    def deliver_notice(self, message: str) -> None:
        raise AssertionError(message)


async def rest() -> None:
    """Lets the engine run until it is idle."""
    for _ in range(20):
        await asyncio.sleep(0)


async def test_only_connected_local_hosts_with_actors_are_counted_as_local(bench: Bench) -> None:
    engine = bench.engine
    actors = [ActorDefinition(address=ActorAddress("shops", "till"), actions=frozenset({"go"}))]
    engine.open_host(HandedOut(), actors)
    engine.open_host(HandedOut(), [], is_local=True)
    assert 0 == engine.local_hosts

    local = engine.open_host(HandedOut(), actors, is_local=True)
    assert 1 == engine.local_hosts
    engine.close_host(local)
    assert 0 == engine.local_hosts


async def test_forwarded_call_starts_without_waiting_for_another_input(bench: Bench) -> None:
    """The reply has nothing to wait for, so it is sent at the end of the iteration. Then a one-node quorum is asked."""
    engine, sink = bench.engine, HandedOut()
    engine.replica.update(voters_key("shops"), [Operation("add", ("a",))], ticket=None, wall_ms=1_000)
    named = [ActorAddress("shops", name) for name in ("first", "second")]
    actions = frozenset({"go"})
    host = engine.open_host(sink, [ActorDefinition(address=each, is_stateful=True, actions=actions) for each in named])
    engine.woken().invoke(engine.open_caller(bench), [(1, named[0], "go", "", b"", 0, None)])
    await rest()
    engine.persisted(bench.written[-1], None)
    await rest()
    assert ["first"] == sink.actors
    forward = Workflow((), None, Route(RouteKind.FORWARD, "second", "go", ()))
    engine.host_answered(host, [(sink.turn, "", b"", TurnEffects(workflow=forward))], ())
    await rest()
    assert ["first", "second"] == sink.actors


async def test_engine_with_a_failed_disk_stays_idle_while_a_quorum_request_is_open(bench: Bench) -> None:
    both = [Operation("add", (name,)) for name in ("a", "b")]
    bench.engine.replica.update(voters_key("shops"), both, ticket=None, wall_ms=1_000)
    await bench.engine.flushed()
    bench.engine.persisted(bench.written[-1], "disk full")
    await bench.engine.flushed()
    asking = asyncio.create_task(
        bench.engine.requests.prepare(EntryKey("shops", "lock", "LWWRegister"), timeout_ns=10**12)
    )
    await rest()
    turns = bench.engine.counters.turns
    await rest()
    asking.cancel()

    assert turns == bench.engine.counters.turns


async def test_closed_engine_skips_a_pass_that_was_already_scheduled(bench: Bench) -> None:
    bench.update(5)
    bench.engine.settle()
    bench.engine.close()
    turns = bench.engine.counters.turns
    await rest()

    assert turns == bench.engine.counters.turns


@pytest.mark.stand_in
@pytest.mark.parametrize("where", ["seal", "state_changed"])
async def test_exception_in_a_core_stops_the_engine_and_is_reported_once(
    bench: Bench, monkeypatch: pytest.MonkeyPatch, where: str
) -> None:
    faults: list[str] = []
    bench.engine.hooks.failed = lambda: faults.append("failed")
    monkeypatch.setattr(bench.engine.runtime, where, lambda *_: 1 / 0)
    bench.update(5)
    for _ in range(3):
        await asyncio.sleep(0)
    bench.update(5, 2)
    for _ in range(3):
        await asyncio.sleep(0)

    assert ["failed"] == faults
    assert ([], []) == (bench.written, bench.replies)


# --- watches


def watch(bench: Bench, token: str = "") -> WatchStream:
    return bench.engine.watches.open(Selection(system="shops", key="stock"), interval_ns=0, token=token)


async def test_watch_receives_a_change_once_it_is_on_disk(bench: Bench) -> None:
    stream = watch(bench)
    async with asyncio.timeout(HANG_S):
        await stream.next()
        stream.done()
        bench.update(5)
        waiting = asyncio.create_task(stream.next())
        await bench.engine.flushed()
        await bench.engine.flushed()
        assert not waiting.done()
        bench.engine.persisted(1, None)
        batch, _ = await waiting
    assert [5] == [event.new for event in batch.events]


async def test_a_failed_disk_ends_a_watch(bench: Bench) -> None:
    stream = watch(bench)
    await stream.next()
    stream.done()
    bench.update(5)
    await bench.engine.flushed()
    bench.engine.persisted(1, "disk full")
    with pytest.raises(WatchEnded) as ended:
        await stream.next()
    assert "storage_failed" == ended.value.code


async def test_a_second_reader_of_a_watch_ends_the_first(bench: Bench) -> None:
    first = watch(bench)
    _, token = await first.next()
    first.done()
    waiting = asyncio.create_task(first.next())
    second = watch(bench, token)
    with pytest.raises(WatchEnded) as ended:
        await waiting
    first.close()
    assert "superseded" == ended.value.code
    assert 1 == bench.engine.watches.readers
    second.close()
    assert {"watches.readers": 0, "watches.kept": 1} == {
        name: count for name, count in bench.engine.watches.sizes().items() if name != "watches.held_bytes"
    }


async def test_draining_ends_watches_and_refuses_new_ones(bench: Bench) -> None:
    stream = watch(bench)
    await stream.next()
    await bench.engine.drain()
    with pytest.raises(WatchEnded) as ended:
        await stream.next()
    assert "draining" == ended.value.code
    with pytest.raises(WatchEnded):
        watch(bench)


async def test_draining_ends_subscriptions_after_their_last_message_and_refuses_new_ones(bench: Bench) -> None:
    topic, message = Topic("shops", "sold"), ChannelMessage("", b"", None)
    subscription = Subscription()
    bench.engine.open_subscriber(subscription, topic)
    subscription.deliver_message(message)
    await bench.engine.drain()
    assert (0, message) == await subscription.next()
    with pytest.raises(ShuttingDown):
        await subscription.next()
    with pytest.raises(ShuttingDown):
        bench.engine.open_subscriber(Subscription(), topic)


async def test_a_bad_token_is_refused(bench: Bench) -> None:
    with pytest.raises(WatchRefused):
        watch(bench, "x")


async def test_invalid_session_token_leaves_no_ticket_of_an_earlier_token(bench):
    requests = bench.engine.requests
    with pytest.raises(TokenInvalid):
        await requests.await_tokens([bench.engine.replica.token(KEY), b"x"], timeout_ns=1)
    await bench.engine.flushed()
    assert {} == requests._tickets._waiting


async def test_operation_id_is_remembered_if_its_update_ends_a_long_idle_period() -> None:
    # A node without peers does not tick while it is idle. The id's retention must not count from the last tick.
    now_ns = 0
    bench = Bench(lambda: now_ns)
    engine, caller = bench.engine, bench.engine.open_caller(bench)
    engine._wall_ms = lambda: 1_000 + now_ns // 10**6
    await engine.flushed()
    now_ns = 3_600 * 10**9
    for number in (1, 2):
        engine.woken().update(caller, number, Update(KEY, (Operation("increment", (5,)),), operation_id="once"))
        await engine.flushed()
    assert 5 == engine.replica.read(KEY).value()


async def test_runtime_knows_the_time_when_the_first_pass_delivers_a_change(bench: Bench) -> None:
    # A job that such a change made a dead letter was dated 1970, and expired at once.
    times_ms = []
    bench.engine.hooks.changed = lambda key: times_ms.append(bench.engine.runtime._kernel.wall_ms)
    began_ms = time.time_ns() // 1_000_000
    bench.engine.replica.update(KEY, (Operation("increment", (1,)),), ticket=None, wall_ms=began_ms)
    await bench.engine.flushed()
    assert began_ms <= min(times_ms)
