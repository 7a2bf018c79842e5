"""A list's queries and reports between nodes of this and of earlier versions."""

import pytest

from crdtmesh.crdts.core import values
from crdtmesh.runtime.durable.call_list import REPORTED_ROWS_MAX, ListedCall, LocalCallReport, Selection
from crdtmesh.runtime.durable.call_positions import START
from crdtmesh.runtime.durable.call_queries import encode_query, merge_reports, parse_query
from crdtmesh.runtime.registry.pauses import Selector
from crdtmesh.runtime.routing.peer_requests import Response

TIMER = ListedCall("id", "timer", "waiting", "shop", "sensor", "", "poll", 1)


@pytest.mark.parametrize("after", [None, START])
def test_query_is_read_back(after):
    selection = Selection("waiting", "timer", Selector("shop", "sensor", is_declared=True), after=after)
    assert (selection, 5) == parse_query(encode_query(selection, 5))


def test_report_without_a_query_has_the_two_fields_that_an_old_node_reads():
    assert values.encode([[TIMER], {}]) == LocalCallReport([TIMER], {}).encode()


def test_only_an_old_peer_at_its_limit_is_incomplete():
    responses = {
        "old": Response(values.encode([[TIMER], {}])),
        "old and full": Response(values.encode([[TIMER] * REPORTED_ROWS_MAX, {}])),
        "new and full": Response(LocalCallReport([TIMER] * REPORTED_ROWS_MAX, {}, omitted=3).encode()),
    }
    merged, incomplete = merge_reports(LocalCallReport([], {}, omitted=2), responses)
    assert ["old and full"] == incomplete
    assert 5 == merged.omitted
