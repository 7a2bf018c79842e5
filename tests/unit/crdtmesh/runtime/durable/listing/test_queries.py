"""A list's queries and reports between nodes."""

import pytest

from crdtmesh.crdts.core import values
from crdtmesh.runtime.durable.listing.call_list import ListedCall, LocalCallReport, Selection
from crdtmesh.runtime.durable.listing.positions import START
from crdtmesh.runtime.durable.listing.queries import encode_query, merge_reports, parse_query
from crdtmesh.runtime.errors import ErrorCode, Outcome
from crdtmesh.runtime.kernel.pauses import Selector
from crdtmesh.runtime.messages import CallFailure
from crdtmesh.runtime.routing.peer_requests import Response

TIMER = ListedCall("id", "timer", "waiting", "shop", "sensor", "", "poll", 1)


@pytest.mark.parametrize("after", [None, START])
def test_query_is_read_back(after):
    selection = Selection("waiting", "timer", Selector("shop", "sensor", is_declared=True), after=after)
    assert (selection, 5) == parse_query(encode_query(selection, 5))


def test_reports_are_merged_and_a_silent_peer_is_named():
    responses = {
        "full": Response(LocalCallReport([TIMER], {}, omitted=3).encode()),
        "previous release": Response(values.encode([[TIMER], {}])),
        "silent": Response(failure=CallFailure(0, ErrorCode.TIMEOUT, Outcome.UNKNOWN, "no response")),
    }
    merged, silent = merge_reports(LocalCallReport([], {}, omitted=2), responses)
    assert ["silent"] == silent
    assert 5 == merged.omitted
