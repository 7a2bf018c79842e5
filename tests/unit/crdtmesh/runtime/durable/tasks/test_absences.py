"""Which chains of tasks an absent member may have."""

from crdtmesh.runtime.durable.tasks.absences import MARGIN_MS
from tests.unit.crdtmesh.runtime.mesh import Node

HOUR_MS = 3_600_000


def test_chains_count_until_the_later_of_two_partings():
    node = Node()
    node.enlist("a", "b", "c")
    absences = node.runtime.finished_tasks.absences
    for member in "bc":
        node.advance(HOUR_MS)
        absences.peer_down(member)
        absences.exchange()

    assert node.wall_ms + MARGIN_MS == absences.left_ms()
    assert node.wall_ms + MARGIN_MS == absences.parted_ms(absences.opened)
    assert node.wall_ms - HOUR_MS + MARGIN_MS == absences.parted_ms(absences.opened - 1)
