"""Durable calls that one node dispatches and another node runs."""

import pytest

from crdtmesh.runtime.messages import CallExtra
from crdtmesh.runtime.options import RuntimeOptions
from tests.unit.crdtmesh.runtime.mesh import ECHO, TYPE_URL, Node, definition, deliver, link, run

TIMEOUT_MS = RuntimeOptions().timeout_one_way_ms


def submit(node, payload=b""):
    node.call(ECHO, "echo", payload, extra=CallExtra({}, None, scheduled_ms=node.wall_ms + 1))


def without_majority(*, former=None):
    """Returns two of five voters, and b's host. Node a dispatches the calls that are submitted at it, and b runs them.

    Args:
        former: the definition of a host that has left node a.
    """
    a, b = Node("a"), Node("b")
    if former is not None:
        a.lose(a.connect(former))
    host = b.connect(definition(ECHO))
    for node in (a, b):
        node.enlist(*"abcde")
    link(a, b)
    run(30_000, a, b)
    return a, b, host


def skip(ms, a, b):
    a.advance(ms)
    b.advance(ms)
    deliver(a, b)


@pytest.mark.slow
def test_time_behind_earlier_calls_does_not_count_toward_the_timeout_of_a_forwarded_call():
    a, b, host = without_majority()
    for number in range(6):
        submit(a, b"%d" % number)
    run(1_000, a, b)
    turns = host.take()
    assert 6 == len(turns)
    for turn in turns:
        skip(TIMEOUT_MS // 2, a, b)
        assert ([], []) == (host.take(), host.cancelled)
        host.answer([(turn.number, TYPE_URL, b"", ())], [])
        deliver(a, b)
    run(10_000, a, b)
    assert [] == host.take()


@pytest.mark.slow
def test_hung_forwarded_call_times_out_on_time():
    a, b, host = without_majority()
    submit(a)
    run(1_000, a, b)
    (hung,) = host.take()
    skip(TIMEOUT_MS - 1_000, a, b)
    assert ([], []) == (host.take(), host.cancelled)
    skip(1_000, a, b)
    host.take()
    assert [hung.number] == host.cancelled


@pytest.mark.slow
def test_forwarded_call_whose_reply_is_lost_is_retried():
    a, b, host = without_majority()
    submit(a)
    run(1_000, a, b)
    assert 1 == len(host.take())
    host.run()
    b.calls_to_peers.clear()
    skip(TIMEOUT_MS + RuntimeOptions().timeout_max_ms, a, b)
    run(10_000, a, b)
    assert 1 == len(host.take())


@pytest.mark.slow
def test_call_needs_no_majority_after_its_actor_was_redeployed_elsewhere_without_a_state():
    a, b, host = without_majority(former=definition(ECHO, is_stateful=True))
    submit(a)
    run(1_000, a, b)
    assert 1 == len(host.take())
