"""Archived events keep their sequence numbers if a truncation is lost in a failover, or reaches a node late."""

import pytest

from crdtmesh.runtime.state.history import reading
from crdtmesh.runtime.state.history.archiving import ArchiveProgress
from crdtmesh.runtime.state.history.blocks import BLOCK
from crdtmesh.runtime.state.history.events import Event
from crdtmesh.runtime.state.history.tail import PART, Tail
from tests.unit.crdtmesh.runtime.mesh import Node
from tests.unit.crdtmesh.runtime.state.history.history_helpers import CART_KEY


def history(last):
    return Tail(life=1).followed_by([Event(n, "local", "put", str(n), "t", b"") for n in range(1, last + 1)])


def write(node, progress, tail):
    """Stores the companion entries of one write, and returns the tail that the write embeds in the state."""
    tail, companions = progress.step(node.replica, CART_KEY, tail)
    for key, operations in companions:
        node.replica.update(key, operations, ticket=None, wall_ms=node.wall_ms)
    return tail


def read(node, tail, monkeypatch):
    """Returns (sequence number, number at emission) of the events that a reader with this state gets."""
    monkeypatch.setattr(reading, "tail_in", lambda replica, state: tail)
    page = reading.events_after(node.replica, CART_KEY, 0, most=2 * BLOCK)
    return [(place, int(event.name)) for place, event in page.events]


@pytest.mark.stand_in
@pytest.mark.parametrize("is_pipelined", [False, True], ids=["same write", "next write"])
@pytest.mark.parametrize("cut", [5, 40, BLOCK - 5])
def test_history_is_whole_if_a_failover_loses_a_truncation(cut, is_pipelined, monkeypatch):
    node, progress = Node(), ArchiveProgress(1)
    progress.confirmed = BLOCK - PART
    adopted = write(node, progress, history(BLOCK + 1))
    progress.confirmed, progress.cut = BLOCK - is_pipelined, cut
    lost = write(node, progress, adopted)
    progress.confirmed = BLOCK
    write(node, progress, lost)

    successor = ArchiveProgress(1)
    successor.confirmed = adopted.last
    whole = [(n, n) for n in range(1, BLOCK + 2)]
    assert whole == read(node, adopted, monkeypatch)
    assert whole == read(node, write(node, successor, adopted), monkeypatch)


@pytest.mark.stand_in
@pytest.mark.parametrize(("cut", "last"), [(5, PART + 1), (5, BLOCK + 1), (40, BLOCK + 1)])
def test_reader_waits_if_truncated_events_arrive_before_the_truncated_state(cut, last, monkeypatch):
    node, progress = Node(), ArchiveProgress(1)
    progress.cut = cut
    tail = write(node, progress, history(last))
    progress.latest.confirm()
    tail = write(node, progress, tail)
    assert 1 == len(tail.parts)
    assert [(n, n) for n in range(cut + 1, last + 1)] == read(node, tail, monkeypatch)
    assert [] == read(node, tail._replace(begin=0), monkeypatch)


def test_events_are_archived_although_every_write_truncates():
    node, progress, tail = Node(), ArchiveProgress(1), history(BLOCK + 1)
    for cut in (1, 2):
        progress.cut = cut
        tail = write(node, progress, tail)
        progress.latest.confirm()
    assert (2, 1) == (tail.begin, len(tail.parts))
