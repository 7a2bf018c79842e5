"""The warning of `status` about an overload."""

from crdtmesh.node.views import overload_warnings
from crdtmesh.runtime.model.queue_times import QueueStats, Shedder

SECOND_NS = 1_000_000_000


def test_status_shows_delay_and_refusals_for_a_minute_after_a_refusal() -> None:
    stats = QueueStats()
    assert [] == list(overload_warnings(stats, now_ns=SECOND_NS))

    stats.record_delay(2 * SECOND_NS, 5 * SECOND_NS)
    Shedder(stats).record_refusals(7, "actor shop/till is overloaded", 5 * SECOND_NS)
    (warning,) = overload_warnings(stats, now_ns=5 * SECOND_NS)
    assert "2000 ms" in warning
    assert "7 requests" in warning
    assert "shop/till" in warning
    assert [] == list(overload_warnings(stats, now_ns=66 * SECOND_NS))
