"""Idle response streams hold up nothing, are bounded, and end with their host or node."""

import pytest

from crdtmesh.common.call_metadata import RESPONSE_STREAM_METADATA, STREAM_METADATA, WAITING_METADATA
from crdtmesh.runtime.errors import ErrorCode
from crdtmesh.runtime.messages import ONE_WAY_TIMEOUT_MS, CallExtra
from crdtmesh.runtime.turns.mailboxes import open_streams
from tests.unit.crdtmesh.runtime.mesh import CALLER, ECHO, STOCK, Node, definition, deliver, link


def step(node, text, actor=ECHO, timeout_ms=0):
    extra = CallExtra({STREAM_METADATA: text, RESPONSE_STREAM_METADATA: "true"}, None)
    return node.call(actor, "add", text.encode(), extra=extra, timeout_ms=timeout_ms)


@pytest.mark.parametrize("is_concurrent", [False, True])
def test_idle_streams_fill_neither_the_actor_nor_its_host(is_concurrent):
    node = Node(window_max=2, host_turns_max=4)
    host = node.connect(definition(ECHO, is_concurrent=is_concurrent, calls_max=2))
    for number in range(10):
        step(node, f"open:{number}")
    node.call(ECHO, "echo", timeout_ms=ONE_WAY_TIMEOUT_MS)
    node.call(ECHO, "remove")
    assert ["add"] * 10 + ["echo", "remove"] == [turn.action for turn in host.take()]


def test_stop_of_an_actor_does_not_wait_for_its_stream_which_still_ends_with_the_host():
    node = Node()
    host = node.connect()
    idle = step(node, "open:1")
    node.runtime.stop(CALLER, 99, ECHO)
    node.flush()
    assert node.reply(99)
    node.runtime.shutdown.host_draining(host.id, 0)
    node.runtime.host_leaving(host.id)
    node.advance(1_000)
    assert open_streams.ENDED == node.failure(idle).message


@pytest.mark.stand_in
def test_only_new_streams_are_refused_at_the_limit(monkeypatch):
    monkeypatch.setattr(open_streams, "STEPS_MAX", 1)
    node = Node()
    host = node.connect()
    _, refused, _ = (step(node, text) for text in ("open:1", "open:2", "next:3"))
    assert ErrorCode.MAILBOX_FULL == node.failure(refused).code
    host.answer([(turn.number, "", b"", ()) for turn in host.take()], [])
    step(node, "open:4")
    assert [b"open:4"] == [turn.payload for turn in host.take()]


def test_full_mailbox_does_not_end_an_open_stream():
    node = Node(window_max=1, mailbox_max=1)
    node.connect()
    for _ in range(2):
        node.call(ECHO, "echo")
    assert node.outcome(step(node, "next:1")) is None
    assert ErrorCode.MAILBOX_FULL == node.failure(step(node, "open:2")).code


def test_step_that_blocks_its_actor_cannot_call_that_actor():
    node = Node()
    host = node.connect()
    step(node, "open:1")
    waiting = f"{node.replica.replica_id.hex()}/{host.take()[0].number}"
    nested = node.call(ECHO, "echo", extra=CallExtra({WAITING_METADATA: waiting}, ECHO))
    assert "waits for this call" in node.failure(nested).message


@pytest.mark.parametrize("actor", [ECHO, STOCK], ids=["stateless", "stateful"])
@pytest.mark.parametrize("stopping", ["host", "its node", "the reader's node"])
def test_shutdown_cancels_a_response_stream_but_not_an_upload(actor, stopping):
    near, far = Node("a"), Node("b")
    host = far.connect()
    link(near, far)
    idle = step(near, "next:1", actor)
    upload = near.call(actor, "add", extra=CallExtra({STREAM_METADATA: "done:2"}, None))
    deliver(near, far)
    first, _ = host.take()

    if stopping == "host":
        far.runtime.host_leaving(host.id)
    else:
        (far if stopping == "its node" else near).runtime.shutdown.drain()
    for node in (near, far):
        node.advance(1_000)
    deliver(near, far)

    host.take()
    assert [first.number] == host.cancelled
    assert open_streams.ENDED == near.failure(idle).message
    assert near.outcome(upload) is None


def test_new_release_takes_calls_at_once_and_the_old_streams_end():
    node = Node()
    node.connect(definition(ECHO))
    idle, opening = (step(node, text, timeout_ms=60_000) for text in ("next:1", "open:2"))
    successor = node.connect(definition(ECHO, snapshot_interval_ms=5_000))
    node.call(ECHO, "echo")
    assert ["echo"] == [turn.action for turn in successor.take()]
    node.advance(1_000)
    assert ErrorCode.HOST_LOST == node.failure(idle).code
    node.advance(13_900)
    assert node.outcome(opening) is None
    node.advance(200)
    assert open_streams.ENDED == node.failure(opening).message


@pytest.mark.parametrize("actor", [ECHO, STOCK], ids=["stateless", "stateful"])
@pytest.mark.parametrize("stopping", ["host", "its node", "the reader's node"])
@pytest.mark.parametrize(
    ("age_ms", "drain_ms", "runs_ms"),
    [(4_000, 40_000, 11_000), (4_000, 5_000, 3_500), (4_000, 0, 1_000), (20_000, 40_000, 1_000)],
)
def test_opening_step_runs_until_it_is_old_or_its_host_must_leave(actor, stopping, age_ms, drain_ms, runs_ms):
    near, far = Node("a"), Node("b")
    host = far.connect()
    link(near, far)

    def advance(duration_ms):
        for node in (near, far):
            node.advance(duration_ms)
        deliver(near, far)

    advance(2_000)
    opening = step(near, "open:1", actor, timeout_ms=60_000)
    deliver(near, far)
    advance(age_ms)
    if stopping == "host":
        far.runtime.shutdown.host_draining(host.id, drain_ms)
        far.runtime.host_leaving(host.id)
    else:
        (far if stopping == "its node" else near).runtime.shutdown.drain(drain_ms)

    advance(runs_ms - 100)
    assert near.outcome(opening) is None
    advance(200)
    assert open_streams.ENDED == near.failure(opening).message
