"""Limits of durable calls, their counts, and the selection of rows in lists."""

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.durable.listing.call_list import SHOWN_MS_MAX, Selection
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.kernel.pauses import Selector
from crdtmesh.runtime.messages import CallExtra
from crdtmesh.runtime.state.durable_calls import DELAY_MS_MAX, stored_call
from tests.unit.crdtmesh.runtime.mesh import ECHO, STOCK, SYSTEM, Node

DAY_MS = 24 * 3_600_000


def store(node, actor, at_ms):
    call = stored_call(actor, "echo", "", b"", {}, None)
    node.runtime._scheduler.schedules.add(at_ms, call, wall_ms=node.wall_ms, now_ms=node.wall_ms)
    node.advance(1)


def rows(node, selection, count=10):
    calls = node.runtime._scheduler.list
    return calls.rows(count, calls.selected_report(selection, selection.offset + count), selection)


def test_due_time_beyond_the_limit_is_refused_and_a_stored_one_is_listed() -> None:
    node = Node()
    node.connect()
    call = node.call(ECHO, "echo", extra=CallExtra({}, None, scheduled_ms=node.wall_ms + DELAY_MS_MAX + 1))
    assert (ErrorCode.INVALID_REQUEST, Outcome.NOT_APPLIED) == node.failure(call)[1:3]
    store(node, ECHO, 1 << 62)
    assert [SHOWN_MS_MAX] == [row.at_ms for row in rows(node, Selection())[0]]


def test_only_the_call_of_an_actor_that_never_appears_becomes_a_dead_letter() -> None:
    node = Node()
    node.lose(node.connect())
    for actor in (ECHO, ActorAddress(SYSTEM, "typo")):
        store(node, actor, node.wall_ms)
    node.advance(DAY_MS - 1_000)
    assert [] == list(node.runtime.dead_letters)
    node.advance(2_000)
    (letter,) = node.runtime.dead_letters
    assert letter.reason.startswith("unknown_actor: no host has declared actor shop/typo")


def test_counts_and_selections_tell_delayed_waiting_and_running_calls_apart() -> None:
    node = Node()
    node.connect()
    for actor, delay_ms in ((ECHO, 0), (ECHO, DAY_MS), (ECHO, 2 * DAY_MS), (STOCK._replace(name="away"), 0)):
        store(node, actor, node.wall_ms + delay_ms)
    counts = {row.actor.name: (row.waiting, row.delayed, row.running) for row in node.runtime.calls.counts()}
    assert {"echo": (0, 2, 1), "away": (1, 0, 0)} == counts
    found, total = rows(node, Selection(phase="waiting", target=Selector("shop", "echo"), offset=1))
    assert (2, [2]) == (total, [round((row.at_ms - node.wall_ms) / DAY_MS) for row in found])


def test_call_that_fails_at_once_when_it_gets_a_free_slot_is_retried() -> None:
    # The slot is freed in the last step of a loop iteration, after which replies to the node itself were dropped.
    node = Node(mailbox_max=1)
    host = node.connect()
    store(node, ECHO, node.wall_ms)
    call = stored_call(ECHO, "new", "", b"", {}, None)
    node.runtime._scheduler.schedules.add(node.wall_ms, call, wall_ms=node.wall_ms, now_ms=node.wall_ms)
    node.advance(1)
    (turn,) = host.take()
    node.runtime.host_answered(host.id, [(turn.number, "", b"", ())])
    node.runtime.take_outgoing()
    node.advance(1)
    assert [("waiting", "unknown_action")] == [(row.phase, row.reason[:14]) for row in rows(node, Selection())[0]]
