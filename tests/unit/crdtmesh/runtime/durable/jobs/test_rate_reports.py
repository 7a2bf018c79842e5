"""Jobs that wait for their rate are not stuck, and a rate that does not apply to a call is reported."""

import pytest

from crdtmesh.common.rates import parse_rate
from crdtmesh.node.work import work_of, work_warnings
from crdtmesh.observability.work import work_families
from crdtmesh.runtime.announcements import Announcements, announcement
from crdtmesh.runtime.events import RateIgnored
from tests.unit.crdtmesh.runtime.durable.helpers import later
from tests.unit.crdtmesh.runtime.durable.jobs.jobs_helpers import submit
from tests.unit.crdtmesh.runtime.mesh import ECHO, Node, definition

HOURLY = definition(ECHO, rates=(("echo", parse_rate("1/h")),))


def report(node):
    """Returns the warnings and the gauge `crdtmesh_work_rate_limited`, as they would be in ten minutes."""
    work = work_of(node.runtime, wall_ms=node.wall_ms + 600_000)
    (gauge,) = (family for family in work_families(work) if family.name == "crdtmesh_work_rate_limited")
    return list(work_warnings(work, node.runtime.reports.is_hosted)), sum(sample.value for sample in gauge.samples)


def test_jobs_that_wait_for_their_rate_are_stuck_only_without_a_host():
    node = Node()
    host = node.connect(HOURLY)
    for number in range(3):
        submit(node, f"j{number}")
    host.run_all()
    assert ([], 2) == report(node)

    node.lose(host)
    (warning,), limited = report(node)
    assert "2 jobs for shop/echo" in warning
    assert 0 == limited


def test_node_without_a_host_knows_the_rates_of_other_nodes():
    hosting, other = Node("a"), Node("b")
    hosting.connect(HOURLY)
    known = Announcements("b")
    known.set_entry("a", announcement(b"1", hosting.runtime.reports.offers()).arguments[0])
    known.set_live({"a": b"1".hex()})
    other.runtime.remote_offers_changed(known.offers())
    assert other.runtime.instances.has_rate(ECHO, "echo")
    assert not other.runtime.instances.has_rate(ECHO, "add")


@pytest.mark.parametrize("is_durable", [False, True])
def test_rate_is_reported_once_if_its_action_runs_as_a_call(is_durable):
    node = Node()
    host = node.connect(HOURLY)
    submit(node, "job")
    node.call(ECHO, "add", extra=later(node, 0))
    node.advance(1)
    assert not any(isinstance(event, RateIgnored) for event in node.events)

    for _ in range(2):
        node.call(ECHO, "echo", extra=later(node, 0) if is_durable else None)
    node.advance(1)
    (event,) = (event for event in node.events if isinstance(event, RateIgnored))
    assert (host.id,) == event.hosts
    assert "the rate of echo has no effect" in event.message
