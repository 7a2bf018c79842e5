"""Updates and calls wait for bounded counter rights that their node is about to reclaim."""

from crdtmesh.replication.outputs import EntryKey
from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.errors import ErrorCode, Outcome
from tests.unit.crdtmesh.runtime.mesh import SYSTEM, Node, definition

TICKETS = ActorAddress(SYSTEM, "tickets")
KEY = EntryKey(SYSTEM, "tickets", "BoundedCounter")
GONE = "f1" * 16


def restarted() -> Node:
    """A node whose last run held 10 rights when it ended."""
    node = Node()
    node.update(KEY, "increment", 10)
    node.update(KEY, "transfer", GONE, 10)
    node.runtime.startup.await_rights([KEY])
    return node


def take_back(node: Node) -> None:
    node.update(KEY, "reclaim", GONE)
    node.runtime.at(node.now_ns, node.wall_ms).startup.await_rights(())
    node.advance(0)


def test_only_updates_that_lack_reclaimed_rights_wait_for_them() -> None:
    node = restarted()
    lacking = node.update(KEY, "decrement", 3)
    node.reply(node.update(KEY, "increment", 2))
    node.reply(node.update(KEY, "decrement", 2))
    node.advance(3_000)
    assert node.outcome(lacking) is None
    take_back(node)
    assert node.reply(lacking)
    assert 7 == node.value(KEY)["value"]


def test_call_to_an_actor_whose_counter_awaits_rights_waits() -> None:
    node = restarted()
    host = node.connect(definition(TICKETS, "BoundedCounter"))
    node.call(TICKETS, "echo")
    node.advance(3_000)
    assert [] == host.take()
    take_back(node)
    assert 1 == len(host.take())


def test_caller_with_a_short_timeout_is_told_that_rights_are_being_reclaimed() -> None:
    node = restarted()
    node.connect(definition(TICKETS, "BoundedCounter"))
    both = node.update(KEY, "decrement", 3), node.call(TICKETS, "echo")
    node.advance(60_000)
    for each in both:
        failure = node.failure(each)
        assert (ErrorCode.TIMEOUT, Outcome.NOT_APPLIED) == failure[1:3]
        assert "about to take back" in failure.message


def test_update_is_refused_if_no_majority_returns_the_rights_in_time() -> None:
    node = restarted()
    lacking = node.update(KEY, "decrement", 3)
    node.runtime.at(node.now_ns, node.wall_ms).startup.await_rights(())
    node.advance(0)
    assert ErrorCode.INVALID_OPERATION == node.failure(lacking).code
