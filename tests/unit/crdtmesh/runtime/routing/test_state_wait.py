"""A node that lacks its cluster's state does not activate CRDT actors by itself."""

from crdtmesh.runtime.messages import CallExtra
from crdtmesh.runtime.standing.rules import Join
from tests.unit.crdtmesh.runtime.mesh import LIST, STOCK, TYPE_URL, Host, Node, definition, link_voters, run

TIMED = {"is_eager": True, "timers": (("echo", 30_000),)}
WITH_INIT = definition(STOCK, "PNCounter", actions=frozenset({"init", "echo"}), **TIMED)


def waiting_node(wait: Join) -> Node:
    node = Node()
    node.enlist("a")
    node.runtime.startup.await_state(wait)
    return node


def run_turns(host: Host) -> list[str]:
    turns = host.take()
    host.answer([(turn.number, TYPE_URL, b"", ()) for turn in turns], [])
    return [turn.action for turn in turns]


def test_actor_with_init_waits_longer_than_an_actor_without() -> None:
    node = waiting_node(Join(is_starting=True, is_fetching=True))
    host = node.connect(WITH_INIT, definition(LIST, "ORSet", **TIMED))
    node.advance(30_000)
    assert [] == run_turns(host)

    node.runtime.at(node.now_ns, node.wall_ms).startup.await_state(Join(is_fetching=True))
    node.advance(30_000)
    assert ["echo"] == run_turns(host)
    assert [STOCK] == node.runtime.reports.actors_awaiting_state()

    node.runtime.at(node.now_ns, node.wall_ms).startup.await_state(Join())
    node.flush()
    assert ["init"] == run_turns(host)


def test_client_activates_a_waiting_actor_but_its_timer_does_not() -> None:
    node = waiting_node(Join(is_fetching=True))
    host = node.connect(WITH_INIT)
    node.call(STOCK, "echo")
    assert ["init", "echo"] == run_turns(host)
    for _ in range(4):
        node.advance(15_000)
    assert [] == run_turns(host)


def test_durable_call_that_a_peer_forwards_waits_for_the_state() -> None:
    # The tasks of its own queues need no such wait, because a node catches up before it acquires a queue.
    old, new = Node("a"), Node("b")
    new.runtime.startup.await_state(Join(is_fetching=True))
    host = new.connect(WITH_INIT)
    link_voters(old, new)
    old.call(STOCK, "echo", extra=CallExtra({}, None, is_durable=True), timeout_ms=20_000)
    run(3_000, old, new)
    assert [] == run_turns(host)

    new.runtime.at(new.now_ns, new.wall_ms).startup.await_state(Join())
    run(1_000, old, new)
    assert ["init", "echo"] == run_turns(host) + run_turns(host)
