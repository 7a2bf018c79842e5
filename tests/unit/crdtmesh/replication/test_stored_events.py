"""The two checks before another node's store is deleted: this node has its events, and so has a majority."""

import itertools

import pytest

from crdtmesh.replication.levels import MAJORITY
from crdtmesh.replication.options import ReplicationOptions
from crdtmesh.replication.stored_events import StoredEvents
from tests.unit.crdtmesh.replication.mesh import LEVEL_TIMEOUT_NS, LIST, STOCK, Mesh, add, connected, increment


def events_of(node, ignored=()):
    events = StoredEvents(is_ignored=ignored.__contains__)
    for key, data in node.disk.state.items():
        events.add_state_row(key, data)
    for message in node.disk.log:
        events.add_log_row(message)
    return events


@pytest.mark.parametrize("route", ["push", "repair", "rows", "transfer", "checkpoint"])
def test_stored_event_is_missed_until_it_is_applied(route):
    options = {"checkpoint": ReplicationOptions(checkpoint_log_rows=1), "rows": ReplicationOptions(repair_rows_min=1)}
    mesh = Mesh("abc", options=options.get(route))
    mesh.update("b" if route == "push" else "a", LIST, add("milk"))
    mesh.drain()
    if route == "transfer":
        mesh.forget_all("a")
    mesh.connect("a", "b")
    for _ in range(4):
        mesh.advance()
        mesh.drain()
    if route == "checkpoint":
        mesh["b"].disk.log.clear()  # as the next checkpoint would
    events = events_of(mesh["b"])
    assert mesh["a"].replica.has_applied(events)
    assert not mesh["c"].replica.has_applied(events)


def test_last_event_of_a_known_writer_is_missed_unless_its_entry_is_ignored():
    mesh = connected("ab")
    mesh.update("b", STOCK, increment())
    mesh.settle()
    mesh.disconnect("a", "b")
    mesh.update("b", STOCK, increment())
    mesh.drain()
    assert not mesh["a"].replica.has_applied(events_of(mesh["b"]))
    assert mesh["a"].replica.has_applied(events_of(mesh["b"], ignored=[STOCK]))


def test_applied_events_are_confirmed_only_once_a_majority_has_them():
    mesh = connected("ab")
    mesh.enlist("a", "b")
    mesh.disconnect("a", "b")
    mesh.update("a", STOCK, increment())
    tickets = mesh["a"].replica.confirm_applied(
        itertools.count().__next__, level=MAJORITY, timeout_ns=10 * LEVEL_TIMEOUT_NS, now_ns=mesh.now_ns
    )
    mesh.drain()
    assert [] == mesh["a"].committed
    mesh.connect("a", "b")
    mesh.settle()
    mesh.advance()
    mesh.drain()
    assert 2 <= len(tickets)
    assert tickets == sorted(mesh["a"].committed)
