"""Which chains of tasks an absent member may have."""

from types import SimpleNamespace

from crdtmesh.runtime.durable.absences import MARGIN_MS, Absences

HOUR_MS = 3_600_000


def test_chains_count_until_the_later_of_two_departures():
    replica = SimpleNamespace(succession=SimpleNamespace(members=lambda: frozenset("abc")))
    kernel = SimpleNamespace(now_ns=0, agreed_ms=0, replica=replica, placement=SimpleNamespace(node="a"))
    absences = Absences(kernel)
    for hour, member in ((1, "b"), (2, "c")):
        kernel.agreed_ms, kernel.now_ns = hour * HOUR_MS, hour * HOUR_MS * 1_000_000
        absences.peer_down(member)

    assert 2 * HOUR_MS + MARGIN_MS == absences.left_ms()
