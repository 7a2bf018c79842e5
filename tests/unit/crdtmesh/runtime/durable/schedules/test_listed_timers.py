"""Which node reports a timer to the list of durable work."""

from crdtmesh.runtime.address import ActorAddress
from crdtmesh.runtime.definition import Kind
from crdtmesh.runtime.durable.listing.call_list import EVERYTHING
from crdtmesh.runtime.durable.listing.positions import START
from tests.unit.crdtmesh.runtime.durable.helpers import answer_all
from tests.unit.crdtmesh.runtime.mesh import SYSTEM, Node, definition, deliver, link, unlink

ROOM = definition(
    ActorAddress(SYSTEM, "room"), kind=Kind.UNNAMED, timers=(("tick", 3_600_000),), actions=frozenset({"echo", "tick"})
)
ROOMS = 20


def count_at(node: Node, *peers: Node) -> int:
    """Returns the count of a list's first page, which has two rows."""
    selection = EVERYTHING._replace(after=START)
    calls = node.runtime._scheduler.list
    report = calls.selected_report(selection, 2)
    for peer in peers:
        report = report.merged(peer.runtime._scheduler.list.selected_report(selection, 2))
    _, count, _ = calls.page(2, report, selection)
    return count


def move_some_rooms() -> tuple[Node, Node]:
    a, b = Node("a"), Node("b")
    host = a.connect(ROOM)
    link(a, b)
    for number in range(ROOMS):
        a.call(ActorAddress(SYSTEM, f"room-{number}", "room"), "echo")
    answer_all(host)
    deliver(a, b)
    assert ROOMS == count_at(a, b)
    b.connect(ROOM)
    link(a, b)
    for _ in range(3):
        a.advance(10)
        b.advance(10)
        deliver(a, b)
    assert 0 < count_at(b) < ROOMS
    return a, b


def test_timer_is_counted_once_after_its_actor_has_moved() -> None:
    a, b = move_some_rooms()
    assert ROOMS == count_at(a, b)
    assert ROOMS == count_at(b, a)


def test_former_owner_reports_a_timer_while_the_new_owner_is_unreachable() -> None:
    a, b = move_some_rooms()
    unlink(a, b)
    assert ROOMS == count_at(a)
